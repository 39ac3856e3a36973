#include "backend/backend.h"

#include "backend/backend_core.h"
#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/wire.h"

namespace holdfast::backend {

// The owner's state: the pending batch, and when to seal it.
struct Backend::Pending {
  BackendOptions options;
  std::function<void(Backend&)> hook;
  CommitBarrier barrier;
  std::shared_ptr<Batch> batch;  // shared with readers through the set, and later with the committer
  std::vector<Task> done;        // to run when `batch` is durable
  env::TimerId timer = 0;        // runs while `batch` has operations
  Task resume;                   // when_uncongested
  // Reasons to seal the batch at the next boundary.
  bool asked = false;            // commit_at_boundary() was called; seals even if congested
  bool overdue = false;          // the batch is older than batch_interval
  bool awaits_capacity = false;  // in the committer's queue
  // For BackendOptions::small_batch_bytes.
  int intervals = 0;           // the batch's age when the timer fires
  size_t operations_seen = 0;  // when it fired last
  bool is_delayed = false;
  bool has_settings = false;  // changes of members, users, alarms and the like
  bool in_hook = false;
  bool closed = false;
  // Tasks on the owner's executor hold a weak reference to this. It expires with the Backend.
  std::shared_ptr<Backend*> self;

  bool full() const {
    return batch->operations() >= options.batch_limit || batch->record_bytes() >= options.thresholds.batch_bytes;
  }
  void seal(Backend& backend);
  bool is_small() const { return !has_settings && batch->record_bytes() < options.small_batch_bytes; }
  void watch_age(Backend& backend);
  void check_after(Backend& backend, int more_intervals);
  void check_age(Backend& backend);
};

Backend::Backend(std::unique_ptr<Engine> engine, const BackendOptions& options, const BackendEnvironment& environment)
    : core_(std::make_shared<BackendCore>(std::move(engine), options, environment)),
      pending_(std::make_unique<Pending>()) {
  pending_->options = options;
  pending_->self = std::make_shared<Backend*>(this);
  pending_->batch = std::make_shared<Batch>();
  core_->add_batch(pending_->batch);
  if (options.maintains_itself) environment.committer.post([core = core_] { core->run_maintenance(); });
}

std::shared_ptr<Backend> Backend::make_shared(std::unique_ptr<Engine> engine, const BackendOptions& options,
                                              const BackendEnvironment& environment) {
  // Shared by the member, its readers and snapshot streams.
  return {new Backend(std::move(engine), options, environment), [&owner = environment.owner](Backend* last) {
            std::unique_ptr<Backend> dropped(last);
            if (!owner.running_here()) owner.post([dropped = std::move(dropped)] {});
          }};
}

Backend::~Backend() {
  if (pending_->timer != 0) core_->environment().owner.cancel(pending_->timer);
}

void Backend::set_commit_hook(std::function<void(Backend&)> hook) { pending_->hook = std::move(hook); }
void Backend::set_commit_barrier(CommitBarrier barrier) { pending_->barrier = std::move(barrier); }

void Backend::put(Bucket bucket, std::string_view key, std::string_view value) {
  CHECK(bucket != Bucket::key && !key.empty() && !pending_->closed);
  pending_->batch->put(bucket, key, value);
  pending_->has_settings |= bucket != Bucket::lease;
  pending_->watch_age(*this);
}

void Backend::erase(Bucket bucket, std::string_view key) {
  CHECK(bucket != Bucket::key && !key.empty() && !pending_->closed);
  pending_->batch->put(bucket, key, std::nullopt);
  pending_->has_settings |= bucket != Bucket::lease;
  pending_->watch_age(*this);
}

char* Backend::append(const RevisionKey& key, size_t value_bytes) {
  CHECK(!pending_->closed);
  char* value = pending_->batch->append(key, value_bytes);
  pending_->watch_age(*this);
  return value;
}

void Backend::Pending::watch_age(Backend& backend) {
  if (in_hook) return;
  if (timer == 0) {
    intervals = 0;
    operations_seen = 0;
    check_after(backend, 1);
  } else if (is_delayed && !is_small()) {
    overdue = true;
  }
}

void Backend::Pending::check_after(Backend& backend, int more_intervals) {
  intervals += more_intervals;
  timer = backend.core_->environment().owner.post_after(more_intervals * options.batch_interval,
                                                        [weak = std::weak_ptr<Backend*>(self)] {
                                                          if (const auto alive = weak.lock())
                                                            (*alive)->pending_->check_age(**alive);
                                                        });
}

// A commit writes some 30 KB and fsyncs twice, however little has changed. So a small batch waits as long as it grows.
void Backend::Pending::check_age(Backend& backend) {
  constexpr int kQuietIntervals = 9, kIntervalsMax = 100;
  timer = 0;
  const bool has_grown = std::exchange(operations_seen, batch->operations()) != batch->operations();
  is_delayed = has_grown && is_small() && intervals < kIntervalsMax && !overdue;
  if (is_delayed) return check_after(backend, kQuietIntervals);
  overdue = true;
  backend.entry_boundary();
}

void Backend::entry_boundary() {
  Pending& pending = *pending_;
  const bool due = pending.overdue || pending.full();
  if (pending.asked) {
    pending.seal(*this);
  } else if (due) {
    if (!core_->queue_is_full()) {
      pending.seal(*this);
    } else if (!pending.awaits_capacity) {
      coverage_probe<"backend.batch_waits_for_queue">();
      when_uncongested({});  // otherwise an idle owner would never seal the batch
    }
  }
}

// Adds the hook's values to the batch and submits it to the committer.
void Backend::Pending::seal(Backend& backend) {
  if (timer != 0) {
    backend.core_->environment().owner.cancel(timer);
    timer = 0;
  }
  asked = overdue = false;
  if (hook && !closed) {
    in_hook = true;
    hook(backend);
    in_hook = false;
  }
  is_delayed = has_settings = false;
  BackendCore::Work work;
  work.done = std::move(done);
  done.clear();
  if (batch->operations() > 0) {
    work.batch = std::exchange(batch, std::make_shared<Batch>());
    backend.core_->add_batch(batch);
  }
  if (work.batch || !work.done.empty()) backend.core_->submit(std::move(work), barrier);
}

void Backend::commit_at_boundary(Task done) {
  Pending& pending = *pending_;
  if (done) pending.done.push_back(std::move(done));
  if (std::exchange(pending.asked, true)) return;
  // If no entry is being applied, this task is the boundary.
  core_->environment().owner.post([weak = std::weak_ptr<Backend*>(pending.self)] {
    if (auto alive = weak.lock()) (*alive)->entry_boundary();
  });
}

void Backend::force_commit(Task done) {
  if (done) pending_->done.push_back(std::move(done));
  pending_->seal(*this);
}

void Backend::force_commit_twice(Task done) {
  // The task waits in the core's queue, so it must not own the core.
  force_commit([core = core_.get(), done = std::move(done)]() mutable {
    core->settle(nullptr);
    done();
  });
}

size_t Backend::pending_operations() const { return pending_->batch->operations(); }

bool Backend::congested() const { return core_->queue_is_full() && pending_->full(); }

void Backend::when_uncongested(Task resume) {
  if (resume) pending_->resume = std::move(resume);
  pending_->awaits_capacity = true;
  core_->notify_on_capacity([&owner = core_->environment().owner, weak = std::weak_ptr<Backend*>(pending_->self)] {
    owner.post([weak] {
      auto alive = weak.lock();
      if (!alive) return;
      Backend& backend = **alive;
      backend.pending_->awaits_capacity = false;
      if (backend.congested()) return backend.when_uncongested({});
      backend.entry_boundary();
      if (Task task = std::exchange(backend.pending_->resume, {})) task();
    });
  });
}

void Backend::close(Task done, LastChanges last_changes) {
  pending_->seal(*this);
  pending_->closed = true;
  BackendCore::Work work;
  work.close = BackendCore::Work::Close::yes;
  work.last_changes = last_changes;
  if (done) work.done.push_back(std::move(done));
  core_->submit(std::move(work));
}

ReadView Backend::view() { return core_->view(); }
CommittedView Backend::committed_view() { return core_->committed_view(); }

void Backend::commit_side(SideBatch side, Task done) {
  BackendCore::Work work;
  work.side = std::make_unique<SideBatch>(std::move(side));
  if (done) work.done.push_back(std::move(done));
  core_->submit(std::move(work));
}

void Backend::defragment(std::function<void(absl::Status)> done) {
  BackendCore::Work work;
  work.defragmented = std::move(done);
  core_->submit(std::move(work));
}

absl::StatusOr<std::unique_ptr<Engine>> Backend::resume_successor(uint64_t id) {
  return core_->engine().resume_successor(id);
}

void Backend::replace_engine(Engine& successor, UniqueFunction<void(absl::Status)> done) {
  BackendCore::Work work;
  work.successor = &successor;
  work.on_engine_replaced = std::move(done);
  core_->submit(std::move(work));
}

absl::StatusOr<uint32_t> Backend::hash(CommittedView view) { return core_->hash(std::move(view)); }

void Backend::scrub(std::string position, size_t bytes, UniqueFunction<void(absl::StatusOr<std::string>)> done) {
  core_->environment().committer.post([core = core_, position = std::move(position), bytes,
                                       done = std::move(done)]() mutable {
    done(core->closed_ ? absl::UnavailableError("the backend is closed") : core->engine().scrub_step(position, bytes));
  });
}

void Backend::rebuild(const RecordFormat& format, size_t bytes, std::vector<StoredRecord> offered,
                      UniqueFunction<void(absl::StatusOr<RebuildProgress>)> done) {
  core_->environment().committer.post(
      [core = core_, format, bytes, offered = std::move(offered), done = std::move(done)]() mutable {
        done(core->rebuild(format, bytes, std::move(offered)));
      });
}

bool Backend::waits_for_rebuild() const { return core_->waits_for_rebuild; }
const CorruptionReport& Backend::corruption() const { return core_->engine().corruption(); }
void Backend::stop_for_repair(const absl::Status& corruption, Engine::NextOpen next) {
  core_->engine().stop_for_repair(corruption, next);
  std::abort();
}
int64_t Backend::size() const { return core_->size.load(std::memory_order_relaxed); }
int64_t Backend::size_in_use() const { return core_->size_in_use.load(std::memory_order_relaxed); }
int64_t Backend::quota_size() const { return core_->quota_size.load(std::memory_order_relaxed); }
bool Backend::disk_full() const { return core_->disk_full.load(std::memory_order_relaxed); }
bool Backend::waits_for_space() const { return core_->waits_for_space.load(std::memory_order_relaxed); }
uint64_t Backend::commits() const { return core_->commits.load(std::memory_order_relaxed); }
void Backend::release_pages() { core_->engine().release_pages(); }

void put_consistent_index(Backend& backend, const ConsistentIndex& value) {
  if (value.index == 0) return;
  std::string bytes;
  wire::append_be64(bytes, value.index);
  backend.put(Bucket::meta, kConsistentIndexKey, bytes);
  if (value.term == 0) return;
  bytes.clear();
  wire::append_be64(bytes, value.term);
  backend.put(Bucket::meta, kTermKey, bytes);
}

ReadView::ReadView(BackendCore* core, ReaderSlot* slot, const BatchSet* batches)
    : core_(core), slot_(slot), batches_(batches) {}

ReadView::ReadView(ReadView&& other) noexcept
    : core_(other.core_),
      slot_(std::exchange(other.slot_, nullptr)),
      batches_(other.batches_),
      begun_(other.begun_),
      may_block_(other.may_block_),
      skips_corrupt_values_(other.skips_corrupt_values_),
      status_(std::move(other.status_)) {}

ReadView::~ReadView() {
  if (slot_ == nullptr) return;
  if (begun_) slot_->reader->end();
  core_->leave_slot(slot_);
}

// Starts the engine's snapshot at the first use. This happens after the view got its batches, so everything that isn't
// in one of them is already committed.
Engine::Reader& ReadView::engine() {
  Engine::Reader& reader = core_->reader_of(slot_);
  if (!begun_) {
    reader.may_block = may_block_;
    reader.skips_corrupt_values = skips_corrupt_values_;
    reader.skipped_values = 0;
    reader.begin();
    begun_ = true;
  }
  return reader;
}

void ReadView::take_error() {
  const absl::Status error = slot_->reader->take_error();
  if (!error.ok()) status_.Update(is_would_block(error) ? error : corrupt_read_error());
}

bool ReadView::has_skipped_values() const { return begun_ && slot_->reader->skipped_values != 0; }

const absl::Status& ReadView::report_corruption(std::string_view what) {
  CorruptionReport& report = core_->engine().corruption();
  report.add_to_structure(corruption_error(what), begun_ ? slot_->reader->generation : report.generation());
  return status_ = corrupt_read_error();
}

std::optional<std::string_view> ReadView::get(RevisionPair revision, bool tombstone) {
  for (const auto& batch : batches_->batches) {
    if (const Batch::Record* record = batch->find(revision)) {
      if (record->tombstone != tombstone) return std::nullopt;
      return record->view();
    }
  }
  std::string_view value;
  if (engine().get(Bucket::key, RevisionKeyBytes(RevisionKey{revision, tombstone}), value)) return value;
  take_error();
  return std::nullopt;
}

void ReadView::prefetch(size_t count, absl::FunctionRef<RevisionPair(size_t)> revision) {
  // Finding a record costs as much as reading it, so a sample decides for all.
  constexpr size_t kRecordsPerSample = 32;
  if (!may_block_ || count <= kRecordsPerSample / 2) return;
  Engine::Reader& reader = engine();
  const auto load = [&](size_t i) { return reader.prefetch(Bucket::key, RevisionKeyBytes(revision(i))); };
  reader.may_block = false;
  bool in_memory = true;
  for (size_t i = kRecordsPerSample / 2; i < count && in_memory; i += kRecordsPerSample) in_memory = load(i);
  // The first pass requests all leaves together, and the second the large values to which they point.
  for (const bool may_block : {false, true}) {
    reader.may_block = may_block;
    for (size_t i = 0; i < count && !in_memory; ++i) load(i);
  }
}

void ReadView::scan_revisions(RevisionPair from, RevisionPair to,
                              absl::FunctionRef<bool(const RevisionKey&, std::string_view value)> visit) {
  // The engine may already contain a batch that this view also holds. So the engine is used only below the oldest
  // batch.
  RevisionPair engine_end = to;
  for (auto it = batches_->batches.rbegin(); it != batches_->batches.rend(); ++it) {
    if ((*it)->record_count() == 0) continue;
    engine_end = std::min(engine_end, (*it)->record(0).revision);
    break;
  }
  bool going = true;
  if (from < engine_end) {
    engine().scan(Bucket::key, RevisionKeyBytes(from), RevisionKeyBytes(engine_end),
                  [&](std::string_view key, std::string_view value) {
                    RevisionKey revision;
                    if (parse_revision_key(key, revision)) return going = visit(revision, value);
                    return report_corruption("a key of the bucket \"key\" isn't a revision").ok();
                  });
    take_error();
    if (!status_.ok()) return;
  }
  for (auto it = batches_->batches.rbegin(); going && it != batches_->batches.rend(); ++it) {
    const Batch& batch = **it;
    const size_t count = batch.record_count();
    for (size_t i = batch.lower_bound(from); going && i < count; ++i) {
      const Batch::Record& record = batch.record(i);
      if (!(record.revision < to)) break;
      going = visit({record.revision, record.tombstone}, record.view());
    }
  }
}

std::optional<std::string> ReadView::get(Bucket bucket, std::string_view key) {
  CHECK(bucket != Bucket::key);
  std::optional<std::string> found;
  for (const auto& batch : batches_->batches)
    if (batch->find(bucket, key, found)) return found;
  std::string_view value;
  if (!engine().get(bucket, key, value)) return std::nullopt;
  return std::string(value);
}

void ReadView::scan(Bucket bucket, std::string_view from, std::string_view to, Visitor visit) {
  CHECK(bucket != Bucket::key);
  Batch::Changes changes;
  for (auto it = batches_->batches.rbegin(); it != batches_->batches.rend(); ++it)
    (*it)->overlay(bucket, from, to, changes);
  auto change = changes.begin();
  bool going = true;
  auto tell_changes_below = [&](std::string_view key) {
    for (; going && change != changes.end() && change->first < key; ++change)
      if (change->second) going = visit(change->first, *change->second);
  };
  engine().scan(bucket, from, to, [&](std::string_view key, std::string_view value) {
    tell_changes_below(key);
    if (!going) return false;
    if (change != changes.end() && change->first == key) {
      if (change->second) going = visit(key, *change->second);
      ++change;
    } else {
      going = visit(key, value);
    }
    return going;
  });
  for (; going && change != changes.end(); ++change)
    if (change->second) going = visit(change->first, *change->second);
}

CommittedView::CommittedView(BackendCore* core, ReaderSlot* slot) : core_(core), slot_(slot) {}

CommittedView::CommittedView(CommittedView&& other) noexcept
    : core_(other.core_), slot_(std::exchange(other.slot_, nullptr)) {}

CommittedView::~CommittedView() {
  if (slot_ == nullptr) return;
  slot_->reader->end();
  core_->leave_slot(slot_);
}

Engine::Reader& CommittedView::reader() { return *slot_->reader; }

namespace {
// Returns 0 if the value is missing or isn't a number.
uint64_t number_in(std::string_view bytes) { return bytes.size() == 8 ? wire::read_be64(bytes.data()) : 0; }
}  // namespace

ConsistentIndex read_consistent_index(ReadView& view) {
  const auto number = [&](std::string_view key) { return number_in(view.get(Bucket::meta, key).value_or("")); };
  return {number(kConsistentIndexKey), number(kTermKey)};
}

ConsistentIndex read_consistent_index(Engine::Reader& state) {
  const auto number = [&](std::string_view key) {
    std::string_view value;
    return state.get(Bucket::meta, key, value) ? number_in(value) : 0;
  };
  return {number(kConsistentIndexKey), number(kTermKey)};
}

}  // namespace holdfast::backend
