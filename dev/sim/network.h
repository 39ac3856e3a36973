// Simulated network between the members. Each directed link delays messages, and may lose, duplicate, reorder or block
// them. Messages keep their order, as in a TCP stream, unless a reordering fault applies. Snapshots travel in separate
// streams with their own bandwidth. Forwarded proposals are never duplicated: raft would apply them twice, and etcd's
// transport doesn't repeat them either.
//
// A message goes to the process that has the member's id when it arrives, even if that process started after it was
// sent. The sender may be told of a lost message by `unreachable`, as by a broken connection.
//
// Links connect addresses. An address belongs to a machine; member ids may move between machines.
#pragma once

#include <compare>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <utility>
#include <vector>

#include "base/random.h"
#include "base/task.h"
#include "base/types.h"
#include "env/clock.h"
#include "raft/raftpb.h"
#include "sim/scheduler.h"

namespace holdfast::sim {

// Limit of messages in flight on a link. More are dropped and reported (etcd: streamBufSize, 4096).
inline constexpr size_t kLinkMessagesMax = 4096;

struct Address {
  uint32_t value = 0;
  auto operator<=>(const Address&) const = default;
};

struct LinkQuality {
  env::Duration delay_min = std::chrono::microseconds(100);
  env::Duration delay_max = std::chrono::milliseconds(2);
  // This share of the messages takes up to `slow_max` instead of `delay_max`.
  uint32_t slow_ppm = 0;
  env::Duration slow_max = std::chrono::milliseconds(200);
  uint32_t loss_ppm = 0;
  uint32_t duplicate_ppm = 0;
  uint32_t reorder_ppm = 0;                // may arrive out of order
  uint64_t bytes_per_second = 0;           // 0: unlimited
  uint64_t snapshot_bytes_per_second = 0;  // 0: unlimited
  uint32_t report_ppm = 500'000;           // share of losses that are reported to the sender
};

class SimNetwork {
 public:
  struct Endpoint {
    std::function<void(raft::Message)> receive;
    std::function<void(MemberId)> unreachable;
  };
  struct Counts {
    uint64_t sent = 0;
    uint64_t delivered = 0;
    uint64_t lost = 0;
    uint64_t duplicated = 0;
    uint64_t reordered = 0;
    uint64_t refused = 0;  // dropped, because the link was full
    uint64_t broken = 0;   // broken streams
  };

  explicit SimNetwork(SimScheduler& scheduler);

  // Connects the process of member `id` to the network at address `at`.
  void attach(MemberId id, Address at, Endpoint endpoint);
  // Disconnects a process that exited at `at`. Messages that would have left later are dropped.
  void detach(MemberId id, env::Instant at);

  // Sends a message at `leaves`, which must not be in the past. Messages to members that were never attached are lost.
  void send(Address from, raft::Message message, env::Instant leaves);
  // Sends data that isn't a raft message: a piece of a snapshot, or a call between members. Calls either `arrives`, or
  // `breaks` if the connection breaks; the sender may notice that up to 5 s later. Packet loss delays the data, as in
  // TCP, or breaks the connection.
  void carry(Address from, Address to, uint64_t bytes, env::Instant leaves, Task arrives, Task breaks);

  // Sets a listener that sees every message when it is sent, within the sender's task.
  void on_send(std::function<void(const raft::Message&)> listener) { listener_ = std::move(listener); }

  // Sets the quality of all links without their own.
  void set_quality(const LinkQuality& quality) { quality_ = quality; }
  void set_quality(Address from, Address to, const LinkQuality& quality);
  // Blocks one direction.
  void block(Address from, Address to) { link(from, to).blocked = true; }
  void unblock(Address from, Address to) { link(from, to).blocked = false; }
  bool blocked(Address from, Address to) { return link(from, to).blocked; }
  // Removes all faults. Messages in flight are lost, because all connections are replaced.
  void heal();

  const Counts& counts() const { return counts_; }
  size_t fullest_link() const { return fullest_; }

 private:
  struct Link {
    bool blocked = false;
    bool has_quality = false;
    LinkQuality quality;
    env::Instant last_arrival{0};
    env::Instant line_free{0};
    size_t on_the_way = 0;
    uint64_t connection = 0;
  };
  // A sending process. Shared with its messages in flight.
  struct Sender {
    env::Instant ended{INT64_MAX};
  };
  struct Attached {
    Endpoint endpoint;
    std::shared_ptr<Sender> sender = std::make_shared<Sender>();
  };
  // A message in flight.
  struct Sent {
    raft::Message message;
    std::shared_ptr<const Sender> sender;  // null: not attached
    env::Instant leaves;
    bool left() const { return sender == nullptr || leaves <= sender->ended; }
  };
  Link& link(Address from, Address to) { return links_[{from, to}]; }
  const LinkQuality& quality_of(const Link& link) const { return link.has_quality ? link.quality : quality_; }
  env::Instant arrival(Link& link, const LinkQuality& quality, const raft::Message& message, env::Instant leaves);
  void deliver_at(env::Instant when, Link& link, Sent sent);
  void arrive(Link& link, Sent sent, uint64_t connection);
  void break_off(Task breaks);
  void lose(const raft::Message& message, const LinkQuality& quality);
  bool strikes(uint32_t ppm) { return ppm != 0 && random_.below(1'000'000) < ppm; }

  SimScheduler& scheduler_;
  Random random_;
  LinkQuality quality_;
  std::map<std::pair<Address, Address>, Link> links_;  // never shrinks, so references stay valid
  std::map<MemberId, Address> places_;
  std::map<MemberId, Attached> endpoints_;
  std::function<void(const raft::Message&)> listener_;
  Counts counts_;
  size_t fullest_ = 0;
};

}  // namespace holdfast::sim
