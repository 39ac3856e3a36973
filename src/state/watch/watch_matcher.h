// WatchMatcher finds the watchers whose key or range matches a changed key. It keeps single keys in a hash table, and
// ranges in an interval tree (etcd mvcc/watcher_group.go). Pure.
// Memory: a million watchers of the same key cost four bytes each; watchers of a million different keys cost about 70
// bytes each, plus the key.
//
// An Item is the caller's number for a watcher. The caller must store the Place that add() returns; this makes removal
// O(1). A removal may move one other item, and returns its new place.
//
// WatchRanges is the interval tree, and WatchItems holds the watchers of one key or range.
#pragma once

#include <cstdint>
#include <deque>
#include <string>
#include <string_view>
#include <vector>

#include "absl/container/flat_hash_set.h"
#include "absl/functional/function_ref.h"
#include "mvcc/key_index.h"

namespace holdfast::watch {

using mvcc::kNoEnd;

// An array of watchers for one key or range. A single watcher is stored without an allocation.
class WatchItems {
 public:
  WatchItems() = default;
  WatchItems(WatchItems&& other) noexcept;
  WatchItems& operator=(WatchItems&& other) noexcept;
  ~WatchItems() { clear(); }

  uint32_t size() const { return size_; }
  const uint32_t* data() const { return capacity_ == 0 ? &one_ : many_; }
  uint32_t operator[](uint32_t i) const { return data()[i]; }
  void push_back(uint32_t item);
  // Removes an item. The last item takes its place.
  void erase(uint32_t index);
  void clear();

 private:
  union {
    uint32_t one_ = 0;
    uint32_t* many_;
  };
  uint32_t size_ = 0;
  uint32_t capacity_ = 0;  // 0: the single item is in one_
};

// An interval tree for a WatchMatcher: finds all ranges that contain a key. It is a treap ordered by (begin, end); each
// node knows the greatest end below it. A search costs the number of matches times the tree's height. Pure; private to
// watch/.
class WatchRanges {
 public:
  // Returns the range's node, and creates it if there is none. The node's number stays valid until erase(). An `end` of
  // "\0" means no end.
  uint32_t insert(std::string_view begin, std::string_view end);
  void erase(uint32_t node);
  WatchItems& items(uint32_t node) { return nodes_[node].items; }
  const WatchItems& items(uint32_t node) const { return nodes_[node].items; }
  std::string_view begin(uint32_t node) const { return nodes_[node].begin; }
  std::string_view end(uint32_t node) const { return nodes_[node].end; }

  // Visits the nodes whose range contains `key`, in order, until `visit` returns false.
  void stab(std::string_view key, absl::FunctionRef<bool(uint32_t node)> visit) const;
  // Visits all nodes in order.
  void for_each(absl::FunctionRef<void(uint32_t node)> visit) const;
  void clear();

 private:
  static constexpr uint32_t kNone = UINT32_MAX;
  struct Node {
    std::string begin, end;
    WatchItems items;
    uint64_t priority = 0;
    uint32_t left = kNone, right = kNone;
    uint32_t furthest = kNone;  // the node with the greatest end among this node and those below it
  };

  bool ends_after(uint32_t node, std::string_view key) const;
  bool ends_later(uint32_t a, uint32_t b) const;
  int compare(std::string_view begin, std::string_view end, uint32_t node) const;
  uint32_t find(std::string_view begin, std::string_view end) const;
  void update(uint32_t node);
  // Splits a tree into the nodes before (begin, end) and the rest.
  void split(uint32_t root, std::string_view begin, std::string_view end, uint32_t& less, uint32_t& rest);
  uint32_t merge(uint32_t a, uint32_t b);
  uint32_t insert_node(uint32_t root, uint32_t node);
  uint32_t erase_node(uint32_t root, uint32_t node);

  std::vector<Node> nodes_;
  std::vector<uint32_t> free_;
  uint32_t root_ = kNone;
  uint64_t made_ = 0;
};

class WatchMatcher {
 public:
  using Item = uint32_t;
  struct Place {
    uint32_t group = 0;  // identifies the watched key or range
    uint32_t index = 0;  // in the group's items
  };
  // The result of remove(). If `any` is true, `item` has filled the gap, and the caller must update its stored Place.
  struct Moved {
    bool any = false;
    Item item = 0;
    Place place;  // its new place
  };

  WatchMatcher();
  WatchMatcher(const WatchMatcher&) = delete;
  WatchMatcher& operator=(const WatchMatcher&) = delete;
  ~WatchMatcher();

  // Adds a watcher. `end` is as in RangeOptions: empty for a single key, a single zero byte for all keys >= key,
  // otherwise [key, end) with key < end. An item must be added only once.
  Place add(std::string_view key, std::string_view end, Item item);
  Moved remove(Place place);

  // Calls `visit` with arrays of the items that watch `key`, each item once: single keys first, then ranges ordered by
  // their start. Stops when `visit` returns false. `visit` must not change the matcher.
  void match(std::string_view key, absl::FunctionRef<bool(const Item*, size_t)> visit) const;

  // Calls `visit` for each item with its range. `visit` must not change the matcher.
  void for_each(absl::FunctionRef<void(std::string_view key, std::string_view end, Item)> visit) const;
  // Returns the range that the item at `place` watches.
  struct Range {
    std::string_view key, end;
  };
  Range range_at(Place place) const;

  size_t size() const { return size_; }
  void clear();

 private:
  // Set in Place::group if the place belongs to a range.
  static constexpr uint32_t kRangeBit = 1u << 31;

  struct KeyGroup {
    char* key = nullptr;  // its size, then its bytes; null: the group is free
    WatchItems items;
    std::string_view view() const;
  };
  struct KeyHash {
    using is_transparent = void;
    const std::deque<KeyGroup>* groups;
    size_t operator()(std::string_view key) const;
    size_t operator()(uint32_t group) const { return (*this)((*groups)[group].view()); }
  };
  struct KeyEqual {
    using is_transparent = void;
    const std::deque<KeyGroup>* groups;
    std::string_view view(std::string_view key) const { return key; }
    std::string_view view(uint32_t group) const { return (*groups)[group].view(); }
    template <class A, class B>
    bool operator()(const A& a, const B& b) const {
      return view(a) == view(b);
    }
  };

  uint32_t group_of(std::string_view key);

  std::deque<KeyGroup> keys_;  // a deque, because a vector that doubles would waste up to half its memory
  std::vector<uint32_t> free_keys_;
  absl::flat_hash_set<uint32_t, KeyHash, KeyEqual> by_key_;
  WatchRanges ranges_;
  size_t size_ = 0;
};

}  // namespace holdfast::watch
