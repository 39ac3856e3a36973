// FairQueue queues the items of many clients and dequeues them round robin: over the hosts, over the groups of
// each host, and over the connections of each group. A client that queues a thousand items, or opens a thousand
// connections, therefore delays another by only a few items. Not thread-safe.
#pragma once

#include <algorithm>
#include <cmath>
#include <cstddef>
#include <cstdint>
#include <list>
#include <map>
#include <utility>

#include "base/check.h"
#include "limits/client_id.h"

namespace holdfast::limits {

// Tells pop() whether to move on to the next client (`ends`), or to serve the same client again (`continues`), for
// example because the popped item was cancelled and cost nothing.
enum class Turn : uint8_t { ends, continues };

template <class Item>
class FairQueue {
 public:
  // A `group` tells clients apart that share a host, such as different users behind one proxy. `bytes` is the memory
  // that the item holds.
  void push(ClientId client, Item item, uint64_t group = 0, size_t bytes = 0) {
    hosts_.add(client.host, bytes).add(group, bytes).add(client.connection, bytes).push({std::move(item), bytes});
  }

  // next() returns the item that pop() would remove. next(), pop(), pop_by_cost() and take_back() must not be called if
  // empty().
  const Item& next() const { return hosts_.next(); }
  Item pop(Turn turn = Turn::ends) { return hosts_.pop(turn).item; }
  // Like pop(), but gives each group an equal share of the total cost instead of an equal number of items (deficit
  // round robin): `cost(item)` returns how many turns of its group an item takes, which may be a fraction. All items
  // must be of one host.
  Item pop_by_cost(auto cost) {
    hosts_.next_queue().skip_to_affordable(cost);
    return pop(Turn::continues);
  }
  // Evicts an item to free memory: removes and returns the largest item of the client that holds the most bytes; ties
  // go to the oldest item. Takes linear time.
  Item take_back() { return hosts_.take_back().item; }

  // Returns the number of items of the client's connection in group 0.
  size_t count(ClientId client) const {
    const auto* groups = hosts_.find(client.host);
    const auto* connections = groups != nullptr ? groups->find(0) : nullptr;
    const Items* items = connections != nullptr ? connections->find(client.connection) : nullptr;
    return items != nullptr ? items->size() : 0;
  }
  bool empty() const { return hosts_.empty(); }
  size_t bytes() const { return hosts_.bytes(); }

 private:
  struct Entry {
    Item item;
    size_t bytes;
  };

  // The items of one connection, the oldest first.
  class Items {
   public:
    void push(Entry entry) {
      bytes_ += entry.bytes;
      entries_.push_back(std::move(entry));
    }
    const Item& next() const { return entries_.front().item; }
    Entry pop(Turn) { return remove(entries_.begin()); }
    Entry take_back() { return remove(std::ranges::max_element(entries_, {}, &Entry::bytes)); }
    size_t size() const { return entries_.size(); }
    bool empty() const { return entries_.empty(); }
    size_t bytes() const { return bytes_; }

   private:
    Entry remove(typename std::list<Entry>::iterator at) {
      Entry entry = std::move(*at);
      entries_.erase(at);
      bytes_ -= entry.bytes;
      return entry;
    }

    std::list<Entry> entries_;
    size_t bytes_ = 0;
  };

  // Queues that take turns. None is empty between two calls of FairQueue's methods.
  template <class Key, class Queue>
  class RoundRobin {
   public:
    // Returns the queue to which the caller must add an item of `bytes`.
    Queue& add(Key key, size_t bytes) {
      const auto [found, added] = queues_.try_emplace(key);
      if (added) turns_.push_back(key);
      bytes_ += bytes;
      return found->second;
    }
    const Queue* find(Key key) const {
      const auto found = queues_.find(key);
      return found != queues_.end() ? &found->second : nullptr;
    }
    const Item& next() const { return queues_.at(turns_.front()).next(); }
    Queue& next_queue() { return queues_.at(turns_.front()); }
    void skip_to_affordable(auto cost) {
      while (turns_.size() > 1) {
        double shortfall = INFINITY;  // the smallest one
        for (size_t i = 0; i < turns_.size(); ++i, turns_.splice(turns_.end(), turns_, turns_.begin())) {
          Queue& queue = next_queue();
          const double price = cost(queue.next());
          if (queue.credit >= price) return void(queue.credit -= price);
          shortfall = std::min(shortfall, price - ++queue.credit);
        }
        // Skips the rounds in which nobody could pay. Rounding can make the shortfall -1.
        for (auto& [key, queue] : queues_) queue.credit += std::max(std::ceil(shortfall), 0.0);
      }
    }
    Entry pop(Turn turn) {
      CHECK(!empty());
      const auto queue = queues_.find(turns_.front());
      Entry entry = queue->second.pop(turn);
      if (turn == Turn::ends && !queue->second.empty()) turns_.splice(turns_.end(), turns_, turns_.begin());
      on_removed(queue, entry.bytes);
      return entry;
    }
    Entry take_back() {
      const auto queue = std::ranges::max_element(queues_, {}, [](const auto& each) { return each.second.bytes(); });
      Entry entry = queue->second.take_back();
      on_removed(queue, entry.bytes);
      return entry;
    }
    bool empty() const { return turns_.empty(); }
    size_t bytes() const { return bytes_; }

    double credit = 0;  // the turns that this queue has saved up in its parent

   private:
    void on_removed(typename std::map<Key, Queue>::iterator queue, size_t bytes) {
      CHECK(bytes <= bytes_ && turns_.size() == queues_.size());
      bytes_ -= bytes;
      if (!queue->second.empty()) return;
      turns_.erase(std::ranges::find(turns_, queue->first));
      queues_.erase(queue);
    }

    std::map<Key, Queue> queues_;
    std::list<Key> turns_;  // the next one first
    size_t bytes_ = 0;
  };

  RoundRobin<HostId, RoundRobin<uint64_t, RoundRobin<uint64_t, Items>>> hosts_;
};

}  // namespace holdfast::limits
