#include "datadir/kept_databases.h"

#include <vector>

#include "base/errors.h"
#include "fmt/format.h"

namespace holdfast::datadir {

namespace {

constexpr std::string_view kKeptPrefix = "db.before-snapshot-";

// A later snapshot needs space for its download and its import.
bool has_room_to_spare(env::FileSystem& files, const std::string& directory, uint64_t database_bytes) {
  absl::StatusOr<env::DiskSpace> space = files.disk_space(directory);
  if (!space.ok()) return true;
  space->available_bytes -= std::min(space->available_bytes, 2 * database_bytes);
  return space->has_ample_space();
}

}  // namespace

void keep_database(env::FileSystem& files, Logger& log, const std::string& path, Index applied,
                   uint64_t database_bytes) {
  const std::string directory = env::parent_of(path);
  const std::string kept = fmt::format("{}/{}{:016x}", directory, kKeptPrefix, applied.value);
  const absl::Status status = has_room_to_spare(files, directory, database_bytes)
                                  ? files.link(path, kept)
                                  : absl::ResourceExhaustedError("the disk has too little free space");
  if (status.ok() || absl::IsAlreadyExists(status))
    log.info("keeping the previous database, because the snapshot doesn't name its history", {{"path", kept}});
  else
    log.warn("can't keep the previous database", {{"error", message(status)}});
}

void purge_kept_databases(env::FileSystem& files, Logger& log, const std::string& directory, uint64_t database_bytes) {
  constexpr size_t kKeptMax = 3;
  std::vector<std::string> names = files.list(directory).value_or(std::vector<std::string>());
  std::erase_if(names, [](const std::string& name) { return !name.starts_with(kKeptPrefix); });
  if (names.empty()) return;
  if (has_room_to_spare(files, directory, database_bytes))
    names.resize(names.size() - std::min(names.size(), kKeptMax));
  for (const std::string& name : names)
    if (const std::string path = fmt::format("{}/{}", directory, name); files.remove(path).ok())
      log.audited(Audited::deletion, LogLevel::info, "deleted a database that a snapshot had replaced",
                  {{"path", path}});
}

}  // namespace holdfast::datadir
