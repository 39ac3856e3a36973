// These functions implement the commands that read a snapshot file: `snapshot status`, `snapshot restore` and `hashkv`.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "apps/offline/console.h"
#include "backend/database_file.h"
#include "backend/engine.h"
#include "cli/command_tree.h"
#include "recovery/data_dir.h"

namespace holdfast::utl {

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
absl::StatusOr<HashKv> hash_kv(Console& console, const std::string& path, int64_t revision);
std::vector<Value> values_of(const HashKv& hash);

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
absl::StatusOr<SnapshotStatus> snapshot_status(Console& console, const std::string& path);
std::vector<Value> values_of(const SnapshotStatus& status);

// Implements `snapshot restore FILE` (UTL-04..UTL-06; etcdutl snapshot restore): creates the data directory of one
// member of a new cluster from a snapshot of Holdfast or etcd. Run it for each member with the same --initial-cluster.
struct RestoreOptions {
  std::string file;
  DataDir dir;  // empty path: {name}.etcd
  std::string name = "default";
  std::string initial_cluster = "default=http://localhost:2380";
  std::string token = "etcd-cluster";
  std::string advertise_peer_urls = "http://localhost:2380";
  bool skip_hash_check = false;
  uint64_t bump_revision = 0;   // added to the revision, so that it is higher than any that the old cluster reached
  bool mark_compacted = false;  // required with bump_revision: old revisions count as compacted, so old watches fail
};

// Returns InvalidArgument for contradicting options, DataLoss for a corrupt file, and otherwise errors with etcd's
// texts.
absl::Status restore_snapshot(Console& console, RestoreOptions options);
cli::Command restore_command();
// The flags for the new member's name, WAL directory and cluster.
std::vector<cli::Flag> new_member_flags(RestoreOptions& options);
// Validates the new member's settings in `options`, checks that its directories are empty, and calls `write` to fill
// them. If `write` fails or throws, the files that it has created are removed.
absl::Status create_data_directory(Console& console, const RestoreOptions& options,
                                   absl::FunctionRef<absl::Status(const cluster::MemberConfig&)> write);
// Writes the engine's state as an etcd snapshot, with its hash.
absl::Status write_snapshot(Console& console, backend::Engine& engine, const std::string& path);

// Returns an error if a member couldn't load the file's records. A file isn't rejected merely because a newer etcd
// version wrote it.
absl::Status check_records(backend::DatabaseFile& file);

}  // namespace holdfast::utl
