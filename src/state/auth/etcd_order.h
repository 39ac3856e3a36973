// These algorithms reproduce two etcd permission behaviours that depend on the internal order of its data structures.
// All members of a mixed cluster must reach the same result, or their data diverges (docs/decisions/0063).
// insert_like_go() orders permissions as Go's sort does, and IntervalTree checks permissions for requests whose range
// ends at or below its key.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>
#include <vector>

#include "auth/auth_store.h"

namespace holdfast::auth {

// Adds a permission to a list that is sorted by key. Permissions with equal keys get the order that Go's sort.Sort
// (since Go 1.19) gives them after an append. That order decides which of them a later grant replaces (AUT-15).
void insert_like_go(std::vector<Permission>& permissions, Permission added);

// IntervalTree checks permissions for requests whose range ends at or below its key (AUT-17). It is a red-black tree as
// in Cormen et al., "Introduction to Algorithms", so it has the shape of etcd's. Immutable; any thread.
class IntervalTree {
 public:
  // Inserts the ranges in this order. They point into strings that the caller keeps alive.
  explicit IntervalTree(const std::vector<KeyRange>& ranges);

  // Returns true if etcd's search would find a range that contains `key`, for a request with `end` <= `key`. That
  // search skips the subtrees of each node whose range lies between `end` and `key`. So it can miss a range, depending
  // on the shape of the tree.
  bool finds(std::string_view key, std::string_view end) const { return finds(root_, key, end); }

 private:
  using Link = uint32_t;  // index in nodes_; 0: no node
  struct Node {
    KeyRange range;
    std::string_view highest_end;  // in the subtree
    std::array<Link, 2> child{};
    bool red = false;
  };

  void insert(Link& top, Link added);
  void lift(Link& top, int side);
  std::string_view set_highest_end(Link top);
  bool finds(Link top, std::string_view key, std::string_view end) const;

  std::vector<Node> nodes_;
  Link root_ = 0;
};

}  // namespace holdfast::auth
