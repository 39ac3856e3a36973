// MemberView reads a running member's state, and BackendOperations runs maintenance work on its database. They
// implement the interfaces of member_info.h.
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>

#include "apply/state_machine.h"
#include "backend/backend.h"
#include "base/mutex.h"
#include "base/published.h"
#include "consensus/member_info.h"
#include "consensus/published_raft_state.h"
#include "consensus/snapshot.h"
#include "raft/ready.h"

namespace holdfast::consensus {

// MemberView implements MemberInfo with the values that raft, apply and the backend publish. Thread-safe.
class MemberView : public MemberInfo {
 public:
  MemberView(MemberId member, ClusterId cluster, const PublishedRaftState& raft_state, bool learner_serves_clients)
      : member_(member), cluster_(cluster), raft_state_(raft_state), learner_serves_clients_(learner_serves_clients) {
    peer_limits_.store(std::make_shared<const limits::ApplyLimits>());
  }

  // Sets the state to read from. Call it on the apply executor, at startup and after a snapshot was installed.
  void use_backend(const apply::StateMachine& machine, std::shared_ptr<backend::Backend> backend);
  void set_storage_version(std::string version);
  void set_raft_status(raft::Status status);
  void set_peer_limits(const limits::ApplyLimits& limits) {
    if (limits != peer_limits()) peer_limits_.store(std::make_shared<const limits::ApplyLimits>(limits));
  }
  void set_slow_disk(bool slow) { slow_disk_ = slow; }
  // Publishes what jobs::SpaceMonitor has found. `low`: the disk is full or nearly full. `stops_puts` makes
  // lacks_space() true even while no NOSPACE alarm is active.
  void set_low_disk(bool low, bool stops_puts) {
    low_disk_ = low;
    stops_puts_ = stops_puts;
  }

  MemberId member_id() const override { return member_; }
  ClusterId cluster_id() const override { return cluster_; }
  Term term() const override { return raft_state_.term(); }
  MemberId leader() const override { return raft_state_.lead(); }
  Index committed() const override { return raft_state_.committed(); }
  Index applied() const override { return raft_state_.applied(); }
  bool is_learner() const override { return raft_state_.is_learner(); }
  bool is_restricted_learner() const override { return !learner_serves_clients_ && is_learner(); }
  Fence fence() const override { return raft_state_.fence(); }
  bool is_cut_off() const override { return raft_state_.is_cut_off(); }
  bool installs_snapshot() const override { return raft_state_.installs_snapshot(); }
  std::shared_ptr<mvcc::Store> store() const override { return store_.load(); }

  int64_t db_size() const override { return backend()->size(); }
  int64_t quota_size() const override { return backend()->quota_size(); }
  std::vector<apply::Alarm> alarms() const override { return machine_->alarms().list(); }
  bool lacks_space() const override { return stops_puts_ || machine_->alarms().has_nospace(); }
  std::shared_ptr<const membership::RaftCluster> cluster() const override { return machine_->cluster(); }
  limits::ApplyLimits peer_limits() const override { return *peer_limits_.load(); }
  int64_t db_size_in_use() const override { return backend()->size_in_use(); }
  bool disk_full() const override { return backend()->disk_full(); }
  bool waits_for_space() const override { return backend()->waits_for_space(); }
  bool has_slow_disk() const override { return slow_disk_; }
  bool has_low_disk() const override { return low_disk_; }
  std::string storage_version() const override;
  std::string raft_status_json() const override;
  std::shared_ptr<backend::Backend> backend() const { return backend_.load(); }

 private:
  const MemberId member_;
  const ClusterId cluster_;
  const PublishedRaftState& raft_state_;
  const bool learner_serves_clients_;
  const apply::StateMachine* machine_ = nullptr;  // set before the first read
  Published<mvcc::Store> store_;
  Published<backend::Backend> backend_;
  Published<const limits::ApplyLimits> peer_limits_;
  std::atomic<bool> slow_disk_ = false;
  std::atomic<bool> low_disk_ = false;
  std::atomic<bool> stops_puts_ = false;

  mutable Mutex mutex_;
  std::string storage_version_ ABSL_GUARDED_BY(mutex_);
  std::optional<raft::Status> raft_status_ ABSL_GUARDED_BY(mutex_);  // converted to JSON only on request
};

// Runs maintenance operations on the backend: defragment, commit, snapshot and hash. Implements MemberOperations by
// posting each operation to the executor that may run it. Thread-safe.
class BackendOperations : public MemberOperations {
 public:
  // `background` runs the long operations, such as hash_kv(), which reads all keys.
  BackendOperations(env::Executor& apply, env::Executor& background, const MemberInfo& member,
                    BackendSnapshots& snapshots)
      : apply_(apply), background_(background), member_(member), snapshots_(snapshots) {}
  // Sets the backend. Must be called on the apply executor, and again after a snapshot is installed.
  void use(std::shared_ptr<backend::Backend> backend) { backend_ = std::move(backend); }

  void defragment(env::Executor& reply_on, Done done) override;
  void commit_backend(env::Executor& reply_on, Done done) override;
  void open_snapshot(env::Executor& reply_on, UniqueFunction<void(absl::StatusOr<ReadSnapshot>)> done) override;
  void hash(env::Executor& reply_on, UniqueFunction<void(absl::StatusOr<BackendHash>)> done) override;
  void hash_state(env::Executor& reply_on, UniqueFunction<void(absl::StatusOr<StateHashes>)> done) override;
  void hash_kv(env::Executor& reply_on, Revision revision,
               UniqueFunction<void(absl::StatusOr<mvcc::HashResult>)> done) override;

 private:
  env::Executor& apply_;
  env::Executor& background_;
  const MemberInfo& member_;
  BackendSnapshots& snapshots_;
  std::shared_ptr<backend::Backend> backend_;  // used on the apply executor; shared with running operations
};

}  // namespace holdfast::consensus
