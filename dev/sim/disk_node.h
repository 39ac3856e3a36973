// DiskNode is the simulated disk's inode: it stores the cached and the durable contents of a file or directory.
// Helper functions create the errors that SimDisk returns.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "base/errors.h"
#include "base/random.h"
#include "fmt/format.h"

namespace holdfast::sim {

// Error statuses that SimDisk returns, worded as Linux words them.
inline absl::Status failure(absl::StatusCode code, std::string_view operation, std::string_view path,
                            std::string_view reason) {
  return make_status(code, fmt::format("{} {}: {}", operation, path, reason));
}
inline absl::Status not_found(std::string_view operation, std::string_view path) {
  return failure(absl::StatusCode::kNotFound, operation, path, "No such file or directory");
}
inline absl::Status io_error(std::string_view operation, std::string_view path) {
  return failure(operation == "read" ? absl::StatusCode::kDataLoss : absl::StatusCode::kUnknown, operation, path,
                 "Input/output error");
}

constexpr uint64_t kSectorBytes = 512;
constexpr uint64_t kPageBytes = 4096;

// What a power cut does to unsynced data.
enum class Unsynced : uint8_t { kept_in_part, gone };

// Missing pages, also those beyond the end of the vector, read as zeros.
struct DiskNode {
  using Page = std::string;                   // kPageBytes long
  using PagePointer = std::shared_ptr<Page>;  // shared by the current, the durable and cloned contents; copied on write
  using Pointer = std::shared_ptr<DiskNode>;  // shared by directories' current and durable entries, open files

  bool directory = false;
  std::map<std::string, Pointer> entries;
  std::map<std::string, Pointer> durable_entries;

  uint64_t size = 0;
  uint64_t durable_size = 0;
  std::vector<PagePointer> pages;
  std::vector<PagePointer> durable_pages;
  std::set<uint64_t> dirty_pages;      // pages whose current and durable contents may differ
  std::set<uint64_t> forgotten_pages;  // also differ, but a failed fsync marked them clean: no later fsync writes them

  std::set<uint64_t> holes;             // pages that occupy no space
  std::set<uint64_t> bad_sectors;       // reading them fails with EIO, until they are written
  std::map<uint64_t, uint8_t> flipped;  // by offset: the bits that flip_bits() has changed, until they are written
  const void* lock_holder = nullptr;
  std::span<char> mirror;  // is kept equal to the current contents, as far as it reaches

  static const PagePointer& page(const std::vector<PagePointer>& pages, uint64_t i) {
    static const PagePointer kZero;
    return i < pages.size() ? pages[i] : kZero;
  }
  // Returns page `i`, copied first if others share it.
  static Page& own_page(std::vector<PagePointer>& pages, uint64_t i) {
    if (i >= pages.size()) pages.resize(i + 1);
    PagePointer& page = pages[i];
    if (!page) {
      page = std::make_shared<Page>(kPageBytes, '\0');
    } else if (page.use_count() > 1) {
      page = std::make_shared<Page>(*page);
    }
    return *page;
  }
  void read(uint64_t offset, char* out, size_t n) const;
  void write(uint64_t offset, std::string_view data);
  void resize(uint64_t new_size);
  // Frees the whole pages in the range.
  void punch_hole(uint64_t offset, uint64_t bytes);
  uint64_t allocated_bytes() const { return size - std::min(size, holes.size() * kPageBytes); }
  // Returns the space that writing the range would take.
  uint64_t bytes_to_allocate(uint64_t offset, uint64_t bytes) const;
  void allocate(uint64_t offset, uint64_t bytes);
  void update_mirror(uint64_t offset, uint64_t bytes) const;
  // What an fsync made durable, with the contents before it. Until the fsync has returned, a power cut may still undo
  // it.
  struct Persisted {
    uint64_t size_before = 0;
    std::vector<std::pair<uint64_t, PagePointer>> pages_before;
  };
  // Makes all dirty pages durable.
  Persisted persist();
  // Undoes that fsync, which must be the last one.
  void undo(const Persisted& persisted);
  // Reverts the pages that a failed fsync marked clean to their durable contents.
  void drop_forgotten();
  // Simulates a power cut for a file. What remains is durable.
  void crash(Random& random, Unsynced unsynced);
  // Flips these bits in the current and in the durable contents.
  void flip_bits(uint64_t offset, uint8_t bits);
};

}  // namespace holdfast::sim
