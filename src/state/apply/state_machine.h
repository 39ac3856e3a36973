// The replicated state machine: applies committed Raft log entries to the store, leases, alarms and members (etcd
// etcdserver/apply; PUT-13..18, CLU-05, MNT-01..03). All functions must be called on the apply owner (the executor
// Environment::owner), unless their comment allows other threads. They never block.
//
// Per entry, in log order:
//   const bool should_apply = machine.begin_entry(index, term, payload);
//   entry with a payload:  if (auto* request = machine.parse(entry)) auto result = machine.apply(*request, {...});
//   conf change:           auto outcome = machine.apply_conf_change(change, should_apply);
//   backend.entry_boundary();
// One batch of the backend then contains the entry's changes together with its index and term (TRP-54). After a crash,
// either all of it is there or nothing. Entries up to the consistent index change nothing when they are applied again
// (PUT-16).
//
// Deterministic: the same log produces the same store, buckets and responses on every member. Time affects only
// metrics, warnings about slow requests, and the expiry of leases in the primary lessor.
#pragma once

#include <memory>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "apply/commands.h"
#include "apply/state.h"
#include "base/mutex.h"
#include "membership/lineage.h"
#include "raft/raftpb.h"

namespace holdfast::apply {

class StateMachine {
 public:
  using Options = State::Options;
  using Environment = State::Environment;

  // Opens the store and loads leases, alarms, users and members, in the order of BKT-16. `members` is the cluster as
  // known from the flags (RaftCluster::provisional), or just the cluster's id. It is ignored if the backend contains
  // members.
  // Errors: DataLoss for corrupt records, FailedPrecondition if the server is older than its cluster (VER-02).
  // The backend must outlive the state machine and every store() taken from it; a backend from Backend::make_shared()
  // is kept alive by them. Sets the backend's commit hook.
  static absl::StatusOr<std::unique_ptr<StateMachine>> open(backend::Backend& backend, membership::RaftCluster members,
                                                            const Options& options, const Environment& environment);
  ~StateMachine();
  StateMachine(const StateMachine&) = delete;
  StateMachine& operator=(const StateMachine&) = delete;

  void set_observer(StateObserver* observer) { state_.observer = observer; }  // null: none

  // Switches to the backend of a received snapshot (BKT-16). Call it between two entries. The old store is destroyed
  // when its last reader is done, and then the old backend if it is shared. Responses that clients are still reading
  // keep the old store open for at most StoreOptions::compaction_delay_ms. The lessor isn't primary afterwards.
  absl::Status install(backend::Backend& backend);

  // --- entries ---

  // expect() is an optional prefetch hint: it takes the next `count` entries to be applied, at most kExpectedMax, and
  // loads what the store needs to look up their keys into the cache. It affects only the speed.
  static constexpr size_t kExpectedMax = mvcc::Store::kExpectedMax;
  void expect(const raft::Entry* entries, size_t count);
  // Must be called for each entry before it is applied. Returns true if the backend doesn't contain the entry yet
  // (etcd: "should apply v3").
  bool begin_entry(Index index, Term term, std::string_view payload = {});
  Index consistent_index() const { return Index(state_.consistent.index); }
  Term consistent_term() const { return Term(state_.consistent.term); }

  // Parses the payload of a normal entry, which must not be empty. The result is valid until the next call and points
  // into the entry's data. Returns null and logs an error if no member can apply the entry (entry_faults.h). The caller
  // must then skip it.
  const api::ParsedRequest* parse(const raft::Entry& entry);

  struct ApplyOptions {
    // should_apply: the result of begin_entry(). has_waiter: a client of this member waits for the result.
    bool should_apply = true;
    bool has_waiter = false;
  };
  // Applies a command and returns the result for the proposer. Returns null if the entry was applied before, or if
  // nobody waits. Besides the command's own errors, the status may be corrupt or no_space (MNT-03), or an error of auth::Permissions.
  std::unique_ptr<Result> apply(const api::ParsedRequest& request, const ApplyOptions& options);

  ConfChangeOutcome apply_conf_change(const raft::ConfChange& change, bool should_apply);

  bool is_restored() const { return state_.is_restored(); }
  bool no_space_alarm() const { return state_.alarms.has_nospace(); }

  // --- parts ---

  backend::Backend& backend() { return *state_.backend; }
  // Apply owner only, but any thread may drop its reference: the store is then destroyed on the apply executor.
  const std::shared_ptr<mvcc::Store>& store() const { return state_.store; }
  GuardedLessor& leases() { return state_.leases; }           // thread-safe as its header says
  const AlarmStore& alarms() const { return state_.alarms; }  // thread-safe as its header says
  PeerReleases& releases() { return state_.releases; }        // thread-safe as its header says
  // An immutable copy, which is replaced after each change. Any thread.
  std::shared_ptr<const membership::RaftCluster> cluster() const { return state_.published_cluster(); }
  membership::Lineage lineage() const;  // up to the entry that was begun last. Any thread.

 private:
  StateMachine(membership::RaftCluster members, const Options& options, const Environment& environment);
  absl::Status load(backend::Backend& backend);
  absl::Status load_leases(backend::ReadView& view);
  absl::Status load_members(backend::ReadView& view);
  absl::Status load_auth(backend::Backend& backend);
  void close_replaced_stores();
  void save_progress(backend::Backend& backend);

  absl::Status refuse(const Handler& handler) const;
  void audit(api::Auditor& auditor, const api::ParsedRequest& request, bool has_waiter,
             const absl::Status& status) const;
  void report(const api::ParsedRequest& request, env::Duration took, const Result& result);

  State state_;
  mutable Mutex mutex_;
  membership::Lineage lineage_ ABSL_GUARDED_BY(mutex_);
  api::ParsedRequest request_;
  struct ReplacedStore {
    std::shared_ptr<mvcc::Store> store;  // shared with its readers
    env::Instant keep_until;
  };
  std::vector<ReplacedStore> replaced_;
  env::TimerId replaced_timer_ = 0;
};

}  // namespace holdfast::apply
