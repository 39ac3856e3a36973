#include "backup/apply_recorder.h"

#include <algorithm>
#include <utility>

#include "base/coverage_probe.h"

namespace holdfast::backup {

namespace {

constexpr int64_t kSpacingMin = 1'000'000, kSpacingMax = 1024 * kSpacingMin, kClockStepMin = 1'000'000'000;

}  // namespace

ApplyRecorder::ApplyRecorder(const consensus::BackupSource& source, const jobs::TimeKeeper& time,
                             size_t time_index_entries_max, Index unbroken_from)
    : source_(source),
      time_index_entries_max_(time_index_entries_max),
      time_(time),
      unbroken_from_(unbroken_from),
      spacing_(kSpacingMin) {
  source_.apply.set_entry_listener(*this);
}

// The first entry after a step of the clock has no time, so that a restore refuses the times that the step has skipped.
int64_t ApplyRecorder::read_time(bool is_for_entry) {
  const int64_t offset = source_.executor.clock().unix_nanoseconds() - source_.executor.now().nanoseconds;
  const bool has_stepped = std::abs(offset - clock_offset_) >= kClockStepMin;
  if (is_for_entry) clock_offset_ = offset;
  return has_stepped ? 0 : time_.confirmed_time();
}

void ApplyRecorder::before_request(const raft::Entry& entry) {
  const apply::PeerReleases& releases = source_.machine.releases();
  ApplyRules rules{releases.oldest()};
  if (const auto alarm = releases.last_alarm.load(); alarm && rules.release != api::kOwnRelease)
    rules.last_alarm = static_cast<uint8_t>(static_cast<int>(*alarm) + 1);
  if (time_index_.empty()) {
    time_index_.push_back({entry.index - 1, {0, source_.machine.store()->current_revision()}, rules});
    if (!unbroken_from() || unbroken_from() > entry.index) unbroken_from_ = entry.index;
  }
  if (rules != open_.rules) close_time_index_entry();
  // The time is taken before any client has its response.
  if (!open_.index) open_ = {.restore_point = {read_time(true)}, .rules = rules};
  open_.index = entry.index;
  term_ = entry.term;
}

void ApplyRecorder::close_time_index_entry() {
  if (!open_.index) return;
  open_.restore_point.revision = source_.machine.store()->current_revision();
  add_time_index_entry(open_);
  last_index_ = std::exchange(open_.index, {});
  if (time_index_.size() <= time_index_entries_max_) return;
  coverage_probe<"backup.marks_thinned">();
  for (size_t i = 0; spacing_ == kSpacingMax && i < time_index_.size() / 2; ++i) time_index_[i].restore_point.time = 0;
  spacing_ = std::min(2 * spacing_, kSpacingMax);
  for (const TimeIndexEntry& each : std::exchange(time_index_, {})) add_time_index_entry(each);
}

void ApplyRecorder::add_time_index_entry(const TimeIndexEntry& next) {
  if (!time_index_.empty() && time_index_.back().rules == next.rules &&
      time_index_.back().restore_point.time / spacing_ == next.restore_point.time / spacing_)
    time_index_.pop_back();
  time_index_.push_back(next);
}

void ApplyRecorder::on_installed(Index index) {
  unbroken_from_ = index + 1;
  time_index_.clear();
  open_ = {};
  last_index_ = Index(0);
}

void ApplyRecorder::release(Index uploaded) {
  source_.needed_index = std::max(uploaded, Index(2)) - 1;
  source_.executor.post([this, uploaded] {
    // One entry stays for all that is discarded, in case it must be uploaded again.
    while (time_index_.size() > 1 && time_index_[1].index <= uploaded) time_index_.pop_front();
    if (!time_index_.empty() && time_index_.front().index <= uploaded) time_index_.front().restore_point.time = 0;
    if (time_index_.size() < time_index_entries_max_ / 4) spacing_ = kSpacingMin;
  });
}

// It only lists the alarms.
void ApplyRecorder::propose_heartbeat() {
  if (source_.member.leader())
    source_.proposer.propose({.reply_on = &source_.executor}, api::Command::alarm, "", [](auto) {});
}

void ApplyRecorder::capture(bool with_snapshot, UniqueFunction<void(Capture)> done) {
  source_.executor.post([this, with_snapshot, done = std::move(done)]() mutable {
    if (source_.apply.is_installing()) return done({});
    close_time_index_entry();
    Capture captured{last_index_,
                     term_,
                     {read_time(false), source_.machine.store()->current_revision()},
                     {time_index_.begin(), time_index_.end()}};
    auto finish = [this, done = std::move(done)](Capture complete) mutable {
      source_.log.after_appends(
          [done = std::move(done), complete = std::move(complete)]() mutable { done(std::move(complete)); });
    };
    if (!with_snapshot) return finish(std::move(captured));
    source_.snapshots.open(source_.machine.backend().shared_or_null(),
                           [finish = std::move(finish), captured = std::move(captured)](auto opened) mutable {
                             captured.snapshot = std::move(opened);
                             finish(std::move(captured));
                           });
  });
}

}  // namespace holdfast::backup
