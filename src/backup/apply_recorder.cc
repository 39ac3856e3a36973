#include "backup/apply_recorder.h"

#include <algorithm>
#include <utility>

#include "base/coverage_probe.h"

namespace holdfast::backup {

namespace {

constexpr int64_t kSpacingMin = 1'000'000;

// Times are printed in microseconds, and a printed time must select its restore point.
int64_t wall_time(const env::Executor& executor) {
  return std::max<int64_t>(executor.clock().unix_nanoseconds(), 0) / 1000 * 1000;
}

}  // namespace

ApplyRecorder::ApplyRecorder(const consensus::BackupSource& source, size_t time_index_entries_max)
    : source_(source), time_index_entries_max_(time_index_entries_max), spacing_(kSpacingMin) {
  source_.apply.set_entry_listener(*this);
}

void ApplyRecorder::before_request(const raft::Entry& entry) {
  const apply::PeerReleases& releases = source_.machine.releases();
  ApplyRules rules{releases.oldest()};
  if (const auto alarm = releases.last_alarm.load(); alarm && rules.release != api::kOwnRelease)
    rules.last_alarm = static_cast<uint8_t>(static_cast<int>(*alarm) + 1);
  if (time_index_.empty())
    time_index_.push_back(
        {entry.index - 1, {wall_time(source_.executor), source_.machine.store()->current_revision()}, rules, true});
  const bool is_late = entry.index <= source_.last_index_at_start;
  if (rules != open_.rules || is_late != open_.is_late) close_time_index_entry();
  // The time is taken before any client has its response.
  if (!open_.index) open_ = {.restore_point = {wall_time(source_.executor)}, .rules = rules, .is_late = is_late};
  open_.index = entry.index;
  term_ = entry.term;
}

void ApplyRecorder::close_time_index_entry() {
  if (!open_.index) return;
  open_.restore_point.revision = source_.machine.store()->current_revision();
  add_time_index_entry(open_);
  last_index_.store(std::exchange(open_.index, {}), std::memory_order_relaxed);
  if (time_index_.size() <= time_index_entries_max_ || spacing_ > INT64_MAX / 2) return;
  coverage_probe<"backup.marks_thinned">();
  spacing_ *= 2;
  for (const TimeIndexEntry& each : std::exchange(time_index_, {})) add_time_index_entry(each);
}

void ApplyRecorder::add_time_index_entry(const TimeIndexEntry& next) {
  if (!time_index_.empty() && time_index_.back().rules == next.rules && time_index_.back().is_late == next.is_late &&
      time_index_.back().restore_point.time / spacing_ == next.restore_point.time / spacing_)
    time_index_.pop_back();
  time_index_.push_back(next);
}

void ApplyRecorder::on_installed(Index index) {
  time_index_.clear();
  open_ = {};
  last_index_ = Index(0);
}

void ApplyRecorder::capture(Index uploaded, Index committed, UniqueFunction<void(Capture)> done,
                            SnapshotDone snapshot) {
  source_.executor.post([this, uploaded, committed, done = std::move(done), snapshot = std::move(snapshot)]() mutable {
    if (source_.apply.is_installing()) {
      if (snapshot) snapshot(absl::UnavailableError("this member is installing a snapshot"));
      return done({});
    }
    close_time_index_entry();
    while (time_index_.size() > 1 && time_index_.front().index <= uploaded) time_index_.pop_front();
    if (time_index_.size() < time_index_entries_max_ / 4) spacing_ = kSpacingMin;
    // An idle cluster may not log a request for days. This one only lists the alarms.
    if (!last_index() && source_.member.leader())
      source_.proposer.propose({.reply_on = &source_.executor}, api::Command::alarm, "", [](auto) {});
    Capture captured{last_index(),
                     term_,
                     {wall_time(source_.executor), source_.machine.store()->current_revision()},
                     {time_index_.begin(), time_index_.end()},
                     source_.member.leader() && source_.member.applied() >= committed};
    if (!captured.keeps_up && !time_index_.empty()) captured.restore_point = time_index_.back().restore_point;
    if (snapshot) source_.snapshots.open(source_.machine.backend().shared_or_null(), std::move(snapshot));
    source_.log.after_appends(
        [done = std::move(done), captured = std::move(captured)]() mutable { done(std::move(captured)); });
  });
}

}  // namespace holdfast::backup
