#include "raft/read_only.h"

#include <algorithm>

#include "base/mutant.h"
#include "base/wire.h"
#include "raft/raft.h"

namespace holdfast::raft {

bool ReadOnly::add_request(Index commit, Message request) {
  if (requests_.size() >= kMaxUnconfirmedReads) return false;
  requests_.push_back({std::move(request), commit});
  return true;
}

void ReadOnly::receive_ack(MemberId from, std::string_view context) {
  // etcd 3.4 to 3.6 use the request's own context here, but echo ours unchanged. So a context of another size isn't
  // ours.
  if (context.size() != sizeof(uint64_t)) return;
  const uint64_t position = wire::read_le64(context.data());
  const auto at = std::find_if(acks_.begin(), acks_.end(), [from](const Ack& ack) { return ack.from == from; });
  if (at == acks_.end()) {
    acks_.push_back({from, position});
  } else {
    at->position = std::max(at->position, position);
  }
}

std::vector<ReadOnly::Request> ReadOnly::advance(const JointConfig& voters) {
  const Index acked = voters.committed_index([this](MemberId id) -> std::optional<Index> {
    const auto at = std::find_if(acks_.begin(), acks_.end(), [id](const Ack& ack) { return ack.from == id; });
    return at == acks_.end() ? std::nullopt : std::optional<Index>(Index(at->position));
  });
  std::vector<Request> confirmed;
  if (acked.value <= confirmed_) return confirmed;
  // A member can't have seen more requests than there were. Ignore a higher number.
  const size_t n = std::min<uint64_t>(acked.value - confirmed_, requests_.size());
  confirmed.reserve(n);
  for (size_t i = 0; i < n; ++i) {
    confirmed.push_back(std::move(requests_.front()));
    requests_.pop_front();
  }
  confirmed_ += n;
  return confirmed;
}

SharedBytes ReadOnly::heartbeat_context() const {
  if (requests_.empty()) return {};
  std::string bytes;
  wire::append_le64(bytes, confirmed_ + requests_.size());
  return SharedBytes(bytes);
}

// The leader's steps for linearizable reads (Raft thesis 6.4, RAL-09).

bool Raft::committed_in_current_term() const { return log_.term_or_zero(log_.committed()) == term_; }

void Raft::handle_read_index(Message message) {
  // This node is the only voter, so there can't be another leader.
  if (tracker_.singleton()) {
    respond_to_read(message, log_.committed());
    return;
  }
  // Before its first commit, a leader doesn't know the commit index of earlier leaders.
  if (!committed_in_current_term()) {
    if (pending_reads_.size() < kMaxPendingReads) pending_reads_.push_back(std::move(message));
    return;
  }
  start_read(std::move(message));
}

void Raft::start_read(Message message) {
  switch (config_.read_only_option) {
    case ReadOnlyOption::safe: {
      if (mutant("raft.read_by_deposed_leader")) return respond_to_read(message, log_.committed());
      ReadOnly& reads = leader_->read_only;
      if (!reads.add_request(log_.committed(), std::move(message))) return;
      reads.receive_ack(id_, reads.heartbeat_context().view());
      broadcast_heartbeat();
      return;
    }
    case ReadOnlyOption::lease_based:
      respond_to_read(message, log_.committed());
      return;
  }
}

void Raft::release_pending_reads() {
  if (pending_reads_.empty()) return;
  if (!committed_in_current_term()) {
    logger_.error("pending MsgReadIndex should be released only after first commit in current term");
    return;
  }
  std::vector<Message> reads;
  reads.swap(pending_reads_);
  for (Message& message : reads) start_read(std::move(message));
}

void Raft::respond_to_read(const Message& request, Index index) {
  if (request.from == kNone || request.from == id_) {
    outbox_.read_states.push_back({index, request.entries.empty() ? SharedBytes() : request.entries[0].data});
    return;
  }
  send({.type = MessageType::read_index_resp, .to = request.from, .index = index, .entries = request.entries});
}

}  // namespace holdfast::raft
