#include "backend/backend_core.h"

#include <algorithm>
#include <bit>
#include <iterator>
#include <utility>

#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/crc32c.h"
#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"

namespace holdfast::backend {

char* Batch::allocate(size_t bytes) {
  if (bytes > free_bytes_ || free_ == nullptr) {
    // A large value gets a block of its own, so that the rest of the current block isn't wasted.
    if (bytes > kBlockBytes / 4) {
      blocks_.push_back(std::unique_ptr<char[]>(new char[bytes]));
      return blocks_.back().get();
    }
    blocks_.push_back(std::unique_ptr<char[]>(new char[kBlockBytes]));
    free_ = blocks_.back().get();
    free_bytes_ = kBlockBytes;
  }
  char* at = free_;
  free_ += bytes;
  free_bytes_ -= bytes;
  return at;
}

char* Batch::append(const RevisionKey& key, size_t value_bytes) {
  const size_t i = count_.load(std::memory_order_relaxed);
  CHECK(i == 0 || record(i - 1).revision < key.revision, "revision {}.{} is not above the last", key.revision.main,
        key.revision.sub);
  CHECK(value_bytes <= UINT32_MAX);
  // Each segment is twice as large as the one before it. Records never move, so readers need no lock.
  const size_t segment = std::bit_width(i / kFirstSegment + 1) - 1;
  const size_t records_before = kFirstSegment * ((size_t{1} << segment) - 1);
  auto& records = segments_[segment];
  if (!records) records.reset(new Record[kFirstSegment << segment]);
  char* value = allocate(value_bytes);
  records[i - records_before] = {key.revision, value, static_cast<uint32_t>(value_bytes), key.tombstone};
  count_.store(i + 1, std::memory_order_release);
  ++operations_;
  record_bytes_ += value_bytes;
  return value;
}

void Batch::put(Bucket bucket, std::string_view key, std::optional<std::string_view> value) {
  MutexLock lock(mutex_);
  Changes& changes = changes_[static_cast<size_t>(bucket)];
  auto it = changes.lower_bound(key);
  if (it == changes.end() || it->first != key) it = changes.emplace_hint(it, key, std::nullopt);
  if (value) {
    it->second.emplace(*value);
    record_bytes_ += value->size();
  } else {
    it->second.reset();
  }
  ++operations_;
}

size_t Batch::lower_bound(RevisionPair revision) const {
  size_t low = 0;
  size_t high = record_count();
  while (low < high) {
    const size_t middle = low + (high - low) / 2;
    if (record(middle).revision < revision) {
      low = middle + 1;
    } else {
      high = middle;
    }
  }
  return low;
}

const Batch::Record* Batch::find(RevisionPair revision) const {
  const size_t count = record_count();
  // Most reads look for a revision that is outside of this batch.
  if (count == 0 || revision < record(0).revision || record(count - 1).revision < revision) return nullptr;
  const size_t i = lower_bound(revision);
  if (i == record_count() || record(i).revision != revision) return nullptr;
  return &record(i);
}

bool Batch::find(Bucket bucket, std::string_view key, std::optional<std::string>& value) const {
  MutexLock lock(mutex_);
  const Changes& changes = changes_[static_cast<size_t>(bucket)];
  auto it = changes.find(key);
  if (it == changes.end()) return false;
  value = it->second;
  return true;
}

void Batch::overlay(Bucket bucket, std::string_view from, std::string_view to, Changes& changes) const {
  MutexLock lock(mutex_);
  const Changes& own = changes_[static_cast<size_t>(bucket)];
  for (auto it = own.lower_bound(from); it != own.end() && (to.empty() || it->first < to); ++it)
    changes[it->first] = it->second;
}

void Batch::write_to(Engine::Writer& writer) const {
  const size_t count = record_count();
  for (size_t i = 0; i < count; ++i) {
    const Record& r = record(i);
    writer.put(Bucket::key, RevisionKeyBytes({r.revision, r.tombstone}), r.view());
  }
  MutexLock lock(mutex_);
  for (size_t b = 0; b < kBucketCount; ++b) {
    for (const auto& [key, value] : changes_[b]) {
      if (value) {
        writer.put(static_cast<Bucket>(b), key, *value);
      } else {
        writer.erase(static_cast<Bucket>(b), key);
      }
    }
  }
}

namespace {

// Returns a different number for each thread, where it starts to look for a slot. A thread then nearly always finds its
// own slot free and in its cache.
size_t thread_spread() {
  static thread_local char anchor;
  return static_cast<size_t>((reinterpret_cast<uintptr_t>(&anchor) * 0x9E3779B97F4A7C15u) >> 40);
}

void write_side(const SideBatch& side, Engine::Writer& writer, env::Executor& committer) {
  for (const RevisionKey& key : side.erased) {
    writer.erase(Bucket::key, RevisionKeyBytes(key));
    committer.yield();
  }
  for (const std::string& key : side.erased_chunks) writer.erase(Bucket::index, key);
  for (const SideBatch::Put& put : side.puts) writer.put(put.bucket, put.key, put.value);
  for (const SideBatch::Put& put : side.repairs) writer.repair(put.bucket, put.key, put.value);
}

}  // namespace

BackendCore::BackendCore(std::unique_ptr<Engine> engine, const BackendOptions& options,
                         const BackendEnvironment& environment)
    : environment_(environment),
      counted_(options.quota_size),
      sealed_max_(options.thresholds.sealed_batches),
      can_rebuild_(options.maintains_itself),
      engine_(std::move(engine)),
      commit_seconds_(environment.metrics.histogram("etcd_disk_backend_commit_duration_seconds",
                                                    "The latency distributions of commit called by backend.",
                                                    env::exponential_buckets(0.001, 2, 14))),
      write_seconds_(
          environment.metrics.histogram("etcd_debugging_disk_backend_commit_write_duration_seconds",
                                        "The latency distributions of commit.write called by bboltdb backend.",
                                        env::exponential_buckets(0.001, 2, 14))),
      hash_seconds_(environment.metrics.histogram("etcd_mvcc_hash_duration_seconds",
                                                  "The latency distribution of storage hash operation.",
                                                  env::exponential_buckets(0.01, 2, 15))),
      total_bytes_(environment.metrics.gauge("etcd_mvcc_db_total_size_in_bytes",
                                             "Size of the database as the quota counts it, in bytes.")),
      file_bytes_(
          environment.metrics.gauge("holdfast_db_file_size_bytes", "Size of the database file, including free pages.")),
      in_use_bytes_(environment.metrics.gauge("etcd_mvcc_db_total_size_in_use_in_bytes",
                                              "Total size of the underlying database logically in use in bytes.")),
      open_readers_(environment.metrics.gauge("etcd_mvcc_db_open_read_transactions",
                                              "The number of currently open read transactions")),
      maintenance_(*engine_, options, environment, [this] { publish_sizes(); }) {
  // Phases of a bbolt commit that our engine doesn't have. Dashboards expect these histograms, so they exist without
  // samples (MET-21).
  for (const char* phase : {"rebalance", "spill"}) {
    environment.metrics.histogram(
        fmt::format("etcd_debugging_disk_backend_commit_{}_duration_seconds", phase),
        fmt::format("The latency distributions of commit.{} called by bboltdb backend.", phase),
        env::exponential_buckets(0.001, 2, 14));
  }
  owned_current_ = std::make_unique<BatchSet>();
  current_ = owned_current_.get();
  publish_sizes();
}

BackendCore::~BackendCore() {
  for (ReaderSlot& slot : slots_) CHECK(!slot.busy.load(), "a view outlives the backend");
}

// --- jobs of the committer ---

void BackendCore::submit(Work work, const CommitBarrier& barrier) {
  {
    MutexLock lock(mutex_);
    if (work.batch) sealed_waiting_.fetch_add(1, std::memory_order_acq_rel);
    work.held = barrier != nullptr;
    queue_.push_back(std::move(work));
  }
  if (barrier) return barrier([self = shared_from_this()] { self->release_first_held(); });
  environment_.committer.post([self = shared_from_this()] { self->run_one(); });
}

void BackendCore::release_first_held() {
  size_t runs = 1;
  {
    MutexLock lock(mutex_);
    // retry_later() may have dropped the job.
    if (const auto first = std::ranges::find_if(queue_, &Work::held); first != queue_.end()) first->held = false;
    runs += std::exchange(postponed_runs_, 0);
  }
  for (; runs > 0; --runs) environment_.committer.post([self = shared_from_this()] { self->run_one(); });
}

void BackendCore::run_one() {
  Work work;
  {
    MutexLock lock(mutex_);
    if (queue_.empty()) return;  // see retry_later()
    if (retries_later_ || queue_.front().held) {
      ++postponed_runs_;
      return;
    }
    work = std::move(queue_.front());
    queue_.pop_front();
  }
  if (closed_) return refuse(work);
  if (!execute(work)) retry_later(std::move(work));
}

// Returns false if the job must be retried.
bool BackendCore::execute(Work& work) {
  if (work.batch) {
    if (!write([&](Engine::Writer& writer) { work.batch->write_to(writer); })) return false;
    drop_batch(work.batch);
  }
  if (work.side) {
    // One side batch may have been computed from the dropped index snapshot. An empty snapshot needs no update.
    if (has_dropped_index_)
      has_dropped_index_ =
          std::erase_if(work.side->puts, [](const auto& put) { return put.bucket == Bucket::index; }) == 0;
    if (write([&](Engine::Writer& writer) { write_side(*work.side, writer, environment_.committer); })) {
      for (const SideBatch::Put& put : work.side->repairs) engine_->corruption().remove_record(put.key);
    } else if (waits_for_rebuild && !work.side->repairs.empty()) {
      waits_for_rebuild = false;  // the records will be fetched again, so they needn't hold up other commits
    } else {
      return false;
    }
  }
  if (work.defragmented) {
    maintenance_.defragment(std::move(work.defragmented));
    run_maintenance();
  }
  if (work.successor != nullptr) {
    const absl::Status status = work.successor->take_place_of(*engine_);
    if (status.ok()) maintenance_.stop(absl::OkStatus());
    can_rebuild_ = can_rebuild_ && !status.ok();
    work.on_engine_replaced(status);
  }
  closed_ = work.close == Work::Close::yes;
  if (closed_) {
    maintenance_.stop(absl::UnavailableError("the backend is closed"));
    settle(work.last_changes);
  }
  for (Task& done : work.done) done();
  return true;
}

absl::StatusOr<RebuildProgress> BackendCore::rebuild(const RecordFormat& format, size_t bytes,
                                                     std::vector<StoredRecord> offered) {
  if (closed_) return absl::UnavailableError("the backend is closed");
  absl::StatusOr<RebuildProgress> progress = engine_->rebuild_step(format, bytes, std::move(offered));
  if (!progress.ok() || !progress->is_done) return progress;
  has_dropped_index_ = has_dropped_index_ || progress->has_dropped_index;
  waits_for_rebuild = false;
  publish_sizes();
  return progress;
}

// Drops work that was submitted after close().
void BackendCore::refuse(Work& work) {
  coverage_probe<"backend.work_after_close">();
  const absl::Status closed = absl::UnavailableError("the backend is closed");
  if (work.defragmented) work.defragmented(closed);
  if (work.on_engine_replaced) work.on_engine_replaced(closed);
  if (work.side) return;  // `done` would report that it is committed
  for (Task& done : work.done) done();
}

// Meanwhile, the entries are in the Raft log, and readers find the changes in memory. If the backend is being
// closed, the changes are dropped, as in a crash.
void BackendCore::retry_later(Work work) {
  const env::Duration interval = std::chrono::milliseconds(waits_for_rebuild ? 50 : 1000);
  std::deque<Work> dropped;
  {
    MutexLock lock(mutex_);
    queue_.push_front(std::move(work));
    const auto closes = [](const Work& w) { return w.close == Work::Close::yes; };
    const auto last = std::find_if(queue_.begin(), queue_.end(), closes);
    if (last == queue_.end()) {
      retries_later_ = true;
      waits_for_space = !waits_for_rebuild;
      if (waits_for_space) coverage_probe<"backend.commit_waits_for_space">();
      environment_.committer.post_after(interval, [self = shared_from_this()] { self->try_again(); });
      return;
    }
    coverage_probe<"backend.closed_while_disk_full">();
    std::move(queue_.begin(), last, std::back_inserter(dropped));
    queue_.erase(queue_.begin(), last);
  }
  run_one();
}

void BackendCore::try_again() {
  size_t runs = 1;
  {
    MutexLock lock(mutex_);
    waits_for_space = retries_later_ = false;
    runs += std::exchange(postponed_runs_, 0);
  }
  for (; runs > 0; --runs) run_one();
}

bool BackendCore::write(absl::FunctionRef<void(Engine::Writer&)> fill) {
  if (waits_for_rebuild) return false;
  const env::Instant begin = environment_.committer.now();
  env::Instant filled = begin;
  absl::Status status;
  do {
    status = engine_->commit([&](Engine::Writer& writer) {
      fill(writer);
      filled = environment_.committer.now();
    });
  } while (absl::IsResourceExhausted(status) && engine_->make_space());
  if (absl::IsResourceExhausted(status)) {
    environment_.log.error("no space left for the database; trying again", {{"error", message(status)}});
    return false;
  }
  if (is_corruption(status) && can_rebuild_) {
    coverage_probe<"backend.commit_waits_for_rebuild">();
    engine_->corruption().add_to_structure(status);
    waits_for_rebuild = true;
    return false;
  }
  require(status);
  const env::Instant end = environment_.committer.now();
  commit_seconds_.observe(env::in_seconds(end - begin));
  write_seconds_.observe(env::in_seconds(end - filled));
  commits.fetch_add(1, std::memory_order_relaxed);
  publish_sizes();
  return true;
}

void BackendCore::require(const absl::Status& committed) {
  if (is_corruption(committed)) engine_->stop_for_repair(committed);
  if (!committed.ok())
    environment_.process.die(fmt::format("failed to commit to the backend: {}", committed.ToString()));
}

// These commits are only precautions, so a full disk or corruption doesn't matter here.
void BackendCore::settle(Backend::LastChanges last_changes) {
  SideBatch side;
  if (last_changes != nullptr && !disk_full.load(std::memory_order_relaxed))
    last_changes(committed_view().reader(), side);
  absl::Status status;
  if (!side.puts.empty())
    status = engine_->commit([&](Engine::Writer& writer) { write_side(side, writer, environment_.committer); });
  if (status.ok() || absl::IsResourceExhausted(status)) status = engine_->settle();
  if (!absl::IsResourceExhausted(status) && !is_corruption(status)) require(status);
}

void BackendCore::run_maintenance() {
  const uint64_t plan = ++maintenance_generation_;
  std::optional<env::Duration> delay = maintenance_.step();
  if (engine_->has_replaced_files()) close_replaced_files();
  if (!delay && engine_->has_replaced_files()) delay = std::chrono::seconds(1);
  if (!delay) return;
  // A defragmentation keeps the backend alive, because somebody may wait for it.
  if (*delay == env::Duration(0))
    return environment_.committer.post([self = shared_from_this(), plan] {
      if (self->maintenance_generation_ == plan) self->run_maintenance();
    });
  environment_.committer.post_after(*delay, [weak = weak_from_this(), plan] {
    const std::shared_ptr<BackendCore> self = weak.lock();  // shared with the backend
    if (self && self->maintenance_generation_ == plan) self->run_maintenance();
  });
}

void BackendCore::close_replaced_files() {
  visit_used_slots([this](const ReaderSlot& used) {
    ReaderSlot& slot = slots_[static_cast<size_t>(&used - slots_.data())];
    if (slot.busy.exchange(true, std::memory_order_seq_cst)) return;
    slot.reader.reset();
    leave_slot(&slot);
  });
  while (std::shared_ptr<void> file = engine_->take_replaced_file())
    if (environment_.background != nullptr) environment_.background->post([file = std::move(file)] {});
}

void BackendCore::publish_sizes() {
  const EngineSizes sizes = engine_->sizes();
  // Clients compare these sizes with the quota, and estimate snapshots from them. Neither is compressed.
  const int64_t hidden_bytes = std::max<int64_t>(0, -sizes.padding_bytes);
  size.store(sizes.file_bytes + hidden_bytes, std::memory_order_relaxed);
  size_in_use.store(sizes.in_use_bytes + hidden_bytes, std::memory_order_relaxed);
  quota_size.store((counted_ == QuotaSize::in_use ? sizes.in_use_bytes : sizes.file_bytes) - sizes.padding_bytes,
                   std::memory_order_relaxed);
  disk_full.store(sizes.disk_full, std::memory_order_relaxed);
  if (sizes.disk_full) check_disk_later();
  file_bytes_.set(static_cast<double>(sizes.file_bytes));
  // etcd's standard alerts divide the total by the quota, and the part in use by the total.
  total_bytes_.set(static_cast<double>(quota_size.load(std::memory_order_relaxed)));
  in_use_bytes_.set(static_cast<double>(sizes.in_use_bytes - sizes.padding_bytes));
  size_t open = 0;
  visit_used_slots([&](const ReaderSlot& slot) {
    if (slot.busy.load(std::memory_order_relaxed)) ++open;
  });
  open_readers_.set(static_cast<double>(open));
}

// Checks once a second whether the disk has space again, because there may be no commits meanwhile.
void BackendCore::check_disk_later() {
  const std::weak_ptr<BackendCore> weak = weak_from_this();
  if (weak.expired() || checks_disk_) return;  // expired in the constructor
  checks_disk_ = true;
  environment_.committer.post_after(std::chrono::seconds(1), [weak] {
    const std::shared_ptr<BackendCore> self = weak.lock();  // shared with the backend
    if (!self || self->closed_) return;
    self->checks_disk_ = false;
    self->publish_sizes();
  });
}

// --- the set of batches ---

void BackendCore::add_batch(std::shared_ptr<const Batch> pending) {
  MutexLock lock(mutex_);
  auto next = std::make_unique<BatchSet>();
  next->batches.reserve(owned_current_->batches.size() + 1);
  next->batches.push_back(std::move(pending));
  next->batches.insert(next->batches.end(), owned_current_->batches.begin(), owned_current_->batches.end());
  replace_set(std::move(next));
}

void BackendCore::drop_batch(const std::shared_ptr<const Batch>& batch) {
  std::function<void()> capacity_callback;
  {
    MutexLock lock(mutex_);
    auto next = std::make_unique<BatchSet>();
    for (const auto& other : owned_current_->batches)
      if (other != batch) next->batches.push_back(other);
    replace_set(std::move(next));
    if (sealed_waiting_.fetch_sub(1, std::memory_order_acq_rel) - 1 < sealed_max_)
      capacity_callback = std::exchange(capacity_callback_, nullptr);
  }
  if (capacity_callback) capacity_callback();
}

void BackendCore::notify_on_capacity(std::function<void()> call) {
  {
    MutexLock lock(mutex_);
    if (queue_is_full()) {
      capacity_callback_ = std::move(call);
      return;
    }
  }
  call();
}

void BackendCore::replace_set(std::unique_ptr<const BatchSet> next) {
  current_.store(next.get(), std::memory_order_seq_cst);
  retired_.push_back(std::exchange(owned_current_, std::move(next)));
  // A reader stores a set in its slot and then checks that it is still the current one. So a replaced set that is in no
  // slot now will never be used.
  std::erase_if(retired_, [this](const std::unique_ptr<const BatchSet>& set) {
    bool named = false;
    visit_used_slots(
        [&](const ReaderSlot& slot) { named = named || slot.batches.load(std::memory_order_seq_cst) == set.get(); });
    return !named;
  });
}

void BackendCore::visit_used_slots(absl::FunctionRef<void(const ReaderSlot&)> visit) const {
  for (size_t i = 0; i < slots_used_.size(); ++i)
    for (uint64_t used = slots_used_[i].load(std::memory_order_seq_cst); used != 0; used &= used - 1)
      visit(slots_[i * 64 + static_cast<size_t>(std::countr_zero(used))]);
}

// --- readers ---

ReaderSlot* BackendCore::take_slot() {
  const size_t start = thread_spread();
  auto try_all = [&]() -> ReaderSlot* {
    for (size_t i = 0; i < slots_.size(); ++i) {
      ReaderSlot& slot = slots_[(start + i) % slots_.size()];
      if (slot.busy.load(std::memory_order_relaxed)) continue;
      if (slot.busy.exchange(true, std::memory_order_seq_cst)) continue;
      if (!std::exchange(slot.seen, true)) {
        const size_t place = static_cast<size_t>(&slot - slots_.data());
        slots_used_[place / 64].fetch_or(uint64_t{1} << place % 64, std::memory_order_seq_cst);
      }
      return &slot;
    }
    return nullptr;
  };
  if (ReaderSlot* slot = try_all()) return slot;
  MutexLock lock(slot_mutex_);
  slot_waiters_.fetch_add(1, std::memory_order_seq_cst);
  ReaderSlot* slot = nullptr;
  while ((slot = try_all()) == nullptr) slot_left_.wait(lock);
  slot_waiters_.fetch_sub(1, std::memory_order_seq_cst);
  return slot;
}

void BackendCore::leave_slot(ReaderSlot* slot) {
  slot->batches.store(nullptr, std::memory_order_release);
  slot->busy.store(false, std::memory_order_seq_cst);
  if (slot_waiters_.load(std::memory_order_seq_cst) > 0) {
    MutexLock lock(slot_mutex_);
    slot_left_.notify_one();
  }
}

Engine::Reader& BackendCore::reader_of(ReaderSlot* slot) {
  if (!slot->reader) slot->reader = engine_->make_reader();
  return *slot->reader;
}

ReadView BackendCore::view() {
  ReaderSlot* slot = take_slot();
  const BatchSet* set = current_.load(std::memory_order_acquire);
  while (true) {
    slot->batches.store(set, std::memory_order_seq_cst);
    const BatchSet* now = current_.load(std::memory_order_seq_cst);
    if (now == set) break;
    set = now;
  }
  return ReadView(this, slot, set);
}

CommittedView BackendCore::committed_view() {
  ReaderSlot* slot = take_slot();
  Engine::Reader& reader = reader_of(slot);
  reader.may_block = true;
  reader.skips_corrupt_values = false;
  CommittedView view(this, slot);  // first, because corruption makes begin() throw in the simulator
  reader.begin();
  return view;
}

absl::StatusOr<uint32_t> BackendCore::hash(CommittedView view) {
  const env::Instant begin = environment_.committer.clock().now();
  uint32_t crc = 0;
  for (Bucket bucket : kBucketsByName) {
    crc = crc32c_extend(crc, name(bucket));
    view.reader().scan(bucket, {}, {}, [&](std::string_view key, std::string_view value) {
      const bool ignored = bucket == Bucket::meta && (key == kTermKey || key == kConsistentIndexKey ||
                                                      key == kStorageVersionKey || key == kLineageKey);
      if (!ignored) crc = crc32c_extend(crc32c_extend(crc, key), value);
      return true;
    });
  }
  if (view.reader().has_error()) return corrupt_read_error();
  hash_seconds_.observe(env::in_seconds(environment_.committer.clock().now() - begin));
  return crc;
}

}  // namespace holdfast::backend
