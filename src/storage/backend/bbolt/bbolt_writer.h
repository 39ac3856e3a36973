// Writes one committed state of the backend as a bbolt file. The file is produced as a stream, from front to back, as
// the caller reads it. Peer snapshots, Maintenance.Snapshot and the migration back to etcd use it (TRP-37, TRP-58).
//
// Order of the file: two meta pages, an empty freelist, the buckets in the order of their names, then the root page
// that lists them. Each bucket's tree is built from the bottom up: leaves in ascending order, and each branch page
// directly after the last of its children. So the writer keeps only one unfinished page for each level in memory.
// The first page contains the number of the root page, so the state is scanned twice: once to count the pages, once to
// write them. The last bytes of the root page are the digest of all records (bbolt_format.h).
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>

#include "backend/bbolt/bbolt_format.h"
#include "backend/engine.h"

namespace holdfast::backend {

class BboltWriter {
 public:
  // `state` must be between begin() and end() for the writer's whole life. The constructor scans all of it to count the
  // pages. If the scan finds corruption, status() reports it and size() is meaningless.
  explicit BboltWriter(Engine::Reader& state);
  // Writes the same state as `other`, from the beginning, without counting the pages again.
  BboltWriter(Engine::Reader& state, const BboltWriter& other);
  ~BboltWriter();
  BboltWriter(const BboltWriter&) = delete;
  BboltWriter& operator=(const BboltWriter&) = delete;

  // Size of the whole file in bytes, a multiple of the page size.
  uint64_t size() const { return pages_ * bbolt::kPageBytes; }
  // Fills `buffer` from its start and returns the number of bytes; 0 at the end of the file. Buffers one run of pages:
  // 32 KiB, or the largest record.
  // An error means that the state is corrupt; the file is then incomplete.
  absl::StatusOr<size_t> read(std::span<char> buffer);
  const absl::Status& status() const { return status_; }

 private:
  class Walk;
  void begin();
  Engine::Reader& state_;
  uint64_t pages_ = 0;
  absl::Status status_;
  std::unique_ptr<Walk> walk_;
  std::string ready_;  // finished pages; the caller has read those before ready_begin_
  size_t ready_begin_ = 0;
  uint64_t left_ = 0;  // bytes that the caller hasn't read yet
};

}  // namespace holdfast::backend
