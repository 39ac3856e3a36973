#include "datadir/file_names.h"

#include <algorithm>

#include "base/errors.h"

namespace holdfast::datadir {

namespace {

// In these patterns, '#' stands for 16 hexadecimal digits, and '*' for one or more.
constexpr std::string_view kMemberFiles[] = {"#-#.wal",
                                             "#-#.wal.tmp",
                                             "0.tmp",
                                             "1.tmp",  // WAL segments (wal/segments.h)
                                             "#-#.snap",
                                             "#.snap.db",
                                             "tmp*",
                                             "tmp#-*",  // snapshots and their downloads (wal/snap_file.h)
                                             "db.damaged",
                                             "#-#.wal.replaced",
                                             "db.before-snapshot-#",  // what a repair or a snapshot has replaced
                                             "db.tmp-holdfast",
                                             "doctor.tmp",
                                             ".touch",  // temporary files of the tools and of startup
                                             "tokens",
                                             "format-*",
                                             "cluster-*",
                                             "wal-witness",
                                             "scrub",
                                             "last-start",
                                             "data-volume",
                                             "data-volume.tmp",
                                             "last-start.tmp",
                                             "backup",
                                             "backup.tmp",
                                             "compaction"};
constexpr std::string_view kPreservedFiles[] = {
    "db.etcd-#",      "db.empty",        "holdfast.lmdb", "holdfast.lmdb.kept-#",
    "#-#.wal.broken", "#-#.snap.broken", kNextIdFile,     kStartOverFile};
// LMDB files. Each comes with these suffixes (backend/lmdb/lmdb_engine.h).
constexpr std::string_view kDatabaseFiles[] = {"db", "db.import-#", "db.tmp-lmdb", "holdfast.lmdb"};
constexpr std::string_view kDatabaseSuffixes[] = {"",           "-lock",          ".guard",  ".suspect",
                                                  ".refused",   ".diverged",      ".defrag", ".defrag-lock",
                                                  ".successor", ".successor-lock"};

bool matches_pattern(std::string_view name, std::string_view pattern) {
  for (const char wanted : pattern) {
    const size_t digits = std::min(name.find_first_not_of("0123456789abcdef"), name.size());
    const bool is_number = wanted == '#' || wanted == '*';
    if (is_number ? digits == 0 || (wanted == '#' && digits != 16) : !name.starts_with(wanted)) return false;
    name.remove_prefix(is_number ? digits : 1);
  }
  return name.empty();
}

bool matches_any(std::string_view name, const auto& patterns) {
  return std::ranges::any_of(patterns, [name](std::string_view pattern) { return matches_pattern(name, pattern); });
}

}  // namespace

FileKind classify_file(std::string_view name) {
  if (matches_any(name, kPreservedFiles)) return FileKind::preserved;
  if (matches_any(name, kMemberFiles) || matches_any(name, kMarkerNames)) return FileKind::member;
  for (const std::string_view suffix : kDatabaseSuffixes)
    if (name.ends_with(suffix) && matches_any(name.substr(0, name.size() - suffix.size()), kDatabaseFiles))
      return FileKind::member;
  return FileKind::foreign;
}

absl::Status remove_member_files(env::FileSystem& files, const std::string& directory) {
  const auto names = files.list(directory);
  if (absl::IsNotFound(names.status())) return absl::OkStatus();
  RETURN_IF_ERROR(names.status());
  const std::string prefix = directory + "/";
  absl::Status status;
  for (const std::string& name : *names)
    if (classify_file(name) == FileKind::member) status.Update(files.remove(prefix + name));
  status.Update(files.sync_directory(directory));
  return status;
}

}  // namespace holdfast::datadir
