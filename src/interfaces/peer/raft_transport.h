// Sends raft messages and snapshots to all other members, over HTTP/1.1 (RAFT-01..29; etcd rafthttp/transport.go).
// Implements consensus::Peers. Its state belongs to one I/O thread, to which all calls are posted, so callers never
// wait for the network, and a slow peer doesn't delay the others.
#pragma once

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "base/mutex.h"
#include "consensus/peers.h"
#include "peer/peer.h"
#include "peer/transport_environment.h"

namespace holdfast::peer {

class RaftTransport final : public consensus::Peers {
 public:
  struct Parts {
    net::IoThread& thread;
    env::Executor& background;  // may block: reads and writes the files of snapshots
    env::FileSystem& files;
    env::Metrics& metrics;
    Logger& log;
  };
  RaftTransport(Parts parts, TransportSettings settings);
  // Must run after the thread has exited, or after stop() has finished.
  ~RaftTransport() override;

  // Sets the local member's identity, and the listener that gets incoming messages and delivery reports. Must be called
  // before anything else, and before the peer port is served.
  void start(Identity self, consensus::PeerListener& member);
  // Closes all connections. Nothing is sent afterwards. Any thread; `stopped` runs on the I/O thread.
  void stop(Task stopped);

  // consensus::Peers. Any thread.
  void send(std::vector<raft::Message> messages) override;
  void send_snapshot(consensus::OutgoingSnapshot snapshot) override;
  void add(MemberId id, const std::vector<std::string>& urls) override;
  void add_remote(MemberId id, const std::vector<std::string>& urls) override;
  void remove(MemberId id) override;
  void update(MemberId id, const std::vector<std::string>& urls) override;
  void remove_all() override;
  env::Instant active_since(MemberId id) const override;

  // For the handlers of the peer port, on the I/O thread.
  const TransportEnvironment& environment() const { return *environment_; }
  Peer* find(MemberId id);  // null if `id` isn't a peer
  // Returns the metrics label for the sender of a message: its id if it is a known member, otherwise "unknown". Series
  // are never removed, so an unknown sender with changing ids must not create new ones.
  std::string series_name(MemberId from) const;
  // Like add_remote(), but takes effect at once: lets raft send to a member that isn't in the local member list yet.
  // Does nothing if `id` is already known, or if there are 64 such members.
  void add_remote_now(MemberId id, const std::vector<std::string>& urls);

 private:
  // Metrics and status of a peer, which other threads read. Kept when the peer is removed, so that its counters
  // continue if it comes back.
  struct PeerStats;

  void send_now(std::vector<raft::Message> messages);
  void add_now(MemberId id, const std::vector<std::string>& urls);
  void remove_now(MemberId id);

  const Parts parts_;
  const TransportSettings settings_;
  Identity self_;
  std::unique_ptr<TransportEnvironment> environment_;

  mutable Mutex mutex_;  // the entries are atomic
  std::map<MemberId, std::unique_ptr<PeerStats>> peer_stats_ ABSL_GUARDED_BY(mutex_);

  // Used on the I/O thread only:
  std::map<MemberId, std::unique_ptr<Peer>> peers_;
  std::map<MemberId, std::unique_ptr<Remote>> remotes_;
  std::set<Peer*> touched_;  // peers that got messages in this batch
  bool stopped_ = false;
};

}  // namespace holdfast::peer
