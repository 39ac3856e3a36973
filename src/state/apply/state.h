// State holds what commands read and change: the store, leases, alarms, members and users, and the backend that stores
// them. StateMachine loads it, and passes it to the functions in commands.h. All fields belong to the apply owner (the
// executor that applies committed entries), unless a comment allows other threads.
//
// StateObserver is the interface that is notified of changes. ApplyMetrics holds the metrics of applied commands and of
// the cluster's members.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "api/auditor.h"
#include "api/command.h"
#include "apply/alarm_store.h"
#include "apply/guarded_lessor.h"
#include "apply/peer_releases.h"
#include "auth/auth_store.h"
#include "auth/tokens.h"
#include "backend/backend.h"
#include "base/log.h"
#include "base/published.h"
#include "env/executor.h"
#include "env/metrics.h"
#include "env/process.h"
#include "lease/lessor.h"
#include "membership/cluster.h"
#include "membership/version.h"
#include "mvcc/store.h"

namespace holdfast::apply {

// The metrics of applied commands and of the cluster's members (MET-01, MET-03, MET-09, MET-15). Private to apply/.
struct ApplyMetrics {
  explicit ApplyMetrics(env::Metrics& metrics);

  // etcd_server_apply_duration_seconds{version="v3",op,success}
  void observe_apply(api::Command kind, bool success, env::Duration took);
  void observe_range(bool success, env::Duration took);
  void export_metrics(const membership::RaftCluster& cluster, MemberId self);
  void export_metrics(const auth::AuthStore& auth);

  env::Metrics& metrics;
  env::Counter& slow;

 private:
  env::Histogram& apply_seconds(api::Command kind, bool success);

  std::map<api::Command, std::array<env::Histogram*, 2>> others_;
  std::array<env::Histogram*, 2> puts_ = {};
  std::string shown_version_;
};

struct ApplyMetrics;

// Receives notifications about changes. They are called on the apply executor, inside the function that makes the
// change. An observer must not call functions that change the state machine.
class StateObserver {
 public:
  virtual ~StateObserver() = default;
  // A write transaction ended. `changes` are the events for watchers, valid only during the call.
  virtual void on_changes(Revision revision, std::span<const mvcc::Change> changes) {}
  // StateMachine::install() replaced the store with that of a received snapshot, or the store skipped revisions. It is
  // shared with its readers.
  virtual void on_store_installed(const std::shared_ptr<mvcc::Store>& store) {}
  virtual void on_cluster_changed(const std::shared_ptr<const membership::RaftCluster>& cluster) {}
  // The cluster's version was lowered. The observer should take a snapshot, so that the older version doesn't have to
  // read newer entries (VER-08).
  virtual void on_cluster_version_lowered() {}
};

struct State {
  struct Options {
    MemberId self;
    membership::Version server_version = membership::own_version();
    env::Duration warning_apply_duration = std::chrono::milliseconds(100);
    int max_learners = 1;
    lease::LessorOptions lease;
    bool lease_checkpoint_persist = false;  // feature gate LeaseCheckpointPersist; always on from cluster version 3.6
    mvcc::StoreOptions store;
  };
  struct Environment {
    env::Executor& owner;       // the apply owner's executor
    env::Executor& background;  // runs compactions
    env::Process& process;
    env::Metrics& metrics;
    Logger& log;
    auth::AuthStore& auth;  // changed by this state machine alone
    auth::TokenProvider& tokens;
    api::Auditor* auditor = nullptr;  // null: none
  };

  State(membership::RaftCluster members, const Options& options, const Environment& environment);
  ~State();
  State(const State&) = delete;
  State& operator=(const State&) = delete;

  // Returns true if the oldest etcd release in the cluster has the behaviour `rule` (api/etcd_rules.h). If not,
  // commands must be applied as that release does, so that the members don't diverge.
  bool follows(api::Rule rule) const { return api::has(releases.oldest(), rule); }
  // Returns true if an alarm of this type is active and must be enforced (MNT-03). In a cluster with etcd 3.5, an
  // active alarm isn't always enforced (PeerReleases::last_alarm, VD-44).
  bool is_restricted_by(AlarmType type) const {
    return (type == AlarmType::corrupt ? alarms.has_corrupt() : alarms.has_nospace()) &&
           (releases.last_alarm.load().value_or(type) == type || follows(api::Rule::all_alarms_hold));
  }
  // Returns the permissions to check for commands that change something. Normally that is the auth store. Old etcd
  // releases skip these checks after an alarm is raised; while this member must match that, it returns AllowAll
  // (VD-43).
  const auth::Permissions& permissions() const;

  // True from a restore until the new cluster has chosen its first revision.
  bool is_restored() const { return backend->view().get(backend::Bucket::meta, backend::kRestoredKey).has_value(); }

  // Ends a write transaction, and passes its changes to the observer.
  void end(mvcc::WriteTxn& txn);
  // Write changed records to the backend.
  void write(const membership::RecordChanges& records);
  void write(const auth::RecordChanges& records);
  // Makes a copy of `cluster` available to other threads through published_cluster(), and notifies the observer. Must
  // be called after each change.
  void publish_cluster();
  std::shared_ptr<const membership::RaftCluster> published_cluster() const { return published_.load(); }  // any thread

  const Options options;
  const Environment environment;
  const std::unique_ptr<ApplyMetrics> metrics;
  StateObserver* observer = nullptr;  // may be null

  backend::Backend* backend = nullptr;
  GuardedLessor leases;                // thread-safe as its header says
  std::shared_ptr<mvcc::Store> store;  // shared with readers on other threads
  AlarmStore alarms;                   // thread-safe as its header says
  PeerReleases releases;               // thread-safe as its header says
  membership::RaftCluster cluster;
  bool conf_state_changed = false;       // since the last commit
  auth::RecordChanges new_auth_records;  // of a new database; stored with the first commit
  backend::ConsistentIndex consistent;   // of the current entry, or of the last one applied

 private:
  Published<const membership::RaftCluster> published_;
};

}  // namespace holdfast::apply
