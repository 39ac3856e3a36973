// Purger deletes the oldest log and snapshot files every 30 seconds, except for the configured number to keep (DIR-04).
// Log files that are still in use are locked, and stay. wal::Snapshotter deletes received databases. An I/O error ends
// the process. Runs on the bulk executor.
#pragma once

#include <string>

#include "base/log.h"
#include "env/executor.h"
#include "env/file_system.h"
#include "env/process.h"
#include "server/periodic_job.h"

namespace holdfast::server {

class Purger : public PeriodicJob {
 public:
  struct Options {
    std::string wal_dir;
    std::string snap_dir;
    size_t keep_wals;   // 0: all
    size_t keep_snaps;  // 0: all
  };
  Purger(env::Executor& executor, env::FileSystem& files, env::Process& process, Logger& log, Options options);

 private:
  void run() override;

  env::FileSystem& files_;
  env::Process& process_;
  Logger& log_;
  const Options options_;
};

}  // namespace holdfast::server
