#include "mvcc/store.h"

#include <algorithm>

#include "base/errors.h"
#include "base/kubernetes_magic.h"
#include "mvcc/index_snapshot.h"
#include "mvcc/store_core.h"

namespace holdfast::mvcc {

// --- reading ---

absl::StatusOr<RangeResult> TxnRead::range(std::string_view key, std::string_view end, const RangeOptions& options) {
  RangeResult result;
  auto summary = visit(key, end, options, [&](const KeyValueView& pair) { result.pairs.push_back(pair.copy()); });
  if (!summary.ok()) return summary.status();
  result.count = summary->count;
  result.revision = summary->revision;
  return result;
}

std::optional<KeyValue> TxnRead::get(std::string_view key) {
  std::optional<KeyValue> found;
  (void)visit(key, {}, {}, [&](const KeyValueView& pair) { found = pair.copy(); });
  return found;
}

ReadTxn::ReadTxn(StoreCore& core, const std::atomic<int64_t>& oldest)
    : core_(core),
      ticket_(core.gate.enter()),
      revision_(core.current.load(std::memory_order_seq_cst)),
      compacted_(oldest.load(std::memory_order_seq_cst)) {}

ReadTxn::~ReadTxn() { core_.gate.leave(ticket_); }

absl::StatusOr<RangeSummary> ReadTxn::visit(std::string_view key, std::string_view end, const RangeOptions& options,
                                            PairVisitor visit) {
  if (is_counted_) core_.metrics.ranges.increment();
  return noting_corruption(core_.visit(key, end, options, revision_.value, compacted_.value, visit));
}

std::shared_ptr<Pin> ReadTxn::pin(Revision oldest) { return core_.pins.add(core_, oldest); }
const Thresholds& ReadTxn::thresholds() const { return core_.options.thresholds; }

// --- writing ---

WriteTxn::WriteTxn(StoreCore& core) : core_(core), begin_revision_(core.current.load(std::memory_order_relaxed)) {}

WriteTxn::~WriteTxn() { end(); }

Revision WriteTxn::compacted_revision() const { return Revision(core_.compacted.load()); }

absl::StatusOr<RangeSummary> WriteTxn::visit(std::string_view key, std::string_view end, const RangeOptions& options,
                                             PairVisitor visit) {
  ++ranges_;
  return noting_corruption(core_.visit(key, end, options, result_revision().value, core_.compacted.load(), visit));
}

std::shared_ptr<Pin> WriteTxn::pin(Revision oldest) { return core_.pins.add(core_, oldest); }
const Thresholds& WriteTxn::thresholds() const { return core_.options.thresholds; }

std::optional<KeyValue> WriteTxn::get_for_change(std::string_view key) {
  std::optional<KeyValue> found;
  if (!visit(key, {}, {}, [&](const KeyValueView& pair) { found = pair.copy(); }).ok())
    core_.backend.stop_for_repair(
        backend::corruption_error("a Raft entry keeps the value or lease of a corrupt record"),
        backend::Engine::NextOpen::refuses);
  return found;
}

Revision WriteTxn::put(std::string_view key, std::string_view value, LeaseId lease) {
  ++puts_;
  put_bytes_ += static_cast<int64_t>(key.size() + value.size());
  const RevisionPair revision{begin_revision_.value + 1, static_cast<int64_t>(changes_.size())};
  const KeyIndex::Before before = core_.index.put(key, revision, value.size(), lease != LeaseId());
  if (!before.existed && is_sign_of_kubernetes(key)) core_.is_used_by_kubernetes = true;
  const KeyValueView pair{.key = key,
                          .value = value,
                          .create_revision = Revision(before.existed ? before.created : revision.main),
                          .mod_revision = Revision(revision.main),
                          .version = (before.existed ? before.version : 0) + 1,
                          .lease = lease};
  char* space = core_.backend.append({revision, false}, encoded_size(pair));
  changes_.push_back({encode(pair, space), revision, false});

  const LeaseId old = before.existed ? core_.leases.lease_of(key) : LeaseId(0);
  if (old != lease) {
    if (old) core_.leases.detach(old, key);
    if (lease) core_.leases.attach(lease, key);
  }
  return Revision(revision.main);
}

int64_t WriteTxn::delete_range(std::string_view key, std::string_view end) {
  ++deletes_;
  const int64_t at = result_revision().value;
  if (end.empty()) {
    KeyVersions::State state;
    if (!core_.index.get(key, at, state)) return 0;
    erase(key);
    return 1;
  }
  int64_t deleted = 0;
  std::string from(key);
  std::vector<std::string> keys;
  KeyIndex::Step step;
  do {
    keys.clear();
    step = core_.index.visit(from, end, at, [&](const KeyVersions& entry, const KeyVersions::State&) {
      keys.emplace_back(entry.key());
      return true;
    });
    for (const std::string& one : keys) erase(one);
    deleted += static_cast<int64_t>(keys.size());
  } while (step == KeyIndex::Step::more);
  return deleted;
}

void WriteTxn::erase(std::string_view key) {
  const RevisionPair revision{begin_revision_.value + 1, static_cast<int64_t>(changes_.size())};
  const KeyValueView stored{.key = key};
  char* space = core_.backend.append({revision, true}, encoded_size(stored));
  KeyValueView pair = encode(stored, space);
  pair.mod_revision = Revision(revision.main);
  core_.index.tombstone(key, revision);
  changes_.push_back({pair, revision, true});
  if (const LeaseId lease = core_.leases.lease_of(key)) core_.leases.detach(lease, key);
}

void WriteTxn::end() {
  if (std::exchange(ended_, true)) return;
  StoreMetrics& metrics = core_.metrics;
  if (!changes_.empty()) {
    core_.current.store(begin_revision_.value + 1, std::memory_order_seq_cst);
    metrics.current_revision.set(static_cast<double>(begin_revision_.value + 1));
    metrics.keys.set(static_cast<double>(core_.index.alive()));
    core_.pace.on_written(changes_.size(), core_.environment.background.clock());
  }
  if (ranges_ + puts_ + deletes_ > 1) metrics.txns.increment();
  if (ranges_ > 0) metrics.ranges.add(ranges_);
  if (deletes_ > 0) metrics.deletes.add(deletes_);
  if (puts_ > 0) {
    metrics.puts.add(puts_);
    metrics.put_bytes.add(static_cast<double>(put_bytes_));
    core_.add_uncovered_bytes(static_cast<uint64_t>(put_bytes_));
  }
}

// --- the store ---

absl::StatusOr<std::unique_ptr<Store>> Store::open(backend::Backend& backend, LeaseAttacher& leases,
                                                   const StoreOptions& options, const StoreEnvironment& environment) {
  // Shared with steps on the bulk executor.
  auto core = std::make_shared<StoreCore>(backend, leases, options, environment);
  RETURN_IF_ERROR(core->restore());
  return std::unique_ptr<Store>(new Store(std::move(core)));
}

Store::Store(std::shared_ptr<StoreCore> core) : core_(std::move(core)) {}
Store::~Store() { core_->stop(); }

bool Store::has_unread_responses() const { return core_->pins.any(); }
void Store::retire() { core_->stop_compactions(); }

const StoreOptions& Store::options() const { return core_->options; }
const KeyIndex& Store::index() const { return core_->index; }
ReadTxn Store::read() { return ReadTxn(*core_, core_->compacted); }
ReadTxn Store::read_retained() { return ReadTxn(*core_, core_->retained); }
void Store::retain(std::weak_ptr<const std::atomic<Revision>> oldest) { core_->pins.retain(std::move(oldest)); }
CompactionDelay::Allowance Store::watcher_allowance() const {
  return core_->delay.for_watcher(Revision(core_->retained + 1));
}
void Store::expedite_compactions(CompactionUrgency urgency) { core_->delay.raise(urgency, compacted_revision()); }
SpaceWait Store::request_space(env::Instant now) {
  const SpaceWait wait{compacted_revision(), now};
  core_->delay.raise(CompactionUrgency::urgent, wait.target);
  return wait;
}
bool Store::is_full_until_compacted() const {
  return is_compacting() && (core_->fullness(SpaceIn::database) >= 1 ||
                             (core_->index_compacted < core_->compacted && core_->fullness(SpaceIn::index) >= 1));
}
bool Store::is_used_by_kubernetes() const { return core_->is_used_by_kubernetes; }
CompactionProgress Store::compaction_progress(SpaceIn where) const {
  return {Revision(where == SpaceIn::index ? core_->index_compacted : core_->finished), core_->compaction_advanced_at};
}
WriteTxn Store::write() { return WriteTxn(*core_); }

void Store::expect(const std::string_view* keys, size_t count) {
  static_assert(kExpectedMax <= KeyIndex::kPrefetchMax);
  core_->index.prefetch(keys, count);
}
Revision Store::current_revision() const { return Revision(core_->current.load(std::memory_order_acquire)); }
Revision Store::compacted_revision() const { return Revision(core_->compacted.load(std::memory_order_acquire)); }
bool Store::is_compacting() const { return core_->finished.load() != core_->compacted.load(); }
uint64_t Store::count_index_keys(std::string_view key, std::string_view end) const {
  uint64_t count = 0;
  for (std::string from(key); core_->index.count(from, end, count) == KeyIndex::Step::more;) {
  }
  return count;
}
std::optional<std::string> Store::find_key(RevisionPair record) const {
  std::optional<std::string> found;
  const auto compare = [&](const KeyVersions& entry, const KeyVersions::State& state) {
    if (state.modified == record) found = entry.key();
    return !found;
  };
  const int64_t at = std::max(record.main, compacted_revision().value);
  for (std::string from; core_->index.visit(from, kNoEnd, at, compare) == KeyIndex::Step::more && !found;) {
  }
  return found;
}

bool Store::recreates_key_at(Revision revision) const {
  bool found = false;
  const auto look = [&](const KeyVersions& entry) {
    bool is_deleted = false;
    entry.visit_changes(revision.value, [&](const KeyVersions::Change& change) {
      if (change.id.revision.main != revision.value) return false;
      found |= std::exchange(is_deleted, change.id.tombstone);
      return true;
    });
    return !found;
  };
  std::string from;
  while (core_->index.visit_changed(from, kNoEnd, revision.value, revision.value, look) == KeyIndex::Step::more &&
         !found) {
  }
  return found;
}

absl::Status Store::compact(Revision revision, Task physically_done) {
  return core_->compact(revision, std::move(physically_done));
}
void Store::skip_to(Revision revision) { core_->skip_to(revision); }
absl::StatusOr<HashResult> Store::hash_kv(Revision revision) { return core_->hash_kv(revision); }
std::vector<CompactionHash> Store::compaction_hashes() const { return core_->hashes(); }

absl::Status Store::visit_changes(Revision from, Revision to, absl::FunctionRef<bool(const Change&)> visit) {
  const ReadTxn txn = read();  // prevents the deletion of the records that it can see
  if (from < txn.compacted_revision()) return error(EtcdError::compacted);
  return core_->visit_changes({from.value, 0}, std::min(to, txn.revision()).value, visit);
}

absl::Status index_imported_records(backend::Engine& engine, int64_t& bytes, const Thresholds& thresholds) {
  const auto reader = engine.make_reader();
  const int64_t now = engine.used_bytes();
  if (now - bytes < static_cast<int64_t>(thresholds.index_snapshot_bytes / 4)) return absl::OkStatus();
  bytes = now;
  backend::SideBatch side;
  reader->begin();
  const absl::Status read = extend_index_snapshot(*reader, UINT64_MAX, side).status();
  reader->end();
  RETURN_IF_ERROR(read);
  RETURN_IF_ERROR(engine.evict_from_cache());
  return engine.commit([&](backend::Engine::Writer& writer) {
    for (const backend::SideBatch::Put& put : side.puts) writer.put(put.bucket, put.key, put.value);
  });
}

void index_last_records(backend::Engine::Reader& state, backend::SideBatch& side) {
  constexpr uint64_t kBytesMax = 64 << 20;  // so that a stop stays short
  extend_index_snapshot(state, kBytesMax, side).IgnoreError();
}

}  // namespace holdfast::mvcc
