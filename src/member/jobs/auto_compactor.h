// AutoCompactor compacts the store while this member is the leader (etcd v3compactor; OPS-12, OPS-13, TRP-69). There
// are two modes:
//  - periodic: keeps the history of the last `period`. The revision is sampled ten times in min(period, 1 h). The first
//    compaction runs after one `period`, the next ones every min(period, 1 h).
//  - revision: keeps the last `revisions` revisions. Runs every five minutes.
// A failed compaction is retried at the next sample (periodic) or after five minutes (revision).
//
// Unlike etcd, a member keeps its progress across restarts. Only the time in which it runs counts, so a wrong wall clock
// can't shorten the retention, and a lost or outdated file only delays compaction.
#pragma once

#include <deque>
#include <functional>
#include <string>

#include "base/log.h"
#include "cluster/member_config.h"
#include "consensus/request_path.h"
#include "env/executor.h"
#include "env/file_system.h"
#include "jobs/periodic_job.h"

namespace holdfast::jobs {

class AutoCompactor : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;
    consensus::Proposer& proposer;
    std::function<Revision()> current_revision;
    std::function<bool()> is_leader;
    Logger& log;
    env::FileSystem& files;
    env::Executor& file_executor;  // may wait for the disk
    std::string samples_path;
    // An error skips the compaction.
    std::function<absl::Status(Revision)> check = [](Revision) { return absl::OkStatus(); };
  };
  AutoCompactor(Parts parts, cluster::AutoCompaction options);

 private:
  void on_start() override;
  void run() override;
  void step_periodic();
  void step_revision();
  env::Async<> compact(Revision revision);
  void sample();
  size_t samples_max() const;
  void load_progress();
  env::Async<> save_progress(env::Duration since_sample);

  Parts parts_;
  const cluster::AutoCompaction options_;
  const env::Duration compact_interval_;  // between two periodic compactions
  std::deque<Revision> samples_;          // oldest first; the front is the next one to compact to
  std::string saved_;                     // the encoded progress that was last passed to the file
  env::Workflow saving_;
  Revision last_;
  env::Instant started_, last_step_, last_success_;
  env::Duration resumed_{};  // the running time between the last step and the restart
  env::Duration wait_;       // from last_success_ to the next periodic compaction; at first one period
};

}  // namespace holdfast::jobs
