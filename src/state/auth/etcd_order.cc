#include "auth/etcd_order.h"

#include <algorithm>
#include <bit>
#include <span>
#include <utility>

namespace holdfast::auth {

// --- Pattern-defeating quicksort (Peters, 2021) with Go's parameters, for fewer than kLongList elements ---

namespace {

using PermissionSpan = std::span<Permission>;

// Go sorts short lists by insertion, and also long ones that are almost sorted. That keeps the order of equal keys.
constexpr size_t kShortList = 12;
constexpr size_t kLongList = 50;

bool by_key(const Permission& a, const Permission& b) { return a.key < b.key; }

// The standard library's heap functions may order equal keys differently.
void heap_sort(PermissionSpan list) {
  const auto sink = [list](size_t parent, size_t size) {
    for (size_t child = 2 * parent + 1; child < size; parent = child, child = 2 * parent + 1) {
      if (child + 1 < size && by_key(list[child], list[child + 1])) ++child;
      if (!by_key(list[parent], list[child])) return;
      std::swap(list[parent], list[child]);
    }
  };
  for (size_t parent = list.size() / 2; parent-- > 0;) sink(parent, list.size());
  for (size_t size = list.size(); --size > 0;) {
    std::swap(list[0], list[size]);
    sink(0, size);
  }
}

// Exchanges the three elements in the middle with others, chosen by xorshift64.
void scatter(PermissionSpan list) {
  uint64_t bits = list.size();
  for (Permission& element : list.subspan(list.size() / 4 * 2 - 1, 3)) {
    bits ^= bits << 13;
    bits ^= bits >> 7;
    bits ^= bits << 17;
    std::swap(element, list[bits % std::bit_ceil(list.size() + 1) % list.size()]);
  }
}

Permission& median_of_quartiles(PermissionSpan list) {
  const size_t quarter = list.size() / 4;
  std::array<size_t, 3> places = {quarter, 2 * quarter, 3 * quarter};
  std::stable_sort(places.begin(), places.end(), [list](size_t a, size_t b) { return by_key(list[a], list[b]); });
  return list[places[1]];
}

// Hoare's partition. Returns the size of the left part.
template <class Predicate>
size_t split(PermissionSpan list, Predicate is_left) {
  for (size_t left = 0, right = list.size();; std::swap(list[left++], list[--right])) {
    while (left < right && is_left(list[left])) ++left;
    while (left < right && !is_left(list[right - 1])) --right;
    if (left == right) return left;
  }
}

// How the partition went that produced a list.
enum class Partition : uint8_t { unchanged, balanced, unbalanced };

// `before` is the element in front of the list, or null. After `bad_partitions_left` unbalanced partitions, heapsort
// takes over.
void quicksort(PermissionSpan list, const Permission* before, int bad_partitions_left, Partition last) {
  if (list.size() <= kShortList) return std::stable_sort(list.begin(), list.end(), by_key);
  if (bad_partitions_left == 0) return heap_sort(list);
  if (last == Partition::unchanged && std::is_sorted(list.begin(), list.end(), by_key)) return;
  if (last == Partition::unbalanced) {
    scatter(list);
    --bad_partitions_left;
  }
  std::swap(list[0], median_of_quartiles(list));
  const PermissionSpan rest = list.subspan(1);
  if (before != nullptr && before->key == list[0].key) {
    const size_t equal = split(rest, [&](const Permission& p) { return p.key == before->key; });
    return quicksort(rest.subspan(equal), before, bad_partitions_left, last);
  }
  const auto is_lower = [&](const Permission& p) { return by_key(p, list[0]); };
  Partition now = std::is_partitioned(rest.begin(), rest.end(), is_lower) ? Partition::unchanged : Partition::balanced;
  const size_t lower = split(rest, is_lower);
  std::swap(list[0], list[lower]);
  if (std::min(lower, list.size() - lower) < list.size() / 8) now = Partition::unbalanced;
  // Only the longer part is told how this partition went.
  const bool left_is_longer = 2 * lower >= list.size();
  quicksort(list.first(lower), before, bad_partitions_left, left_is_longer ? now : Partition::unchanged);
  quicksort(list.subspan(lower + 1), &list[lower], bad_partitions_left, left_is_longer ? Partition::unchanged : now);
}

}  // namespace

void insert_like_go(std::vector<Permission>& permissions, Permission added) {
  const size_t size = permissions.size() + 1;
  if (size >= kLongList) {
    const auto place = std::upper_bound(permissions.begin(), permissions.end(), added, by_key);
    permissions.insert(place, std::move(added));
    return;
  }
  permissions.push_back(std::move(added));
  quicksort(permissions, nullptr, static_cast<int>(std::bit_width(size)), Partition::unchanged);
}

// --- IntervalTree ---

namespace {

// Compares bounds of ranges. An empty one is above all keys.
bool is_below(std::string_view a, std::string_view b) { return !a.empty() && (b.empty() || a < b); }

}  // namespace

IntervalTree::IntervalTree(const std::vector<KeyRange>& ranges) : nodes_(ranges.size() + 1) {
  for (Link added = 1; added < nodes_.size(); ++added) {
    nodes_[added] = {.range = ranges[added - 1], .highest_end = ranges[added - 1].end, .red = true};
    insert(root_, added);
    nodes_[root_].red = false;
  }
  if (root_ != 0) set_highest_end(root_);
}

void IntervalTree::insert(Link& top, Link added) {
  if (top == 0) {
    top = added;
    return;
  }
  Node& node = nodes_[top];
  const auto [begin, end] = nodes_[added].range;
  const int side =
      (begin == node.range.begin ? is_below(end, node.range.end) : is_below(begin, node.range.begin)) ? 0 : 1;
  insert(node.child[side], added);

  // Repairs a red child that has a red child.
  Node& child = nodes_[node.child[side]];
  Node& sibling = nodes_[node.child[1 - side]];
  const bool inner_is_red = nodes_[child.child[1 - side]].red;
  if (!child.red || !(inner_is_red || nodes_[child.child[side]].red)) return;
  node.red = true;
  if (sibling.red) {
    child.red = sibling.red = false;
    return;
  }
  if (inner_is_red) lift(node.child[side], 1 - side);
  lift(top, side);
  nodes_[top].red = false;
}

// Rotates a subtree so that the child on that side becomes its top.
void IntervalTree::lift(Link& top, int side) {
  const Link lifted = nodes_[top].child[side];
  nodes_[top].child[side] = std::exchange(nodes_[lifted].child[1 - side], top);
  top = lifted;
}

std::string_view IntervalTree::set_highest_end(Link top) {
  Node& node = nodes_[top];
  for (const Link child : node.child)
    if (child != 0) node.highest_end = std::max(node.highest_end, set_highest_end(child), is_below);
  return node.highest_end;
}

bool IntervalTree::finds(Link top, std::string_view key, std::string_view end) const {
  const Node& node = nodes_[top];
  if (top == 0 || !is_below(key, node.highest_end)) return false;
  if (is_below(key, node.range.begin)) return finds(node.child[0], key, end);
  if (is_below(key, node.range.end)) return true;
  return is_below(node.range.begin, end) && (finds(node.child[0], key, end) || finds(node.child[1], key, end));
}

}  // namespace holdfast::auth
