#include "mvcc/store_core.h"

#include <algorithm>
#include <array>

#include "absl/container/flat_hash_map.h"
#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/kubernetes_magic.h"
#include "base/mutant.h"
#include "fmt/format.h"
#include "mvcc/index_snapshot.h"

namespace holdfast::mvcc {

StoreMetrics::StoreMetrics(env::Metrics& metrics)
    : ranges(metrics.counter("etcd_mvcc_range_total", "Total number of ranges seen by this member.")),
      puts(metrics.counter("etcd_mvcc_put_total", "Total number of puts seen by this member.")),
      deletes(metrics.counter("etcd_mvcc_delete_total", "Total number of deletes seen by this member.")),
      txns(metrics.counter("etcd_mvcc_txn_total", "Total number of txns seen by this member.")),
      keys(metrics.gauge("etcd_debugging_mvcc_keys_total", "Total number of keys.")),
      put_bytes(metrics.gauge("etcd_debugging_mvcc_total_put_size_in_bytes",
                              "The total size of put kv pairs seen by this member.")),
      current_revision(metrics.gauge("etcd_debugging_mvcc_current_revision", "The current revision of store.")),
      compact_revision(
          metrics.gauge("etcd_debugging_mvcc_compact_revision", "The revision of the last compaction in store.")),
      hash_revision_seconds(metrics.histogram("etcd_mvcc_hash_rev_duration_seconds",
                                              "The latency distribution of storage hash by revision operation.",
                                              env::exponential_buckets(0.01, 2, 15))),
      index_compaction_pause_ms(metrics.histogram("etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
                                                  "Bucketed histogram of index compaction pause duration.",
                                                  env::exponential_buckets(0.5, 2, 14))),
      db_compaction_pause_ms(metrics.histogram("etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
                                               "Bucketed histogram of db compaction pause duration.",
                                               env::exponential_buckets(1, 2, 13))),
      db_compaction_total_ms(metrics.histogram("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
                                               "Bucketed histogram of db compaction total duration.",
                                               env::exponential_buckets(100, 2, 14))),
      db_compaction_last(metrics.gauge("etcd_debugging_mvcc_db_compaction_last",
                                       "The unix time of the last db compaction. Resets to 0 on start.")),
      db_compaction_keys(
          metrics.counter("etcd_debugging_mvcc_db_compaction_keys_total", "Total number of db keys compacted.")) {}

void StoreCore::post_step(void (Compactor::*step)()) {
  post_call([step](Compactor& compactor) { (compactor.*step)(); });
}

void StoreCore::post_step_after(env::Duration delay, void (Compactor::*step)()) {
  environment.background.post_after(delay, [weak = weak_from_this(), step] {
    const std::shared_ptr<StoreCore> self = weak.lock();  // shared with the store
    if (self == nullptr) return;
    MutexLock lock(self->step_mutex_);
    if (!self->stopped_) (self->compactor.*step)();
  });
}

void StoreCore::stop_compactions() {
  MutexLock lock(step_mutex_);
  stopped_ = true;
  compactor.abandon_jobs();
}

void StoreCore::stop() {
  stop_compactions();
  pins.revoke_all();
}

absl::Status StoreCore::compact(Revision revision, Task physically_done) {
  const int64_t previous = compacted.load(std::memory_order_relaxed);
  auto job = std::make_shared<CompactionJob>();  // shared by the compactor and the tasks below
  job->done = std::move(physically_done);
  if (revision.value <= previous) {
    job->kind = CompactionJob::Kind::barrier;
    job->durable = true;
    post_call([job](Compactor& compactor) { compactor.add(job); });
    return error(EtcdError::compacted);
  }
  if (revision.value > current.load(std::memory_order_relaxed)) return error(EtcdError::future_rev);
  job->at = revision.value;
  job->previous = previous;
  if (revision.value <= retained.load()) job->hash = CompactionJob::Hash::partial;  // it is being resumed
  compacted.store(revision.value, std::memory_order_seq_cst);
  metrics.compact_revision.set(static_cast<double>(revision.value));
  post_call([job](Compactor& compactor) { compactor.add(job); });
  backend.put(backend::Bucket::meta, backend::kScheduledCompactKey,
              backend::RevisionKeyBytes(RevisionPair{revision.value, 0}));
  backend.commit_at_boundary([self = shared_from_this(), job] {
    self->post_call([job](Compactor& compactor) { compactor.on_scheduled(*job); });
  });
  return absl::OkStatus();
}

void StoreCore::skip_to(Revision revision) {
  CHECK(revision.value > current.load());
  current.store(complete_after_ = revision.value);
  metrics.current_revision.set(static_cast<double>(revision.value));
  retained.store(revision.value);  // so that no hash is cached, which the members that join couldn't reproduce
  CHECK(compact(revision, {}).ok());
}

double StoreCore::fullness(SpaceIn where) const {
  if (where == SpaceIn::index && mutant("mvcc.retains_history_without_bound")) return 0;
  return where == SpaceIn::index
             ? static_cast<double>(index.memory_bytes()) / static_cast<double>(options.index_bytes_max)
             : static_cast<double>(std::min(backend.quota_size(), backend.size_in_use())) /
                   static_cast<double>(options.database_bytes_max);
}

void StoreCore::release_unused_pages() {
  constexpr double kReadsPerSecond = 100;
  const env::Instant now = environment.background.now();
  const double seconds = env::in_seconds(now - std::exchange(reads_since_, now));
  const double many = std::clamp<double>(kReadsPerSecond * seconds, kReadsPerSecond, kManyReads);
  if (recent_reads_.exchange(0, std::memory_order_relaxed) < many) backend.release_pages();
}

void StoreCore::add_uncovered_bytes(uint64_t bytes) {
  uncovered_bytes_ += bytes;
  if (uncovered_bytes_ < options.thresholds.index_snapshot_bytes) return;
  uncovered_bytes_ = 0;
  post_step(&Compactor::request_index_snapshot);
}

// --- reading ---

bool StoreCore::read(backend::ReadView& view, RevisionKey record, KeyValueView& pair) {
  const RevisionPair revision = record.revision;
  const std::optional<std::string_view> bytes = view.get(revision, record.tombstone);
  if (bytes && decode(*bytes, pair)) return true;
  if (view.status().ok())
    (void)view.report_corruption(fmt::format("the record of revision {}.{} is {}", revision.main, revision.sub,
                                             bytes ? "malformed" : "missing"));
  return false;
}

namespace {

bool needs_record(RangeKind kind, const KeyVersions::State& state) {
  return kind == RangeKind::pairs || (kind == RangeKind::keys_only && state.has_lease);
}

const KeyValueView& as_requested(RangeKind kind, KeyValueView& pair) {
  if (kind != RangeKind::pairs) pair.value = pair.encoded = {};
  return pair;
}

backend::ReadView view_for(backend::Backend& backend, const RangeOptions& range) {
  backend::ReadView view = backend.view();
  if (range.stop != nullptr && !range.stop->may_block()) view.forbid_blocking();
  return view;
}

absl::Status error_of(const backend::ReadView& view, const RangeOptions& range) {
  if (!backend::is_would_block(view.status())) return view.status();
  range.stop->stop_before_blocking();
  return range.stop->status();
}

}  // namespace

absl::StatusOr<RangeSummary> StoreCore::visit_one(std::string_view key, const RangeOptions& range, int64_t at,
                                                  int64_t now, PairVisitor visit) {
  KeyVersions::State state;
  if (!index.get(key, at, state)) return RangeSummary{0, Revision(now)};
  if (needs_record(range.kind, state)) {
    if (range.stop != nullptr && range.stop->step()) return range.stop->status();
    backend::ReadView view = view_for(backend, range);
    KeyValueView pair;
    if (!read(view, {state.modified}, pair)) return error_of(view, range);
    visit(as_requested(range.kind, pair));
  } else if (range.kind != RangeKind::count_only) {
    visit(indexed_pair(key, state));
  }
  return RangeSummary{1, Revision(now)};
}

absl::StatusOr<RangeSummary> StoreCore::visit(std::string_view key, std::string_view end, const RangeOptions& range,
                                              int64_t now, int64_t oldest, PairVisitor visit) {
  if (recent_reads_.load(std::memory_order_relaxed) < kManyReads) recent_reads_.fetch_add(1, std::memory_order_relaxed);
  int64_t at = range.revision.value;
  if (at > now) return error(EtcdError::future_rev);
  if (at <= 0) at = now;
  if (at < oldest) return error(EtcdError::compacted);
  if (end.empty()) return visit_one(key, range, at, now, visit);

  if (range.stop != nullptr && range.stop->step()) return range.stop->status();
  if (range.kind != RangeKind::count_only) {
    const absl::StatusOr<int64_t> taken = visit_pairs(
        range.takes_last ? start_of_last(key, std::string(end), at, range.limit, range.stop) : std::string(key), end,
        range, at, visit);
    RETURN_IF_ERROR(taken.status());
    const bool is_all = range.filter == nullptr && (range.limit <= 0 || *taken < range.limit);
    if (is_all || range.count == Count::up_to_limit) return RangeSummary{*taken, Revision(now)};
  }
  const std::optional<int64_t> count = counter.count(key, end, at, current.load(), range.stop);
  if (!count && range.stop != nullptr) return range.stop->status();
  return RangeSummary{count.value_or(0), Revision(now)};
}

std::string StoreCore::start_of_last(std::string_view key, std::string end, int64_t at, int64_t count,
                                     limits::StopToken* stop) const {
  std::string start(key);
  const auto pass = [&](const KeyVersions& entry, const KeyVersions::State&) {
    if (--count == 0) start = entry.key();
    return count > 0;
  };
  while (index.visit_back(key, end, at, pass) == KeyIndex::Step::more &&
         (stop == nullptr || !stop->step(index_step_cost))) {
  }
  return start;
}

absl::StatusOr<int64_t> StoreCore::visit_pairs(std::string from, std::string_view end, const RangeOptions& range,
                                               int64_t at, PairVisitor visit) {
  struct Found {
    KeyVersions::State state;
    uint32_t key_begin;
  };
  std::vector<Found> found;
  std::string keys;  // unless all records are read: entries may be erased once the lock is released
  int64_t taken = 0;
  KeyIndex::Step step;
  // Takes steps in proportion to the work since the last ones.
  const auto given_up = [&](size_t steps = 1) { return range.stop != nullptr && range.stop->step(steps); };
  const auto take = [&](const KeyVersions& entry, const KeyVersions::State& state) {
    if (range.filter != nullptr && !(*range.filter)(indexed_pair(entry.key(), state))) return true;
    found.push_back({state, static_cast<uint32_t>(keys.size())});
    if (range.kind != RangeKind::pairs) keys.append(entry.key());
    return ++taken != range.limit;
  };
  do {
    found.clear();
    keys.clear();
    step = index.visit(from, end, at, take, range.modified_from.value);
    if (given_up(step == KeyIndex::Step::more ? index_step_cost - found.size() / kSkippedKeysPerStep : 0))
      return range.stop->status();
    if (range.kind != RangeKind::pairs) {
      std::optional<backend::ReadView> view;
      for (size_t i = 0; i < found.size(); ++i) {
        if (given_up()) return range.stop->status();
        if (needs_record(range.kind, found[i].state)) {
          if (!view) view.emplace(view_for(backend, range));
          KeyValueView pair;
          if (!read(*view, {found[i].state.modified}, pair)) return error_of(*view, range);
          visit(as_requested(range.kind, pair));
          continue;
        }
        const size_t begin = found[i].key_begin;
        const size_t behind = i + 1 < found.size() ? found[i + 1].key_begin : keys.size();
        visit(indexed_pair(std::string_view(keys).substr(begin, behind - begin), found[i].state));
      }
    } else if (!found.empty()) {
      backend::ReadView view = view_for(backend, range);
      view.prefetch(found.size(), [&](size_t i) { return found[i].state.modified; });
      size_t bytes = 0;
      for (const Found& one : found) {
        if (given_up(1 + bytes / kBytesPerStep)) return range.stop->status();
        KeyValueView pair;
        if (!read(view, {one.state.modified}, pair)) return error_of(view, range);
        visit(pair);
        bytes = pair.encoded.size();
      }
    }
  } while (step == KeyIndex::Step::more);
  return taken;
}

// Visits the records from `position` to the end of revision `last`. Since the last compaction, revisions have no gaps.
// One would mean that a page of an earlier state has taken the place of the right one.
absl::Status StoreCore::scan_records(RevisionPair position, int64_t last,
                                     absl::FunctionRef<bool(const RevisionKey&, std::string_view value)> visit) {
  const size_t per_view = options.thresholds.view_records;
  bool going = true;
  for (size_t records = per_view; going && records == per_view;) {
    records = 0;
    backend::ReadView view = backend.view();
    const auto follows = [&](RevisionPair next) {
      if (next == position || (next.sub == 0 && next.main == position.main + 1 && position.sub > 0)) return true;
      // A compaction keeps all records of its own revision.
      if (next <= RevisionPair{std::max(complete_after_ + 1, compacted.load()), 0} || mutant("mvcc.scan_ignores_gaps"))
        return true;
      return view.report_corruption(fmt::format("records before revision {}.{} are missing", next.main, next.sub)).ok();
    };
    view.scan_revisions(position, {last + 1, 0}, [&](const RevisionKey& key, std::string_view value) {
      going = follows(key.revision) && visit(key, value);
      position = {key.revision.main, key.revision.sub + 1};
      return going && ++records < per_view;
    });
    if (records == per_view) coverage_probe<"mvcc.scan_in_several_views">();
    if (going && records < per_view && view.status().ok() && position.main <= last) follows({last + 1, 0});
    RETURN_IF_ERROR(view.status());
  }
  return absl::OkStatus();
}

absl::Status StoreCore::visit_changes(RevisionPair position, int64_t last,
                                      absl::FunctionRef<bool(const Change&)> visit) {
  absl::Status status;
  RETURN_IF_ERROR(scan_records(position, last, [&](const RevisionKey& key, std::string_view bytes) {
    Change change{.revision = key.revision, .deleted = key.tombstone};
    if (!decode(bytes, change.pair)) {
      status = backend.view().report_corruption(
          fmt::format("the record of revision {}.{} is malformed", key.revision.main, key.revision.sub));
      return false;
    }
    if (key.tombstone) change.pair.mod_revision = Revision(key.revision.main);
    return visit(change);
  }));
  return status;
}

// --- hashes ---

namespace {

// Returns true if the record is a put that its own revision hasn't overwritten or deleted.
bool is_last_change(const KeyIndex& index, RevisionPair record, std::string_view bytes) {
  KeyValueView pair;
  KeyVersions::State state;
  return decode(bytes, pair) && index.get(pair.key, record.main, state) && state.modified == record;
}

}  // namespace

std::vector<RevisionPair> StoreCore::keep_list(int64_t at) {
  std::vector<RevisionPair> kept;
  kept.reserve(index.size());  // it must not grow while the index is locked
  std::string from;
  while (index.keep(from, at, kept) == KeyIndex::Step::more) {
  }
  return kept;
}

absl::StatusOr<HashResult> StoreCore::hash_kv(Revision revision) {
  for (const CompactionHash& hash : hashes()) {
    if (revision.value > 0 && hash.revision == revision)
      return HashResult{hash.hash, hash.compact_revision, hash.revision, Revision(current.load())};
  }
  const env::Instant begin = environment.background.clock().now();
  // Delays the next compaction, so that the records that the current one keeps aren't deleted during the scan.
  struct Stay {
    ReaderGate& gate;
    unsigned ticket;
    explicit Stay(ReaderGate& g) : gate(g), ticket(g.enter()) {}
    ~Stay() { gate.leave(ticket); }
  } stay(gate);
  const int64_t oldest = compacted.load(std::memory_order_seq_cst);
  const int64_t now = current.load(std::memory_order_seq_cst);
  int64_t at = revision.value;
  if (at > 0 && at < oldest) return error(EtcdError::compacted);
  if (at > 0 && at > now) return error(EtcdError::future_rev);
  if (at == 0) at = now;

  std::vector<RevisionPair> kept_list = keep_list(at);
  KeptRevisions kept(kept_list);
  std::vector<RevisionPair> surviving_list =
      kept.empty() && oldest > 0 ? keep_list(oldest) : std::vector<RevisionPair>();
  KeptRevisions surviving(surviving_list);
  RevisionHash hash(oldest, at);
  const absl::Status scanned = scan_records({0, 0}, at, [&](const RevisionKey& key, std::string_view value) {
    // Without live keys, etcd hashes all records that it has. It has deleted the overwritten ones of `oldest`.
    if (kept.empty() && key.revision.main == oldest && !is_last_change(index, key.revision, value)) return true;
    // The result must not depend on how far the last compaction has come.
    if (kept.empty() && key.revision.main < oldest && !surviving.contains(key.revision)) return true;
    hash.add(key, value, kept.contains(key.revision), kept.empty());
    return true;
  });
  // Hashes come in series, and each would have to map the file again.
  ++recent_hashes;
  post_step_after(std::chrono::seconds(2), &Compactor::release_hashed_pages);
  RETURN_IF_ERROR(scanned);
  if (!kept.has_found_all()) return backend.view().report_corruption("the record of a key is missing");
  metrics.hash_revision_seconds.observe(
      std::chrono::duration<double>(environment.background.clock().now() - begin).count());
  return HashResult{hash.value(), Revision(oldest), Revision(at), Revision(now), !kept.empty() || oldest <= 0};
}

void StoreCore::add_hash(const CompactionHash& hash) {
  environment.log.info("storing new hash", {{"hash", static_cast<uint64_t>(hash.hash)},
                                            {"revision", hash.revision},
                                            {"compact-revision", hash.compact_revision}});
  MutexLock lock(hash_mutex_);
  auto at = hashes_.begin();
  while (at != hashes_.end() && at->revision < hash.revision) ++at;
  hashes_.insert(at, hash);
  if (hashes_.size() > kCompactionHashesMax) hashes_.erase(hashes_.begin());
}

std::vector<CompactionHash> StoreCore::hashes() {
  MutexLock lock(hash_mutex_);
  return hashes_;
}

namespace {

using backend::Bucket;

// Returns -1 if there is none.
absl::StatusOr<int64_t> read_compaction(backend::ReadView& view, std::string_view key) {
  const std::optional<std::string> bytes = view.get(Bucket::meta, key);
  if (!bytes) return -1;
  RevisionKey revision;
  if (!backend::parse_revision_key(*bytes, revision))
    return make_status(absl::StatusCode::kDataLoss, fmt::format("mvcc: {} is corrupt", key));
  return revision.revision.main;
}

}  // namespace

absl::StatusOr<uint64_t> StoreCore::restore_records(std::vector<std::pair<std::string, LeaseId>>& leased) {
  absl::flat_hash_map<std::string, LeaseId> lease_of_key;
  backend::CommittedView view = backend.committed_view();
  int64_t last = 1, last_sub = 0;
  std::array<std::string, KeyIndex::kRestoreMax> key_bytes;
  std::array<std::string_view, KeyIndex::kRestoreMax> keys;
  std::array<KeyIndex::Record, KeyIndex::kRestoreMax> records;
  size_t waiting = 0;
  const auto restore_waiting = [&] {
    index.restore(keys.data(), records.data(), waiting, [&](const KeyIndex::Record& record) {
      environment.log.warn("tombstone encountered error", {{"revision", record.revision.main}});
      unindexed.push_back(record.revision);
    });
    waiting = 0;
  };
  // An ordinary repair at startup leaves corrupt values for later.
  const auto on_lost_key = [&](const absl::Status& status) {
    backend.stop_for_repair(status, backend::Engine::NextOpen::refuses);
  };
  const auto uncovered = visit_summaries(view.reader(), on_lost_key, [&](const RecordSummary& record) {
    const RevisionPair at = record.id.revision;
    if (at != RevisionPair{last, last_sub + 1} && at != RevisionPair{last + 1, 0})
      complete_after_ = at.main - (at.sub == 0 ? 1 : 0);
    has_old_chunks_ = has_old_chunks_ || record.is_from_old_chunk;
    last = at.main;
    last_sub = at.sub;
    const std::string& key = key_bytes[waiting].assign(record.key);
    if (!record.id.tombstone && record.lease) {
      lease_of_key[key] = record.lease;
    } else if (!lease_of_key.empty()) {
      lease_of_key.erase(key);
    }
    if (is_sign_of_kubernetes(key)) is_used_by_kubernetes = true;
    keys[waiting] = key;
    records[waiting] = {record.id.revision, record.id.tombstone, record.created,
                        record.version,     record.value_bytes,  record.lease != LeaseId()};
    if (++waiting == keys.size()) restore_waiting();
  });
  restore_waiting();
  current.store(last);
  leased.assign(lease_of_key.begin(), lease_of_key.end());
  std::sort(leased.begin(), leased.end());
  return uncovered;
}

absl::Status StoreCore::restore() {
  int64_t scheduled = -1;
  {
    backend::ReadView view = backend.view();
    auto finished_found = read_compaction(view, backend::kFinishedCompactKey);
    if (!finished_found.ok()) return finished_found.status();
    auto scheduled_found = read_compaction(view, backend::kScheduledCompactKey);
    if (!scheduled_found.ok()) return scheduled_found.status();
    finished.store(*finished_found);
    index_compacted.store(*finished_found);
    compacted.store(*finished_found);
    scheduled = *scheduled_found;
    retained.store(std::max(*finished_found, scheduled));
  }
  std::vector<std::pair<std::string, LeaseId>> leased;
  const absl::StatusOr<uint64_t> uncovered = restore_records(leased);
  if (!uncovered.ok()) return uncovered.status();
  backend.release_pages();
  // A compaction may have deleted the newest record, so its revision counts too (BKT-11).
  if (const int64_t newest = std::max(compacted.load(), scheduled); newest > current.load())
    current.store(complete_after_ = newest);
  for (const auto& [key, lease] : leased) leases.attach(lease, key);
  metrics.keys.set(static_cast<double>(index.alive()));
  metrics.current_revision.set(static_cast<double>(current.load()));
  metrics.compact_revision.set(static_cast<double>(compacted.load()));
  environment.log.info("kvstore restored", {{"current-rev", current.load()}});
  if (has_old_chunks_) post_step(&Compactor::request_index_upgrade);
  add_uncovered_bytes(*uncovered);
  if (options.index_snapshot_interval > env::Duration(0))
    post_step_after(options.index_snapshot_interval, &Compactor::request_index_snapshot_regularly);
  if (scheduled > compacted.load()) {
    coverage_probe<"mvcc.compaction_resumed">();
    environment.log.info("resume scheduled compaction", {{"scheduled-compact-revision", scheduled}});
    return compact(Revision(scheduled), {});
  }
  return absl::OkStatus();
}

}  // namespace holdfast::mvcc
