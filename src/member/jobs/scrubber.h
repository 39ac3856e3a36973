// Scrubber verifies the WAL and the database on the disk in the background, once per --scrub-interval
// (docs/decisions/0116). It stores its progress in member/scrub, and continues from there after a restart.
//
// DatabaseRepair repairs what it finds in the database. A corrupt WAL segment is made unnecessary by a Raft snapshot and
// then deleted, because a running member has its log in memory.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "cluster/member_config.h"
#include "consensus/member_view.h"
#include "consensus/request_path.h"
#include "jobs/periodic_job.h"
#include "wal/segment_scrub.h"

namespace holdfast::jobs {

class Scrubber : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;  // may block on the disk
    const consensus::MemberView& member;
    consensus::Proposer& proposer;
    // Begins a new WAL segment if the given one is the last, and takes a Raft snapshot after the next entry.
    std::function<void(uint64_t sequence)> release_segment;
    // Runs a function on the executor that owns the WAL.
    std::function<void(std::function<void(wal::Wal&)>)> with_wal;
    cluster::Environment environment;
    std::function<bool()> is_detached;  // the directories are no longer this member's; may block on the disk
  };
  // `config` must outlive this object.
  Scrubber(Parts parts, const cluster::MemberConfig& config);

  // Starts a pass from the beginning, even if one is running. Returns the value that holdfast_backend_scrubs_total will
  // exceed when that pass is complete. Thread-safe.
  uint64_t request_pass();
  // Schedules a pass after the current one, unless --scrub-interval is 0. Thread-safe.
  void suspect_corruption() { suspects_corruption_ = true; }
  struct State {
    uint64_t passes = 0;
    absl::Status error;  // the I/O error that the pass is retrying
    bool has_corrupt_page = false;
    size_t corrupt_records = 0;
  };
  State state() const;  // thread-safe

 private:
  enum class Phase : uint8_t { idle, wal, database };
  struct Progress {
    int64_t completed_at = 0;  // Unix time of the last complete pass, in seconds; 0: never
    Phase phase = Phase::idle;
    uint64_t segment = 0;  // sequence number
    std::string position;  // in the database
  };
  void on_start() override;
  void on_stop() override { save(); }
  void run() override;
  bool is_pass_due();
  void find_wal_end();
  void scrub_wal(wal::Position end);
  void on_corrupt_segment(uint64_t sequence, std::string_view error);
  void on_database_step(const absl::StatusOr<std::string>& position);
  env::Duration spreading_pause() const;
  void end_step(const absl::Status& status);
  void repair_wal(uint64_t sequence);
  void save();
  int64_t unix_seconds() const;
  std::string path() const { return config_.member_dir() + "/scrub"; }

  const Parts parts_;
  const cluster::MemberConfig& config_;
  env::Counter& passes_;
  env::Gauge& completed_at_;
  env::Gauge& corrupt_wal_;
  env::Counter& wal_repairs_;
  Progress progress_;
  std::string saved_;
  std::unique_ptr<wal::SegmentScrub> segment_;
  std::optional<uint64_t> corrupt_segment_;         // the highest sequence number
  std::optional<wal::Position> wal_end_;            // up to which this pass verifies
  std::atomic<uint64_t> first_needed_segment_ = 0;  // a lower bound
  bool is_urgent_ = false;                          // this pass was requested, or follows corruption
  uint64_t steps_ = 0;                              // of this pass
  bool is_stepping_ = false, is_proposing_ = false;
  std::atomic<bool> suspects_corruption_ = false;  // since the last pass began
  env::Instant step_began_, next_step_, next_save_;
  mutable Mutex mutex_;
  absl::Status error_ ABSL_GUARDED_BY(mutex_);
  bool is_requested_ ABSL_GUARDED_BY(mutex_) = false;
  uint64_t pass_count_ ABSL_GUARDED_BY(mutex_) = 0;
};

}  // namespace holdfast::jobs
