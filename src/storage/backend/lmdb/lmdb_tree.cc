#include "backend/lmdb/lmdb_tree.h"

#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>
#include <bit>
#include <utility>

#include "backend/compression.h"
#include "backend/corruption.h"
#include "base/errors.h"
#include "env/optional_calls.h"
#include "fmt/format.h"

namespace holdfast::backend::lmdb {

namespace {

// A page begins with its number (8 bytes), 2 unused bytes and its type (2). In a branch or a leaf, the end of the list
// of node offsets (2), the beginning of the nodes (2) and that list follow. In an overflow page, its length in pages
// (4).
constexpr size_t kTypeOffset = 10, kLowerOffset = 12, kUpperOffset = 14;
constexpr uint16_t kBranchPage = 1, kLeafPage = 2, kOverflowPage = 4;
// A node has the size of its value (4 bytes) and flags (2), or the number of its child (6). The size of its key (2),
// the key and the value follow. A big node has the number of an overflow page in place of its value.
constexpr size_t kNodeHeaderBytes = 8;
constexpr uint16_t kBigNode = 1, kDatabaseNode = 2;
constexpr uint16_t kDepthMax = 32;

struct Node {
  bool may_be_compressed;
  const char* header = nullptr;
  std::string_view key = {};  // without the original size
  size_t original_size = 0;

  uint64_t child() const { return load<uint64_t>(header) & 0xffff'ffff'ffff; }
  uint64_t value_bytes() const { return load<uint32_t>(header); }
  uint16_t flags() const { return load<uint16_t>(header + 4); }
  bool is_big() const { return flags() == kBigNode; }
  size_t bytes_before_data() const { return kNodeHeaderBytes + load<uint16_t>(header + 6); }
  // What follows the key in a leaf.
  std::string_view data() const { return {header + bytes_before_data(), is_big() ? sizeof(uint64_t) : value_bytes()}; }
};

// Returns the number of nodes, or -1 if the header isn't that of page `id` with this type.
ptrdiff_t node_count(std::string_view page, uint64_t id, bool is_leaf) {
  const size_t lower = load<uint16_t>(page.data() + kLowerOffset);
  if (load<uint64_t>(page) != id || lower < kPageHeaderBytes + (is_leaf ? 0 : 2) || lower > page.size() ||
      load<uint16_t>(page.data() + kTypeOffset) != (is_leaf ? kLeafPage : kBranchPage))
    return -1;
  return static_cast<ptrdiff_t>(lower - kPageHeaderBytes) / 2;
}

// Returns false if the node's key lies outside of the page.
[[gnu::always_inline]] inline bool read_node(std::string_view page, ptrdiff_t index, Node& node) {
  const size_t offset = load<uint16_t>(page.data() + kPageHeaderBytes + 2 * index);
  if (offset + kNodeHeaderBytes > page.size()) return false;
  node.header = page.data() + offset;
  node.key = {node.header + kNodeHeaderBytes, load<uint16_t>(node.header + 6)};
  if (offset + node.bytes_before_data() > page.size()) return false;
  if (node.may_be_compressed) node.original_size = take_original_size(node.key);
  return true;
}

bool has_data_inside(std::string_view page, const Node& node) {
  return node.data().size() <= static_cast<size_t>(page.data() + page.size() - node.data().data());
}

// Most keys are revisions: two big-endian numbers around a separator. Comparing those is faster than calling memcmp().
[[gnu::always_inline]] inline bool is_before(std::string_view a, std::string_view b) {
  if (a.size() < kRevisionKeyBytes || b.size() < kRevisionKeyBytes || a[8] != b[8]) return a < b;
  const size_t at = load<uint64_t>(a) != load<uint64_t>(b) ? 0 : 9;
  const uint64_t x = std::byteswap(load<uint64_t>(&a[at])), y = std::byteswap(load<uint64_t>(&b[at]));
  return x != y ? x < y : b.size() > kRevisionKeyBytes && a < b;
}

// In a branch, returns the child that may have `key`. In a leaf, returns the first node that isn't before it. Returns
// -1 for a corrupt node.
ptrdiff_t search(const Tree& tree, std::string_view page, ptrdiff_t count, bool is_leaf, std::string_view key) {
  ptrdiff_t low = is_leaf ? 0 : 1, high = count;  // the first node of a branch has no key
  while (low < high) {
    const ptrdiff_t middle = (low + high) >> 1;
    Node node{tree.has_compression};
    if (!read_node(page, middle, node)) return -1;
    if (is_leaf ? is_before(node.key, key) : !is_before(key, node.key))
      low = middle + 1;
    else
      high = middle;
  }
  return is_leaf ? low : low - 1;
}

bool lies_inside(const Pages& pages, uint64_t id, uint64_t bytes) {
  return id >= kMetaPages && id < pages.count && bytes <= (pages.count - id) * pages.page_bytes;
}

}  // namespace

Tree Tree::parse(const char* bytes) {
  return {.flags = load<uint16_t>(bytes + 4),
          .depth = load<uint16_t>(bytes + 6),
          .pages = load<uint64_t>(bytes + 8) + load<uint64_t>(bytes + 16) + load<uint64_t>(bytes + 24),
          .entries = load<uint64_t>(bytes + 32),
          .root = load<uint64_t>(bytes + 40)};
}

int Residency::system_page_shift() { return std::countr_zero(static_cast<unsigned>(getpagesize())); }

bool Residency::query(const char* map, uint64_t page) {
  if (!env::optional_calls().mincore) return true;
  const uint64_t group = page / kGroupPages;
  unsigned char states[kGroupPages];
  if (mincore(const_cast<char*>(map) + (group * kGroupPages << page_shift_), kGroupPages << page_shift_, states) != 0)
    return true;
  uint64_t known = group << kGroupPages;
  for (uint64_t i = 0; i < kGroupPages; ++i) known |= uint64_t{states[i] & 1u} << i;
  groups_[group % groups_.size()].store(known, std::memory_order_relaxed);
  return (states[page % kGroupPages] & 1) != 0;
}

void Residency::forget() {
  for (std::atomic<uint64_t>& group : groups_) group.store(0, std::memory_order_relaxed);
}

void Residency::load_pages(std::string_view bytes) {
  const uintptr_t offset = reinterpret_cast<uintptr_t>(bytes.data()) % static_cast<uintptr_t>(getpagesize());
  madvise(const_cast<char*>(bytes.data()) - offset, bytes.size() + offset, MADV_WILLNEED);
}

absl::Status corrupt_page(uint64_t page, std::string_view what) {
  return corruption_error(fmt::format("page {} {}", page, what));
}

absl::StatusOr<std::string_view> Pages::read(uint64_t id, uint64_t bytes, std::string& buffer) const {
  bytes = std::max(bytes, page_bytes);
  if (!lies_inside(*this, id, bytes)) return corrupt_page(id, "lies outside of the file");
  if (map != nullptr) return std::string_view(map + id * page_bytes, bytes);
  buffer.resize(bytes);
  const absl::StatusOr<size_t> got = file->read_at(id * page_bytes, buffer.data(), buffer.size());
  if (absl::IsDataLoss(got.status())) return corrupt_page(id, fmt::format("can't be read: {}", message(got.status())));
  if (!got.ok()) return got.status();
  if (*got != bytes) return corrupt_page(id, "is missing");
  return std::string_view(buffer);
}

Found find_record(const Pages& pages, const Tree& tree, std::string_view key, Residency* residency,
                  std::string_view& value, std::string* buffer, LastLeaf* last) {
  const bool is_near = last != nullptr && !is_before(key, last->low) && is_before(key, last->high);
  LastLeaf leaf;
  uint64_t id = is_near ? last->page : tree.root;
  for (size_t levels = is_near ? 1 : tree.depth; levels > 0; --levels) {
    if (id >= pages.count) return Found::corrupted;
    const std::string_view page(pages.map + id * pages.page_bytes, pages.page_bytes);
    if (residency != nullptr && !residency->check(pages.map, page)) return Found::not_in_memory;
    const bool is_leaf = levels == 1;
    const ptrdiff_t count = node_count(page, id, is_leaf);
    const ptrdiff_t at = count < 0 ? -1 : search(tree, page, count, is_leaf, key);
    if (at < 0) return Found::corrupted;
    if (at == count) return Found::absent;
    Node node{tree.has_compression};
    if (!read_node(page, at, node)) return Found::corrupted;
    if (!is_leaf) {
      leaf.page = id = node.child();
      if (at > 0) leaf.low = node.key;
      if (at + 1 < count && read_node(page, at + 1, node)) leaf.high = node.key;
      continue;
    }
    if (node.key != key) return Found::absent;
    if (last != nullptr && !is_near) *last = leaf;
    if (!has_data_inside(page, node)) return Found::corrupted;
    value = node.data();
    if (node.is_big()) {
      id = load<uint64_t>(value);
      if (!lies_inside(pages, id, kPageHeaderBytes + node.value_bytes()) || node.value_bytes() == 0)
        return Found::corrupted;
      value = {pages.map + id * pages.page_bytes + kPageHeaderBytes, node.value_bytes()};
      if (residency != nullptr && !residency->check(pages.map, value)) return Found::not_in_memory;
    }
    if (buffer != nullptr) value = decompress_record(value, node.original_size, *buffer);
    return Found::yes;
  }
  return Found::absent;
}

void visit_leaf_nodes(const Pages& pages, std::string_view page, uint64_t id,
                      absl::FunctionRef<bool(std::string_view key)> is_wanted,
                      absl::FunctionRef<void(std::string_view key, std::string_view stored)> visit) {
  std::string buffer, decompressed;
  for (ptrdiff_t i = node_count(page, id, /*is_leaf=*/true) - 1; i >= 0; --i) {
    Node node{.may_be_compressed = true};
    if (!read_node(page, i, node) || !has_data_inside(page, node) || !is_wanted(node.key)) continue;
    if (!node.is_big()) {
      visit(node.key, decompress_record(node.data(), node.original_size, decompressed));
      continue;
    }
    const uint64_t first = load<uint64_t>(node.data()), bytes = kPageHeaderBytes + node.value_bytes();
    const auto header = pages.read(first, 0, buffer);
    if (!header.ok() || overflow_pages(*header) * pages.page_bytes < bytes) continue;  // the size may be corrupt
    if (const auto run = pages.read(first, bytes, buffer); run.ok())
      visit(node.key,
            decompress_record(run->substr(kPageHeaderBytes, node.value_bytes()), node.original_size, decompressed));
  }
}

uint64_t overflow_pages(std::string_view page) {
  return load<uint16_t>(page.data() + kTypeOffset) == kOverflowPage ? load<uint32_t>(page.data() + kLowerOffset) : 0;
}

TreeCursor::TreeCursor(const Pages& pages, const Tree& tree, Keys keys) : pages_(pages), tree_(tree), keys_(keys) {
  frames_.reserve(std::min(tree.depth, kDepthMax));
}

absl::Status TreeCursor::check_not_free(uint64_t page) const {
  return free_pages != nullptr && (*free_pages)[page] ? corrupt_page(page, "is both used and free") : absl::OkStatus();
}

// Reads and checks the page that `frame` names.
absl::Status TreeCursor::read_frame(size_t level, Frame& frame) const {
  const auto corrupted = [&](std::string_view what) { return corrupt_page(frame.page, what); };
  if (tree_.depth == 0 || tree_.depth > kDepthMax) return corrupted("is the root of a tree with an impossible depth");
  const absl::StatusOr<std::string_view> page = pages_.read(frame.page, 0, frame.buffer);
  if (!page.ok()) return page.status();
  RETURN_IF_ERROR(check_not_free(frame.page));
  frame.bytes = *page;
  const bool leaf = is_leaf(level);
  frame.count = node_count(*page, frame.page, leaf);
  const size_t lower = load<uint16_t>(page->data() + kLowerOffset), upper = load<uint16_t>(page->data() + kUpperOffset);
  // A lost write can leave a page that LMDB had emptied. It crashes on that, except in its free list.
  const ptrdiff_t count_min = keys_ == Keys::numbers ? 0 : (leaf ? 1 : 2);
  if (frame.count < count_min || lower % 2 != 0 || upper < lower) return corrupted("has a wrong header");
  const uint16_t flags_max = keys_ == Keys::names ? kDatabaseNode : kBigNode;
  const auto is_less = [this](std::string_view a, std::string_view b) {
    return keys_ == Keys::numbers ? load<uint64_t>(a) < load<uint64_t>(b) : is_before(a, b);
  };
  size_t filled = 0;
  std::string_view before;
  for (ptrdiff_t i = 0; i < frame.count; ++i) {
    Node node{tree_.has_compression};
    if (!read_node(*page, i, node) || node.header < page->data() + upper ||
        (leaf && (node.flags() > flags_max || !has_data_inside(*page, node))))
      return corrupted("has a malformed node");
    filled += (node.bytes_before_data() + (leaf ? node.data().size() : 0) + 1) & ~size_t{1};
    if (!leaf && i == 0) continue;
    if (node.key.empty() || (keys_ == Keys::numbers && node.key.size() != sizeof(uint64_t)) ||
        (before.empty() ? !frame.low.empty() && is_less(node.key, frame.low) : !is_less(before, node.key)))
      return corrupted("has keys out of order");
    before = node.key;
  }
  if (!frame.high.empty() && !before.empty() && !is_less(before, frame.high)) return corrupted("has keys out of order");
  return upper + filled == page->size() ? absl::OkStatus() : corrupted("has lost or overlapping nodes");
}

TreeCursor::Frame TreeCursor::child_of(const Frame& parent, ptrdiff_t index) const {
  Node node{tree_.has_compression}, next = node;
  read_node(parent.bytes, index, node);
  const bool has_next = index + 1 < parent.count && read_node(parent.bytes, index + 1, next);
  return {.page = node.child(), .low = index == 0 ? parent.low : node.key, .high = has_next ? next.key : parent.high};
}

absl::Status TreeCursor::enter(Frame frame) {
  // No walk visits more pages than the file has. This ends those on which many branches have the same child.
  if (++visited_ > pages_.count + kDepthMax) {
    frames_.clear();
    return corrupt_page(frame.page, "is part of a loop");
  }
  RETURN_IF_ERROR(read_frame(frames_.size(), frame));
  if (on_pages) on_pages(frame.page, 1);
  frames_.push_back(std::move(frame));
  return absl::OkStatus();
}

// Keeps the frames that are on the way.
absl::Status TreeCursor::descend_to(std::string_view key) {
  started_ = true;
  visited_ = 0;
  if (tree_.root == kNoPage) return absl::OkStatus();
  if (frames_.empty()) RETURN_IF_ERROR(enter({.page = tree_.root}));
  // Consecutive keys are mostly in the same leaf.
  const Frame& last = frames_.back();
  const bool is_inside = !is_before(key, last.low) && (last.high.empty() || is_before(key, last.high));
  for (size_t level = is_inside ? frames_.size() - 1 : 0;; ++level) {
    Frame& frame = frames_[level];
    frame.at = search(tree_, frame.bytes, frame.count, is_leaf(level), key);
    if (is_leaf(level)) return absl::OkStatus();
    Frame child = child_of(frame, frame.at);
    if (level + 1 < frames_.size() && frames_[level + 1].page == child.page &&
        frames_[level + 1].low.data() == child.low.data())
      continue;
    frames_.resize(level + 1);
    RETURN_IF_ERROR(enter(std::move(child)));
  }
}

absl::StatusOr<bool> TreeCursor::seek(std::string_view key) {
  RETURN_IF_ERROR(descend_to(key));
  const bool is_first_of_leaf = !frames_.empty() && frames_.back().at == 0 && !frames_.back().low.empty();
  absl::StatusOr<bool> found = settle(1);
  if (!is_first_of_leaf || !found.value_or(false) || key_ == key) return found;
  // A corrupt key in a branch may have led past the right leaf. The one before would then be out of its bounds.
  found = previous();
  return found.ok() ? next() : found;
}

absl::Status TreeCursor::check_for_write(std::string_view key) {
  RETURN_IF_ERROR(descend_to(key));
  if (frames_.empty()) return absl::OkStatus();
  // LMDB merges a page that has become too empty with one of its neighbours, and then perhaps with the next ones.
  constexpr ptrdiff_t kReach = 4;
  for (size_t level = 0; !is_leaf(level); ++level) {
    Frame& parent = frames_[level];
    const ptrdiff_t from = std::max<ptrdiff_t>(parent.at - kReach, 0),
                    to = std::min(parent.at + kReach + 1, parent.count);
    for (ptrdiff_t index = from; index < to; ++index) {
      if (index == parent.at || (index >= parent.checked_from && index < parent.checked_to)) continue;
      Frame neighbour = child_of(parent, index);
      RETURN_IF_ERROR(read_frame(level + 1, neighbour));
    }
    parent.checked_from = from;
    parent.checked_to = to;
  }
  // When it replaces or erases a large value, it frees as many pages as the first of them says.
  if (frames_.back().at == frames_.back().count || !*settle(1) || key_ != key) return absl::OkStatus();
  return raw_value().status();
}

absl::StatusOr<bool> TreeCursor::step(int direction) {
  if (std::exchange(started_, true)) {
    if (!frames_.empty()) frames_.back().at += direction;
  } else if (tree_.root != kNoPage) {
    RETURN_IF_ERROR(enter({.page = tree_.root}));
    frames_.back().at = direction > 0 ? 0 : frames_.back().count - 1;
  }
  return settle(direction);
}

// Moves on in `direction` until the last frame points to a record.
absl::StatusOr<bool> TreeCursor::settle(int direction) {
  while (!frames_.empty()) {
    const Frame& frame = frames_.back();
    if (frame.at < 0 || frame.at >= frame.count) {
      frames_.pop_back();
      if (!frames_.empty()) frames_.back().at += direction;
    } else if (!is_leaf(frames_.size() - 1)) {
      RETURN_IF_ERROR(enter(child_of(frame, frame.at)));
      frames_.back().at = direction > 0 ? 0 : frames_.back().count - 1;
    } else {
      Node node{tree_.has_compression};
      read_node(frame.bytes, frame.at, node);
      key_ = node.key;
      value_bytes_ = node.value_bytes();
      original_size_ = node.original_size;
      inline_value_ = node.data();
      is_tree_ = node.flags() == kDatabaseNode;
      has_spare_pages_ = false;
      overflow_page_ = node.is_big() ? std::min(load<uint64_t>(inline_value_), kNoPage - 1) : kNoPage;
      return true;
    }
  }
  return false;
}

absl::StatusOr<std::string_view> TreeCursor::value() {
  absl::StatusOr<std::string_view> raw = raw_value();
  if (raw.ok()) *raw = decompress_record(*raw, original_size_, decompressed_);
  return raw;
}

absl::StatusOr<std::string_view> TreeCursor::raw_value() {
  if (overflow_page_ == kNoPage) return inline_value_;
  const uint64_t bytes = kPageHeaderBytes + value_bytes_;
  absl::StatusOr<std::string_view> run = pages_.read(overflow_page_, bytes, overflow_);
  if (!run.ok()) return run;
  const uint64_t count = load<uint32_t>(run->data() + kLowerOffset);
  if (load<uint64_t>(*run) != overflow_page_ || load<uint16_t>(run->data() + kTypeOffset) != kOverflowPage ||
      count * pages_.page_bytes < bytes || count > pages_.count - overflow_page_)
    return corrupt_page(overflow_page_, "has a wrong header");
  RETURN_IF_ERROR(check_not_free(overflow_page_));
  has_spare_pages_ = (count - 1) * pages_.page_bytes >= bytes;
  if (on_pages) on_pages(overflow_page_, count);
  return run->substr(kPageHeaderBytes, value_bytes_);
}

std::vector<std::string_view> TreeCursor::values_at_similar_pages() const {
  std::vector<std::string_view> values;
  for (uint64_t bit = 1; bit < pages_.count; bit *= 2)
    if (const uint64_t page = overflow_page_ ^ bit; lies_inside(pages_, page, kPageHeaderBytes + value_bytes_))
      values.emplace_back(pages_.map + page * pages_.page_bytes + kPageHeaderBytes, value_bytes_);
  return values;
}

std::string_view TreeCursor::value_in_map() const {
  if (overflow_page_ == kNoPage) return inline_value_;
  if (!lies_inside(pages_, overflow_page_, kPageHeaderBytes + value_bytes_)) return {};
  return {pages_.map + overflow_page_ * pages_.page_bytes + kPageHeaderBytes, value_bytes_};
}

}  // namespace holdfast::backend::lmdb
