#include "backup/backup_health.h"

#include <utility>

#include "base/errors.h"

namespace holdfast::backup {

BackupHealth::BackupHealth(const cluster::Environment& environment, env::Duration interval)
    : clock_(environment.clock),
      log_(environment.log),
      age_(environment.metrics.gauge(
          "holdfast_backup_age_seconds",
          "Age of the newest restore point. Without one, the time since this member started.")),
      restorable_(environment.metrics.gauge(
          "holdfast_backup_restorable",
          "1 if a member has recently verified the objects that the newest restore point needs.")),
      uploaded_bytes_(environment.metrics.counter("holdfast_backup_uploaded_bytes_total",
                                                  "Size of the objects that this member has uploaded.")),
      failures_(environment.metrics.counter("holdfast_backup_failures_total",
                                            "Failed attempts to read, extend or prune the backup.")),
      losses_(environment.metrics.counter(
          "holdfast_backup_losses_total",
          "Times that this member has found a gap, or missing or corrupt objects, in the backup.")) {
  environment.metrics.gauge("holdfast_backup_interval_seconds", "The value of --backup-interval.")
      .set(env::in_seconds(interval));
}

void BackupHealth::report(Work work, const absl::Status& status) {
  if (absl::IsCancelled(status)) return;
  const MutexLock lock(mutex_);
  const bool was_failing = !std::exchange(errors_[static_cast<size_t>(work)], message(status)).empty();
  if (status.ok()) return was_failing ? log_.info("the backup works again") : void();
  failures_.increment();
  if (was_failing && clock_.now() < next_warning_) return;
  next_warning_ = clock_.now() + std::chrono::minutes(1);
  log_.warn(work == Work::audit ? "the backup needs attention" : "the backup has failed, and will be tried again",
            {{"error", message(status)}});
}

bool BackupHealth::fails(Work work) const {
  const MutexLock lock(mutex_);
  return !errors_[static_cast<size_t>(work)].empty();
}

void BackupHealth::report_loss(const absl::Status& status) {
  losses_.increment();
  log_.warn("the backup has lost restore points, and continues from a new snapshot", {{"error", message(status)}});
}

void BackupHealth::set_restorable_until(env::Instant time) {
  const MutexLock lock(mutex_);
  restorable_until_ = time;
}

void BackupHealth::set_complete_at(env::Instant time) {
  const MutexLock lock(mutex_);
  complete_at_ = time;
}

BackupHealth::State BackupHealth::state() {
  const MutexLock lock(mutex_);
  State state{clock_.now() < restorable_until_, clock_.now() - complete_at_, "", errors_.back()};
  for (size_t i = 0; i + 1 < errors_.size() && state.error.empty(); ++i) state.error = errors_[i];
  restorable_.set(state.is_restorable ? 1 : 0);
  age_.set(env::in_seconds(state.age));
  return state;
}

}  // namespace holdfast::backup
