// DirectoryMonitor notices when a member's data directory is mounted over, unmounted or replaced while it runs
// (docs/decisions/0117). The next start wouldn't find the member's files, so it restarts the process as soon as the
// cluster can spare it.
#pragma once

#include <atomic>
#include <functional>
#include <string>

#include "cluster/member_config.h"
#include "cluster/remote_cluster.h"
#include "datadir/attached_files.h"
#include "jobs/periodic_job.h"

namespace holdfast::jobs {

class DirectoryMonitor final : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;  // may block on the disk
    const cluster::MemberConfig& config;
    const cluster::Environment& environment;
    std::function<cluster::MemberStatus()> own_status;
    cluster::RemoteCluster* remote;
    bool has_bootstrapped;  // see datadir::StoredLog
  };
  // The member must have opened its files. Blocks on the disk. Does nothing without MemberConfig::maintains_database.
  explicit DirectoryMonitor(Parts parts);

  // Returns the path that no longer leads to the member's files, or an empty string. Any thread; blocks on the disk.
  std::string find_detached_path() const { return probe_.find_detached_path(); }
  // The result of the last check. Any thread.
  bool is_detached() const { return failed_checks_ > 0; }

 private:
  void run() override;
  env::Async<> restart_if_spared();

  const Parts parts_;
  const env::Instant began_;
  datadir::DirectoryProbe probe_;
  std::atomic<uint64_t> failed_checks_ = 0;  // in a row
  env::Instant next_message_;
};

}  // namespace holdfast::jobs
