#include "net/socket_poller.h"

#include <unistd.h>

#include <algorithm>
#include <utility>

#include "base/check.h"

namespace holdfast::net {

SocketPoller::SocketPoller() : descriptor_(::epoll_create1(EPOLL_CLOEXEC)) {
  CHECK(descriptor_ >= 0, "no file descriptor left for an I/O thread");
}

SocketPoller::~SocketPoller() { ::close(descriptor_); }

bool SocketPoller::add(int socket, Pollable& who, limits::HostId host) {
  constexpr uint64_t kGoldenRatio = 0x9e3779b97f4a7c15;  // spreads neighbouring addresses (Fibonacci hashing)
  who.queue_ = (host.number() * kGoldenRatio >> 57) % queues_.size();
  epoll_event event{};
  event.events = EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET;
  if (socket < 0) return false;
  const auto place = static_cast<size_t>(socket);
  if (place >= registered_.size()) registered_.resize(place + 1);
  registered_[place].who = &who;
  event.data.u64 = uint64_t{registered_[place].generation} << 32 | place;
  return ::epoll_ctl(descriptor_, EPOLL_CTL_ADD, socket, &event) == 0;
}

void SocketPoller::add_alarm(Alarm alarm, int descriptor) {
  epoll_event event{.events = EPOLLIN | EPOLLET, .data = {.u64 = static_cast<uint64_t>(alarm) << 32 | kAlarmPlace}};
  CHECK(::epoll_ctl(descriptor_, EPOLL_CTL_ADD, descriptor, &event) == 0,
        "an I/O thread has no file descriptor left, or may not call eventfd2 or timerfd_create");
}

void SocketPoller::remove(int socket, Pollable& who) {
  ::epoll_ctl(descriptor_, EPOLL_CTL_DEL, socket, nullptr);
  if (const auto place = static_cast<size_t>(socket); place < registered_.size()) ++registered_[place].generation;
  if (std::exchange(who.pending_, std::nullopt)) *std::ranges::find(queues_[who.queue_], &who) = nullptr;
}

void SocketPoller::enqueue(Pollable& who, SocketEvents events) {
  if (!who.pending_) {
    who.pending_ = SocketEvents();
    if (queues_[who.queue_].empty()) turns_.push_back(who.queue_);
    queues_[who.queue_].push_back(&who);
  }
  who.pending_->readable |= events.readable;
  who.pending_->writable |= events.writable;
  who.pending_->ended |= events.ended;
}

void SocketPoller::read_events() {
  const int count =
      event_count_ > 0 ? std::exchange(event_count_, 0) : ::epoll_wait(descriptor_, events_.data(), kEventsMax, 0);
  more_ = count == kEventsMax;
  for (int i = 0; i < count; ++i) {
    const uint64_t tag = events_[i].data.u64;
    const size_t place = tag & UINT32_MAX;
    if (place == kAlarmPlace) alarms_[tag >> 32] = true;
    if (place == kAlarmPlace || registered_[place].generation != tag >> 32) continue;
    const uint32_t e = events_[i].events;
    const bool ended = (e & (EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0;
    enqueue(*registered_[place].who,
            {.readable = ended || (e & EPOLLIN) != 0, .writable = ended || (e & EPOLLOUT) != 0, .ended = ended});
  }
}

void SocketPoller::poll(limits::TurnDeadline& turn) {
  // Few, so that busy sockets don't delay responses, and so that other threads get work while this one continues to
  // read.
  constexpr int kSocketsMax = 16;
  read_events();
  for (int i = 0; i < kSocketsMax && !turns_.empty() && !turn.has_passed(); ++i) {
    const size_t queue = turns_.front();
    turns_.pop_front();
    Pollable* const who = queues_[queue].front();
    queues_[queue].pop_front();
    if (!queues_[queue].empty()) turns_.push_back(queue);
    if (who != nullptr) who->on_ready(std::exchange(who->pending_, std::nullopt).value_or(SocketEvents()));
  }
}

}  // namespace holdfast::net
