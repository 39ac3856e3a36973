// These functions read, check and write snapshot files. They also read the database files of Holdfast and etcd.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "backend/database_file.h"
#include "backend/engine.h"
#include "recovery/data_dir.h"
#include "recovery/tool_environment.h"

namespace holdfast::recovery {

// Reads the records in the bucket `key` of a database file, in order of revision.

struct DecodedRecord {
  backend::RevisionKey at;
  std::string_view key;    // the user's key
  std::string_view value;  // a KeyValue, as stored
};
// Returns DataLoss if the record is malformed.
absl::StatusOr<DecodedRecord> parse_stored_record(std::string_view stored_key, std::string_view value);
absl::Status for_each_record(backend::DatabaseFile& file, absl::FunctionRef<void(const DecodedRecord&)> visit);

// Implements `hashkv FILE` (UTL-07; etcdutl hashkv): computes the hash of a database file's keys up to a revision.
// Members return the same hash for HashKV (BKT-13). The file is only read.
struct HashKv {
  uint32_t hash = 0;
  int64_t revision = 0;
  int64_t compact_revision = 0;
};
// `revision` 0 means the latest. Returns OutOfRange with etcd's text if the revision is compacted or in the future.
// Holds all keys in memory.
absl::StatusOr<HashKv> hash_kv(const ToolEnvironment& tool, const std::string& path, int64_t revision);

// Implements `snapshot status FILE` (UTL-03; etcdutl snapshot status): reads and checks a database file of Holdfast or
// etcd.
struct SnapshotStatus {
  uint32_t hash = 0;  // CRC-32C of the buckets' names, keys and values
  int64_t revision = 0;
  int64_t total_keys = 0;  // that exist at `revision`
  int64_t records = 0;     // in all buckets; etcd 3.5 reports these as the keys
  int64_t total_bytes = 0;
  std::string version;  // storage version; empty before 3.6
};
absl::StatusOr<SnapshotStatus> snapshot_status(const ToolEnvironment& tool, const std::string& path);

// Returns whether the file's revision is at least `revision`. Reads only a few pages.
absl::StatusOr<bool> has_reached(backend::DatabaseFile& file, Revision revision);

// Writes the engine's state as an etcd snapshot, with its hash.
absl::Status write_snapshot(const ToolEnvironment& tool, backend::Engine& engine, const std::string& path);

// Returns an error if a member couldn't load the file's records. A file isn't rejected merely because a newer etcd
// version wrote it.
absl::Status check_records(const ToolEnvironment& tool, backend::DatabaseFile& file);

// Checks the SHA-256 at the end of a snapshot. A database file that was copied from a data directory has none.
enum class Digest : uint8_t { required, optional };
absl::Status check_digest(const ToolEnvironment& tool, const std::string& path, Digest digest);

}  // namespace holdfast::recovery
