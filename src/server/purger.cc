#include "server/purger.h"

#include "base/errors.h"
#include "wal/snap_file.h"

namespace holdfast::server {

namespace {
constexpr env::Duration kPurgeInterval = std::chrono::seconds(30);
}

Purger::Purger(env::Executor& executor, env::FileSystem& files, env::Process& process, Logger& log, Options options)
    : PeriodicJob(executor, kPurgeInterval, FirstRun::at_start),
      files_(files),
      process_(process),
      log_(log),
      options_(std::move(options)) {}

void Purger::run() {
  struct Target {
    const std::string& directory;
    wal::PurgeRule rule;
  };
  const Target targets[] = {
      {options_.wal_dir, {".wal", options_.keep_wals, wal::Locks::respected}},
      // Received databases are not purged here: one may still wait to be installed while later ones arrive.
      // Snapshotter::release_databases() deletes those that aren't needed any more.
      {options_.snap_dir, {".snap", options_.keep_snaps, wal::Locks::ignored}},
  };
  for (const Target& target : targets) {
    const absl::StatusOr<size_t> gone = wal::purge(files_, log_, target.directory, target.rule);
    if (!gone.ok()) process_.die(message(gone.status()));
  }
}

}  // namespace holdfast::server
