// BackupHealth holds what a member knows about its cluster's backup, and reports it in the log and as metrics.
// Thread-safe.
#pragma once

#include <array>
#include <string>

#include "base/mutex.h"
#include "cluster/member_config.h"

namespace holdfast::backup {

class BackupHealth {
 public:
  BackupHealth(const cluster::Environment& environment, env::Duration interval);

  enum class Work : uint8_t { peers, log, snapshot, keys, audit };
  // Records the last result of `work`, unless that was cancelled.
  void report(Work work, const absl::Status& status);
  bool fails(Work work) const;
  void report_loss(const absl::Status& status);
  void count_upload(uint64_t bytes) { uploaded_bytes_.add(static_cast<double>(bytes)); }
  void set_restorable_until(env::Instant time);
  void set_complete_at(env::Instant time);  // the backup has everything that was committed by then

  struct State {
    bool is_restorable = false;
    env::Duration age{};  // of the newest restore point, or else the time since startup
    std::string error;    // empty after success
    std::string warning;  // the error of Work::audit
  };
  // Also updates the metrics holdfast_backup_age_seconds and holdfast_backup_restorable.
  State state();

 private:
  const env::Clock& clock_;
  Logger& log_;
  env::Gauge &age_, &restorable_;
  env::Counter &uploaded_bytes_, &failures_, &losses_;
  mutable Mutex mutex_;
  std::array<std::string, 5> errors_ ABSL_GUARDED_BY(mutex_);  // by Work
  env::Instant complete_at_ ABSL_GUARDED_BY(mutex_) = clock_.now();
  env::Instant restorable_until_ ABSL_GUARDED_BY(mutex_), next_warning_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::backup
