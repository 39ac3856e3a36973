// The output of a raft node: a Ready, which its caller must store, send and apply, and a Status for diagnostics.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/shared_bytes.h"
#include "base/types.h"
#include "raft/raftpb.h"
#include "raft/tracker.h"

namespace holdfast::raft {

enum class StateType : uint8_t { follower, candidate, leader, pre_candidate };
std::string_view name(StateType state);  // "StateFollower", ...

// The known leader and the node's own role. Not persistent.
struct SoftState {
  MemberId lead;
  StateType state = StateType::follower;

  bool operator==(const SoftState&) const = default;
};

// The result of sending a snapshot to another member.
enum class SnapshotStatus : uint8_t { finished, failed };

// The response to a read-index request: the read with this context may run once `index` is applied.
struct ReadState {
  Index index;
  SharedBytes request_context;

  bool operator==(const ReadState&) const = default;
};

// The output of a raft node, which its caller must store, send and apply. RawNode::ready() returns it.
//
// Without async_storage_writes, the caller must do this in order: store hard_state, entries and snapshot (durably if
// must_sync), send the messages, apply the snapshot, apply committed_entries, call advance().
//
// With async_storage_writes, the caller sends each message to its address, at any time. The messages to
// kLocalAppendThread and kLocalApplyThread contain hard_state, entries, snapshot and committed_entries; the fields here
// are only for information. A MsgStorageAppend must be durable before its responses are delivered. One without
// responses needs no fsync.
//
// The caller must report the outcome of each MsgSnap among the messages with report_snapshot(). Otherwise replication
// to that member stops.
//
// A snapshot in a MsgStorageAppend may overtake earlier MsgStorageApply messages. Entries at or below the state
// machine's index must then be skipped, but still reported as applied.
//
// The log must not be compacted beyond the stored commit index. Otherwise the log would begin after that index after a
// restart, which terminates the process.
struct Ready {
  std::optional<SoftState> soft_state;  // absent: unchanged
  std::optional<HardState> hard_state;  // absent: unchanged
  std::vector<ReadState> read_states;
  Entries entries;
  std::shared_ptr<const Snapshot> snapshot;  // null: none; shared with the log
  Entries committed_entries;
  std::vector<Message> messages;
  // True if there are entries, or a new term or vote, which need an fsync. A new commit index alone needs none
  // (RAL-16).
  bool must_sync = false;
};

struct BasicStatus {
  MemberId id;
  HardState hard_state;
  SoftState soft_state;
  Index applied;
  MemberId lead_transferee;  // zero if no transfer is in progress
};

// A copy of a raft node's state, for status requests and diagnostics.
struct Status : BasicStatus {
  TrackerConfig config;
  ProgressMap progress;  // empty unless this node is the leader
};

// Returns a JSON object with the text of etcd's raft.Status, members in ascending order.
std::string to_json(const Status& status);

}  // namespace holdfast::raft
