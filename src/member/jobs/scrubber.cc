#include "jobs/scrubber.h"

#include <algorithm>
#include <utility>

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/wire.h"
#include "cluster/repair_messages.h"
#include "wal/snap_file.h"

namespace holdfast::jobs {

namespace {

constexpr env::Duration kScrubIdleInterval = std::chrono::seconds(1);
constexpr env::Duration kScrubStepInterval = std::chrono::milliseconds(16);
constexpr env::Duration kScrubSaveInterval = std::chrono::seconds(5);
// The pause after a step is at least this multiple of its duration, so that a slow disk is left to the clients.
constexpr int kScrubPauseFactor = 9;
// After so many steps, a scheduled pass slows down so that it takes about this part of the interval.
constexpr uint64_t kScrubFastSteps = 64, kScrubIntervalPart = 24;

uint64_t tail_sequence(const wal::Wal& log) {
  return wal::parse_segment_name(log.tail_name()).value_or(wal::SegmentName()).sequence;
}

}  // namespace

Scrubber::Scrubber(Parts parts, const cluster::MemberConfig& config)
    : PeriodicJob(parts.executor, kScrubIdleInterval, FirstRun::after_interval),
      parts_(std::move(parts)),
      config_(config),
      passes_(parts_.environment.metrics.counter("holdfast_backend_scrubs_total",
                                                 "Passes in which the WAL and the whole database were verified.")),
      completed_at_(
          parts_.environment.metrics.gauge("holdfast_scrub_last_completed_timestamp_seconds",
                                           "Unix time at which the last complete scrub ended. 0 if there was none.")),
      corrupt_wal_(parts_.environment.metrics.gauge(
          "holdfast_wal_corrupt", "1 if the scrubber has found corruption in the WAL that isn't repaired yet.")),
      wal_repairs_(cluster::repairs_counter(parts_.environment.metrics, "wal")) {
  parts_.environment.metrics.gauge("holdfast_scrub_interval_seconds", "The value of --scrub-interval.")
      .set(env::in_seconds(config.scrub_interval));
}

Scrubber::State Scrubber::state() const {
  const std::shared_ptr<backend::Backend> backend = parts_.member.backend();  // shared with the member
  const MutexLock lock(mutex_);
  return {pass_count_, error_, !backend->corruption().structure().ok(), backend->corruption().record_count()};
}

int64_t Scrubber::unix_seconds() const { return parts_.environment.clock.unix_nanoseconds() / 1'000'000'000; }

uint64_t Scrubber::request_pass() {
  const MutexLock lock(mutex_);
  is_requested_ = true;
  return pass_count_;
}

// If the file can't be read or written, a pass is merely repeated.
void Scrubber::on_start() {
  constexpr uint64_t kBytesMax = 4096;
  next_step_ = parts_.executor.now() + std::chrono::milliseconds(config_.thresholds.scrub_pause_ms);
  if (!wal::list_replaced_segments(parts_.environment.files, config_.wal_path()).empty()) suspect_corruption();
  const std::string body = env::read_hint_file(parts_.environment.files, path(), kBytesMax);
  wire::Field time, phase, segment, position, urgent;
  wire::Reader fields(body);
  if (!fields.next(time) || !fields.next(phase) || !fields.next(segment) || !fields.next(position)) return;
  if (time.varint > INT64_MAX || phase.varint > static_cast<uint64_t>(Phase::database)) return;
  progress_ = {static_cast<int64_t>(time.varint), static_cast<Phase>(phase.varint), segment.varint,
               std::string(position.bytes)};
  is_urgent_ = fields.next(urgent) && urgent.varint != 0;
  saved_ = body;
  completed_at_.set(static_cast<double>(progress_.completed_at));
}

void Scrubber::save() {
  next_save_ = parts_.executor.now() + kScrubSaveInterval;
  if (progress_.phase == Phase::idle && progress_.completed_at == 0) return;
  std::string body;
  wire::Writer fields(body);
  fields.put_int64(1, progress_.completed_at);
  fields.put_uint64(2, static_cast<uint64_t>(progress_.phase));
  fields.put_uint64(3, progress_.segment);
  fields.put_bytes(4, progress_.position);
  fields.put_uint64(5, is_urgent_ ? 1 : 0);
  if (body == saved_) return;
  if (env::write_hint_file(parts_.environment.files, path(), body).ok()) saved_ = body;
}

bool Scrubber::is_pass_due() {
  if (const MutexLock lock(mutex_); std::exchange(is_requested_, false)) {
    next_step_ = {};
    return is_urgent_ = true;
  }
  const bool is_corrupt = corrupt_segment_ || !parts_.member.backend()->corruption().empty();
  if (parts_.member.backend()->corruption().take_reported() || is_corrupt) suspect_corruption();
  if (progress_.phase != Phase::idle || parts_.executor.now() < next_step_ ||
      config_.scrub_interval <= env::Duration::zero())
    return false;
  // Corruption comes in clusters, so a repair is followed by a pass. A wrong clock delays one by at most an interval.
  return (suspects_corruption_ && !is_corrupt) ||
         std::abs(unix_seconds() - progress_.completed_at) >= config_.scrub_interval / std::chrono::seconds(1);
}

void Scrubber::run() {
  if (is_stepping_) return;
  // A purged segment keeps its disk space while it is open.
  if (segment_ != nullptr && !parts_.environment.files.exists(segment_->path()).value_or(true)) segment_.reset();
  if (is_pass_due()) {
    progress_ = {.completed_at = progress_.completed_at, .phase = Phase::wal, .position = {}};
    segment_.reset();
    wal_end_.reset();
    is_urgent_ |= suspects_corruption_.exchange(false);
    steps_ = 0;
  }
  const std::shared_ptr<backend::Backend> backend = parts_.member.backend();  // shared with the member
  if ((corrupt_segment_ || progress_.phase == Phase::wal) && parts_.is_detached())
    return end_step(failed_precondition("the data directory is no longer the one that this member has opened"));
  // The WAL may have the only other copy of a record, so the database is verified first.
  if (corrupt_segment_ && progress_.phase == Phase::idle && backend->corruption().empty())
    repair_wal(*corrupt_segment_);
  step_began_ = parts_.executor.now();
  if (progress_.phase == Phase::idle || step_began_ < next_step_) return;
  if (progress_.phase == Phase::wal) return wal_end_ ? scrub_wal(*wal_end_) : find_wal_end();
  if (!backend->corruption().structure().ok()) return;  // until the file is rebuilt
  is_stepping_ = true;
  backend->scrub(progress_.position, config_.thresholds.scrub_step_bytes, [this](absl::StatusOr<std::string> position) {
    parts_.executor.post([this, position = std::move(position)] { on_database_step(position); });
  });
}

// The files can't tell which of them must exist, nor where they must end.
void Scrubber::find_wal_end() {
  is_stepping_ = true;
  parts_.with_wal([this](wal::Wal& log) {
    if (const absl::Status status = log.write_buffered(); !status.ok())
      return parts_.executor.post([this, status] {
        is_stepping_ = false;
        if (!stopped()) end_step(status);
      });
    const wal::Position end{tail_sequence(log), log.tail_offset()};
    NullLogger quiet;
    const auto names = wal::list_segments(parts_.environment.files, quiet, config_.wal_path());
    const bool is_missing =
        names.ok() ? names->back().sequence != end.sequence || wal::newest_run(*names).size() < log.held_segments()
                   : absl::IsNotFound(names.status());
    parts_.executor.post([this, end, is_missing] {
      is_stepping_ = false;
      wal_end_ = end;
      if (is_missing) {
        on_corrupt_segment(end.sequence, "a segment is missing");
        parts_.release_segment(end.sequence);  // at once, because writes may be going to a deleted file
        progress_.phase = Phase::database;
      }
      run_now();
    });
  });
}

void Scrubber::on_corrupt_segment(uint64_t sequence, std::string_view error) {
  parts_.environment.log.audited(Audited::repair, LogLevel::error,
                                 "the WAL is corrupt; replacing the segment with a snapshot", {{"error", error}});
  corrupt_segment_ = std::max(corrupt_segment_.value_or(0), sequence);
  corrupt_wal_.set(1);
}

void Scrubber::scrub_wal(wal::Position end) {
  if (segment_ == nullptr) {
    auto opened = wal::SegmentScrub::open(parts_.environment.files, config_.wal_path(), end, progress_.segment);
    if (opened.ok() && *opened == nullptr) progress_.phase = Phase::database;
    if (!opened.ok() || *opened == nullptr) return end_step(opened.status());
    segment_ = *std::move(opened);
  }
  const absl::StatusOr<bool> done = segment_->step(config_.thresholds.scrub_step_bytes);
  const bool is_corrupt = wal::fault_of(done.status()) == wal::Fault::corrupt;
  if (is_corrupt) on_corrupt_segment(segment_->sequence(), message(done.status()));
  if (done.value_or(is_corrupt)) progress_.segment = segment_->sequence() + 1;
  if (progress_.segment > end.sequence) progress_.phase = Phase::database;
  if (done.value_or(true)) segment_.reset();
  end_step(is_corrupt ? absl::OkStatus() : done.status());
}

void Scrubber::on_database_step(const absl::StatusOr<std::string>& position) {
  is_stepping_ = false;
  if (stopped()) return;
  if (position.ok()) progress_.position = *position;
  if (!position.ok() || !position->empty())
    return end_step(backend::is_corruption(position.status()) ? absl::OkStatus() : position.status());
  coverage_probe<"backend.scrubbed">();
  is_urgent_ = false;
  progress_ = {.completed_at = unix_seconds(), .position = {}};
  completed_at_.set(static_cast<double>(progress_.completed_at));
  next_step_ =
      parts_.executor.now() +
      std::min<env::Duration>(config_.scrub_interval, std::chrono::milliseconds(config_.thresholds.scrub_pause_ms));
  save();
  if (corrupt_segment_) run_after({});
  if (env::FileSystem& files = parts_.environment.files;
      !suspects_corruption_ && parts_.member.backend()->corruption().empty())
    for (const wal::SegmentName& name :
         wal::list_replaced_segments(files, config_.wal_path()))  // or after the next pass
      files.remove(config_.wal_path() + "/" + name.text() + std::string(wal::kReplacedSuffix)).IgnoreError();
  const MutexLock lock(mutex_);
  error_ = absl::OkStatus();
  if (is_requested_) return;  // the requester waits for a pass that begins later
  ++pass_count_;
  passes_.increment();
}

env::Duration Scrubber::spreading_pause() const {
  const std::shared_ptr<backend::Backend> backend = parts_.member.backend();  // shared with the member
  if (is_urgent_ || suspects_corruption_ || steps_ < kScrubFastSteps) return {};
  const uint64_t bytes = static_cast<uint64_t>(backend->size_in_use()) + Thresholds().snapshot_log_bytes;
  return config_.scrub_interval / kScrubIntervalPart / (1 + bytes / config_.thresholds.scrub_step_bytes);
}

void Scrubber::end_step(const absl::Status& status) {
  const env::Instant now = parts_.executor.now();
  ++steps_;
  next_step_ = now + std::clamp(std::max(kScrubPauseFactor * (now - step_began_), spreading_pause()),
                                kScrubStepInterval, kScrubSaveInterval);
  if (!status.ok()) {
    parts_.environment.log.warn("failed to scrub; trying again", {{"error", message(status)}});
    next_step_ = now + kScrubSaveInterval;
  }
  if (now >= next_save_) save();
  run_at(next_step_);
  const MutexLock lock(mutex_);
  error_ = status;
}

void Scrubber::repair_wal(uint64_t sequence) {
  env::FileSystem& files = parts_.environment.files;
  NullLogger quiet;
  const auto segments = wal::list_segments(files, quiet, config_.wal_path());
  if (!segments.ok() || is_proposing_) return parts_.release_segment(sequence);
  const auto later = static_cast<size_t>(
      std::ranges::count_if(*segments, [sequence](const auto& name) { return name.sequence > sequence; }));
  // The WAL keeps the segments locked that it still needs.
  const size_t purged =
      wal::purge(files, parts_.environment.log, config_.wal_path(), {".wal", later, wal::Locks::expected}).value_or(0);
  // A missing segment has no lock, but is needed until a later one has a snapshot.
  if (later != 0 && purged + later == segments->size() && first_needed_segment_ > sequence) {
    coverage_probe<"jobs.corrupt_segment_purged">();
    parts_.environment.log.warn("repaired the WAL");
    corrupt_segment_.reset();
    corrupt_wal_.set(0);
    return wal_repairs_.increment();
  }
  parts_.with_wal([this](wal::Wal& log) { first_needed_segment_ = tail_sequence(log) + 1 - log.held_segments(); });
  parts_.release_segment(sequence);
  // An idle cluster needs an entry for the snapshot. An empty AlarmRequest only lists the alarms.
  is_proposing_ = true;
  parts_.proposer.propose({.reply_on = &parts_.executor}, api::Command::alarm, {},
                          [this](auto) { is_proposing_ = false; });
}

}  // namespace holdfast::jobs
