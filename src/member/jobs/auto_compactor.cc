#include "jobs/auto_compactor.h"

#include <algorithm>

#include "base/errors.h"
#include "base/wire.h"
#include "jobs/awaitables.h"

namespace holdfast::jobs {

namespace {
constexpr int kSamplesPerInterval = 10;
constexpr env::Duration kRevisionInterval = std::chrono::minutes(5);
constexpr env::Duration kFirstSaveDelay = std::chrono::seconds(1);
constexpr env::Duration kLongestInterval = std::chrono::hours(1);

env::Duration interval_of(const cluster::AutoCompaction& options) {
  using Mode = cluster::AutoCompaction::Mode;
  if (options.mode == Mode::periodic) return std::min(options.period, kLongestInterval) / kSamplesPerInterval;
  return options.mode == Mode::off ? env::Duration::zero() : kRevisionInterval;
}

}  // namespace

AutoCompactor::AutoCompactor(Parts parts, cluster::AutoCompaction options)
    : PeriodicJob(parts.executor, interval_of(options), FirstRun::at_start),
      parts_(std::move(parts)),
      options_(options),
      compact_interval_(std::min(options.period, kLongestInterval)),
      wait_(options.period) {
  if (interval_of(options) > env::Duration::zero()) load_progress();
}

void AutoCompactor::on_start() {
  last_success_ = started_ = parts_.executor.now();
  last_step_ = started_ - resumed_;
  if (samples_.empty()) sample();
}

void AutoCompactor::run() {
  const env::Instant now = parts_.executor.now();
  const bool is_due = now - last_step_ >= interval_of(options_);
  if (is_due) last_step_ = now;
  // Steps are never early, or a period would take one sample more. In between, the progress is saved whenever the
  // uptime has doubled, so that even a short run counts.
  run_at(std::min(last_step_ + interval_of(options_), now + std::max(now - started_, kFirstSaveDelay)));
  if (is_due) {
    options_.mode == cluster::AutoCompaction::Mode::periodic ? step_periodic() : step_revision();
    sample();
  }
  if (!saving_.is_running()) saving_.start(save_progress(now - last_step_));
}

size_t AutoCompactor::samples_max() const { return static_cast<size_t>(options_.period / interval_of(options_)) + 1; }

void AutoCompactor::sample() {
  samples_.push_back(parts_.current_revision());
  if (samples_.size() > samples_max()) samples_.pop_front();
}

// The body is a sequence of varint fields: the interval in nanoseconds, the running time since the last sample, and then
// the samples.
void AutoCompactor::load_progress() {
  constexpr uint64_t kBytesMax = 16 << 20;
  const std::string body = env::read_hint_file(parts_.files, parts_.samples_path, kBytesMax);
  wire::Reader reader(body);
  wire::Field field;
  const auto interval = static_cast<uint64_t>(interval_of(options_).count());
  if (!reader.next(field) || field.varint < interval || !reader.next(field) || field.number != 3) return;
  const env::Duration since_sample(static_cast<int64_t>(std::min(field.varint, interval)));
  // Recovery from a quorum loss can discard revisions, whose numbers are then used again.
  const auto current = static_cast<uint64_t>(parts_.current_revision().value);
  while (reader.next(field)) {
    samples_.emplace_back(static_cast<int64_t>(std::min(field.varint, current)));
    if (samples_.size() > samples_max()) samples_.pop_front();
  }
  if (samples_.empty()) return;
  resumed_ = since_sample;
  wait_ -= interval_of(options_) * (std::ssize(samples_) - 1) + resumed_;
}

env::Async<> AutoCompactor::save_progress(env::Duration since_sample) {
  std::string body;
  wire::Writer writer(body);
  writer.put_uint64(1, static_cast<uint64_t>(interval_of(options_).count()));
  writer.put_uint64(3, static_cast<uint64_t>(since_sample.count()));
  for (const Revision revision : samples_) writer.put_uint64(2, static_cast<uint64_t>(revision.value));
  if (body == saved_) co_return;
  saved_ = std::move(body);
  co_await env::run_on(parts_.file_executor, parts_.executor,
                       [this] { env::write_hint_file(parts_.files, parts_.samples_path, saved_).IgnoreError(); });
}

void AutoCompactor::step_periodic() {
  if (is_busy() || !parts_.is_leader()) return;
  const Revision revision = samples_.front();
  if (parts_.executor.now() - last_success_ < wait_ || revision == last_) return;
  wait_ = compact_interval_;
  parts_.log.audited(Audited::compaction, LogLevel::info, "starting auto periodic compaction",
                     {{"revision", revision}, {"compact-period", env::in_seconds(options_.period)}});
  spawn(compact(revision));
}

void AutoCompactor::step_revision() {
  if (is_busy() || !parts_.is_leader()) return;
  const Revision revision(parts_.current_revision().value - options_.revisions);
  if (revision <= Revision(0) || revision == last_) return;
  parts_.log.audited(Audited::compaction, LogLevel::info, "starting auto revision compaction",
                     {{"revision", revision}, {"revision-compaction-retention", options_.revisions}});
  spawn(compact(revision));
}

env::Async<> AutoCompactor::compact(Revision revision) {
  std::string request;  // etcdserverpb.CompactionRequest{revision = 1}
  wire::Writer(request).put_nonzero_int64(1, revision.value);
  const env::Instant began = parts_.executor.now();
  absl::Status status = parts_.check(revision);
  if (status.ok())
    status = co_await propose(parts_.proposer, {.reply_on = &parts_.executor}, api::Command::compaction, request);
  if (status.ok() || is(status, EtcdError::compacted)) {
    last_ = revision;
    last_success_ = began;
    parts_.log.info("completed auto compaction",
                    {{"revision", revision}, {"took", env::in_seconds(parts_.executor.now() - began)}});
  } else {
    parts_.log.warn("failed auto compaction", {{"revision", revision}, {"error", message(status)}});
  }
}

}  // namespace holdfast::jobs
