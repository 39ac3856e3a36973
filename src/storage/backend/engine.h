// Engine is the interface of a storage engine: ordered buckets, one writer with atomic and durable transactions, and
// readers with snapshots. This file also defines the backend's buckets, the keys of the `meta` bucket, and the encoding
// of revisions as keys (RevisionKey, RevisionKeyBytes).
#pragma once

#include <array>
#include <bit>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "backend/corruption.h"
#include "env/file_system.h"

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
  local   // what this member has learned about the other members' releases (apply/peer_releases.h)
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
// Only in Holdfast, and empty. It exists from a restore until the new cluster has chosen its first revision.
inline constexpr std::string_view kRestoredKey = "restored";
// Only written by Holdfast: a membership::Lineage.
inline constexpr std::string_view kLineageKey = "lineage";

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
    v = std::byteswap(v);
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
  key.revision.main = static_cast<int64_t>(std::byteswap(main));
  key.revision.sub = static_cast<int64_t>(std::byteswap(sub));
  key.tombstone = bytes.size() == kTombstoneKeyBytes;
  if (key.tombstone && bytes[17] != 't') return false;
  return bytes[8] == '_' && key.revision.main >= 0 && key.revision.sub >= 0;
}

struct EngineSizes {
  int64_t file_bytes = 0;    // size of the file (BKT-15 dbSize)
  int64_t in_use_bytes = 0;  // the same without free pages (dbSizeInUse)
  bool disk_full = false;    // only a small reserve is left, for deletes and compactions
  // Storage overhead: in_use_bytes minus the size of the same records in a perfectly packed etcd (bbolt) file. It
  // doesn't count towards the quota. Compression can make it negative.
  int64_t padding_bytes = 0;
};

struct StoredRecord {
  Bucket bucket;
  std::string key;
  std::string value;
};

// What a rebuild of a corrupt file must know about the values that mvcc stores.
struct RecordFormat {
  // Visits the records that a value of Bucket::index lists, each with the size of its value, and the CRC-32C of its key
  // and value. Returns false if it can't.
  bool (*list_records)(std::string_view chunk,
                       absl::FunctionRef<void(const RevisionKey&, size_t bytes, uint32_t crc)> visit);
  // Returns the main revision of the value of Bucket::key that begins with `prefix`, or 0.
  int64_t (*revision_of)(std::string_view prefix);
};

// A range of keys in which a rebuild lacks records.
struct Gap {
  static constexpr size_t kCountMax = 64;  // at a time

  Bucket bucket = Bucket::key;
  std::string from;
  std::string to = {};                // exclusive; empty: no upper bound
  uint64_t records_max = UINT64_MAX;  // only this many are needed, from the beginning of the range
  bool contains(std::string_view key) const { return key >= from && (to.empty() || key < to); }
};

struct RebuildProgress {
  bool is_done = false;
  bool has_dropped_index = false;
  std::vector<Gap> gaps = {};  // if there are any, the rebuild waits for another member's records
};

// A visitor returns false to stop the scan.
using Visitor = absl::FunctionRef<bool(std::string_view key, std::string_view value)>;

// Iterates over one bucket in ascending order of keys.
class RecordCursor {
 public:
  virtual ~RecordCursor() = default;
  // Moves to the next record. Returns false at the end. key() and value() are valid until the next call.
  virtual absl::StatusOr<bool> next() = 0;
  std::string_view key() const { return key_; }
  std::string_view value() const { return value_; }
  // Returns DataLoss with the position of the current record.
  virtual absl::Status corrupted(std::string_view what) const { return corruption_error(what); }
  // True if the last error of next() was a corrupt value of key(), which another member's copy can replace.
  virtual bool is_at_corrupt_value() const { return false; }

 protected:
  std::string_view key_, value_;
};

// Interface of a storage engine: ordered buckets of bytes, one writer with atomic and durable transactions, and readers
// with snapshots. LmdbEngine (lmdb_engine.h) is the engine of members, MemoryEngine (memory_engine.h) that of unit
// tests.
//
// "Committer only" below: only the thread that calls commit() may call the function.
class Engine {
 public:
  virtual ~Engine() = default;

  // Reads one committed state between begin() and end(): at least as new as the last commit() that returned before
  // begin(). Only one thread at a time may use a reader, but it may move between threads. Returned views are valid
  // until end(). The exception are values for which is_compressible() is true (compression.h): only those of the last two
  // calls of get() are valid, and the current one of a scan or cursor.
  //
  // A reader never returns corrupt bytes, and records corruption in the engine's CorruptionReport. In Bucket::key and
  // Bucket::index, get() then returns false, a scan stops, and take_error() says why. A member can't continue without
  // its other buckets, so corruption there makes them call stop_for_repair().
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
    // Returns a cursor over a whole bucket, which also notices missing records. It reports all corruption by its result.
    // With Values::sizes_only, the bytes of values must not be used.
    enum class Values : uint8_t { verified, sizes_only };
    virtual std::unique_ptr<RecordCursor> cursor(Bucket bucket, Values values = Values::verified);
    // Returns the number of records that were written to the bucket and not erased.
    virtual uint64_t count(Bucket bucket);
    // Starts loading the key's value from the disk, without waiting for it. Unless `may_block` is set, it stops at the first
    // page on the way that isn't in memory. Returns true if the value is in memory already.
    virtual bool prefetch(Bucket bucket, std::string_view key) { return true; }
    // Starts loading the bucket's values from the disk, without waiting.
    virtual void prefetch(Bucket bucket) {}

    // Returns the first error since the last call or since begin(): is_corruption() or is_would_block().
    absl::Status take_error() { return std::exchange(error_, absl::OkStatus()); }
    bool has_error() const { return !error_.ok(); }

    // If false, get() in Bucket::key fails instead of waiting for the disk.
    bool may_block = true;
    // If true, a scan of Bucket::key passes a corrupt value as an empty one, counts it and continues. Scans of
    // Bucket::index always do.
    bool skips_corrupt_values = false;
    uint64_t skipped_values = 0;
    uint64_t generation = 0;  // CorruptionReport::generation() at begin()

   protected:
    absl::Status error_;
  };
  // Thread-safe. The engine must outlive its readers.
  virtual std::unique_ptr<Reader> make_reader() = 0;

  class Writer {
   public:
    virtual ~Writer() = default;
    virtual void put(Bucket bucket, std::string_view key, std::string_view value) = 0;
    virtual void erase(Bucket bucket, std::string_view key) = 0;  // does nothing if the key is absent
    // Replaces a value of Bucket::key only if it is there and fails its checksum.
    virtual void repair(Bucket bucket, std::string_view key, std::string_view value) {}
  };
  // Runs one write transaction: calls `fill` once, then makes its changes durable. After an error none of the changes
  // exist. It may be retried after ResourceExhausted, and after corruption once the file is rebuilt. After other errors
  // the caller must write nothing more. Committer only.
  virtual absl::Status commit(absl::FunctionRef<void(Writer&)> fill) = 0;

  // Returns the sizes as of the last commit. Also tops up the disk space that is preallocated so that deletes and
  // compactions work on a full disk. Committer only.
  virtual EngineSizes sizes() = 0;
  // Returns sizes().in_use_bytes, or the uncompressed size if that is larger, without reserving disk space. Committer only.
  virtual int64_t used_bytes() { return sizes().in_use_bytes; }
  // After a commit has failed for lack of space: frees what the engine can spare. Returns false if that is nothing.
  // Committer only.
  virtual bool make_space() { return false; }
  // Commits an empty transaction. The file has two meta pages, which point to the last two commits. Afterwards both
  // lead to the current data, so nothing is lost if one of them is corrupted. Committer only.
  virtual absl::Status settle() { return absl::OkStatus(); }

  // Copies about `bytes` more of the records into a new, densely packed file, which finally replaces the old one.
  // Returns true when that is done. Commits may come between the steps. Crash-safe. After an error the old file is
  // still in use, and the next step begins anew. ResourceExhausted if the disk has no space for the copy. Committer
  // only.
  virtual absl::StatusOr<bool> defragment_step(size_t bytes) { return true; }
  // Returns the next group of free pages to the file system by punching holes. Returns true at the end of the file. Use
  // it only if the disk has no space for a defragmented copy, because a commit that reuses such a page needs disk space
  // again. Committer only.
  virtual absl::StatusOr<bool> punch_step() { return true; }
  // True while an old file that a defragmentation has replaced is still open. Even an idle Reader keeps it in use.
  // Committer only.
  virtual bool has_replaced_files() const { return false; }
  // Returns a replaced file that no Reader uses any more, or null. Dropping the pointer closes the file, which can take
  // seconds and may be done on any thread. Committer only.
  virtual std::shared_ptr<void> take_replaced_file() { return nullptr; }
  // Runs a defragmentation to completion.
  absl::Status defragment();
  // The space of the engine's disk, if it has a limit.
  virtual std::optional<env::DiskSpace> disk_space() { return std::nullopt; }

  // Like defragment_step(), but for a corrupt file (docs/decisions/0116). `offered` are one member's records for the
  // last result's gaps. When it is done, corruption() lists only corrupt values. Committer only.
  virtual absl::StatusOr<RebuildProgress> rebuild_step(const RecordFormat& format, size_t bytes,
                                                       std::vector<StoredRecord>&& offered) {
    return absl::UnimplementedError("rebuild");
  }
  // Verifies about `bytes` of the records on the disk from `position` on, and records what is wrong in corruption().
  // Returns the next position. It is empty at the beginning and the end of a pass, and stays valid across restarts. An
  // error means that the pass can't continue. Committer only.
  virtual absl::StatusOr<std::string> scrub_step(std::string_view position, size_t bytes) { return ""; }
  // Periodic upkeep, such as checking the meta pages and recording on disk that corruption was found. Call it about
  // once a second. Committer only.
  virtual void tick() {}
  CorruptionReport& corruption() { return corruption_; }
  // Restarts the process after fatal corruption. The next open either verifies the whole file or rejects it
  // immediately, so that it is repaired completely first.
  // With `replaces`, even the records with valid checksums may be wrong, so none is kept or given to another member.
  enum class NextOpen : uint8_t { verifies, refuses, replaces };
  [[noreturn]] virtual void stop_for_repair(const absl::Status& corruption, NextOpen next = NextOpen::verifies);

  // Unmaps the file's pages from this process, after a large scan. Thread-safe.
  virtual void release_pages() = 0;
  // Makes the commits durable, and later reads come from the disk. Committer only.
  virtual absl::Status evict_from_cache() { return absl::OkStatus(); }

  // Creates a *successor*: an empty engine for a new state that will replace this engine's (a snapshot, an imported
  // file). Commits of the successor are atomic but not durable: after a crash nothing of it is left. Only one successor
  // may exist at a time; the files of an earlier one are removed. Any thread. This engine must outlive the successor,
  // unless take_place_of() succeeded.
  virtual absl::StatusOr<std::unique_ptr<Engine>> make_successor() = 0;
  // Like make_successor(), but the successor's commits are durable, so an interrupted import can be resumed: a later
  // call with the same `id` returns an engine with the data committed so far (or an empty one, if that is corrupt).
  // `id` is the Raft index of the snapshot being imported. Unfinished imports with other IDs are deleted.
  virtual absl::StatusOr<std::unique_ptr<Engine>> resume_successor(uint64_t id) { return make_successor(); }
  // For a successor: makes all its commits durable, so that take_place_of() is fast. Only the successor's committer.
  virtual absl::Status sync() = 0;
  // For a successor, after sync(): replaces `predecessor` on disk, atomically and durably. From then on a restart finds
  // this engine's state, and this engine's commits are durable. Readers of the predecessor continue, but its later
  // commits are lost. After an error the predecessor is still in place. The caller must be the committer of both.
  virtual absl::Status take_place_of(Engine& predecessor) = 0;

 private:
  CorruptionReport corruption_;
};

}  // namespace holdfast::backend
