#include "backup/apply_recorder.h"

#include <algorithm>
#include <utility>

#include "base/mark.h"

namespace holdfast::backup {

namespace {

constexpr int64_t kSpacingMin = 1'000'000;

// Times are printed in microseconds, and a printed time must select its moment.
int64_t wall_time(const env::Executor& executor) {
  return std::max<int64_t>(executor.clock().unix_nanoseconds(), 0) / 1000 * 1000;
}

}  // namespace

ApplyRecorder::ApplyRecorder(const consensus::BackupSource& source, size_t marks_max)
    : source_(source), marks_max_(marks_max), spacing_(kSpacingMin) {
  source_.apply.set_entry_listener(*this);
}

void ApplyRecorder::before_request(const raft::Entry& entry) {
  const apply::PeerReleases& releases = source_.machine.releases();
  ApplyRules rules{releases.oldest()};
  if (const auto alarm = releases.last_alarm.load(); alarm && rules.release != api::kOwnRelease)
    rules.last_alarm = static_cast<uint8_t>(static_cast<int>(*alarm) + 1);
  if (marks_.empty())
    marks_.push_back(
        {entry.index - 1, {wall_time(source_.executor), source_.machine.store()->current_revision()}, rules, true});
  const bool is_late = entry.index <= source_.last_index_at_start;
  if (rules != open_.rules || is_late != open_.is_late) close_mark();
  // The time is taken before any client has its answer.
  if (!open_.index) open_ = {.moment = {wall_time(source_.executor)}, .rules = rules, .is_late = is_late};
  open_.index = entry.index;
  term_ = entry.term;
}

void ApplyRecorder::close_mark() {
  if (!open_.index) return;
  open_.moment.revision = source_.machine.store()->current_revision();
  add_mark(open_);
  last_index_.store(std::exchange(open_.index, {}), std::memory_order_relaxed);
  if (marks_.size() <= marks_max_ || spacing_ > INT64_MAX / 2) return;
  mark<"backup.marks_thinned">();
  spacing_ *= 2;
  for (const TimeMark& each : std::exchange(marks_, {})) add_mark(each);
}

void ApplyRecorder::add_mark(const TimeMark& next) {
  if (!marks_.empty() && marks_.back().rules == next.rules && marks_.back().is_late == next.is_late &&
      marks_.back().moment.time / spacing_ == next.moment.time / spacing_)
    marks_.pop_back();
  marks_.push_back(next);
}

void ApplyRecorder::on_installed(Index index) {
  marks_.clear();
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
    close_mark();
    while (marks_.size() > 1 && marks_.front().index <= uploaded) marks_.pop_front();
    if (marks_.size() < marks_max_ / 4) spacing_ = kSpacingMin;
    // An idle cluster may not log a request for days. This one only lists the alarms.
    if (!last_index() && source_.member.leader())
      source_.proposer.propose({.reply_on = &source_.executor}, api::Command::alarm, "", [](auto) {});
    Capture captured{last_index(),
                     term_,
                     {wall_time(source_.executor), source_.machine.store()->current_revision()},
                     {marks_.begin(), marks_.end()},
                     source_.member.leader() && source_.member.applied() >= committed};
    if (!captured.keeps_up && !marks_.empty()) captured.moment = marks_.back().moment;
    if (snapshot) source_.snapshots.open(source_.machine.backend().shared_or_null(), std::move(snapshot));
    source_.log.after_appends(
        [done = std::move(done), captured = std::move(captured)]() mutable { done(std::move(captured)); });
  });
}

}  // namespace holdfast::backup
