// The storage format of continuous backups (docs/decisions/0107). ObjectWriter and ObjectReader write and read one
// object; the other types describe its header (ObjectHeader) and the payload of a log object (LogBatch).
//
// A timeline is a gapless range of one cluster's Raft log. Its log objects, TIMELINE/log/SEQUENCE, hold consecutive
// batches of entries. TIMELINE/snapshots/SEQUENCE holds the database as of the end of the log object with that number.
//
// An object is a plaintext header of kHeaderBytes, followed by frames. Each header field has 8 bytes, little-endian:
//
//     0  "HFBACKUP"         format * 256 + kind
//    16  timeline.cluster   timeline.number
//    32  sequence           key_id
//    48  salt[0]            salt[1]
//    64  began.time         began.revision
//    80  previous.index     previous.digest
//    96  end.index          end.digest
//   112  reached.time       reached.revision
//   128  log_bytes          CRC-32C of bytes 0..135
//
// A frame is its payload's length (4 bytes), a running CRC-32C of the header and the payloads so far (4 bytes), and the
// payload, which is one zstd frame. The last frame decompresses to nothing. With an EncryptionKey, each payload is
// encrypted with AES-256-GCM; the nonce is the frame number, and the per-object key is an HMAC of the header.
//
// Errors: DataLoss for corruption, NotFound for a missing object, Unauthenticated for the wrong key, Unimplemented for
// a later format; each names the object. Otherwise those of the store.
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

  uint64_t id() const;  // a fingerprint of the key, stored in headers; 0 without encryption
  // Returns a 32-byte subkey, the HMAC-SHA256 of `purpose`; an empty string without encryption.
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

// A position in a Raft log. It always refers to a request entry, because the request ID distinguishes this log from
// that of any other cluster.
struct LogPosition {
  Index index;
  uint64_t digest = 0;  // hash of that entry and the encryption key, so that it reveals no stored value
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
  RestorePoint began;                 // the timeline's first restore point
  LogPosition previous, end;          // the log object has the entries after `previous`, up to `end`
  RestorePoint reached;               // the latest restore point that needs no later object
  uint64_t log_bytes = 0;             // of the timeline's entries up to `end`

  bool operator==(const ObjectHeader&) const = default;
  std::string name() const { return name_of(timeline, kind, sequence); }
  bool follows(const ObjectHeader& other) const { return began == other.began && previous == other.end; }
};
// Reads an object's header and checks its CRC. Needs no key, so it can't detect tampering; decrypting a frame does.
absl::StatusOr<ObjectHeader> read_header(ObjectStore& store, const std::string& name);
// Returns Unauthenticated unless the object was written with `key`.
absl::Status check_key(const ObjectHeader& header, const EncryptionKey& key);
// True if the object is corrupt or missing, as opposed to a failure of the store.
inline bool is_lost(const absl::Status& status) { return absl::IsDataLoss(status) || absl::IsNotFound(status); }

class ObjectWriter {
 public:
  static absl::StatusOr<ObjectWriter> create(ObjectStore& store, const EncryptionKey& key, const ObjectHeader& header);
  absl::Status write_frame(std::string_view bytes);  // must not be empty; a large one is split
  absl::Status finish();                             // makes the object durable; AlreadyExists if its name is taken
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

// In a cluster with older etcd members, the result of applying an entry also depends on this state
// (apply::PeerReleases). The backup records it, so that a restore gets the same results.
struct ApplyRules {
  api::Release release = api::kOwnRelease;  // the etcd release whose behaviour was matched
  uint8_t last_alarm = 0;                   // apply::AlarmType + 1; 0: unknown
  bool operator==(const ApplyRules&) const = default;
};

// Maps log indexes to times. It covers the log entries after the previous TimeIndexEntry, up to `index`: they were
// committed by restore_point.time, were applied under `rules`, and led to restore_point.revision.
struct TimeIndexEntry {
  Index index;
  RestorePoint restore_point;
  ApplyRules rules;
  bool is_late = false;  // the entries predate the member's restart, so their original times are unknown
  bool operator==(const TimeIndexEntry&) const = default;
};

// The payload of a log object. The time index extends at least to the last entry.
struct LogBatch {
  std::vector<TimeIndexEntry> time_index;
  std::vector<raft::Entry> entries;
};
// A batch is encoded as its time index, followed by its entries.
void encode_time_index(std::span<const TimeIndexEntry> time_index, std::string& out);
void encode_entry(const raft::Entry& entry, std::string& out);
// `previous` is the index before the first entry. Returns nothing if the bytes are malformed.
std::optional<LogBatch> decode_batch(std::string_view bytes, Index previous);
// Reads the rest of a log object.
absl::StatusOr<LogBatch> read_batch(ObjectReader& reader, const EncryptionKey& key);

}  // namespace holdfast::backup
