// ObjectWriter and ObjectReader write and read the snapshots and log objects of a continuous backup. ObjectInfo is
// what an object's name says, and LogBatch the payload of a log object (docs/decisions/0121).
//
// An object is a plaintext header, followed by frames. The header is "HFBACKUP", the number of the data key, and a salt
// of 16 bytes. A frame is its payload's length (4 bytes), a running CRC-32C of the name, the header and the payloads so
// far (4 bytes), and the payload, which is one zstd frame. The last frame decompresses to nothing. Numbers are
// little-endian. In an encrypted repository, each payload is sealed under an HMAC of the name and the header.
//
// Errors: DataLoss for corruption, NotFound for a missing object, Unauthenticated for an unknown data key; each names
// the object. Otherwise those of the store.
#pragma once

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
#include "env/clock.h"
#include "raft/raftpb.h"

namespace holdfast::backup {

// Returns the 32 bytes of HMAC-SHA256.
std::string derive_key(std::string_view secret, std::string_view purpose);
uint64_t short_mac(std::string_view secret, std::string_view text);  // the first 8 of them

// AES-256-GCM, in place. The last kTagBytes of `frame` are the tag. Returns false if that is wrong.
inline constexpr size_t kTagBytes = 16, kKeyBytes = 32;
enum class Direction : uint8_t { decrypt, encrypt };
bool run_cipher(Direction direction, const std::string& key, uint64_t nonce, std::span<char> frame);

// The secrets of one repository, from its manifest.
struct RepositoryKeys {
  std::string names;              // authenticates the names, and never changes; empty if it is unknown
  std::vector<std::string> data;  // the last one encrypts new objects; none without encryption

  std::string sign(const std::string& name) const;  // appends "-" and 16 hexadecimal digits
  bool has_signed(const std::string& name) const;   // always true without the key
};

enum class ObjectKind : uint8_t { log, snapshot };
inline constexpr uint64_t kShardObjects = 1000;  // one page of a listing
std::string object_directory(const std::string& timeline, ObjectKind kind);
std::string shard_directory(const std::string& timeline, uint64_t shard);

// A position in a Raft log. It always refers to a request entry, because the request ID distinguishes this log from
// that of any other cluster.
struct LogPosition {
  Index index;
  uint64_t digest = 0;  // hash of that entry and a key, so that it reveals no stored value
  bool operator==(const LogPosition&) const = default;
};
inline bool is_request(const raft::Entry& entry) {
  return entry.type == raft::EntryType::normal && !entry.data.empty();
}
LogPosition position_of(const raft::Entry& entry, const RepositoryKeys& keys);

struct RestorePoint {
  int64_t time = 0;  // Unix nanoseconds; 0: unknown, see jobs::TimeKeeper
  Revision revision;
  bool operator==(const RestorePoint&) const = default;
  std::string text() const;  // "revision 7 at 2026-12-25T10:00:00.000123Z"
};

struct ObjectInfo {
  ObjectKind kind = ObjectKind::log;
  std::string timeline = {};
  uint64_t sequence = 0;  // counts the timeline's log objects; those of two writers can share a number
  Index after = {};       // a log object has the entries after this index, up to `end`
  LogPosition end = {};
  RestorePoint reached = {};  // the latest restore point that needs no later object
  env::Duration uptime{};     // of all writers of the repository so far
  uint64_t log_bytes = 0;     // of the timeline's entries up to `end`
  uint64_t nonce = 0;
  std::string name = {};  // in the store; encodes all of the above

  void choose_name(const RepositoryKeys& keys, env::SecretRandom& random);
  // `file` is an entry of a listing of `directory`. Returns nothing unless the repository's owner has chosen that name.
  static std::optional<ObjectInfo> parse(const RepositoryKeys& keys, const std::string& directory,
                                         const std::string& file);
};

// True if the store has shown that the object is corrupt, missing or archived. No other error says anything about it.
inline bool is_unusable(const absl::Status& status) {
  return absl::IsDataLoss(status) || absl::IsNotFound(status) || status.code() == kArchived;
}
// True if waiting won't help, but using other objects may: the object is unusable, or the request was refused.
inline bool is_final(const absl::Status& status) {
  return !status.ok() && !absl::IsUnavailable(status) && !absl::IsCancelled(status) &&
         !absl::IsResourceExhausted(status);
}

class ObjectWriter {
 public:
  static absl::StatusOr<ObjectWriter> create(ObjectStore& store, const RepositoryKeys& keys, const std::string& name,
                                             env::SecretRandom& random);
  void expect(uint64_t bytes) { upload_->expect(bytes + bytes / 100); }  // of all frames; call it before the first
  absl::Status write_frame(std::string_view bytes);                      // must not be empty; a large one is split
  absl::Status finish();                                                 // makes the object durable
  uint64_t stored_bytes() const { return stored_bytes_; }

 private:
  std::unique_ptr<ObjectStore::Upload> upload_;
  std::string key_, buffer_;
  uint32_t crc_ = 0;
  uint64_t frames_ = 0, stored_bytes_ = 0;
};

class ObjectReader {
 public:
  static absl::StatusOr<ObjectReader> open(ObjectStore& store, const RepositoryKeys& keys, const std::string& name);
  // Returns an empty frame at the end, and must not be called after that.
  absl::StatusOr<std::string> next_frame();
  // Checks the object, or its first `frames_max` frames, without decompressing them. Returns the bytes read.
  static absl::StatusOr<uint64_t> check(ObjectStore& store, const RepositoryKeys& keys, const std::string& name,
                                        uint64_t frames_max = UINT64_MAX);

 private:
  absl::StatusOr<std::string> take(size_t size);
  absl::StatusOr<std::string> next_compressed_frame();

  ObjectStore* store_ = nullptr;
  std::string name_, key_, buffer_;
  size_t taken_ = 0;  // of buffer_
  uint32_t crc_ = 0;
  uint64_t frames_ = 0, offset_ = 0;
};

// Checks an object that was just written, and deletes it if it is corrupt.
absl::Status read_back(ObjectStore& store, const RepositoryKeys& keys, const std::string& name);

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
// A log object's frames hold the digest of the entry before it, with which a replay checks each link, and then a batch.
struct LogObject {
  LogPosition previous;
  LogBatch batch;
};
absl::StatusOr<LogObject> read_log_object(ObjectStore& store, const RepositoryKeys& keys, const ObjectInfo& object);

}  // namespace holdfast::backup
