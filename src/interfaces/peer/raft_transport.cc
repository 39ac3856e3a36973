#include "peer/raft_transport.h"

#include <utility>

#include "base/check.h"
#include "peer/peer_status.h"

namespace holdfast::peer {

namespace {
// Limit for members that have contacted this one without being peers. Clusters are small, and a hostile client must not
// fill the memory.
constexpr size_t kRemotesMax = 64;
// The caller encrypts and sends this much itself. That takes about as long as waking the I/O thread.
constexpr size_t kDispatchedBytesMax = 32 << 10;
}  // namespace

struct RaftTransport::PeerStats {
  PeerStats(const TransportEnvironment& environment, MemberId id)
      : series(environment.metrics, environment.self.member, id),
        status(environment.thread.clock(), environment.log, series, id),
        gate(environment.settings.read_timeout) {}
  PeerSeries series;
  PeerStatus status;
  cluster::IncarnationGate gate;  // only for the I/O thread
};

RaftTransport::RaftTransport(Parts parts, TransportSettings settings) : parts_(parts), settings_(std::move(settings)) {
  SnapshotFileSeries series(parts_.metrics);  // registered before the first snapshot (TRP-64)
}

RaftTransport::~RaftTransport() = default;

void RaftTransport::start(Identity self, consensus::PeerListener& member) {
  self_ = std::move(self);
  environment_ = std::make_unique<TransportEnvironment>(TransportEnvironment{
      parts_.thread, parts_.background, parts_.files, parts_.metrics, parts_.log, settings_, self_, member});
}

void RaftTransport::stop(Task stopped) {
  parts_.thread.post([this, stopped = std::move(stopped)]() mutable {
    stopped_ = true;
    peers_.clear();
    remotes_.clear();
    stopped();
  });
}

void RaftTransport::send(std::vector<raft::Message> messages) {
  size_t bytes = 0;
  for (const raft::Message& message : messages) bytes += footprint(message);
  Task task = [this, messages = std::move(messages)]() mutable { send_now(std::move(messages)); };
  bytes <= kDispatchedBytesMax ? parts_.thread.dispatch(std::move(task)) : parts_.thread.post(std::move(task));
}

void RaftTransport::send_now(std::vector<raft::Message> messages) {
  for (raft::Message& message : messages) {
    const MemberId to = message.to;
    if (Peer* peer = find(to)) {
      peer->send(message);
      touched_.insert(peer);
    } else if (auto remote = remotes_.find(to); remote != remotes_.end()) {
      remote->second->send(message);
    } else {
      parts_.log.debug("ignored message send request; unknown remote peer target",
                       {{"type", raft::name(message.type)}, {"unknown-target-peer-id", to}});
    }
  }
  for (Peer* peer : touched_) peer->flush();
  touched_.clear();
}

void RaftTransport::send_snapshot(consensus::OutgoingSnapshot snapshot) {
  parts_.thread.post([this, snapshot = std::move(snapshot)]() mutable {
    const MemberId to = snapshot.message.to;
    if (Peer* peer = find(to)) {
      peer->send_snapshot(std::move(snapshot));
      return;
    }
    environment_->member.report_unreachable(to);
    environment_->member.report_snapshot(to, raft::SnapshotStatus::failed);
  });
}

Peer* RaftTransport::find(MemberId id) {
  const auto found = peers_.find(id);
  return found == peers_.end() ? nullptr : found->second.get();
}

std::string RaftTransport::series_name(MemberId from) const {
  return peers_.contains(from) || remotes_.contains(from) ? hex_id(from.value) : "unknown";
}

void RaftTransport::add(MemberId id, const std::vector<std::string>& urls) {
  {
    MutexLock lock(mutex_);
    auto& standing = peer_stats_[id];
    if (!standing) standing = std::make_unique<PeerStats>(*environment_, id);
  }
  parts_.thread.post([this, id, urls] { add_now(id, urls); });
}

void RaftTransport::add_now(MemberId id, const std::vector<std::string>& urls) {
  if (stopped_ || peers_.contains(id)) return;
  remotes_.erase(id);
  PeerStats* standing = nullptr;
  {
    MutexLock lock(mutex_);
    standing = peer_stats_.at(id).get();
  }
  parts_.log.info("starting remote peer", {{"remote-peer-id", id}});
  peers_[id] = std::make_unique<Peer>(*environment_, id, urls, standing->series, standing->status, standing->gate);
  parts_.log.info("added remote peer",
                  {{"local-member-id", self_.member}, {"remote-peer-id", id}, {"remote-peer-urls", urls}});
}

void RaftTransport::add_remote(MemberId id, const std::vector<std::string>& urls) {
  parts_.thread.post([this, id, urls] { add_remote_now(id, urls); });
}

void RaftTransport::add_remote_now(MemberId id, const std::vector<std::string>& urls) {
  if (stopped_ || peers_.contains(id) || remotes_.contains(id) || id == self_.member) return;
  if (remotes_.size() >= kRemotesMax) return;
  remotes_[id] = std::make_unique<Remote>(*environment_, id, urls);
  parts_.log.info("added new remote peer",
                  {{"local-member-id", self_.member}, {"remote-peer-id", id}, {"remote-peer-urls", urls}});
}

void RaftTransport::remove(MemberId id) {
  parts_.thread.post([this, id] { remove_now(id); });
}

void RaftTransport::remove_now(MemberId id) {
  if (peers_.erase(id) == 0) {
    parts_.log.warn("skipped removing already removed peer",
                    {{"local-member-id", self_.member}, {"removed-remote-peer-id", id}});
    return;
  }
  MutexLock lock(mutex_);
  peer_stats_.at(id)->status.forget();
  parts_.log.info("removed remote peer", {{"local-member-id", self_.member}, {"removed-remote-peer-id", id}});
}

void RaftTransport::remove_all() {
  parts_.thread.post([this] {
    while (!peers_.empty()) remove_now(peers_.begin()->first);
  });
}

void RaftTransport::update(MemberId id, const std::vector<std::string>& urls) {
  parts_.thread.post([this, id, urls] {
    Peer* peer = find(id);
    if (!peer) return;
    peer->update(urls);
    parts_.log.info(
        "updated remote peer",
        {{"local-member-id", self_.member}, {"updated-remote-peer-id", id}, {"updated-remote-peer-urls", urls}});
  });
}

env::Instant RaftTransport::active_since(MemberId id) const {
  MutexLock lock(mutex_);
  const auto found = peer_stats_.find(id);
  return found == peer_stats_.end() ? env::Instant{} : found->second->status.active_since();
}

}  // namespace holdfast::peer
