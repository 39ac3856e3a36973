// These interfaces receive the output of RaftOwner and ApplyOwner: entries to save (AppendSink), entries to apply
// (ApplySink), snapshots to send (SnapshotSink), and notifications (ApplyListener, LeadershipListener).
#pragma once

#include <memory>

#include "base/types.h"
#include "raft/raftpb.h"
#include "raft/ready.h"

namespace holdfast::consensus {

// ApplyListener receives events from the ApplyOwner, on the apply executor.
class ApplyListener {
 public:
  virtual ~ApplyListener() = default;
  // Called before the results of newly applied entries are posted to the callers' executors. Tasks that the listener
  // posts there in this call run before the results are delivered.
  virtual void before_responses() {}
  // Called after each batch, when reads see everything up to `index`.
  virtual void on_applied(Index index, Term term) {}
  // Called when the first entry of a leader's term is applied. `leading` is true if this member still leads in that term.
  virtual void on_first_commit_in_term(bool leading) {}
  virtual void on_removed_from_cluster() {}
  // Called after a snapshot has replaced the state, instead of on_applied(). The state includes everything up to
  // `index`, but the listener hasn't seen those entries.
  virtual void on_installed(Index index) {}
};

// An ApplyListener that also sees single entries.
class EntryListener : public ApplyListener {
 public:
  // Called for each normal entry with data that the backend doesn't contain yet, before it is applied.
  virtual void before_request(const raft::Entry& entry) = 0;
};

// Interfaces through which RaftOwner delivers the output of raft: entries to save, entries to apply, and changes of
// leadership.

// AppendSink and ApplySink are the two storage threads of raft's asynchronous writes: the log writer and the apply
// owner. Both work in order, and return the responses through RaftOwner::on_append_done() and on_apply_done().
class AppendSink {
 public:
  virtual ~AppendSink() = default;
  // Persists the entries, hard state and snapshot in `request`, a MsgStorageAppend.
  virtual void append(raft::Message request) = 0;
  // Called at each tick. A new commit index is normally written together with the next entries. If none have arrived,
  // this writes it alone, without an fsync.
  virtual void write_commit_index() {}
};
class ApplySink {
 public:
  virtual ~ApplySink() = default;
  // Applies the committed entries in `request`, a MsgStorageApply.
  virtual void apply(raft::Message request) = 0;
  // Replaces the state with a received snapshot, which is shared with raft's message and already durable. Called by the
  // append sink, in order with apply().
  virtual void install(std::shared_ptr<const raft::Snapshot> snapshot) = 0;
};

// Receives each MsgSnap that raft wants to send, and brings its follower up to date. Called on the raft executor.
class SnapshotSink {
 public:
  virtual ~SnapshotSink() = default;
  virtual void request(raft::Message message) = 0;
  // Sees each MsgAppResp before raft does. Returns false if raft must not get it.
  virtual bool on_append_response(const raft::Message& response) { return true; }
  virtual void on_tick() {}
};

// Called on the raft executor.
class LeadershipListener {
 public:
  virtual ~LeadershipListener() = default;
  // `lead` is zero while there is no leader. Called when the leader or this member's role changes.
  virtual void on_leadership(MemberId lead, raft::StateType state) = 0;
};

}  // namespace holdfast::consensus
