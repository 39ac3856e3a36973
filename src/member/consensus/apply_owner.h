// ApplyOwner applies committed entries to the state machine in log order, and sends the results to the callers that
// proposed them (etcd applyAll, applyEntryNormal, applyConfChange). It runs on one executor. Only this executor may
// change the state machine or write to the store and the backend.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <variant>
#include <vector>

#include "apply/state_machine.h"
#include "backend/backend.h"
#include "base/log.h"
#include "consensus/listeners.h"
#include "consensus/peers.h"
#include "consensus/published_raft_state.h"
#include "consensus/raft_owner.h"
#include "consensus/snapshot.h"
#include "consensus/wait_table.h"
#include "env/executor.h"
#include "env/metrics.h"

namespace holdfast::consensus {

class ApplyOwner : public ApplySink {
 public:
  struct Parts {
    env::Executor& executor;
    apply::StateMachine& machine;
    SnapshotInstaller& installer;
    RaftOwner& raft;
    ReadIndex& reads;
    WaitTable& waits;
    PublishedRaftState& raft_state;
    Peers& peers;
    Logger& log;
    env::Metrics& metrics;
    const Thresholds& thresholds;
  };
  // `applied` is the index of the snapshot that the raft log starts from. After a restart, the entries after it are
  // applied again; those up to the backend's consistent index change nothing (PUT-16).
  ApplyOwner(Parts parts, MemberId self, Index applied);

  // `raise` is called on the executor if writes have left the database above its quota (PUT-14). It must propose the
  // NOSPACE alarm and then call `then`, even if the proposal fails.
  void on_no_space(std::function<void(Task then)> raise) { raise_no_space_ = std::move(raise); }
  void add_listener(ApplyListener& listener) { listeners_.push_back(&listener); }
  // Like add_listener(), but the listener also sees each request before it is applied. There can be only one.
  void set_entry_listener(EntryListener& listener) {
    entry_listener_ = &listener;
    add_listener(listener);
  }
  // On the executor. True from the start of a snapshot's installation until the listeners have been notified.
  bool is_installing() const { return parts_.raft_state.installs_snapshot(); }
  // Thread-safe. Queues the committed entries in `request`, a MsgStorageApply.
  void apply(raft::Message request) override;
  // Thread-safe. Queues a received snapshot (shared with raft's message) for installation. Calls of install() and
  // apply() are processed in order.
  void install(std::shared_ptr<const raft::Snapshot> snapshot) override;
  // Thread-safe. Notifies the listeners that other members have rejected this one, because it was removed.
  void removed_by_peers();
  // Must be called on the executor. Drops the queued requests and ignores later ones.
  void stop();

 private:
  struct ConfResult {
    uint64_t id;
    std::unique_ptr<apply::Result> result;
  };
  // Committed entries to apply, or a snapshot to install.
  using Order = std::variant<raft::Message, raft::Snapshot>;

  void enqueue(Order request);
  void run();
  void begin_install(const raft::Snapshot& snapshot);
  void finish_install(const raft::SnapshotMetadata& snapshot);
  bool waits_for_compaction(const raft::Entry& entry);
  bool is_out_of_space() const;
  void check_space();
  bool execute(raft::Message& request);
  void apply_entry(const raft::Entry& entry);
  void apply_normal(const raft::Entry& entry);
  void apply_conf_change(const raft::Entry& entry);
  void respond();
  void notify_peers(const apply::ConfChangeOutcome& outcome);
  void finish(raft::Message request);

  Parts parts_;
  const MemberId self_;
  env::Gauge& applied_total_;
  std::function<void(Task)> raise_no_space_;
  bool checks_space_ = false;
  std::optional<mvcc::SpaceWait> space_wait_;
  bool has_written_ = false;  // during the current request
  std::vector<ApplyListener*> listeners_;
  EntryListener* entry_listener_ = nullptr;
  std::deque<Order> requests_;
  // Processing is paused until the backend has capacity, a compaction frees space, or a snapshot is installed; run() then continues.
  bool running_ = false;
  Term term_begun_{0};  // the latest term whose first entry is applied
  bool stopped_ = false;
  Index applied_;
  Term applied_term_;
  std::vector<WaitTable::Completion> responses_;  // results of applied entries, not sent yet
  std::vector<ConfResult> conf_results_;          // of the current request
};

}  // namespace holdfast::consensus
