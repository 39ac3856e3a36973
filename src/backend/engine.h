// Engine is the interface of a storage engine: ordered buckets, one writer with atomic and durable transactions, and
// readers with snapshots. This file also defines the backend's buckets, the keys of the `meta` bucket, and the encoding
// of revisions as keys (RevisionKey, RevisionKeyBytes).
#pragma once

#include <array>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <memory>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"

namespace holdfast::backend {

// The buckets of the backend and the keys of the `meta` bucket (BKT-01..07; etcd server/storage/schema/bucket.go).
// Names, keys and values are equal to etcd's, byte for byte.
enum class Bucket : uint8_t {
  key,
  meta,
  lease,
  alarm,
  cluster,
  members,
  members_removed,
  auth,
  auth_users,
  auth_roles,
  // Only in Holdfast, and never hashed or sent:
  index,  // the snapshot of the key index (mvcc/index_snapshot.h)
  local   // what this member has learned about the others (apply/peer_releases.h)
};
inline constexpr size_t kBucketCount = 12;

std::string_view name(Bucket bucket);

// etcd's buckets in the byte order of their names. Hash and snapshots use this order, as etcd does.
inline constexpr std::array kBucketsByName = {
    Bucket::alarm, Bucket::auth,  Bucket::auth_roles, Bucket::auth_users,      Bucket::cluster,
    Bucket::key,   Bucket::lease, Bucket::members,    Bucket::members_removed, Bucket::meta};

// Keys of Bucket::meta. Numbers are stored as 8 bytes, big-endian; compaction revisions as a 17-byte revision key with
// sub 0.
inline constexpr std::string_view kConsistentIndexKey = "consistent_index";
inline constexpr std::string_view kTermKey = "term";
inline constexpr std::string_view kConfStateKey = "confState";
inline constexpr std::string_view kScheduledCompactKey = "scheduledCompactRev";
inline constexpr std::string_view kFinishedCompactKey = "finishedCompactRev";
inline constexpr std::string_view kStorageVersionKey = "storageVersion";

inline constexpr size_t kRevisionKeyBytes = 17;
inline constexpr size_t kTombstoneKeyBytes = 18;

// A revision: the transaction's main revision and the number of the change inside the transaction, from 0.
struct RevisionPair {
  int64_t main = 0;
  int64_t sub = 0;
  auto operator<=>(const RevisionPair&) const = default;
};

// Encodes and decodes the keys of Bucket::key: 8 bytes main revision, '_', 8 bytes sub revision, both big-endian; a
// tombstone adds 't' (BKT-02, TRP-55; etcd server/storage/mvcc/revision.go).
struct RevisionKey {
  RevisionPair revision;
  bool tombstone = false;
  auto operator<=>(const RevisionKey&) const = default;
};

// The encoded key, built without allocation.
class RevisionKeyBytes {
 public:
  explicit RevisionKeyBytes(const RevisionKey& key) {
    store_be64(bytes_, static_cast<uint64_t>(key.revision.main));
    bytes_[8] = '_';
    store_be64(bytes_ + 9, static_cast<uint64_t>(key.revision.sub));
    bytes_[17] = 't';
    size_ = key.tombstone ? kTombstoneKeyBytes : kRevisionKeyBytes;
  }
  explicit RevisionKeyBytes(RevisionPair revision) : RevisionKeyBytes(RevisionKey{revision}) {}
  std::string_view view() const { return {bytes_, size_}; }
  operator std::string_view() const { return view(); }

 private:
  static void store_be64(char* to, uint64_t v) {
    v = __builtin_bswap64(v);
    std::memcpy(to, &v, sizeof v);
  }
  char bytes_[kTombstoneKeyBytes];
  uint8_t size_;
};

// Returns false if `bytes` isn't a revision key (wrong length, separator or mark, or a negative number).
inline bool parse_revision_key(std::string_view bytes, RevisionKey& key) {
  if (bytes.size() != kRevisionKeyBytes && bytes.size() != kTombstoneKeyBytes) return false;
  uint64_t main, sub;
  std::memcpy(&main, bytes.data(), 8);
  std::memcpy(&sub, bytes.data() + 9, 8);
  key.revision.main = static_cast<int64_t>(__builtin_bswap64(main));
  key.revision.sub = static_cast<int64_t>(__builtin_bswap64(sub));
  key.tombstone = bytes.size() == kTombstoneKeyBytes;
  if (key.tombstone && bytes[17] != 't') return false;
  return bytes[8] == '_' && key.revision.main >= 0 && key.revision.sub >= 0;
}

struct EngineSizes {
  int64_t file_bytes = 0;    // size of the file (BKT-15 dbSize)
  int64_t in_use_bytes = 0;  // the same without free pages (dbSizeInUse)
  bool disk_full = false;    // only a small reserve is left, for deletes and compactions
};

// A visitor returns false to stop the scan.
using Visitor = absl::FunctionRef<bool(std::string_view key, std::string_view value)>;

// Interface of a storage engine: ordered buckets of bytes, one writer with atomic and durable transactions, and readers
// with snapshots. LmdbEngine (lmdb_engine.h) is the engine of real members, MemoryEngine (memory_engine.h) that of the
// simulator.
//
// "Committer only" below: only the thread that calls commit() may call the function.
class Engine {
 public:
  virtual ~Engine() = default;

  // Reads one committed state between begin() and end(): at least as new as the last commit() that returned before
  // begin(). Only one thread at a time may use a reader, but it may move between threads. Returned views are valid
  // until end().
  class Reader {
   public:
    virtual ~Reader() = default;
    virtual void begin() = 0;
    virtual void end() = 0;
    virtual bool get(Bucket bucket, std::string_view key, std::string_view& value) = 0;
    // Visits the keys in [from, to), ascending. An empty `to` means no upper bound.
    virtual void scan(Bucket bucket, std::string_view from, std::string_view to, Visitor visit) = 0;
    // Visits the keys below `before`, descending. An empty `before` means: start at the last key.
    virtual void scan_back(Bucket bucket, std::string_view before, Visitor visit) = 0;
    // Begins to load a value that get() or a scan has returned, without waiting for the disk.
    virtual void prefetch(std::string_view value) {}
    // Returns false if reading such a value would wait for the disk.
    virtual bool is_in_memory(std::string_view value) { return true; }
  };
  // Thread-safe. The engine must outlive its readers.
  virtual std::unique_ptr<Reader> make_reader() = 0;

  class Writer {
   public:
    virtual ~Writer() = default;
    virtual void put(Bucket bucket, std::string_view key, std::string_view value) = 0;
    virtual void erase(Bucket bucket, std::string_view key) = 0;  // does nothing if the key is absent
  };
  // Runs one write transaction: calls `fill` once, then makes its changes durable. After an error none of the changes
  // exist, and the caller must write nothing more (it ends the process). Committer only.
  virtual absl::Status commit(absl::FunctionRef<void(Writer&)> fill) = 0;

  // Sizes as of the last commit. Committer only.
  virtual EngineSizes sizes() = 0;
  // Returns some free pages to the file system: all of them, or only if there are many. Takes about a millisecond.
  // `more` means that it should be called again soon. Committer only.
  enum class FreeSpace : uint8_t { all, excess };
  enum class Released : uint8_t { more, finished, unsupported };
  virtual Released release_space(FreeSpace) { return Released::unsupported; }
  // Rewrites the file without its free pages, which blocks the committer. Crash-safe; readers continue meanwhile. After
  // an error the old file is still in use. Committer only.
  virtual absl::Status defragment() = 0;
  // Returns the memory that maps the file to the kernel, after a scan over much of it. Thread-safe.
  virtual void release_pages() = 0;

  // Creates an empty engine for a new state that will replace this engine's (a snapshot, an imported file). Commits of
  // the successor are atomic but not durable: after a crash nothing of it is left. Only one successor may exist at a
  // time; the files of an earlier one are removed. Any thread. This engine must outlive the successor, unless
  // take_place_of() succeeded.
  virtual absl::StatusOr<std::unique_ptr<Engine>> make_successor() = 0;
  // For a successor: makes all its commits durable, so that take_place_of() is fast. Only the successor's committer.
  virtual absl::Status sync() = 0;
  // For a successor, after sync(): replaces `predecessor` on disk, atomically and durably. From then on a restart finds
  // this engine's state, and this engine's commits are durable. Readers of the predecessor continue, but its later
  // commits are lost. After an error the predecessor is still in place. The caller must be the committer of both.
  virtual absl::Status take_place_of(Engine& predecessor) = 0;
};

}  // namespace holdfast::backend
