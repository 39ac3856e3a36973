#include "mvcc/compactor.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/mutant.h"
#include "mvcc/index_snapshot.h"
#include "mvcc/store_core.h"

namespace holdfast::mvcc {
namespace {

// How often to check whether the old readers are done. A reader exists as long as one request.
constexpr env::Duration kReaderPoll = std::chrono::milliseconds(1);
// The same for pins, which exist until a large response is read or saved.
constexpr env::Duration kPinPoll = std::chrono::milliseconds(50);
// The same for corrupt pages, until the database is replaced.
constexpr env::Duration kCorruptionPoll = std::chrono::seconds(5);
// A wait for pins is logged after this time.
constexpr env::Duration kLongWait = std::chrono::seconds(1);
// Number of index steps in one task, so that the executor can run other tasks in between.
constexpr int kIndexStepsPerTask = 8;
// A step doesn't grow beyond this size of records. The pages that it copies must fit into the reserve of a full disk.
constexpr size_t kGrownStepBytesMax = 2 << 20, kRecordHeaderBytes = 32;

double milliseconds(env::Duration d) { return std::chrono::duration<double, std::milli>(d).count(); }

// The planted bugs that delete a record of the compaction's own revision.
bool mutant_deletes(const RevisionKey& key, bool is_last_change) {
  if (!is_last_change) return mutant("mvcc.compaction_drops_overwritten_change");
  return mutant(key.tombstone ? "mvcc.compaction_drops_tombstone_at_revision" : "mvcc.compaction_drops_live_revision");
}

}  // namespace

void Compactor::add(std::shared_ptr<CompactionJob> job) {
  job->requested = core_.environment.background.now();
  jobs_.push_back(std::move(job));
  start_next();
}

void Compactor::on_scheduled(CompactionJob& job) {
  job.durable = true;
  start_next();
}

void Compactor::start_next() {
  while (!running_ && !jobs_.empty() && jobs_.front()->durable) {
    if (jobs_.front()->kind == CompactionJob::Kind::barrier) {
      coverage_probe<"mvcc.compaction_repeated">();
      Task done = std::move(jobs_.front()->done);
      jobs_.pop_front();
      if (done) done();
      continue;
    }
    running_ = true;
    began_ = core_.environment.background.now();
    longest_pause_ = {};
    deleted_ = 0;
    turn_gate();
  }
  if (!running_ && snapshot_requested_ && !core_.backend.disk_full()) extend_snapshot();
}

void Compactor::request_index_snapshot() {
  snapshot_requested_ = has_many_uncovered_ = true;
  start_next();
}

void Compactor::request_index_upgrade() {
  upgrade_from_.emplace();
  request_index_snapshot();
}

void Compactor::request_index_snapshot_regularly() {
  core_.post_step_after(core_.options.index_snapshot_interval, &Compactor::request_index_snapshot_regularly);
  snapshot_requested_ = true;
  start_next();
}

void Compactor::extend_snapshot() {
  constexpr uint64_t kSteps = 4;  // for index_snapshot_bytes; other jobs get the executor in between
  backend::SideBatch side;
  if (upgrade_from_) side = upgrade_index_snapshot(core_.backend.committed_view().reader(), *upgrade_from_);
  if (side.puts.empty()) {
    upgrade_from_.reset();
    snapshot_requested_ = extend_index_snapshot(core_.backend.committed_view().reader(),
                                                core_.options.thresholds.index_snapshot_bytes / kSteps + 1, side)
                              .value_or(false);
  }
  if (side.puts.empty()) return;
  running_ = true;
  core_.backend.commit_side(std::move(side),
                            [self = core_.shared_from_this()] { self->post_step(&Compactor::on_snapshot_extended); });
}

void Compactor::on_snapshot_extended() {
  if (snapshot_requested_) coverage_probe<"mvcc.index_snapshot_in_several_steps">();
  running_ = false;
  if (!snapshot_requested_ && has_many_uncovered_) {
    has_many_uncovered_ = false;
    core_.release_unused_pages();
  }
  start_next();
}

void Compactor::turn_gate() {
  // A reader that raced with the last turn() may still be counted on the old side for a moment.
  if (!core_.gate.old_side_is_empty()) return core_.post_step_after(kReaderPoll, &Compactor::turn_gate);
  core_.gate.turn();
  wait_for_readers();
}

void Compactor::wait_for_readers() {
  if (!core_.gate.old_side_is_empty()) return core_.post_step_after(kReaderPoll, &Compactor::wait_for_readers);
  const CompactionJob& job = *jobs_.front();
  const env::Instant now = core_.environment.background.now();
  const Pins::CompactionClearance clearance =
      core_.pins.clear_below(Revision(job.at), now - job.requested, now, core_.options);
  if (clearance == Pins::CompactionClearance::saving) return core_.post_step(&Compactor::wait_for_readers);
  if (clearance == Pins::CompactionClearance::waiting) {
    if (now - began_ > kLongWait && !wait_reported_) {
      wait_reported_ = true;
      core_.environment.log.warn(
          "a compaction waits for clients that haven't read large answers; it frees no space until then",
          {{"compact-revision", job.at}, {"flag", "--limit-compaction-delay"}});
    }
    return core_.post_step_after(kPinPoll, &Compactor::wait_for_readers);
  }
  wait_reported_ = false;
  index_position_.clear();
  kept_list_.clear();
  kept_list_.reserve(core_.index.size());  // it must not grow while the index is locked
  compact_index();
}

void Compactor::compact_index() {
  const int64_t at = jobs_.front()->at;
  for (int i = 0; i < kIndexStepsPerTask; ++i) {
    const env::Instant begin = core_.environment.background.now();
    const KeyIndex::Step step = core_.index.compact(index_position_, at, kept_list_);
    longest_pause_ = std::max(longest_pause_, core_.environment.background.now() - begin);
    core_.environment.background.yield();
    if (step == KeyIndex::Step::end) {
      core_.metrics.index_compaction_pause_ms.observe(milliseconds(longest_pause_));
      return begin_walk();
    }
  }
  coverage_probe<"mvcc.index_compacted_in_several_tasks">();
  core_.post_step(&Compactor::compact_index);
}

void Compactor::begin_walk() {
  kept_.emplace(kept_list_);
  hash_.emplace(jobs_.front()->previous, jobs_.front()->at);
  position_ = {0, 0};
  step_began_ = core_.environment.background.now();
  core_.post_step(&Compactor::walk);
}

void Compactor::walk() {
  const env::Instant begin = core_.environment.background.now();
  const int64_t at = jobs_.front()->at;
  const int least = std::max(core_.options.compaction_batch_limit, 1);
  const env::Duration step_time = begin - std::exchange(step_began_, begin);
  const int limit =
      core_.options.paces_compaction && !core_.backend.disk_full() ? core_.pace.step_records(least, step_time) : least;
  size_t bytes = 0;
  bool is_full = false;
  backend::SideBatch side;
  int records = 0;
  const RevisionPair from = position_;
  CHECK(kept_.has_value());
  KeptRevisions& kept = *kept_;
  const KeptRevisions kept_before = kept;
  absl::Status status;
  {
    backend::ReadView view = core_.backend.view();
    view.skip_corrupt_values();  // a compaction is one way to get rid of them
    view.scan_revisions(position_, {at + 1, 0}, [&](const RevisionKey& key, std::string_view value) {
      const bool stays = kept_->contains(key.revision);
      // Watchers may start at `at`, so all its records stay, even those that it has overwritten itself.
      if (key.revision.main == at ? mutant_deletes(key, stays) : !stays) side.erased.push_back(key);
      hash_->add(key, value, stays, kept_->empty());
      position_ = {key.revision.main, key.revision.sub + 1};
      bytes += kRecordHeaderBytes + value.size();
      ++records;
      core_.environment.background.yield();
      is_full = records >= limit || (records >= least && bytes >= kGrownStepBytesMax);
      return !is_full;
    });
    status = view.status();
    if (status.ok() && (is_full ? kept.has_skipped() : !kept.has_found_all())) {
      const absl::Status missing = view.report_corruption("the record of a key is missing");
      if (view.has_skipped_values()) status = missing;  // it may be one of those, with a corrupt key
    }
    if (view.has_skipped_values() || !view.status().ok()) jobs_.front()->hash = CompactionJob::Hash::partial;
  }
  if (status.ok()) status = compact_index_snapshot(core_.backend.committed_view().reader(), side);
  if (!status.ok()) {
    jobs_.front()->hash = CompactionJob::Hash::partial;
    position_ = from;
    kept_.emplace(kept_before);
    return core_.post_step_after(kCorruptionPoll, &Compactor::walk);
  }
  deleted_ += static_cast<int64_t>(side.erased.size());
  const bool last = !is_full;
  if (last) {
    side.puts.push_back({backend::Bucket::meta, std::string(backend::kFinishedCompactKey),
                         std::string(backend::RevisionKeyBytes(RevisionPair{at, 0}).view())});
  }
  core_.metrics.db_compaction_pause_ms.observe(milliseconds(core_.environment.background.now() - begin));
  if (!last) coverage_probe<"mvcc.compaction_in_several_batches">();
  if (!last && side.erased.empty()) return sleep_then_walk();
  core_.backend.commit_side(std::move(side), [self = core_.shared_from_this(), last] {
    self->post_step(last ? &Compactor::finish : &Compactor::sleep_then_walk);
  });
}

void Compactor::sleep_then_walk() { core_.post_step_after(core_.options.compaction_sleep_interval, &Compactor::walk); }

void Compactor::finish() {
  std::shared_ptr<CompactionJob> job = std::move(jobs_.front());
  jobs_.pop_front();
  running_ = false;
  core_.finished.store(job->at, std::memory_order_release);
  const env::Duration took = core_.environment.background.now() - began_;
  core_.metrics.db_compaction_total_ms.observe(milliseconds(took));
  core_.metrics.db_compaction_keys.add(static_cast<double>(deleted_));
  core_.metrics.db_compaction_last.set(
      static_cast<double>(core_.environment.background.clock().unix_nanoseconds() / 1'000'000'000));
  core_.environment.log.info("finished scheduled compaction",
                             {{"compact-revision", job->at},
                              {"number-of-keys-compacted", deleted_},
                              {"hash", static_cast<uint64_t>(hash_->value())},
                              {"current-db-size-bytes", core_.backend.size()},
                              {"current-db-size-in-use-bytes", core_.backend.size_in_use()}});
  if (job->hash == CompactionJob::Hash::whole) {
    core_.add_hash({hash_->value(), Revision(job->previous), Revision(job->at)});
  } else {
    coverage_probe<"mvcc.compactions_overlap">();
    core_.environment.log.info("previous compaction was interrupted, skip storing compaction hash value");
  }
  core_.pace.on_finished();
  kept_.reset();
  kept_list_.clear();
  kept_list_.shrink_to_fit();
  core_.release_unused_pages();
  if (job->done) job->done();
  start_next();
}

}  // namespace holdfast::mvcc
