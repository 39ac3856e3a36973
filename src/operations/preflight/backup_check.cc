#include "preflight/backup_check.h"

#include <sys/stat.h>

#include <set>

#include "absl/strings/str_split.h"
#include "os/system.h"
#include "s3/store_probe.h"
#include "settings/member_backup.h"

namespace holdfast::preflight {

namespace {

// Only warns, because an existing backup may need the key.
void check_key_file(const std::string& path, env::FileSystem& files, CheckReport& report) {
  constexpr size_t kDistinctCharactersMin = 8;  // 32 random hex digits nearly always have more
  const backup::UserKeys keys = backup::load_keys(files, path).value_or(backup::UserKeys());
  if (!keys.empty() && std::set(keys[0].begin(), keys[0].end()).size() < kDistinctCharactersMin)
    report.warning(fmt::format("the key in {} is easy to guess; generate one with `openssl rand -hex 32`", path));
  if (struct stat info{}; ::stat(path.c_str(), &info) == 0 && (info.st_mode & S_IROTH) != 0)
    report.warning(fmt::format("all users can read the key in {}; set its mode to 600", path));
}

void check_versioning(backup::ObjectStore& store, const std::string& url, CheckReport& report) {
  const absl::StatusOr<bool> remembers = backup::has_deleted_objects(store, std::string(s3::kProbeDirectory));
  if (!remembers.ok())
    report.note(fmt::format("can't tell whether {} keeps deleted objects: {}", url, message(remembers.status())));
  else if (*remembers)
    report.good(fmt::format("{} keeps deleted objects, so a deleted backup isn't mistaken for none", url));
  else
    report.note(fmt::format("{} keeps no deleted objects, so a deleted backup looks like none", url));
}

}  // namespace

void check_backup_stores(const config::ServerConfig& config, bool may_restore, env::FileSystem& files,
                         const env::Clock& clock, CheckReport& report) {
  os::SystemRandom random;
  const auto check = [&](const std::string& url, const std::string& key_file, bool writes) {
    const auto store = settings::open_for_check(url, writes, {.files = files, .clock = clock, .random = random});
    if (!report.expect(store.status()) || (writes && !report.expect(s3::probe_store(**store, random)))) return;
    if (writes) report.good(fmt::format("can write, list, read and delete objects in {}", url));
    const auto repository =
        backup::open_repository(**store, backup::load_keys(files, key_file).value_or(backup::UserKeys()));
    if (absl::IsNotFound(repository.status()) && (writes || config.restore_from_backup == "if-any"))
      report.note(fmt::format("{} has no backup yet", url));
    else if (backup::is_vacant(repository.status()) && writes && config.restore_from_backup.empty())
      report.note(fmt::format("{}: {}", url, message(repository.status())));
    else if (backup::needs_import(repository.status()) && !may_restore)
      report.warning(fmt::format("{} can't be used yet: {}", url, message(repository.status())));
    else if (report.expect(repository.status()))
      report.good(fmt::format("can open the backup in {}, whose owner has the peer URLs {}", url,
                              fmt::join(repository->manifest.owner.peer_urls, ",")));
    if (writes && s3::directory_of(url).empty()) check_versioning(**store, url, report);
  };
  for (const auto path : absl::StrSplit(config.backup_key_file, ',')) check_key_file(std::string(path), files, report);
  if (!config.backup_url.empty()) check(config.backup_url, config.backup_key_file, true);
  if (!config.restore_source.empty()) check(config.restore_source, settings::restore_key_file(config), false);
}

}  // namespace holdfast::preflight
