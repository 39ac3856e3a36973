// FairQueue holds the items of many clients and returns them in turns: round robin over the hosts, and over the
// connections of each host. A client that queues a thousand items, or opens a thousand connections, therefore delays
// another by only a few items. Not thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <list>
#include <map>
#include <utility>

#include "limits/client_id.h"

namespace holdfast::limits {

template <class Item>
class FairQueue {
 public:
  void push(ClientId client, Item item) { hosts_[client.host][client.connection].push_back(std::move(item)); }

  // Must not be called if empty().
  Item pop() {
    Connections& connections = hosts_.next();
    Items& items = connections.next();
    Item item = std::move(items.front());
    items.pop_front();
    connections.end_turn();
    hosts_.end_turn();
    return item;
  }

  // Returns the number of items of the client's connection.
  size_t count(ClientId client) const {
    const Connections* connections = hosts_.find(client.host);
    const Items* items = connections != nullptr ? connections->find(client.connection) : nullptr;
    return items != nullptr ? items->size() : 0;
  }
  bool empty() const { return hosts_.empty(); }

 private:
  // Queues that take turns. None is empty between two calls of FairQueue's methods.
  template <class Key, class Queue>
  class RoundRobin {
   public:
    Queue& operator[](Key key) {
      const auto [found, added] = queues_.try_emplace(key);
      if (added) turns_.push_back(key);
      return found->second;
    }
    const Queue* find(Key key) const {
      const auto found = queues_.find(key);
      return found != queues_.end() ? &found->second : nullptr;
    }
    Queue& next() { return queues_.at(turns_.front()); }
    void end_turn() {
      if (!next().empty()) return turns_.splice(turns_.end(), turns_, turns_.begin());
      queues_.erase(turns_.front());
      turns_.pop_front();
    }
    bool empty() const { return turns_.empty(); }

   private:
    std::map<Key, Queue> queues_;
    std::list<Key> turns_;  // the next one first
  };
  using Items = std::list<Item>;
  using Connections = RoundRobin<uint64_t, Items>;

  RoundRobin<HostId, Connections> hosts_;
};

}  // namespace holdfast::limits
