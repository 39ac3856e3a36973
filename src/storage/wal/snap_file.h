// Snapshotter reads, writes and deletes Raft snapshot files in etcd's format (SNP-01..SNP-03; etcd
// server/etcdserver/api/snap):
//   {term:016x}-{index:016x}.snap   proto2 {1 crc, 2 data}: CRC-32C of data; data is a raftpb.Snapshot
//   {index:016x}.snap.db            a whole backend received from the leader
//   *.broken                        files that couldn't be read, kept for inspection
//   tmp*, db.tmp.N                   left over from an interrupted receive or defragmentation
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "raft/raftpb.h"
#include "wal/wal.h"

namespace holdfast::wal {

std::string encode_snapshot_file(const raft::Snapshot& snapshot);
// Errors: DataLoss with "snap: empty snapshot", "snap: crc mismatch" or a text that says what is malformed.
absl::StatusOr<raft::Snapshot> decode_snapshot_file(std::string_view bytes);

std::string snapshot_file_name(Term term, Index index);
std::string database_file_name(Index index);
// Returns the index of the newest snapshot file in `directory`, judged by the names, or 0 if there is none. The WAL
// need not contain a committed record of this snapshot.
Index newest_snapshot_file(env::FileSystem& files, const std::string& directory);

class Snapshotter {
 public:
  // `directory` is {data-dir}/member/snap and must exist. The references in `environment` must outlive the Snapshotter.
  Snapshotter(const WalEnvironment& environment, std::string directory);
  ~Snapshotter();

  // Writes a snapshot file. When it returns OK, the file and its name are durable. Does nothing for an empty snapshot.
  // Removes the file after an error.
  absl::Status save_snap(const raft::Snapshot& snapshot);

  // Return the newest readable snapshot; load_newest_available() only considers those in `wal_snapshots`. Files that
  // can't be read are renamed to *.broken and skipped. Errors: NotFound "snap: no available snapshot".
  absl::StatusOr<raft::Snapshot> load();
  absl::StatusOr<raft::Snapshot> load_newest_available(const std::vector<SnapshotRecord>& wal_snapshots);

  // Deletes tmp* and db.tmp.N (DIR-03). Call it once at startup, before anything writes to the directory.
  absl::Status remove_leftovers();

  // Deletes every {i}.snap.db with i < index. Logs failures and continues.
  absl::Status release_databases(Index index);

  const std::string& directory() const { return directory_; }

 private:
  struct Instruments;
  absl::StatusOr<std::vector<std::string>> names();
  absl::StatusOr<raft::Snapshot> load_file(const std::string& name);
  absl::StatusOr<raft::Snapshot> load_matching(const std::function<bool(const raft::SnapshotMetadata&)>& matches);
  absl::Status write_file(const std::string& path, std::string_view bytes);

  const WalEnvironment environment_;
  const std::string directory_;
  const std::unique_ptr<Instruments> instruments_;
};

// What purge() does at a locked file. `respected`: stops and logs a warning. `expected`: stops silently. `ignored`:
// deletes the file anyway.
enum class Locks : uint8_t { respected, expected, ignored };
struct PurgeRule {
  std::string_view suffix;  // ".wal" or ".snap"
  size_t keep = 0;
  Locks locks = Locks::ignored;
};
// Deletes the oldest files named {16 hex digits}-{16 hex digits}{suffix} until rule.keep are left (DIR-04); 0 keeps
// all. Returns the number of deleted files. After an error the member must stop, as in etcd.
absl::StatusOr<size_t> purge(env::FileSystem& files, Logger& logger, const std::string& directory,
                             const PurgeRule& rule);

}  // namespace holdfast::wal
