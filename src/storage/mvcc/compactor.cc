#include "mvcc/compactor.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/mutant.h"
#include "fmt/format.h"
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
constexpr env::Duration kSleepSlice = std::chrono::milliseconds(250);
// A wait for pins is logged after this time.
constexpr env::Duration kLongWait = std::chrono::seconds(1);
// While compactions wait for watchers, the store may grow by this share of its limits, and up to this fullness.
constexpr double kRetainedShare = 0.25, kRetainingFullnessMax = 0.75;
constexpr double kUrgentFullness = 0.9;
// Number of index steps in one task, so that the executor can run other tasks in between.
constexpr int kIndexStepsPerTask = 8;
// A step doesn't grow beyond this size of records. The pages that it copies must fit into the reserve of a full disk.
constexpr size_t kGrownStepBytesMax = 2 << 20, kRecordHeaderBytes = 16;
// Any step ends at this size. Its commit reads each deleted value, perhaps from the disk, while writes wait.
constexpr size_t kStepBytesMax = 8 << 20;

double milliseconds(env::Duration d) { return std::chrono::duration<double, std::milli>(d).count(); }

// The planted bugs that delete a record of the compaction's own revision.
bool mutant_deletes(const RevisionKey& key) {
  return mutant(key.tombstone ? "mvcc.compaction_drops_tombstone_at_revision" : "mvcc.compaction_drops_live_revision");
}

// True even if the value is corrupt, because a compaction is one way to get rid of that.
bool has_record(backend::Engine::Reader& state, const RevisionKey& id) {
  const backend::RevisionKeyBytes wanted(id);
  if (std::string_view value; state.get(backend::Bucket::key, wanted, value)) return true;
  state.take_error().IgnoreError();
  bool is_found = false;
  state.skips_corrupt_values = true;
  state.scan(backend::Bucket::key, wanted, {}, [&](std::string_view key, std::string_view) {
    is_found = key == wanted.view();
    return false;
  });
  state.skips_corrupt_values = false;
  return is_found;
}

}  // namespace

// Collects the deletions of one commit.
class Compactor::Step final : public ChecksumVisitor {
 public:
  // It reads or deletes at least `least` records, and at most `most`, unless they are large or far apart.
  Step(Compactor& compactor, backend::Engine::Reader& state, int least, int most)
      : progress(compactor.progress_), compactor_(compactor), state_(state), least_(least), most_(most) {}

  bool on_chunk(RevisionPair last, int64_t count, const RecordsChecksum& checksum) override {
    if (last.main >= job_.at || next_removed() <= last || passed_ >= kPassedRecordsMax) return false;
    coverage_probe<"mvcc.compaction_skips_chunk">();
    progress.hash.add(checksum);
    progress.kept_before += count;
    progress.position = {last.main, last.sub + 1};
    distance_ += checksum.bytes;
    passed_ += kChunkCost;
    return true;
  }

  bool on_record(const RevisionKey& id, const RecordsChecksum& checksum, bool was_read) override {
    if (id.revision.main > job_.at || id.revision > next_removed()) return false;
    const bool is_removed = id.revision == next_removed();
    if (is_removed && !was_read && !has_record(state_, id)) return false;
    if (is_removed) ++progress.next_removed;
    if (!is_removed) ++(id.revision.main == job_.at ? progress.kept_at : progress.kept_before);
    if (is_removed || (id.revision.main == job_.at && mutant_deletes(id))) side.erased.push_back(id);
    if (progress.hash.includes(id, !is_removed, false))
      progress.hash.add(checksum);
    else
      progress.has_skipped |= progress.hash.includes(id, false, true);
    progress.position = {id.revision.main, id.revision.sub + 1};
    is_full = !has_space_after(checksum.bytes, is_removed, was_read);
    return !is_full;
  }

  void on_corrupt_record() override { job_.hash = CompactionJob::Hash::partial; }

  // Large records end a step early, but must not reduce the number of records per sleep interval.
  env::Duration share_of(env::Duration interval) const {
    return bytes_ >= kStepBytesMax && records_ < least_ ? interval / least_ * records_ : interval;
  }

  Progress progress;
  backend::SideBatch side;
  bool is_full = false;

 private:
  static constexpr int64_t kPassedRecordsMax = 100'000, kChunkCost = 20;  // a few milliseconds
  static constexpr uint64_t kPageBytes = 4096;

  RevisionPair next_removed() const {
    const std::vector<RevisionPair>& removed = compactor_.removed_;
    return progress.next_removed < removed.size() ? removed[progress.next_removed] : RevisionPair{INT64_MAX, 0};
  }
  bool has_space_after(uint64_t bytes, bool is_removed, bool was_read) {
    // A deletion far from the last one copies another leaf, and another chunk.
    if (is_removed) copied_bytes_ += std::min(std::exchange(distance_, 0), 2 * kPageBytes);
    if (!is_removed) distance_ += bytes;
    if (is_removed || was_read) {
      ++records_;
      bytes_ += kRecordHeaderBytes + bytes;
      compactor_.core_.environment.background.yield();
    }
    ++passed_;
    return records_ < most_ && bytes_ < (records_ < least_ ? kStepBytesMax : kGrownStepBytesMax) &&
           passed_ < kPassedRecordsMax &&
           copied_bytes_ < std::min(kGrownStepBytesMax, static_cast<uint64_t>(least_) * kPageBytes / 2);
  }

  Compactor& compactor_;
  CompactionJob& job_ = *compactor_.jobs_.front();
  backend::Engine::Reader& state_;
  const int least_, most_;
  int64_t records_ = 0, passed_ = 0;
  uint64_t bytes_ = 0, distance_ = 0, copied_bytes_ = 0;
};

void Compactor::add(std::shared_ptr<CompactionJob> job) {
  job->requested = core_.environment.background.now();
  job->fullness = jobs_.empty() ? fullness() : jobs_.back()->fullness;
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
    CompactionJob& job = *jobs_.front();
    if (waits_for_watchers(job)) break;
    core_.retained.store(job.at, std::memory_order_seq_cst);
    running_ = true;
    began_ = core_.environment.background.now();
    if (job.has_waited) job.requested = began_;  // pins need their own time, to be saved
    longest_pause_ = {};
    deleted_ = 0;
    turn_gate();
  }
  if (!running_ && snapshot_requested_ && !core_.backend.disk_full()) extend_snapshot();
}

double Compactor::fullness() const {
  return std::max(core_.fullness(SpaceIn::index), core_.fullness(SpaceIn::database));
}

// No peer can repair a corrupt record that only this member retains, and it would fail each snapshot.
void Compactor::expedite_if_necessary() {
  if (fullness() >= kUrgentFullness || core_.backend.disk_full() || !core_.backend.corruption().empty())
    core_.delay.raise(CompactionUrgency::urgent, Revision(jobs_.front()->at));
}

void Compactor::report_progress() { core_.compaction_advanced_at = core_.environment.background.now(); }

bool Compactor::waits_for_watchers(CompactionJob& job) {
  if (job.at <= core_.retained.load() || !core_.pins.retains_below(Revision(job.at))) return false;
  const env::Duration waited = core_.environment.background.now() - job.requested;
  expedite_if_necessary();
  const bool has_room = fullness() < std::min(job.fullness + kRetainedShare, kRetainingFullnessMax);
  if (waited >= core_.delay.for_watcher(Revision(job.at), has_room).total) {
    core_.options.compaction_delay_ms.count_action();
    return false;
  }
  coverage_probe<"mvcc.compaction_waits_for_watchers">();
  report_long_wait(waited, "watchers that are behind");
  if (!std::exchange(polls_watchers_, true)) core_.post_step_after(kPinPoll, &Compactor::poll_watchers);
  return job.has_waited = true;
}

void Compactor::poll_watchers() {
  polls_watchers_ = false;
  start_next();
}

void Compactor::report_long_wait(env::Duration waited, std::string_view whom) {
  if (waited <= kLongWait || wait_reported_) return;
  wait_reported_ = true;
  core_.environment.log.warn(fmt::format("a compaction waits for {}; it frees no space until then", whom),
                             {{"compact-revision", jobs_.front()->at}, {"flag", "--limit-compaction-delay"}});
}

void Compactor::request_index_snapshot() {
  snapshot_requested_ = has_many_uncovered_ = true;
  start_next();
}

void Compactor::release_hashed_pages() {
  if (--core_.recent_hashes == 0) core_.release_unused_pages();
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
  expedite_if_necessary();
  const Pins::CompactionClearance clearance = core_.pins.clear_below(
      Revision(job.at), now - job.requested, now, core_.delay.for_response(Revision(job.at)), core_.options);
  if (clearance == Pins::CompactionClearance::waiting) {
    report_long_wait(now - began_, "clients that haven't read large responses");
    return core_.post_step_after(kPinPoll, &Compactor::wait_for_readers);
  }
  report_progress();
  if (clearance == Pins::CompactionClearance::saving) return core_.post_step(&Compactor::wait_for_readers);
  wait_reported_ = false;
  index_position_.clear();
  for (const RevisionPair record : core_.unindexed)
    if (record.main < job.at) removed_.push_back(record);
  core_.unindexed.erase(core_.unindexed.begin(), core_.unindexed.begin() + std::ssize(removed_));
  const Usage usage = core_.index.usage({}, kNoEnd);
  removed_.reserve(removed_.size() + usage.revisions - usage.keys);  // it must not grow while the index is locked
  compact_index();
}

void Compactor::compact_index() {
  const int64_t at = jobs_.front()->at;
  for (int i = 0; i < kIndexStepsPerTask; ++i) {
    const env::Instant begin = core_.environment.background.now();
    const KeyIndex::Step step = core_.index.compact(index_position_, at, removed_);
    longest_pause_ = std::max(longest_pause_, core_.environment.background.now() - begin);
    report_progress();
    core_.environment.background.yield();
    if (step == KeyIndex::Step::end) {
      core_.index_compacted = at;
      core_.metrics.index_compaction_pause_ms.observe(milliseconds(longest_pause_));
      return begin_walk();
    }
  }
  coverage_probe<"mvcc.index_compacted_in_several_tasks">();
  core_.post_step(&Compactor::compact_index);
}

void Compactor::begin_walk() {
  std::ranges::sort(removed_);
  const RevisionHash hash(jobs_.front()->previous, jobs_.front()->at);
  progress_ = {hash};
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
  backend::CommittedView view = core_.backend.committed_view();
  Step step(*this, view.reader(), least, limit);
  backend::SideBatch& side = step.side;
  absl::Status status = visit_checksums(view.reader(), progress_.position, step);
  const bool last = !step.is_full;
  // If it were skipped, a repair would bring it back, and nothing would delete it.
  if (status.ok() && last && step.progress.next_removed != removed_.size())
    status = core_.backend.view().report_corruption("a record that a compaction must delete is missing");
  if (status.ok()) status = compact_index_snapshot(view.reader(), side);
  if (!status.ok()) {
    jobs_.front()->hash = CompactionJob::Hash::partial;
    return core_.post_step_after(kCorruptionPoll, &Compactor::walk);
  }
  progress_ = step.progress;
  report_progress();
  deleted_ += static_cast<int64_t>(side.erased.size());
  if (last && !agrees_with_index()) {
    jobs_.front()->hash = CompactionJob::Hash::partial;
    core_.backend.view().report_corruption("the record of a key is missing, or belongs to none").IgnoreError();
  }
  if (last) {
    side.puts.push_back({backend::Bucket::meta, std::string(backend::kFinishedCompactKey),
                         std::string(backend::RevisionKeyBytes(RevisionPair{at, 0}).view())});
  }
  core_.metrics.db_compaction_pause_ms.observe(milliseconds(core_.environment.background.now() - begin));
  if (!last) coverage_probe<"mvcc.compaction_in_several_batches">();
  sleep_left_ = step.share_of(core_.options.compaction_sleep_interval);
  if (!last && side.erased.empty()) return sleep_then_walk();
  core_.backend.commit_side(std::move(side), [self = core_.shared_from_this(), last] {
    self->post_step(last ? &Compactor::finish : &Compactor::sleep_then_walk);
  });
}

int64_t Compactor::keys_at(int64_t revision) const {
  return core_.counter.count({}, kNoEnd, revision, revision, nullptr).value_or(0);
}

// Each record that stays from before the compaction's revision belongs to a key that is alive at that revision.
bool Compactor::agrees_with_index() const {
  const int64_t alive = keys_at(jobs_.front()->at);
  return alive >= progress_.kept_before && alive <= progress_.kept_before + progress_.kept_at;
}

// Sleeps in slices, so that a request can end a long --compaction-sleep-interval.
void Compactor::sleep_then_walk() {
  if (core_.delay.has_urgency(CompactionUrgency::urgent, Revision(jobs_.front()->at))) sleep_left_ = {};
  const env::Duration slice = std::min(sleep_left_, kSleepSlice);
  sleep_left_ -= slice;
  core_.post_step_after(slice, sleep_left_ > env::Duration::zero() ? &Compactor::sleep_then_walk : &Compactor::walk);
}

void Compactor::finish() {
  std::shared_ptr<CompactionJob> job = std::move(jobs_.front());
  jobs_.pop_front();
  running_ = false;
  core_.finished.store(job->at, std::memory_order_release);
  const uint32_t hash = progress_.hash.value();
  const env::Duration took = core_.environment.background.now() - began_;
  core_.metrics.db_compaction_total_ms.observe(milliseconds(took));
  core_.metrics.db_compaction_keys.add(static_cast<double>(deleted_));
  core_.metrics.db_compaction_last.set(
      static_cast<double>(core_.environment.background.clock().unix_nanoseconds() / 1'000'000'000));
  core_.environment.log.info("finished scheduled compaction",
                             {{"compact-revision", job->at},
                              {"number-of-keys-compacted", deleted_},
                              {"hash", static_cast<uint64_t>(hash)},
                              {"current-db-size-bytes", core_.backend.size()},
                              {"current-db-size-in-use-bytes", core_.backend.size_in_use()}});
  if (job->hash == CompactionJob::Hash::whole) {
    // Without keys, the HashKV of a member that hasn't compacted yet includes the skipped records.
    if (!progress_.has_skipped || progress_.kept_before > 0 || !core_.keep_list(job->at).empty())
      core_.add_hash({hash, Revision(job->previous), Revision(job->at)});
  } else {
    core_.environment.log.info("previous compaction was interrupted, skip storing compaction hash value");
  }
  core_.pace.on_finished();
  removed_ = std::vector<RevisionPair>();
  core_.release_unused_pages();
  if (job->done) job->done();
  start_next();
}

}  // namespace holdfast::mvcc
