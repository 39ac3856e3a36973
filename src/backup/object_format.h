// ObjectWriter and ObjectReader write and read the objects of a backup (docs/decisions/0107).
//
// A history is an unbroken part of one cluster's log. Its objects are HISTORY/log/SEQUENCE and
// HISTORY/snapshots/SEQUENCE. A snapshot has the state at the end of the log object with the same number.
//
// An object is a header of kHeaderBytes, which can be read without the key, and frames. A frame is its length, a
// CRC-32C of the object so far, and one frame of zstd. With a key, AES-256-GCM encrypts each frame and authenticates its
// place. The object's own key is an HMAC of its header. The last frame is empty.
//
// Errors: DataLoss for damage, NotFound for a missing object, Unauthenticated for the wrong key, Unimplemented for a
// later format; each names the object. Otherwise those of the store.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "api/etcd_rules.h"
#include "backup/object_store.h"
#include "base/types.h"
#include "raft/raftpb.h"

namespace holdfast::backup {

class EncryptionKey {
 public:
  EncryptionKey() = default;  // no encryption
  // The file must have at least 32 random characters or bytes. White space around them doesn't count. An empty path
  // gives no encryption.
  static absl::StatusOr<EncryptionKey> load(env::FileSystem& files, const std::string& path);
  explicit EncryptionKey(std::string_view secret) : secret_(secret) {}

  uint64_t id() const;  // 0 without encryption
  // Returns 32 bytes, or none without encryption.
  std::string derive(std::string_view purpose) const;

 private:
  std::string secret_;
};

struct TimelineId {
  ClusterId cluster;
  uint64_t number = 0;  // from 1
  auto operator<=>(const TimelineId&) const = default;
  std::string text() const;  // "cdf818194e3a8c32-1"
  static std::optional<TimelineId> parse(std::string_view text);
};

enum class ObjectKind : uint8_t { log, snapshot };
std::string object_directory(const TimelineId& timeline, ObjectKind kind);
std::string name_of(const TimelineId& timeline, ObjectKind kind, uint64_t sequence);

// A place in a log. It is always at a request, because the ID in it tells this log from that of any other cluster.
struct LogPosition {
  Index index;
  uint64_t digest = 0;  // of that entry; keyed, so that nobody can guess a value from it
  bool operator==(const LogPosition&) const = default;
};
inline bool is_request(const raft::Entry& entry) {
  return entry.type == raft::EntryType::normal && !entry.data.empty();
}
LogPosition position_of(const raft::Entry& entry, const EncryptionKey& key);

struct RestorePoint {
  int64_t time = 0;  // Unix nanoseconds, by the clock of the member that has uploaded it
  Revision revision;
  bool operator==(const RestorePoint&) const = default;
  std::string text() const;  // "revision 7 at 2026-12-25T10:00:00.000123Z"
};

inline constexpr size_t kHeaderBytes = 144;
struct ObjectHeader {
  ObjectKind kind = ObjectKind::log;
  TimelineId timeline;
  uint64_t sequence = 0;
  uint64_t key_id = 0;
  std::array<uint64_t, 2> salt = {};  // must be random for each object
  RestorePoint began;                 // the history's first moment
  LogPosition previous, end;          // the log object has the entries after `previous`, up to `end`
  RestorePoint reached;               // the latest moment that needs no later object
  uint64_t log_bytes = 0;             // of the history's entries up to `end`

  bool operator==(const ObjectHeader&) const = default;
  std::string name() const { return name_of(timeline, kind, sequence); }
  bool follows(const ObjectHeader& other) const { return began == other.began && previous == other.end; }
};
// Only reading a frame shows that the header is authentic.
absl::StatusOr<ObjectHeader> read_header(ObjectStore& store, const std::string& name);
absl::Status check_key(const ObjectHeader& header, const EncryptionKey& key);
// True if an error is the object's fault, and not the store's.
inline bool is_lost(const absl::Status& status) { return absl::IsDataLoss(status) || absl::IsNotFound(status); }

class ObjectWriter {
 public:
  static absl::StatusOr<ObjectWriter> create(ObjectStore& store, const EncryptionKey& key, const ObjectHeader& header);
  absl::Status write_frame(std::string_view bytes);  // must not be empty; a large one is split
  absl::Status finish();                             // see ObjectStore::Upload
  uint64_t stored_bytes() const { return stored_bytes_; }

 private:
  std::unique_ptr<ObjectStore::Upload> upload_;
  std::string key_, buffer_;
  uint32_t crc_ = 0;
  uint64_t frames_ = 0, stored_bytes_ = 0;
};

class ObjectReader {
 public:
  static absl::StatusOr<ObjectReader> open(ObjectStore& store, const EncryptionKey& key, const std::string& name);
  const ObjectHeader& header() const { return header_; }
  // Returns an empty frame at the end, and must not be called after that.
  absl::StatusOr<std::string> next_frame();

 private:
  absl::StatusOr<std::string> take(size_t size);

  ObjectStore* store_ = nullptr;
  ObjectHeader header_;
  std::string name_, key_, buffer_;
  size_t taken_ = 0;  // of buffer_
  uint32_t crc_ = 0;
  uint64_t frames_ = 0, offset_ = 0;
};

// What apply depends on besides the log, while older releases of etcd are members (apply::PeerReleases).
struct ApplyRules {
  api::Release release = api::kOwnRelease;
  uint8_t last_alarm = 0;  // apply::AlarmType + 1; 0: unknown
  bool operator==(const ApplyRules&) const = default;
};

// Describes the entries after the previous mark, up to `index`: they were committed by that time, were applied by these
// rules, and led to that revision.
struct TimeIndexEntry {
  Index index;
  RestorePoint restore_point;
  ApplyRules rules;
  bool is_late = false;  // the member has restarted since, so their real times are unknown
  bool operator==(const TimeIndexEntry&) const = default;
};

// The content of a log object. There is a mark at or after the last entry.
struct LogBatch {
  std::vector<TimeIndexEntry> time_index;
  std::vector<raft::Entry> entries;
};
// A batch is encoded as its marks, and then each of its entries.
void encode_time_index(std::span<const TimeIndexEntry> time_index, std::string& out);
void encode_entry(const raft::Entry& entry, std::string& out);
// `previous` is the index before the first entry. Returns nothing if the bytes are malformed.
std::optional<LogBatch> decode_batch(std::string_view bytes, Index previous);
// Reads the rest of a log object.
absl::StatusOr<LogBatch> read_batch(ObjectReader& reader, const EncryptionKey& key);

}  // namespace holdfast::backup
