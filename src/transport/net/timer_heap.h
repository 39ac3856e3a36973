// TimerHeap keeps the timers of an I/O thread in an indexed binary heap. Every gRPC call with a deadline sets and
// cancels a timer, so cancelled timers are removed immediately. Not thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <utility>
#include <vector>

#include "base/heap.h"
#include "base/task.h"
#include "env/executor.h"

namespace holdfast::net {

class TimerHeap {
 public:
  // An ID consists of a slot and its generation. A slot is retired after `generations` timers, so that no ID is used
  // twice. The highest bit of an ID stays 0.
  explicit TimerHeap(uint32_t generations = uint32_t{1} << 31) : generations_(generations) {}
  TimerHeap(const TimerHeap&) = delete;
  TimerHeap& operator=(const TimerHeap&) = delete;

  env::TimerId add(env::Instant when, Task task) {
    if (free_.empty()) {
      free_.push_back(static_cast<uint32_t>(nodes_.size()));
      nodes_.emplace_back();
    }
    const uint32_t slot = free_.back();
    free_.pop_back();
    Node& node = nodes_[slot];
    node.task = std::move(task);
    heap_.push({when, slot});
    return (uint64_t{node.generation} << 32) | (slot + 1);
  }
  // Does nothing if the timer has been removed already.
  void remove(env::TimerId id) {
    const uint32_t slot = static_cast<uint32_t>(id) - 1;
    if (slot >= nodes_.size()) return;
    const Node& node = nodes_[slot];
    if (node.generation != (id >> 32) || node.position == kNotInHeap) return;
    const Task dropped = take_out(slot);
  }
  bool empty() const { return heap_.empty(); }
  env::Instant earliest() const { return heap_.front().when; }
  Task pop() { return take_out(heap_.front().slot); }

 private:
  static constexpr size_t kNotInHeap = SIZE_MAX;
  struct Node {
    Task task;
    uint32_t generation = 0;
    size_t position = kNotInHeap;
  };
  struct Entry {
    env::Instant when;
    uint32_t slot;
  };
  struct ByTime {
    bool less(const Entry& a, const Entry& b) const { return a.when < b.when; }
    void moved(const Entry& entry, size_t position) const { (*nodes)[entry.slot].position = position; }
    std::vector<Node>* nodes;
  };

  Task take_out(uint32_t slot) {
    Node& node = nodes_[slot];
    heap_.erase(node.position);
    node.position = kNotInHeap;
    if (++node.generation < generations_) free_.push_back(slot);
    return std::move(node.task);
  }

  const uint32_t generations_;
  std::vector<Node> nodes_;
  IndexedHeap<Entry, ByTime> heap_{ByTime{&nodes_}};
  std::vector<uint32_t> free_;
};

}  // namespace holdfast::net
