// SimFile implements env::File on the simulated disk. It becomes invalid at a crash or when the process exits.
#pragma once

#include <string>
#include <string_view>
#include <utility>

#include "base/errors.h"
#include "sim/disk_node.h"
#include "sim/sim_disk.h"

namespace holdfast::sim {

class SimFile final : public env::File {
 public:
  SimFile(SimDisk& disk, DiskNode::Pointer node, std::string path, bool writable, uint64_t generation)
      : disk_(disk), node_(std::move(node)), path_(std::move(path)), writable_(writable), generation_(generation) {}
  ~SimFile() override {
    MutexLock lock(disk_.mutex_);
    if (node_->lock_holder == this) node_->lock_holder = nullptr;
  }

  absl::StatusOr<size_t> read_at(uint64_t offset, char* buffer, size_t size) override {
    RETURN_IF_ERROR(disk_.begin({DiskAction::read, path_, offset, size}));
    MutexLock lock(disk_.mutex_);
    RETURN_IF_ERROR(alive("read"));
    if (disk_.strikes(disk_.faults_.read_error_ppm)) return disk_.give_error("read", path_);
    if (offset >= node_->size) return size_t{0};
    size = std::min<uint64_t>(size, node_->size - offset);
    if (const auto bad = node_->bad_sectors.lower_bound(offset / kSectorBytes);
        bad != node_->bad_sectors.end() && *bad * kSectorBytes < offset + size)
      return disk_.give_error("read", path_);
    node_->read(offset, buffer, size);
    return size;
  }

  absl::Status write_at(uint64_t offset, std::string_view data) override {
    RETURN_IF_ERROR(disk_.begin({DiskAction::write, path_, offset, data.size()}));
    MutexLock lock(disk_.mutex_);
    RETURN_IF_ERROR(alive("write"));
    if (!writable_) return failure(absl::StatusCode::kUnknown, "write", path_, "Bad file descriptor");
    disk_.note_write(node_, offset, data.size());
    if (disk_.strikes(disk_.faults_.write_error_ppm)) {
      // A failed write ends at a sector boundary.
      const uint64_t end = (offset + disk_.random_.below(data.size() + 1)) / kSectorBytes * kSectorBytes;
      if (end > offset) node_->write(offset, data.substr(0, end - offset));
      return disk_.give_error("write", path_);
    }
    const uint64_t free_bytes = disk_.free_bytes();
    if (node_->bytes_to_allocate(offset, data.size()) > free_bytes) {
      const auto hole = node_->holes.lower_bound(offset / kPageBytes);
      const uint64_t limit = hole != node_->holes.end() ? *hole * kPageBytes : node_->size + free_bytes;
      const uint64_t fits = limit > offset ? std::min<uint64_t>(data.size(), limit - offset) : 0;
      node_->write(offset, data.substr(0, fits));
      return disk_.give_shortage("write", path_);
    }
    node_->write(offset, data);
    return absl::OkStatus();
  }

  absl::StatusOr<uint64_t> size() override {
    MutexLock lock(disk_.mutex_);
    RETURN_IF_ERROR(alive("stat"));
    return node_->size;
  }

  absl::Status truncate(uint64_t size) override {
    RETURN_IF_ERROR(disk_.begin({DiskAction::truncate, path_, 0, size}));
    MutexLock lock(disk_.mutex_);
    RETURN_IF_ERROR(alive("truncate"));
    node_->resize(size);
    return absl::OkStatus();
  }

  absl::Status preallocate(uint64_t size) override {
    RETURN_IF_ERROR(disk_.begin({DiskAction::preallocate, path_, 0, size}));
    MutexLock lock(disk_.mutex_);
    RETURN_IF_ERROR(alive("fallocate"));
    if (size <= node_->size) return absl::OkStatus();
    if (size - node_->size > disk_.free_bytes()) return disk_.give_shortage("fallocate", path_);
    node_->resize(size);
    return absl::OkStatus();
  }

  absl::Status allocate(uint64_t offset, uint64_t bytes) override {
    RETURN_IF_ERROR(disk_.begin({DiskAction::preallocate, path_, offset, bytes}));
    MutexLock lock(disk_.mutex_);
    RETURN_IF_ERROR(alive("fallocate"));
    if (node_->bytes_to_allocate(offset, bytes) > disk_.free_bytes()) return disk_.give_shortage("fallocate", path_);
    node_->allocate(offset, bytes);
    return absl::OkStatus();
  }

  absl::Status punch_hole(uint64_t offset, uint64_t bytes) override {
    RETURN_IF_ERROR(disk_.begin({DiskAction::truncate, path_, offset, bytes}));
    MutexLock lock(disk_.mutex_);
    RETURN_IF_ERROR(alive("fallocate"));
    node_->punch_hole(offset, bytes);
    return absl::OkStatus();
  }

  absl::StatusOr<uint64_t> allocated_bytes() override {
    MutexLock lock(disk_.mutex_);
    return node_->allocated_bytes();
  }

  const DiskNode::Pointer& node() const { return node_; }

  absl::Status sync() override { return persist("fsync"); }
  absl::Status sync_data() override { return persist("fdatasync"); }

  absl::Status try_lock() override {
    MutexLock lock(disk_.mutex_);
    RETURN_IF_ERROR(alive("lock"));
    if (node_->lock_holder != nullptr && node_->lock_holder != this)
      return failure(absl::StatusCode::kUnavailable, "lock", path_, "file already locked");
    node_->lock_holder = this;
    return absl::OkStatus();
  }

  absl::StatusOr<std::optional<uint64_t>> find_lock() override {
    MutexLock lock(disk_.mutex_);
    if (node_->lock_holder == nullptr || node_->lock_holder == this) return std::nullopt;
    return uint64_t{0};
  }

  absl::Status settle() override {
    RETURN_IF_ERROR(persist("fsync"));
    MutexLock lock(disk_.mutex_);
    node_->drop_forgotten();
    return absl::OkStatus();
  }

 private:
  absl::Status alive(std::string_view operation) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(disk_.mutex_) {
    if (generation_ == disk_.generation_) return absl::OkStatus();
    return failure(absl::StatusCode::kUnavailable, operation, path_, "opened before the crash");
  }

  absl::Status persist(std::string_view operation) {
    RETURN_IF_ERROR(disk_.begin({DiskAction::sync, path_, 0, 0}));
    MutexLock lock(disk_.mutex_);
    RETURN_IF_ERROR(alive(operation));
    if (disk_.loses_sync(node_)) return absl::OkStatus();
    if (disk_.strikes(disk_.faults_.sync_error_ppm)) {
      // The pages are clean now but never reached the disk, and a later fsync doesn't write them. They stay readable
      // until a crash, which reverts them.
      node_->forgotten_pages.merge(node_->dirty_pages);
      node_->dirty_pages.clear();
      return disk_.give_error(operation, path_);
    }
    disk_.under_way_ = SimDisk::Sync{.returns = disk_.returns(), .file = node_, .persisted = node_->persist()};
    if (std::erase(disk_.lied_about_, node_) != 0) disk_.under_way_->lied_before = node_;
    ++disk_.syncs_;
    return absl::OkStatus();
  }

  SimDisk& disk_;
  const DiskNode::Pointer node_;  // shared with the directory and other open files
  const std::string path_;
  const bool writable_;
  const uint64_t generation_;
};

}  // namespace holdfast::sim
