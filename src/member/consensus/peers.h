// Peers is the transport that sends raft messages and snapshots to the other members (etcd rafthttp.Transporter). peer/
// implements it over HTTP, the simulator over its virtual network. Messages may be lost, repeated or reordered. If a
// message was certainly not sent, the transport calls Member::report_unreachable(), so that raft stops counting on it.
//
// Threads: RaftOwner and LogWriter call send(), any executor of the member calls send_snapshot(), and ApplyOwner calls
// the rest. Member::start() also adds the members that are known at that time. No call blocks.
//
// PeerListener is the interface through which the transport delivers incoming messages. SnapshotBody streams the bytes
// of an outgoing snapshot. NoPeers is the transport of a single-member cluster, and does nothing.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/task.h"
#include "base/types.h"
#include "env/clock.h"
#include "raft/raftpb.h"
#include "raft/ready.h"

namespace holdfast::consensus {

// A stream of bytes that are generated while they are read, so that memory use doesn't depend on the length. Use it on
// one thread at a time, and not on an I/O thread, because read() may block on the disk. It may be destroyed on any
// thread, even before its end.
class SnapshotBody {
 public:
  virtual ~SnapshotBody() = default;
  // Reads into the front of `buffer`, which must not be empty, and returns the number of bytes; 0 at the end. After an
  // error, nothing more can be read.
  virtual absl::StatusOr<size_t> read(std::span<char> buffer) = 0;
};

// etcd's maxInFlightMsgSnap. Each transfer keeps an old version of the backend alive, and its pages in the file. If
// raft requests more snapshots, they are reported as failed, and raft requests them again.
inline constexpr size_t kSnapshotsInFlightMax = 16;

// OutgoingSnapshot is a snapshot to be sent to another member: raft's message, and the whole backend as a bbolt file,
// which is too large for a message (etcd api/snap.Message, createMergedSnapshotMessage; RAFT-17..19).
struct OutgoingSnapshot {
  raft::Message message;    // MsgSnap; its snapshot's data is the membership as v2 store JSON (TRP-46)
  uint64_t body_bytes = 0;  // what `body` yields, exactly
  std::unique_ptr<SnapshotBody> body;
};

class Peers {
 public:
  virtual ~Peers() = default;

  // `messages` must not contain a MsgSnap: use send_snapshot().
  virtual void send(std::vector<raft::Message> messages) = 0;
  // Sends a snapshot to message.to. Each transfer ends with exactly one Member::report_snapshot(), after a failure also
  // with report_unreachable(), and with the body destroyed. This also holds if the peer is unknown, is removed
  // meanwhile, or the transport stops. The caller must not run more than kSnapshotsInFlightMax transfers at once.
  virtual void send_snapshot(OutgoingSnapshot snapshot) = 0;

  virtual void add(MemberId id, const std::vector<std::string>& urls) = 0;
  // Adds a member that this one may need to reach before its own log contains that member (RAFT-23). Messages to it go
  // by POST only. A transport that can reach every member anyway doesn't need to override this.
  virtual void add_remote(MemberId, const std::vector<std::string>&) {}
  virtual void remove(MemberId id) = 0;
  virtual void update(MemberId id, const std::vector<std::string>& urls) = 0;
  virtual void remove_all() = 0;
  // The time since which the peer has been connected; Instant{0} if it isn't connected (CLU-04).
  virtual env::Instant active_since(MemberId id) const = 0;
};

// PeerListener receives what other members send to this one, and reports on the connections to them (etcd
// rafthttp.Raft). member::Member implements it; the transport calls it. Thread-safe.
class PeerListener {
 public:
  virtual ~PeerListener() = default;

  // Passes `messages` to raft in this order. `taken` runs on any thread once raft has processed them. If they are
  // dropped, `taken` is destroyed without being run. A MsgSnap is dropped: use receive_snapshot().
  virtual void receive(std::vector<raft::Message> messages, Task taken) = 0;
  // Accepts a MsgSnap together with its database, the file `received_path`. The file must be complete and fsynced, and
  // its name must be tmp* in snap_dir(), where the next start deletes leftovers. The member takes ownership of the
  // file, renames it durably to {index:016x}.snap.db, and then passes the message to raft. Blocks on the disk: call it
  // on the thread that wrote the file. After an error, the file is deleted and raft has not seen the message.
  virtual absl::Status receive_snapshot(raft::Message message, const std::string& received_path) = 0;
  // False for a member that leads, or has no peers: it needs no snapshot, whatever the sender says.
  virtual bool may_need_snapshot() const { return false; }
  // True if this member is a voter, according to the entries that it has applied.
  virtual bool is_voter() const { return false; }
  virtual bool is_removed(MemberId id) const = 0;
  virtual void report_unreachable(MemberId id) = 0;
  // Reports that the other member's process has exited or hasn't started: its address refuses connections. May be
  // called repeatedly.
  virtual void report_gone(MemberId id) = 0;
  // Reports the server version that a member sent when it accepted a connection, before any message that it sends on
  // it. `rules` is the rules_version() of a Holdfast member, and empty for etcd.
  virtual void report_version(MemberId id, std::string_view version, std::string_view rules) {}
  // The etcd release whose behaviour this member matches when it applies entries.
  virtual std::string rules_version() const { return {}; }
  virtual void report_snapshot(MemberId id, raft::SnapshotStatus status) = 0;
  // Reports that the member has no disk space for a snapshot. Call it before report_snapshot().
  virtual void report_snapshot_refused(MemberId id) {}
  // Reports that two processes run as the member `id`: the one at `address` was refused. If `id` is this member's own,
  // the peer at `address` has refused this process. May be called repeatedly.
  virtual void report_duplicate(MemberId id, std::string_view address) {}
  // Reports that a voter of this cluster that isn't a peer has contacted this one, with a heartbeat if it `leads`. May be called repeatedly.
  virtual void report_unknown_peer(MemberId id, bool leads) {}
  // Reports that a peer has rejected this member, because it was removed from the cluster (RAFT-07, RAFT-16). May be
  // called repeatedly.
  virtual void removed_by_peers() = 0;
};

// The transport of a single-member cluster: does nothing.
class NoPeers : public Peers {
 public:
  void send(std::vector<raft::Message>) override {}
  void send_snapshot(OutgoingSnapshot) override {}
  void add(MemberId, const std::vector<std::string>&) override {}
  void remove(MemberId) override {}
  void update(MemberId, const std::vector<std::string>&) override {}
  void remove_all() override {}
  env::Instant active_since(MemberId) const override { return {}; }
};

}  // namespace holdfast::consensus
