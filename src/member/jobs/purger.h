// Purger deletes the oldest WAL segments and snapshot files periodically, except for the configured number to keep
// (DIR-04). It keeps more segments while followers or the backup need them, and fewer on a full disk
// (docs/decisions/0098). Segments that are still in use are locked, and stay. Purger leaves it to wal::Snapshotter to
// delete received databases. An I/O error terminates the process. Runs on an executor that may block.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "base/log.h"
#include "consensus/log_catch_up.h"
#include "env/executor.h"
#include "env/file_system.h"
#include "env/process.h"
#include "jobs/periodic_job.h"
#include "wal/snap_file.h"

namespace holdfast::jobs {

class Purger : public PeriodicJob {
 public:
  struct Options {
    std::string wal_dir;
    std::string snap_dir;
    size_t keep_wals;            // number of WAL segments to keep; 0: all
    size_t keep_snaps;           // number of .snap files to keep; 0: all
    uint64_t segment_bytes = 1;  // size of one WAL segment
    // Returns the log indexes from which followers or the backup still need the WAL. Optional.
    std::function<std::vector<consensus::RetentionRequest>()> needs = {};
    // Returns the database's size. At most that much WAL (or 2 GiB, if more) is kept for a follower that isn't catching
    // up. Required if `needs` is set.
    std::function<int64_t()> database_bytes = {};
    // Returns true if the directories are no longer this member's. Optional.
    std::function<bool()> is_detached = {};
  };
  Purger(env::Executor& executor, env::FileSystem& files, env::Process& process, Logger& log, Options options);

 private:
  void run() override;
  size_t segments_for_followers(const absl::StatusOr<env::DiskSpace>& space) const;
  void purge(const std::string& directory, const wal::PurgeRule& rule);

  env::FileSystem& files_;
  env::Process& process_;
  Logger& log_;
  const Options options_;
  uint64_t runs_ = 0;
  bool keeps_more_ = false;  // for followers, at the last purge
};

}  // namespace holdfast::jobs
