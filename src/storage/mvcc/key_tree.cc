#include "mvcc/key_tree.h"

#include <algorithm>
#include <bit>
#include <cstring>
#include <span>
#include <utility>

#include "base/check.h"

namespace holdfast::mvcc {
namespace {

// Entries are scattered in memory, so a scan loads them before they are needed.
constexpr size_t kAhead = 12;
// 32 bytes for a key's share of a half-full leaf and the allocator's rounding. The rest makes the estimate cover the
// memory that deleting the key takes: a tombstone, an event, and a record with another copy of the key.
size_t overhead_bytes(std::string_view key) { return 96 + key.size(); }

size_t common_prefix(std::string_view a, std::string_view b) {
  const size_t limit = std::min(a.size(), b.size());
  size_t n = 0;
  while (n < limit && a[n] == b[n]) ++n;
  return n;
}

// Returns the four bytes after the first `skip` as a number, so that comparing the numbers compares the bytes. Missing
// bytes are zero, so keys with equal heads may differ.
uint32_t head_of(std::string_view key, size_t skip) {
  if (key.size() >= skip + 4) {
    uint32_t head;
    std::memcpy(&head, key.data() + skip, 4);
    return std::byteswap(head);
  }
  uint32_t head = 0;
  for (size_t i = 0; i < 4; ++i) head = head << 8 | (skip + i < key.size() ? static_cast<uint8_t>(key[skip + i]) : 0);
  return head;
}

// Returns the shortest string that is above `low` and not above `high`.
std::string_view shortest_separator(std::string_view low, std::string_view high) {
  return high.substr(0, common_prefix(low, high) + 1);
}

// Like std::lower_bound, but without branches. The CPU can't predict the direction of a search, and each wrong
// prediction costs as much as all comparisons together.
size_t first_not_below(const uint32_t* heads, size_t count, uint32_t head) {
  const uint32_t* base = heads;
  while (count > 1) {
    const size_t half = count / 2;
    base = base[half - 1] < head ? base + half : base;
    count -= half;
  }
  return static_cast<size_t>(base - heads) + (count == 1 && *base < head ? 1 : 0);
}

// A sorted array of keys with their heads. Keys is a class with `std::string_view operator[](size_t) const`.
template <size_t N, class Keys>
struct SortedRow {
  uint32_t (&heads)[N];
  uint32_t& skip;
  const Keys keys;

  // Returns the first position whose key isn't below `key`. `key` must share the first `skip` bytes with all keys.
  size_t search_heads(std::string_view key, size_t count) const {
    const uint32_t head = head_of(key, skip);
    size_t low = first_not_below(heads, count, head);
    if (low == count || heads[low] != head) return low;
    size_t high = low + 1;
    if (high < count && heads[high] == head) high = std::upper_bound(heads + high, heads + count, head) - heads;
    while (low < high) {
      const size_t middle = low + (high - low) / 2;
      if (keys[middle] < key) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low;
  }
  // Returns the key's likely position without following a pointer. It is right if no other key has the same head. count
  // > 0.
  size_t first_of_head(std::string_view key, size_t count) const {
    return std::min(first_not_below(heads, count, head_of(key, skip)), count - 1);
  }
  size_t lower_bound(std::string_view key, size_t count) const {
    if (count == 0) return 0;
    const std::string_view first = keys[0];
    const size_t shared = std::min<size_t>(key.size(), skip);
    const int order = shared == 0 ? 0 : std::memcmp(key.data(), first.data(), shared);
    if (order < 0 || (order == 0 && key.size() < skip)) return 0;
    if (order > 0) return count;
    return search_heads(key, count);
  }
  void recompute(size_t count) {
    skip = count == 0 ? 0 : static_cast<uint32_t>(common_prefix(keys[0], keys[count - 1]));
    for (size_t i = 0; i < count; ++i) heads[i] = head_of(keys[i], skip);
  }
  // Call this after keys[position] was inserted and the later heads were moved up.
  void added(size_t position, size_t count) {
    // A key between two others shares their common bytes.
    const bool at_an_end = position == 0 || position + 1 == count;
    if (at_an_end && (count == 1 || common_prefix(keys[0], keys[count - 1]) < skip)) {
      recompute(count);
    } else {
      heads[position] = head_of(keys[position], skip);
    }
  }
};

template <class T>
void open_gap(T* row, size_t position, size_t count) {
  std::move_backward(row + position, row + count, row + count + 1);
}
template <class T>
void close_gap(T* row, size_t position, size_t count) {
  std::move(row + position + 1, row + count, row + position);
}

KeyTree::Summary summary_of(const KeyVersions& entry) {
  const Usage usage = entry.usage();
  return {usage, usage.revisions, entry.newest().main};
}

}  // namespace

struct KeyTree::Node {
  uint16_t level;      // 0: a leaf
  uint16_t count = 0;  // number of keys
  uint32_t skip = 0;   // number of leading bytes that all keys share, at least
  uint32_t heads[kFanout];
  Node* parent = nullptr;
  Summary summary;

  explicit Node(uint16_t l) : level(l) {}
  // Loads the whole node into the cache. A binary search would wait for one cache line after the other.
  void prefetch() const {
    constexpr size_t kLineBytes = 64;
    for (size_t at = 0; at < sizeof(Node); at += kLineBytes)
      __builtin_prefetch(reinterpret_cast<const char*>(this) + at);
  }
};

struct KeyTree::Leaf : Node {
  KeyVersions* entries[kFanout];  // owned
  bool is_last = true;            // of the tree

  struct Keys {
    KeyVersions* const* entries;
    std::string_view operator[](size_t i) const { return entries[i]->key(); }
  };
  Leaf() : Node(0) {}
  SortedRow<kFanout, Keys> row() { return {heads, skip, {entries}}; }
};

// children[i + 1] holds the keys >= separators[i]. There is one child more than keys.
struct KeyTree::Inner : Node {
  std::string separators[kFanout];
  Node* children[kFanout + 1];

  struct Keys {
    const std::string* separators;
    std::string_view operator[](size_t i) const { return separators[i]; }
  };
  explicit Inner(uint16_t level) : Node(level) {}
  SortedRow<kFanout, Keys> row() { return {heads, skip, {separators}}; }
  size_t likely_child_for(std::string_view key) {
    if (key.size() < skip) return 0;
    const size_t i = row().search_heads(key, count);
    return i < count && heads[i] == head_of(key, skip) && separators[i] == key ? i + 1 : i;
  }
  size_t child_for(std::string_view key) {
    const size_t i = row().lower_bound(key, count);
    // Compare the heads first, because the separator is elsewhere in memory.
    return i < count && heads[i] == head_of(key, skip) && separators[i] == key ? i + 1 : i;
  }
};

KeyTree::KeyTree() : root_(new Leaf) {}
KeyTree::~KeyTree() { destroy(root_); }

void KeyTree::destroy(Node* node) {
  if (node->level == 0) {
    auto* leaf = static_cast<Leaf*>(node);
    for (size_t i = 0; i < leaf->count; ++i) KeyVersions::destroy(leaf->entries[i]);
    delete leaf;
    return;
  }
  auto* inner = static_cast<Inner*>(node);
  for (size_t i = 0; i <= inner->count; ++i) destroy(inner->children[i]);
  delete inner;
}

// Returns the leaf for a key that shares the common bytes of every node on its path; for other keys, any leaf. If the
// key is found in that leaf, the result is right in any case. This is faster than leaf_for(), which reads a separator
// from elsewhere in memory for each node.
KeyTree::Leaf* KeyTree::likely_leaf_for(std::string_view key) const {
  Node* node = root_;
  while (node->level > 0) {
    auto* inner = static_cast<Inner*>(node);
    node = inner->children[inner->likely_child_for(key)];
    node->prefetch();
  }
  return static_cast<Leaf*>(node);
}

KeyTree::Leaf* KeyTree::leaf_for(std::string_view key) const {
  Node* node = root_;
  while (node->level > 0) {
    auto* inner = static_cast<Inner*>(node);
    node = inner->children[inner->child_for(key)];
    node->prefetch();
  }
  return static_cast<Leaf*>(node);
}

const KeyVersions* KeyTree::find(std::string_view key) const {
  KeyVersions* entry = find_in(*likely_leaf_for(key), key);
  return entry != nullptr ? entry : find_in(*leaf_for(key), key);
}

KeyVersions* KeyTree::find_in(Leaf& leaf, std::string_view key) {
  if (key.size() < leaf.skip) return nullptr;
  // The comparison at the end also rejects keys that don't share the common bytes.
  const size_t i = leaf.row().search_heads(key, leaf.count);
  if (i == leaf.count || leaf.entries[i]->key() != key) return nullptr;
  return leaf.entries[i];
}

void KeyTree::prefetch(const std::string_view* keys, size_t count) const {
  CHECK(count <= kPrefetchMax);
  Node* at[kPrefetchMax];
  size_t place[kPrefetchMax];
  std::fill_n(at, count, root_);
  for (uint16_t level = root_->level; level > 0; --level) {
    for (size_t i = 0; i < count; ++i) {
      auto* inner = static_cast<Inner*>(at[i]);
      place[i] = inner->likely_child_for(keys[i]);
      __builtin_prefetch(&inner->children[place[i]]);
    }
    for (size_t i = 0; i < count; ++i) {
      at[i] = static_cast<Inner*>(at[i])->children[place[i]];
      at[i]->prefetch();
    }
  }
  for (size_t i = 0; i < count; ++i) {
    auto* leaf = static_cast<Leaf*>(at[i]);
    place[i] =
        leaf->count == 0 || keys[i].size() < leaf->skip ? kFanout : leaf->row().first_of_head(keys[i], leaf->count);
    __builtin_prefetch(&leaf->entries[place[i]]);
  }
  for (size_t i = 0; i < count; ++i)
    if (place[i] != kFanout) static_cast<Leaf*>(at[i])->entries[place[i]]->prefetch();
}

// Also makes the node the parent of its children.
void KeyTree::recount(Node& node) {
  node.summary = {};
  if (node.level == 0) {
    for (const KeyVersions* entry : std::span(static_cast<Leaf&>(node).entries, node.count))
      node.summary.add(summary_of(*entry));
    return;
  }
  for (Node* child : std::span(static_cast<Inner&>(node).children, node.count + 1)) {
    child->parent = &node;
    node.summary.add(child->summary);
  }
}

void KeyTree::account(size_t bytes_before, size_t bytes_after) {
  memory_bytes_.store(memory_bytes() + bytes_after - bytes_before, std::memory_order_relaxed);
}

void KeyTree::update(std::string_view key, absl::FunctionRef<void(KeyVersions&)> change, Expected expected) {
  const auto [leaf, entry] = find_or_insert(key, expected);
  const Usage before = entry->usage();
  const size_t bytes_before = entry->memory_bytes();
  change(*entry);
  account(bytes_before, entry->memory_bytes());
  Summary growth = summary_of(*entry);
  growth.usage = growth.usage - before;
  for (Node* node = leaf; node != nullptr; node = node->parent) node->summary.add(growth);
}

KeyTree::Place KeyTree::find_or_insert(std::string_view key, Expected expected) {
  if (expected == Expected::there) {
    Leaf* leaf = likely_leaf_for(key);
    if (KeyVersions* entry = find_in(*leaf, key)) return {leaf, entry};
  }
  Split split;
  const Place place = insert_below(root_, key, split);
  if (split.right != nullptr) {
    auto* root = new Inner(static_cast<uint16_t>(root_->level + 1));
    root->children[0] = root_;
    root->children[1] = split.right;
    root->separators[0] = std::move(split.separator);
    root->count = 1;
    root->row().recompute(1);
    recount(*root);
    root_ = root;
  }
  return place;
}

KeyTree::Place KeyTree::insert_below(Node* node, std::string_view key, Split& split) {
  if (node->level == 0) return insert_into_leaf(*static_cast<Leaf*>(node), key, split);
  auto& inner = *static_cast<Inner*>(node);
  const size_t child = inner.child_for(key);
  inner.children[child]->prefetch();
  Split below;
  const Place place = insert_below(inner.children[child], key, below);
  if (below.right != nullptr) insert_into_inner(inner, child, below, split);
  return place;
}

KeyTree::Place KeyTree::insert_into_leaf(Leaf& leaf, std::string_view key, Split& split) {
  size_t i = 0;
  bool is_place = false;
  if (key.size() >= leaf.skip && leaf.count > 0) {
    i = leaf.row().search_heads(key, leaf.count);
    // Compare the common bytes with a neighbour, which is in the cache by now.
    const std::string_view neighbour = leaf.entries[std::min<size_t>(i, leaf.count - 1)]->key();
    if (neighbour == key) return {&leaf, leaf.entries[i]};
    is_place = std::memcmp(neighbour.data(), key.data(), leaf.skip) == 0;
  }
  if (!is_place) i = leaf.row().lower_bound(key, leaf.count);
  Leaf* target = &leaf;
  KeyVersions* entry = KeyVersions::create(key).release();
  ++size_;
  account(0, overhead_bytes(key));
  if (leaf.count == kFanout) {
    auto* right = new Leaf;
    right->is_last = std::exchange(leaf.is_last, false);
    split.right = right;
    // If keys are inserted in ascending order, leave the old leaf full.
    const size_t middle = i == kFanout && right->is_last ? kFanout : kFanout / 2;
    right->count = static_cast<uint16_t>(kFanout - middle);
    std::copy(leaf.entries + middle, leaf.entries + kFanout, right->entries);
    leaf.count = static_cast<uint16_t>(middle);
    if (middle < kFanout) leaf.row().recompute(leaf.count);
    right->row().recompute(right->count);
    if (middle < kFanout) recount(leaf);
    recount(*right);
    if (i > middle || middle == kFanout) {
      target = right;
      i -= middle;
    }
  }
  open_gap(target->entries, i, target->count);
  open_gap(target->heads, i, target->count);
  target->entries[i] = entry;
  ++target->count;
  target->row().added(i, target->count);
  if (split.right != nullptr)
    split.separator =
        shortest_separator(leaf.entries[leaf.count - 1]->key(), static_cast<Leaf*>(split.right)->entries[0]->key());
  return {target, entry};
}

void KeyTree::insert_into_inner(Inner& inner, size_t child, Split& below, Split& split) {
  Inner* target = &inner;
  if (inner.count == kFanout) {
    auto* right = new Inner(inner.level);
    const size_t middle = child == kFanout ? kFanout - 1 : kFanout / 2;  // as with leaves
    split.right = right;
    split.separator = std::move(inner.separators[middle]);
    right->count = static_cast<uint16_t>(kFanout - middle - 1);
    std::move(inner.separators + middle + 1, inner.separators + kFanout, right->separators);
    std::copy(inner.children + middle + 1, inner.children + kFanout + 1, right->children);
    inner.count = static_cast<uint16_t>(middle);
    inner.row().recompute(inner.count);
    right->row().recompute(right->count);
    if (child > middle) {
      target = right;
      child -= middle + 1;
    }
  }
  open_gap(target->separators, child, target->count);
  open_gap(target->heads, child, target->count);
  open_gap(target->children, child + 1, target->count + 1);
  target->separators[child] = std::move(below.separator);
  target->children[child + 1] = below.right;
  ++target->count;
  target->row().added(child, target->count);
  below.right->parent = target;
  if (split.right == nullptr) return;
  recount(inner);
  recount(*split.right);
}

void KeyTree::erase(std::string_view key) {
  if (erase_below(root_, key)) {
    // An inner root without separators is replaced by its only child. A root leaf may be empty.
    while (root_->level > 0 && root_->count == 0) {
      auto* inner = static_cast<Inner*>(root_);
      root_ = inner->children[0];
      root_->parent = nullptr;
      delete inner;
    }
  }
}

// Returns true if `node` has become so small that the parent should try to merge it.
bool KeyTree::erase_below(Node* node, std::string_view key) {
  constexpr size_t kThin = kFanout / 4;
  if (node->level == 0) {
    auto* leaf = static_cast<Leaf*>(node);
    const size_t i = leaf->row().lower_bound(key, leaf->count);
    if (i == leaf->count || leaf->entries[i]->key() != key) return false;
    for (Node* above = leaf; above != nullptr; above = above->parent)
      above->summary.usage = above->summary.usage - leaf->entries[i]->usage();
    account(overhead_bytes(leaf->entries[i]->key()) + leaf->entries[i]->memory_bytes(), 0);
    KeyVersions::destroy(leaf->entries[i]);
    close_gap(leaf->entries, i, leaf->count);
    close_gap(leaf->heads, i, leaf->count);
    --leaf->count;
    --size_;
    return leaf->count < kThin;
  }
  auto& inner = *static_cast<Inner*>(node);
  const size_t child = inner.child_for(key);
  if (!erase_below(inner.children[child], key)) return false;
  if (inner.level == 1 && inner.count > 0) {
    const size_t left = child == inner.count ? child - 1 : child;
    const size_t a = inner.children[left]->count;
    const size_t b = inner.children[left + 1]->count;
    if (a == 0 || b == 0 || a + b <= kFanout * 3 / 4) merge_leaves(inner, left);
  } else if (inner.level > 1 && inner.children[child]->count == 0) {
    // The child has only one child left. Merge it with its neighbour if there is space.
    const size_t left = child == inner.count ? child - 1 : child;
    auto* a = static_cast<Inner*>(inner.children[left]);
    auto* b = static_cast<Inner*>(inner.children[left + 1]);
    if (inner.count > 0 && size_t{a->count} + b->count + 1 <= kFanout) {
      a->separators[a->count] = std::move(inner.separators[left]);
      std::move(b->separators, b->separators + b->count, a->separators + a->count + 1);
      std::copy(b->children, b->children + b->count + 1, a->children + a->count + 1);
      a->count = static_cast<uint16_t>(a->count + b->count + 1);
      recount(*a);
      a->row().recompute(a->count);
      remove_child(inner, left);
      delete b;
    }
  }
  return inner.count == 0;
}

// Removes separator `child` and the child to its right from `inner`.
void KeyTree::remove_child(Inner& inner, size_t child) {
  close_gap(inner.separators, child, inner.count);
  close_gap(inner.heads, child, inner.count);
  close_gap(inner.children, child + 1, inner.count + 1);
  inner.separators[--inner.count] = std::string();
}

void KeyTree::merge_leaves(Inner& inner, size_t left) {
  auto* a = static_cast<Leaf*>(inner.children[left]);
  auto* b = static_cast<Leaf*>(inner.children[left + 1]);
  std::copy(b->entries, b->entries + b->count, a->entries + a->count);
  a->count = static_cast<uint16_t>(a->count + b->count);
  a->is_last = b->is_last;
  a->summary.add(b->summary);
  a->row().recompute(a->count);
  remove_child(inner, left);
  delete b;
}

struct KeyTree::Traversal {
  Filter enters;
  absl::FunctionRef<bool(KeyVersions&)> visit;
  Order order = Order::ascending;
  bool recounts = false;

  // Returns the position that comes `n`th in [first, end).
  size_t nth(size_t n, size_t first, size_t end) const { return order == Order::ascending ? first + n : end - 1 - n; }
};

// A bound is empty if it lies outside of the node. Returns false if the visitor has ended the traversal.
bool KeyTree::traverse(Node& node, std::string_view from, std::string_view end, const Traversal& traversal) {
  if (!traversal.enters(node.summary, from.empty() && end.empty())) return true;
  bool continues = true;
  if (node.level > 0) {
    auto& inner = static_cast<Inner&>(node);
    const size_t first = from.empty() ? 0 : inner.child_for(from),
                 last = end.empty() ? inner.count : inner.child_for(end);
    for (size_t n = 0; continues && first + n <= last; ++n) {
      const size_t i = traversal.nth(n, first, last + 1);
      continues = traverse(*inner.children[i], i == first ? from : "", i == last ? end : "", traversal);
    }
  } else {
    auto& leaf = static_cast<Leaf&>(node);
    const size_t first = from.empty() ? 0 : leaf.row().lower_bound(from, leaf.count);
    const size_t behind = end.empty() ? leaf.count : leaf.row().lower_bound(end, leaf.count);
    for (size_t n = 0, loaded = 0; continues && first + n < behind; ++n) {
      for (; loaded <= n + kAhead && first + loaded < behind; ++loaded)
        leaf.entries[traversal.nth(loaded, first, behind)]->prefetch();
      continues = traversal.visit(*leaf.entries[traversal.nth(n, first, behind)]);
    }
  }
  if (traversal.recounts) recount(node);
  return continues;
}

void KeyTree::visit(std::string_view from, std::string_view end, Filter enters, Visitor visit, Order order) const {
  traverse(*root_, from, end, {enters, visit, order});
}

void KeyTree::update_from(std::string_view from, Filter enters, absl::FunctionRef<bool(KeyVersions&)> change) {
  const auto visit = [&](KeyVersions& entry) {
    const size_t bytes_before = entry.memory_bytes();
    const bool continues = change(entry);
    account(bytes_before, entry.memory_bytes());
    return continues;
  };
  traverse(*root_, from, {}, {.enters = enters, .visit = visit, .recounts = true});
}

Usage KeyTree::usage(std::string_view from, std::string_view end) const {
  Usage sum;
  const auto enters = [&](const Summary& subtree, bool is_inside) {
    if (is_inside) sum += subtree.usage;
    return !is_inside;
  };
  visit(from, end, enters, [&](const KeyVersions& entry) {
    sum += entry.usage();
    return true;
  });
  return sum;
}

void KeyTree::check() const {
  size_t leaf_depth = 0;
  size_t count = 0;
  check_below(root_, {}, {}, 1, leaf_depth, count);
  CHECK(count == size_);
  size_t bytes = 0;
  visit({}, {}, everything, [&](const KeyVersions& entry) {
    bytes += overhead_bytes(entry.key()) + entry.memory_bytes();
    return true;
  });
  CHECK(bytes == memory_bytes());
}

void KeyTree::check_below(const Node* node, std::string_view low, std::string_view high, size_t depth,
                          size_t& leaf_depth, size_t& count) const {
  const auto check_summary = [&](const Summary& exact) {
    const Summary& stored = node->summary;
    CHECK(exact.usage == stored.usage && exact.revisions_max <= stored.revisions_max && exact.newest <= stored.newest);
  };
  auto check_row = [&](auto row) {
    for (size_t i = 0; i < node->count; ++i) {
      const std::string_view key = row.keys[i];
      CHECK(key >= low && (high.empty() || key < high));
      CHECK(i == 0 || row.keys[i - 1] < key);
      CHECK(key.substr(0, node->skip) == row.keys[0].substr(0, node->skip));
      CHECK(node->heads[i] == head_of(key, node->skip));
    }
  };
  if (node->level == 0) {
    auto* leaf = const_cast<Leaf*>(static_cast<const Leaf*>(node));
    CHECK(leaf_depth == 0 || leaf_depth == depth);
    leaf_depth = depth;
    count += leaf->count;
    Leaf copy = *leaf;
    recount(copy);
    check_summary(copy.summary);
    return check_row(leaf->row());
  }
  auto* inner = const_cast<Inner*>(static_cast<const Inner*>(node));
  check_row(inner->row());
  Summary sum;
  for (const Node* child : std::span(inner->children, inner->count + 1)) {
    CHECK(child->parent == inner);
    sum.add(child->summary);
  }
  check_summary(sum);
  for (size_t i = 0; i <= inner->count; ++i) {
    check_below(inner->children[i], i == 0 ? low : std::string_view(inner->separators[i - 1]),
                i == inner->count ? high : std::string_view(inner->separators[i]), depth + 1, leaf_depth, count);
  }
}

}  // namespace holdfast::mvcc
