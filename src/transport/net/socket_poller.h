// SocketPoller uses epoll to tell an I/O thread which of its sockets are ready. A Pollable receives a socket's events.
#pragma once

#include <sys/epoll.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <utility>
#include <vector>

#include "limits/client_id.h"
#include "limits/turn_deadline.h"

namespace holdfast::net {

// The kernel's latest events for a socket. `ended`: the peer sends no more, or the socket failed.
struct SocketEvents {
  bool readable = false;
  bool writable = false;
  bool ended = false;
};

// What wakes an I/O thread besides its sockets: another thread, or an expired timer. Unrelated to etcd's alarms.
enum class Alarm : uint8_t { wake, timer };

class Pollable {
 public:
  virtual ~Pollable() = default;
  // Called only when the socket's state changes (edge-triggered). A handler that stops reading before the socket is
  // empty must therefore call SocketPoller::again(). The socket is empty after EAGAIN, or after a read that returned
  // fewer bytes than requested, unless `ended` was reported.
  virtual void on_ready(SocketEvents events) = 0;

 private:
  friend class SocketPoller;
  size_t queue_ = 0;
  std::optional<SocketEvents> pending_;  // set while it is in its queue
};

// Reports which sockets of an I/O thread are readable or writable, with edge-triggered epoll. Each socket is registered
// once, for both directions. Waiting for the next request then needs no system call. Boost.Asio needs one for each
// request, which is a tenth of the cost of a small request.
//
// Remote hosts are served round robin, so a host with hundreds of busy connections delays the others no more than a
// host with a single one.
//
// Used on the I/O thread, or before it runs.
class SocketPoller {
 public:
  SocketPoller();
  ~SocketPoller();
  SocketPoller(const SocketPoller&) = delete;
  SocketPoller& operator=(const SocketPoller&) = delete;

  // Reports the events of `socket` to `who`. `host` is the remote host, for the round robin. `socket` must be
  // non-blocking and stay open until remove(). Returns false and sets errno if the kernel refuses.
  bool add(int socket, Pollable& who, limits::HostId host = {});
  // Makes wait() return whenever `descriptor`, an eventfd or a timerfd, is signalled. It needn't be read.
  void add_alarm(Alarm alarm, int descriptor);
  // Returns whether poll() has seen such a signal since the last call.
  bool take_alarm(Alarm alarm) { return std::exchange(alarms_[static_cast<size_t>(alarm)], false); }
  void remove(int socket, Pollable& who);
  // Calls on_ready({.readable}) at the socket's next turn, even without new input.
  void again(Pollable& who) { enqueue(who, {.readable = true}); }

  // Sleeps until there are events, and keeps them for poll(). Meanwhile, one other thread may call add(), remove(),
  // again() and has_work().
  void wait() { event_count_ = ::epoll_wait(descriptor_, events_.data(), kEventsMax, -1); }
  // Calls on_ready() for ready sockets, until the time slice `turn` is used up. Never blocks.
  void poll(limits::TurnDeadline& turn);
  // True if ready sockets may be left, so the loop must call poll() again instead of sleeping.
  bool has_work() const { return more_ || !turns_.empty(); }
  // A descriptor that is readable when poll() has events, for the loop to wait on.
  int descriptor() const { return descriptor_; }

 private:
  static constexpr int kEventsMax = 256;
  static constexpr uint64_t kAlarmPlace = UINT32_MAX;  // in an event's tag, instead of a descriptor
  // The generation distinguishes a socket's events from those of an earlier one with the same descriptor.
  struct Registration {
    Pollable* who = nullptr;
    uint32_t generation = 0;
  };

  void read_events();
  void enqueue(Pollable& who, SocketEvents events);

  const int descriptor_;
  std::vector<Registration> registered_;  // by descriptor
  std::array<epoll_event, kEventsMax> events_;
  int event_count_ = 0;  // that wait() has left in events_
  std::array<bool, 2> alarms_ = {};
  bool more_ = false;  // the kernel may have further events
  // Ready sockets, by the hash of their host (stochastic fair queuing). Null for one that was removed meanwhile.
  std::array<std::deque<Pollable*>, 128> queues_;
  std::deque<size_t> turns_;  // the queues that aren't empty, the next one first
};

}  // namespace holdfast::net
