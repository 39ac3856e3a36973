// KeyTree maps keys to their revisions, in key order. It is a B+tree of KeyVersions. No I/O; not thread-safe.
//
// With ten million keys, most of the time is spent on cache misses, and a plain tree follows a pointer for every key
// that it compares. This tree avoids most of them: a node knows how many leading bytes all its keys share, and stores
// the next four bytes of each key (its "head") next to the pointers. A search then mostly stays inside the nodes and
// follows only the last pointer.
//
// Each node also has a Summary of all keys below it, so entries may only be changed through update() and update_from().
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "mvcc/key_versions.h"

namespace holdfast::mvcc {

class KeyTree {
 public:
  KeyTree();
  ~KeyTree();
  KeyTree(const KeyTree&) = delete;
  KeyTree& operator=(const KeyTree&) = delete;

  size_t size() const { return size_; }
  // An estimate for the entries and nodes. Any thread, even during a change.
  size_t memory_bytes() const { return memory_bytes_.load(std::memory_order_relaxed); }
  // Returns nullptr if the key isn't there. Entries don't move until they are erased.
  const KeyVersions* find(std::string_view key) const;
  // Loads the memory that a lookup of these keys needs into the cache, for all keys at the same time. This is faster
  // than waiting for one key's memory after the other. Changes nothing.
  static constexpr size_t kPrefetchMax = 32;
  void prefetch(const std::string_view* keys, size_t count) const;  // count <= kPrefetchMax
  // Calls `change` with the entry, which is created without revisions if there is none. `expected` affects only the
  // speed.
  enum class Expected : uint8_t { there, absent };
  void update(std::string_view key, absl::FunctionRef<void(KeyVersions&)> change, Expected expected = Expected::there);
  void erase(std::string_view key);

  struct Summary {
    Usage usage;
    // These two are upper bounds.
    int64_t revisions_max = 0;  // of one key
    int64_t newest = 0;         // main revision

    void add(const Summary& more) {
      usage += more.usage;
      revisions_max = std::max(revisions_max, more.revisions_max);
      newest = std::max(newest, more.newest);
    }
  };
  // Returns false to skip a subtree. `is_inside`: all its keys are in the range of the traversal.
  using Filter = absl::FunctionRef<bool(const Summary&, bool is_inside)>;
  static bool everything(const Summary&, bool) { return true; }
  using Visitor = absl::FunctionRef<bool(const KeyVersions&)>;
  enum class Order : uint8_t { ascending, descending };
  // Visits the keys in [from, end), except for those in skipped subtrees, until `visit` returns false. An empty `end`
  // means no upper bound.
  void visit(std::string_view from, std::string_view end, Filter enters, Visitor visit,
             Order order = Order::ascending) const;
  // Like visit(), but `change` may change the entries.
  void update_from(std::string_view from, Filter enters, absl::FunctionRef<bool(KeyVersions&)> change);
  // Returns the total Usage of the keys in [from, end), in logarithmic time. An empty `end` means no upper bound.
  Usage usage(std::string_view from, std::string_view end) const;

  // For tests: aborts the process if the tree's invariants don't hold.
  void check() const;

 private:
  static constexpr size_t kFanout = 64;

  struct Node;
  struct Leaf;
  struct Inner;
  struct Split {
    std::string separator;  // all keys of `right` are >= the separator, all keys on its left are smaller
    Node* right = nullptr;
  };

  struct Place {
    Leaf* leaf;
    KeyVersions* entry;
  };

  static void destroy(Node* node);
  static void recount(Node& node);
  struct Traversal;
  static bool traverse(Node& node, std::string_view from, std::string_view end, const Traversal& traversal);
  void account(size_t bytes_before, size_t bytes_after);
  Place find_or_insert(std::string_view key, Expected expected);
  Leaf* likely_leaf_for(std::string_view key) const;
  Leaf* leaf_for(std::string_view key) const;
  static KeyVersions* find_in(Leaf& leaf, std::string_view key);
  Place insert_below(Node* node, std::string_view key, Split& split);
  Place insert_into_leaf(Leaf& leaf, std::string_view key, Split& split);
  void insert_into_inner(Inner& inner, size_t child, Split& below, Split& split);
  bool erase_below(Node* node, std::string_view key);
  static void remove_child(Inner& inner, size_t child);
  static void merge_leaves(Inner& inner, size_t left);
  void check_below(const Node* node, std::string_view low, std::string_view high, size_t depth, size_t& leaf_depth,
                   size_t& count) const;

  Node* root_;
  size_t size_ = 0;
  std::atomic<size_t> memory_bytes_ = 0;
};

}  // namespace holdfast::mvcc
