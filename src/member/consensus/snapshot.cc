#include "consensus/snapshot.h"

#include <openssl/evp.h>

#include <optional>
#include <utility>

#include "apply/state_machine.h"
#include "backend/backend.h"
#include "backend/bbolt/bbolt_reader.h"
#include "backend/bbolt/bbolt_writer.h"
#include "backend/lmdb/lmdb_engine.h"
#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/mutex.h"
#include "base/text.h"
#include "consensus/log_writer.h"
#include "consensus/raft_owner.h"
#include "consensus/replicated_state.h"
#include "datadir/kept_databases.h"
#include "datadir/snapshot_import.h"
#include "fmt/format.h"
#include "membership/v2_store.h"
#include "wal/snap_file.h"

namespace holdfast::consensus {

raft::Snapshot describe_state(const apply::StateMachine& machine) {
  const std::shared_ptr<const membership::RaftCluster> cluster = machine.cluster();
  return {SharedBytes(membership::to_v2_store_json(*cluster)),
          {cluster->conf_state(), machine.consistent_index(), machine.consistent_term()}};
}

// One open snapshot. It ends when its last reader destroys the Body, or on close().
class BackendSnapshots::State {
 public:
  State(std::shared_ptr<backend::Backend> backend, const env::Clock& clock, env::Histogram& seconds)
      : clock_(clock), seconds_(seconds), began_(clock.now()), backend_(std::move(backend)) {}
  ~State() { end(); }

  // Must be called on the committer.
  void begin() {
    MutexLock lock(mutex_);
    if (backend_) view_.emplace(backend_->committed_view());
  }
  absl::StatusOr<uint64_t> count() {
    MutexLock lock(mutex_);
    if (!view_) return error(EtcdError::stopped);
    first_ = std::make_unique<backend::BboltWriter>(view_->reader());
    if (!first_->status().ok()) return backend::corrupt_read_error();
    return first_->size();
  }
  // `writer` belongs to one Body, which creates it with its first read.
  absl::StatusOr<size_t> read(std::unique_ptr<backend::BboltWriter>& writer, std::span<char> buffer) {
    MutexLock lock(mutex_);
    if (!view_) return error(EtcdError::stopped);
    if (!writer) writer = std::make_unique<backend::BboltWriter>(view_->reader(), *first_);
    const absl::StatusOr<size_t> size = writer->read(buffer);
    return size.ok() ? size : backend::corrupt_read_error();
  }
  void end() {
    MutexLock lock(mutex_);
    first_.reset();
    if (view_) seconds_.observe(std::chrono::duration<double>(clock_.now() - began_).count());
    view_.reset();
    backend_.reset();
  }

 private:
  const env::Clock& clock_;
  env::Histogram& seconds_;
  const env::Instant began_;
  Mutex mutex_;
  std::shared_ptr<backend::Backend> backend_
      ABSL_GUARDED_BY(mutex_);  // shared with the member, which may switch to another backend
  std::optional<backend::CommittedView> view_ ABSL_GUARDED_BY(mutex_);
  std::unique_ptr<backend::BboltWriter> first_ ABSL_GUARDED_BY(mutex_);  // knows the size
};

class BackendSnapshots::Body : public SnapshotBody {
 public:
  explicit Body(std::shared_ptr<State> state) : state_(std::move(state)) {}
  absl::StatusOr<size_t> read(std::span<char> buffer) override { return state_->read(writer_, buffer); }

 private:
  const std::shared_ptr<State> state_;  // shared with other readers and close()
  std::unique_ptr<backend::BboltWriter> writer_;
};

BackendSnapshots::BackendSnapshots(env::Executor& background, env::Metrics& metrics)
    : background_(background),
      seconds_(metrics.histogram("etcd_disk_backend_snapshot_duration_seconds",
                                 "The latency distribution of backend snapshots.",
                                 env::exponential_buckets(0.01, 2, 17))) {}

BackendSnapshots::~BackendSnapshots() { close(); }

bool BackendSnapshots::enter(const std::shared_ptr<State>& state) {
  MutexLock lock(mutex_);
  std::erase_if(states_, [](const std::weak_ptr<State>& s) { return s.expired(); });
  if (closed_) return false;
  states_.push_back(state);
  return true;
}

void BackendSnapshots::open(std::shared_ptr<backend::Backend> backend,
                            UniqueFunction<void(absl::StatusOr<Opened>)> done) {
  auto state = std::make_shared<State>(backend, background_.clock(), seconds_);
  if (!enter(state)) {
    background_.post([done = std::move(done)]() mutable { done(error(EtcdError::stopped)); });
    return;
  }
  // Runs on the committer, so the snapshot can't include a later batch.
  auto begin = [this, state = std::move(state), done = std::move(done)]() mutable {
    state->begin();
    background_.post([state = std::move(state), done = std::move(done)]() mutable {
      absl::StatusOr<uint64_t> bytes = state->count();
      if (!bytes.ok()) return done(bytes.status());
      const auto end = [weak = std::weak_ptr(state)] {
        if (const std::shared_ptr<State> open = weak.lock()) open->end();
      };
      done(Opened{*bytes, [state = std::move(state)] { return std::make_unique<Body>(state); }, end});
    });
  };
  if (mutant("server.snapshot_sent_without_last_entries")) return begin();
  backend->force_commit(std::move(begin));
}

void BackendSnapshots::close() {
  std::vector<std::weak_ptr<State>> states;
  {
    MutexLock lock(mutex_);
    closed_ = true;
    states.swap(states_);
  }
  for (const std::weak_ptr<State>& weak : states)
    if (const std::shared_ptr<State> state = weak.lock()) state->end();
}

struct SnapshotPieces::Work {
  explicit Work(std::unique_ptr<SnapshotBody> b) : body(std::move(b)), digest(EVP_MD_CTX_new()) {
    CHECK(digest != nullptr && EVP_DigestInit_ex(digest, EVP_sha256(), nullptr) == 1);
  }
  ~Work() { EVP_MD_CTX_free(digest); }
  Work(const Work&) = delete;
  Work& operator=(const Work&) = delete;

  absl::StatusOr<std::string> read(size_t size) {
    std::string piece(size, '\0');
    size_t filled = 0;
    while (filled < size) {
      auto n = body->read(std::span(piece).subspan(filled));
      if (!n.ok()) return n.status();
      if (*n == 0) break;
      filled += *n;
    }
    piece.resize(filled);
    CHECK(EVP_DigestUpdate(digest, piece.data(), piece.size()) == 1);
    return piece;
  }

  std::unique_ptr<SnapshotBody> body;
  EVP_MD_CTX* digest;
};

SnapshotPieces::SnapshotPieces(uint64_t bytes, std::unique_ptr<SnapshotBody> body, std::string storage_version,
                               env::Executor& background)
    : bytes_(bytes),
      storage_version_(std::move(storage_version)),
      background_(background),
      work_(std::make_shared<Work>(std::move(body))) {}

SnapshotPieces::~SnapshotPieces() = default;

void SnapshotPieces::next(size_t size, env::Executor& reply_on,
                          UniqueFunction<void(absl::StatusOr<std::string>)> done) {
  background_.post([work = work_, size, &reply_on, done = std::move(done)]() mutable {
    absl::StatusOr<std::string> piece = work->read(size);
    reply_on.post([done = std::move(done), piece = std::move(piece)]() mutable { done(std::move(piece)); });
  });
}

std::string SnapshotPieces::digest() {
  unsigned char bytes[EVP_MAX_MD_SIZE];
  unsigned size = 0;
  CHECK(EVP_DigestFinal_ex(work_->digest, bytes, &size) == 1);
  return {reinterpret_cast<const char*>(bytes), size};
}

SnapshotSaver::SnapshotSaver(env::Executor& apply, apply::StateMachine& machine, LogWriter& log, Logger& logger,
                             Index last, Options options)
    : apply_(apply), machine_(machine), log_(log), logger_(logger), options_(options), last_(last) {}

void SnapshotSaver::on_installed(Index index) {
  last_ = std::max(last_, index);
  log_.release_databases(index);
}

void SnapshotSaver::on_applied(Index index, Term term) {
  const bool due = forced_ || index - last_ > options_.count || log_.bytes_since_snapshot() > options_.bytes;
  if (busy_ || index == last_ || !due) return;
  busy_ = true;
  logger_.info("triggering snapshot", {{"local-member-id", options_.self},
                                       {"local-member-applied-index", index},
                                       {"local-member-snapshot-index", last_},
                                       {"local-member-snapshot-count", options_.count},
                                       {"snapshot-forced", forced_}});
  forced_ = false;
  raft::Snapshot snapshot;
  if (cluster_ != machine_.cluster()) {
    cluster_ = machine_.cluster();
    v2_store_ = SharedBytes(membership::to_v2_store_json(*cluster_));
  }
  snapshot.data = v2_store_;
  snapshot.metadata = {cluster_->conf_state(), index, term};
  // Commit first: the consistent index on disk must not be lower than the snapshot's index, in either meta page.
  auto save = [this, snapshot = std::move(snapshot), index]() mutable {
    log_.save_snapshot(std::move(snapshot), [this, index] {
      apply_.post([this, index] {
        last_ = std::max(last_, index);
        busy_ = false;
      });
    });
  };
  if (mutant("server.snapshot_saved_before_commit")) return save();
  machine_.backend().force_commit_twice(std::move(save));
}

void SnapshotSender::request(raft::Message message) {
  parts_.apply.post([this, message = std::move(message)]() mutable { send(std::move(message)); });
}

void SnapshotSender::send(raft::Message message) {
  if (stopped_) return;
  const MemberId to = message.to;
  // An etcd member would resume such a compaction, and lose the key (KV-30).
  mvcc::Store& store = *parts_.machine.store();
  const bool must_compact = store.is_compacting() &&
                            parts_.machine.releases().may_have_etcd(*parts_.machine.cluster()) &&
                            store.recreates_key_at(store.compacted_revision());
  if (must_compact) store.expedite_compactions(mvcc::CompactionUrgency::urgent);
  if (const auto refusal = refusals_.find(to);
      must_compact || (refusal != refusals_.end() && parts_.apply.now() < refusal->second.retry_at)) {
    // Raft repeats its request at the first heartbeat after the failure.
    parts_.apply.post_after(std::chrono::seconds(1), [this, to] {
      if (!stopped_) fail(to);
    });
    return;
  }
  if (under_way_ >= kSnapshotsInFlightMax) {
    parts_.log.warn("too many snapshots are being sent; not sending another one", {{"to", to}});
    return fail(to);
  }
  ++under_way_;
  message.snapshot = std::make_shared<raft::Snapshot>(describe_state(parts_.machine));
  parts_.snapshots.open(parts_.machine.backend().shared_or_null(),
                        [this, message = std::move(message)](absl::StatusOr<BackendSnapshots::Opened> opened) mutable {
                          const MemberId to = message.to;
                          if (!opened.ok()) {
                            parts_.log.warn("failed to open a snapshot",
                                            {{"to", to}, {"error", holdfast::message(opened.status())}});
                            fail(to);
                            return on_transfer_ended();
                          }
                          parts_.peers.send_snapshot({std::move(message), opened->bytes, opened->read()});
                        });
}

void SnapshotSender::fail(MemberId to) {
  parts_.raft.executor().post([raft = &parts_.raft, to] { raft->report_snapshot(to, raft::SnapshotStatus::failed); });
}

void SnapshotSender::on_refused(MemberId follower) {
  parts_.apply.post([this, follower] {
    const env::Instant now = parts_.apply.now();
    std::erase_if(refusals_, [&](const auto& each) { return each.second.retry_at + 2 * kRetryDelayMax < now; });
    Refusal& refusal = refusals_[follower];
    const auto delay = std::chrono::floor<std::chrono::milliseconds>(refusal.backoff.next(now));
    refusal.retry_at = now + delay;
    parts_.log.warn("a follower has no disk space for a snapshot; free some space on it",
                    {{"to", follower}, {"retry-in", go_duration(delay)}});
  });
}

void SnapshotSender::on_transfer_ended() {
  parts_.apply.post([this] { under_way_ -= std::min<size_t>(under_way_, 1); });
}

namespace {

// The thread that is the last to close a replaced database has to free its space, which can take seconds. So `file`
// keeps it open until its readers are gone.
void close_in_background(env::Executor& background, std::weak_ptr<backend::Backend> backend,
                         std::unique_ptr<env::File> file) {
  constexpr env::Duration kInterval = std::chrono::seconds(5);
  const bool is_read = !backend.expired();
  background.post_after(kInterval,
                        [&background, is_read, backend = std::move(backend), file = std::move(file)]() mutable {
                          if (is_read) close_in_background(background, std::move(backend), std::move(file));
                        });
}

}  // namespace

struct SnapshotInstaller::Job {
  std::shared_ptr<backend::Backend> current;  // shared with its readers
  raft::Snapshot snapshot;
  std::string path;
  Task done;
  std::unique_ptr<backend::Engine> successor;
  std::unique_ptr<env::File> old_file;  // of `current`; may be null
  membership::Lineage lineage;          // of `current`
};

SnapshotInstaller::SnapshotInstaller(Parts parts, std::string snap_dir, std::string backend_path)
    : parts_(std::move(parts)),
      snap_dir_(std::move(snap_dir)),
      backend_path_(std::move(backend_path)),
      in_progress_(parts_.metrics.gauge("etcd_server_snapshot_apply_in_progress_total",
                                        "1 if the server is applying the incoming snapshot. 0 if none.")) {}

void SnapshotInstaller::install(const raft::Snapshot& snapshot, Task done) {
  in_progress_.set(1);
  parts_.log.info("applying snapshot", {{"current-applied-index", parts_.state.machine->consistent_index()},
                                        {"incoming-leader-snapshot-index", snapshot.metadata.index},
                                        {"incoming-leader-snapshot-term", snapshot.metadata.term}});
  // Shared by the steps, which run on three executors one after the other.
  auto job = std::make_shared<Job>();
  *job = {parts_.state.backend,
          snapshot,
          snap_dir_ + "/" + wal::database_file_name(snapshot.metadata.index),
          std::move(done),
          nullptr,
          nullptr,
          parts_.state.machine->lineage()};
  job->current->force_commit({});  // in case it is kept
  parts_.background.post([this, job = std::move(job)]() mutable { build(std::move(job)); });
}

bool SnapshotInstaller::failed(const absl::Status& status, const Job& job) {
  if (stopped_.load(std::memory_order_acquire)) return true;
  if (status.ok()) return false;
  const std::string text =
      fmt::format("failed to install the snapshot at index {}: {}", job.snapshot.metadata.index.value, message(status));
  backend::is_corruption(status) ? parts_.process.restart(text) : parts_.process.die(text);
  return true;
}

void SnapshotInstaller::build(std::shared_ptr<Job> job) {
  had_source_digest_ = false;
  if (auto file = parts_.files.open(job->path, env::OpenMode::read); file.ok())
    if (const auto database = backend::BboltFile::open(*std::move(file), job->path); database.ok())
      had_source_digest_ = (*database)->has_source_digest();
  job->successor.reset();
  auto successor = job->current->resume_successor(job->snapshot.metadata.index.value);
  absl::Status imported = successor.status();
  if (successor.ok()) {
    job->successor = *std::move(successor);
    imported = datadir::import_received_snapshot(
        parts_.files, job->path, job->snapshot, *job->successor,
        [this] { return stopped_.load(std::memory_order_relaxed); }, parts_.log, parts_.thresholds);
  }
  if (imported.ok()) imported = job->successor->settle();
  const bool lacks_space = absl::IsResourceExhausted(imported) || backend::lacks_address_space(imported);
  if (lacks_space && !stopped_.load(std::memory_order_acquire)) {
    coverage_probe<"consensus.snapshot_waits_for_space">();
    parts_.log.error("no space left to install a snapshot; trying again", {{"error", message(imported)}});
    parts_.background.post_after(std::chrono::seconds(1),
                                 [this, job = std::move(job)]() mutable { build(std::move(job)); });
    return;
  }
  if (failed(imported, *job)) return;
  if (!datadir::lineage_of(*job->successor).contains(job->lineage))
    datadir::keep_database(parts_.files, parts_.log, backend_path_, job->lineage.end().index,
                           static_cast<uint64_t>(job->current->size()));
  job->current->release_pages();
  job->old_file = parts_.files.open(backend_path_, env::OpenMode::read_write).value_or(nullptr);
  replace_engine(std::move(job));
}

void SnapshotInstaller::replace_engine(std::shared_ptr<Job> job) {
  backend::Backend& current = *job->current;
  backend::Engine& successor = *job->successor;
  current.replace_engine(successor, [this, job = std::move(job)](const absl::Status& status) mutable {
    if (failed(status, *job)) return;
    parts_.apply.post([this, job = std::move(job)]() mutable { switch_backend(std::move(job)); });
  });
}

void SnapshotInstaller::switch_backend(std::shared_ptr<Job> job) {
  if (failed(absl::OkStatus(), *job)) return;
  std::shared_ptr<backend::Backend> backend = parts_.state.make_backend(std::move(job->successor));
  if (failed(parts_.state.machine->install(*backend), *job)) return;
  const std::weak_ptr<backend::Backend> old = std::exchange(job->current, nullptr);
  coverage_probe<"consensus.snapshot_installed">();
  parts_.state.use_backend(std::move(backend));
  in_progress_.set(0);
  parts_.log.info("applied snapshot", {{"incoming-leader-snapshot-index", job->snapshot.metadata.index},
                                       {"incoming-leader-snapshot-term", job->snapshot.metadata.term}});
  parts_.background.post([&files = parts_.files, &log = parts_.log, path = job->path] {
    if (absl::Status s = files.remove(path); !s.ok())
      log.warn("failed to remove an installed snapshot", {{"path", path}, {"error", message(s)}});
  });
  close_in_background(parts_.background, old, std::move(job->old_file));
  job->done();
}

}  // namespace holdfast::consensus
