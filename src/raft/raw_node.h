// The interface to one raft node: the caller passes in proposals, messages and ticks, and takes out Readys with what to
// store, send and apply. Not thread-safe.
//
//   propose / step / tick / read_index ...
//   if (node.has_ready()) { Ready ready = node.ready(); ...process it...; node.advance(); }
//
// With Config::async_storage_writes don't call advance(). When a write is done, step the responses in its
// MsgStorageAppend or MsgStorageApply, or send them if they are addressed to other members. See ready.h.
//
// must_sync() decides whether a write must be synced to disk.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "raft/confchange.h"
#include "raft/raft.h"
#include "raft/raft_config.h"
#include "raft/raftpb.h"
#include "raft/ready.h"

namespace holdfast::raft {

class RawNode {
 public:
  // Config::validate() must return OK. Terminates the process if the log or ConfState in Storage is inconsistent.
  explicit RawNode(const Config& config);

  void tick() { raft_.tick(); }
  StepResult campaign();

  // Processes a message from another member, or a response from a storage thread.
  StepResult step(Message message);

  StepResult propose(SharedBytes data);
  // Proposes several entries, which are appended together or not at all. Only their type and data are used. Must not be
  // empty.
  StepResult propose(Entries entries);
  StepResult propose_conf_change(const ConfChange& change);
  StepResult propose_conf_change(const ConfChangeV2& change);

  // Call it when a conf change entry is applied, unless the change is rejected. `at`: index of the entry. Returns the
  // new configuration, which belongs in the next snapshot. A change that isn't allowed terminates the process.
  // Changes that are already part of a restored snapshot are ignored: with asynchronous writes, entries before the
  // snapshot may still be applied after it.
  ConfState apply_conf_change(const ConfChange& change, Index at) { return raft_.apply_conf_change(as_v2(change), at); }
  ConfState apply_conf_change(const ConfChangeV2& change, Index at) { return raft_.apply_conf_change(change, at); }

  // Requests a ReadState with this context. The request may be lost without an error (no leader, lost messages): retry
  // after a timeout.
  void read_index(SharedBytes context);
  // Transfers leadership to a voter once its log is up to date. The leader gives up after one election timeout
  // (RAL-10).
  void transfer_leader(MemberId to);
  // Makes a follower forget its leader, so that it can vote for another member at once.
  StepResult forget_leader();
  void report_unreachable(MemberId id);
  void report_snapshot(MemberId id, SnapshotStatus status);

  bool has_ready() const;
  // Returns all new output. The caller must process it.
  Ready ready();
  // Reports that the last Ready is stored and applied. Only without async_storage_writes.
  void advance();

  Status status() const;
  BasicStatus basic_status() const;
  // Calls `visit` for each member, in ascending order of id, without copying the progress.
  void visit_progress(absl::FunctionRef<void(MemberId, const Progress&)> visit) const;

  MemberId id() const { return raft_.id(); }
  MemberId lead() const { return raft_.lead(); }
  bool has_leader() const { return raft_.lead() != kNone; }
  Term term() const { return raft_.term(); }
  StateType state() const { return raft_.state(); }
  Index committed() const { return raft_.log().committed(); }
  Index applied() const { return raft_.log().applied(); }
  const Raft& raft() const { return raft_; }

  // Becomes a follower without a leader, in the same term unless `at_least` is higher.
  void step_down(Term at_least = {}) { raft_.become_follower(std::max(term(), at_least), kNone); }
  // Raises the commit index. The caller must know that this log's entry at `index` is committed.
  void commit_to(Index index) { raft_.log().commit_to(index); }

  // Sets the current election timeout in ticks, until the next change of role. For tests that count ticks.
  void set_randomized_election_timeout(int ticks) { raft_.set_randomized_election_timeout(ticks); }

 private:
  AllowUnstable apply_unstable() const;
  bool needs_append(const Ready& ready) const;
  bool needs_append_response(const Ready& ready) const;
  Message append_response(const Ready& ready) const;
  void add_storage_messages(Ready& ready);
  void split_messages_after_append(Ready& ready);
  void accept(const Ready& ready);

  Raft raft_;
  const bool async_;
  const bool apply_unstable_;
  Index last_conf_change_;  // among the entries that were returned for writing
  SoftState previous_soft_state_;
  HardState previous_hard_state_;
  std::vector<Message> steps_on_advance_;
};

// Returns true if the change from `previous` to `now`, together with this number of new entries, must be synced to disk
// (RAL-16).
bool must_sync(const HardState& now, const HardState& previous, size_t entries);

}  // namespace holdfast::raft
