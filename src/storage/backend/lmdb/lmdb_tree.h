// TreeCursor and find_record() read the B+trees of an LMDB file without the LMDB library, which doesn't validate pages.
// They check each size and offset before using it, so a corrupt page causes an error (corruption.h), never a crash. The
// Pages struct supplies the file's bytes. The format is that of LMDB 0.9 on a little-endian 64-bit machine (mdb.c:
// MDB_page, MDB_node, MDB_db). Private to backend/.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <cstring>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "env/file_system.h"

namespace holdfast::backend::lmdb {

inline constexpr size_t kPageHeaderBytes = 16;
inline constexpr uint64_t kMetaPages = 2;
inline constexpr uint64_t kNoPage = ~uint64_t{0};

template <class T>
T load(const char* from) {
  T v;
  std::memcpy(&v, from, sizeof v);
  return v;
}
// `bytes` must be long enough.
template <class T>
T load(std::string_view bytes) {
  T v;
  std::memcpy(&v, &bytes.front(), sizeof v);
  return v;
}

// The root and the counters of one B+tree in the file (MDB_db; LMDB calls a tree a database).
struct Tree {
  static constexpr size_t kBytes = 48;
  static Tree parse(const char* bytes);

  uint16_t flags = 0;
  uint16_t depth = 0;
  uint64_t pages = 0;  // branches, leaves and overflow pages
  uint64_t entries = 0;
  uint64_t root = kNoPage;
  bool has_compression = false;  // see compression.h; follows from the tree's name
  bool operator==(const Tree&) const = default;
};

// Remembers which pages of a memory map were in the page cache, because querying the kernel takes longer than a read.
// Thread-safe.
class Residency {
 public:
  // Returns false if touching `bytes`, which lie in the map that begins at `map`, would wait for the disk. Begins to
  // load them then.
  bool check(const char* map, std::string_view bytes) {
    const auto offset = static_cast<uint64_t>(bytes.data() - map);
    for (uint64_t page = offset >> page_shift_; page <= (offset + bytes.size() - 1) >> page_shift_; ++page) {
      const uint64_t known = groups_[page / kGroupPages % groups_.size()].load(std::memory_order_relaxed);
      if ((known >> kGroupPages != page / kGroupPages || (known >> page % kGroupPages & 1) == 0) && !query(map, page))
        return load_pages(bytes), false;
    }
    return true;
  }
  // Clears what is remembered. Call it every few seconds, because the kernel evicts pages without notice.
  void forget();
  // Begins to load a part of a memory map, without waiting for the disk.
  static void load_pages(std::string_view bytes);

 private:
  static constexpr uint64_t kGroupPages = 32;
  static int system_page_shift();
  bool query(const char* map, uint64_t page);

  const int page_shift_ = system_page_shift();
  std::array<std::atomic<uint64_t>, 8192> groups_{};  // a group's number, and a bit for each of its pages
};

// The pages of one committed state. They come from `map` if that is set, and otherwise from `file`.
struct Pages {
  const char* map = nullptr;
  env::File* file = nullptr;
  uint64_t page_bytes = 0;
  uint64_t count = 0;

  // Returns `bytes` bytes from the beginning of page `id` on, and at least the page. They are valid as long as the map,
  // or until `buffer` changes.
  absl::StatusOr<std::string_view> read(uint64_t id, uint64_t bytes, std::string& buffer) const;
};

absl::Status corrupt_page(uint64_t page, std::string_view what);

// The leaf in which find_record() has last found a key, so that it finds the neighbours without a descent. Valid for one
// state of one tree.
struct LastLeaf {
  uint64_t page = kNoPage;
  std::string_view low = {}, high = {};  // it has the keys in [low, high)
};

// find_record() looks a key up in the memory map, and validates only the bytes that it touches. So the caller must
// verify the value's checksum, and `absent` may be the result of undetected corruption. If `residency` isn't null, it
// returns `not_in_memory` instead of waiting for the disk. Without `buffer`, a compressed value stays compressed.
enum class Found : uint8_t { yes, absent, corrupted, not_in_memory };
Found find_record(const Pages& pages, const Tree& tree, std::string_view key, Residency* residency,
                  std::string_view& value, std::string* buffer = nullptr, LastLeaf* last = nullptr);

// These two read a page whose place in the trees is unknown. visit_leaf_nodes() visits the well-formed nodes,
// even in a corrupt leaf. overflow_pages() returns the length of the value that begins there, or 0.
void visit_leaf_nodes(const Pages& pages, std::string_view page, uint64_t id,
                      absl::FunctionRef<bool(std::string_view key)> is_wanted,
                      absl::FunctionRef<void(std::string_view key, std::string_view stored)> visit);
uint64_t overflow_pages(std::string_view page);

// Iterates over one tree. Checks each page completely when it enters it: its nodes must fill it exactly, and its keys
// must be ascending and lie between those of its parent. So it notices lost records and pointers to a wrong page, but
// not an earlier version of the right one.
//
// The functions that move return false at the end of the tree. After an error, next() continues after the corrupt
// page.
class TreeCursor {
 public:
  // The keys of LMDB's free list are numbers, whose bytes aren't ascending. Those of the main tree name trees.
  enum class Keys : uint8_t { bytes, numbers, names };
  TreeCursor(const Pages& pages, const Tree& tree, Keys keys = Keys::bytes);

  // Moves to the first record whose key is at least `key`.
  absl::StatusOr<bool> seek(std::string_view key);
  // On a new cursor, next() moves to the first record and previous() to the last.
  absl::StatusOr<bool> next() { return step(1); }
  absl::StatusOr<bool> previous() { return step(-1); }
  // Checks the pages that LMDB may read or change when it writes `key`. Fast if they were checked by the last call.
  absl::Status check_for_write(std::string_view key);

  std::string_view key() const { return key_; }            // valid until the cursor leaves the page
  uint64_t value_bytes() const { return value_bytes_; }    // in the file
  size_t original_size() const { return original_size_; }  // 0 unless the value is compressed
  // A mapped value is valid as long as the map; one that is decompressed or read from the file, until the cursor moves.
  absl::StatusOr<std::string_view> value();
  absl::StatusOr<std::string_view> raw_value();  // doesn't decompress
  // The raw value's place in the map, which may not be loaded. Empty if the record points outside the file.
  std::string_view value_in_map() const;
  // True if the value is stored in overflow pages instead of the leaf.
  bool has_own_pages() const { return overflow_page_ != kNoPage; }
  // True if the value's overflow header claims more pages than the value needs. Call value() first.
  bool has_spare_pages() const { return has_spare_pages_; }
  // Helps to detect a flipped bit in the pointer to a value's overflow pages: returns what value_in_map() would be for
  // each page number that differs from the stored one in one bit.
  std::vector<std::string_view> values_at_similar_pages() const;
  bool is_tree() const { return is_tree_; }  // the value is a Tree
  uint64_t page() const { return frames_.empty() ? tree_.root : frames_.back().page; }

  // If set, it is called for each branch and leaf that the cursor enters, and for the overflow pages of value().
  std::function<void(uint64_t first, uint64_t count)> on_pages;
  // If set, it is an error to reach a page that is marked here. An earlier version of a page may lead to one.
  const std::vector<bool>* free_pages = nullptr;

 private:
  struct Frame {
    uint64_t page = 0;
    std::string_view bytes;
    std::string_view low, high;  // bounds of its keys; empty: none
    ptrdiff_t count = 0, at = 0;
    std::string buffer;
    ptrdiff_t checked_from = 0, checked_to = 0;  // the children that check_for_write() has checked
  };
  bool is_leaf(size_t level) const { return level + 1 == tree_.depth; }
  absl::Status check_not_free(uint64_t page) const;
  absl::Status read_frame(size_t level, Frame& frame) const;
  Frame child_of(const Frame& parent, ptrdiff_t index) const;
  absl::Status enter(Frame frame);
  absl::Status descend_to(std::string_view key);
  absl::StatusOr<bool> step(int direction);
  absl::StatusOr<bool> settle(int direction);

  const Pages pages_;
  const Tree tree_;
  const Keys keys_;
  std::vector<Frame> frames_;  // from the root down
  bool started_ = false;
  bool is_tree_ = false;
  bool has_spare_pages_ = false;
  uint64_t visited_ = 0;
  std::string_view key_, inline_value_;
  uint64_t value_bytes_ = 0;
  uint64_t overflow_page_ = kNoPage;
  size_t original_size_ = 0;
  std::string overflow_, decompressed_;
};

}  // namespace holdfast::backend::lmdb
