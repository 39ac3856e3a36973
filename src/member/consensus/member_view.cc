#include "consensus/member_view.h"

#include "apply/state_hashes.h"
#include "consensus/snapshot.h"
#include "mvcc/store.h"

namespace holdfast::consensus {

void MemberView::use_backend(const apply::StateMachine& machine, std::shared_ptr<backend::Backend> backend) {
  if (machine_ == nullptr) machine_ = &machine;  // it stays the same, and other threads read it
  store_.store(machine.store());
  backend_.store(std::move(backend));
}

void MemberView::set_storage_version(std::string version) {
  MutexLock lock(mutex_);
  storage_version_ = std::move(version);
}

void MemberView::set_raft_status(raft::Status status) {
  MutexLock lock(mutex_);
  raft_status_ = std::move(status);
}

std::string MemberView::storage_version() const {
  MutexLock lock(mutex_);
  return storage_version_;
}

std::string MemberView::raft_status_json() const {
  MutexLock lock(mutex_);
  return raft_status_ ? raft::to_json(*raft_status_) : "null";
}

// Runs `task` when the wait is over. Call it on `executor`.
static void after_compactions(const MemberInfo& member, env::Executor& executor, mvcc::SpaceWait wait, Task task) {
  if (wait.is_over(member.store()->compaction_progress(mvcc::SpaceIn::database), executor.now())) return task();
  executor.post_after(std::chrono::milliseconds(50), [&member, &executor, wait, task = std::move(task)]() mutable {
    after_compactions(member, executor, wait, std::move(task));
  });
}

void BackendOperations::defragment(env::Executor& reply_on, Done done) {
  apply_.post([this, &reply_on, done = std::move(done)]() mutable {
    // Shared because the backend's callback must be copyable; called once.
    auto shared = std::make_shared<Done>(std::move(done));
    // Otherwise it would copy the history that a watcher has retained.
    const mvcc::SpaceWait wait = member_.store()->request_space(apply_.now());
    after_compactions(member_, apply_, wait, [this, &reply_on, shared, wait] {
      const auto respond = [&reply_on, shared](const absl::Status& status) {
        reply_on.post([shared, status] { (*shared)(status); });
      };
      if (member_.store()->compaction_progress(mvcc::SpaceIn::database).freed < wait.target)
        return respond(absl::AbortedError(
            "etcdserver: a compaction has stalled; check the disk and the server log, then defragment again"));
      backend_->defragment(respond);
    });
  });
}

void BackendOperations::commit_backend(env::Executor& reply_on, Done done) {
  apply_.post([this, &reply_on, done = std::move(done)]() mutable {
    backend_->force_commit([&reply_on, done = std::move(done)]() mutable {
      reply_on.post([done = std::move(done)]() mutable { done(absl::OkStatus()); });
    });
  });
}

void BackendOperations::open_snapshot(env::Executor& reply_on,
                                      UniqueFunction<void(absl::StatusOr<ReadSnapshot>)> done) {
  apply_.post([this, &reply_on, done = std::move(done)]() mutable {
    snapshots_.open(
        backend_, [this, &reply_on, done = std::move(done)](absl::StatusOr<BackendSnapshots::Opened> opened) mutable {
          absl::StatusOr<ReadSnapshot> read = nullptr;
          if (opened.ok()) {
            read = [this, opened = *std::move(opened), version = member_.storage_version()] {
              return std::make_unique<SnapshotPieces>(opened.bytes, opened.read(), version, background_);
            };
          } else {
            read = opened.status();
          }
          reply_on.post([done = std::move(done), read = std::move(read)]() mutable { done(std::move(read)); });
        });
  });
}

void BackendOperations::hash(env::Executor& reply_on, UniqueFunction<void(absl::StatusOr<BackendHash>)> done) {
  apply_.post([this, &reply_on, done = std::move(done)]() mutable {
    const Revision revision = member_.store()->current_revision();
    // This callback runs on the committer, so the view can't include a later batch.
    backend_->force_commit([this, backend = backend_, &reply_on, revision, done = std::move(done)]() mutable {
      background_.post(
          [backend, view = backend->committed_view(), &reply_on, revision, done = std::move(done)]() mutable {
            const absl::StatusOr<uint32_t> crc = backend->hash(std::move(view));
            const auto hash = crc.ok() ? absl::StatusOr<BackendHash>(BackendHash{*crc, revision}) : crc.status();
            reply_on.post([done = std::move(done), hash]() mutable { done(hash); });
          });
    });
  });
}

void BackendOperations::hash_state(env::Executor& reply_on, UniqueFunction<void(absl::StatusOr<StateHashes>)> done) {
  apply_.post([this, &reply_on, done = std::move(done)]() mutable {
    background_.post([backend = backend_, &reply_on, done = std::move(done)]() mutable {
      backend::ReadView view = backend->view();
      reply_on.post([done = std::move(done), hashes = apply::hash_state(view)]() mutable { done(std::move(hashes)); });
    });
  });
}

void BackendOperations::hash_kv(env::Executor& reply_on, Revision revision,
                                UniqueFunction<void(absl::StatusOr<mvcc::HashResult>)> done) {
  background_.post([this, &reply_on, revision, done = std::move(done)]() mutable {
    absl::StatusOr<mvcc::HashResult> hash = member_.store()->hash_kv(revision);
    reply_on.post([done = std::move(done), hash = std::move(hash)]() mutable { done(std::move(hash)); });
  });
}

void MemberOperations::comparable_hash_kv(env::Executor& reply_on, Revision revision,
                                          UniqueFunction<void(absl::StatusOr<mvcc::HashResult>)> done) {
  hash_kv(reply_on, revision, [done = std::move(done)](absl::StatusOr<mvcc::HashResult> hash) mutable {
    if (hash.ok() && !hash->is_comparable) hash = absl::FailedPreconditionError("there are no keys to compare");
    done(std::move(hash));
  });
}

}  // namespace holdfast::consensus
