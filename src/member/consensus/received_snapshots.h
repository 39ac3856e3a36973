// SnapshotDownload writes a snapshot that another member sends to disk, and ReceivedSnapshots passes it to raft (etcd
// snapshotHandler.ServeHTTP). consensus/snapshot.h lists all steps.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "absl/status/status.h"
#include "base/mutex.h"
#include "base/types.h"
#include "env/backoff.h"
#include "env/executor.h"
#include "env/file_system.h"
#include "raft/raftpb.h"

namespace holdfast::consensus {

class PublishedRaftState;
class RaftOwner;

// Writes one incoming snapshot to a temporary file. Set `path` and `is_expected`, call write() for each piece, and
// finish with complete() or discard(). Use it on one executor, which may block on the disk.
struct SnapshotDownload {
  std::string path;
  std::unique_ptr<env::File> file;  // null before the first piece, and at the end
  uint64_t size = 0;                // bytes written
  absl::Status status;              // after an error, write() does nothing
  bool is_expected = false;         // false if this member can't need a snapshot: it leads, or has no peers
  uint32_t checksum = 0;            // CRC-32C of the bytes as they arrived

  // For SnapshotAdmission:
  std::string sender;                       // its host
  uint64_t announced_bytes = 0;             // 0: unknown
  std::optional<uint64_t> available_bytes;  // on the disk, when the download was admitted
  bool is_too_early = false;                // refused because the backoff hasn't expired

  // Appends `piece` to the file. Sets `status` to RESOURCE_EXHAUSTED before the disk is full, so that the member can
  // still write its WAL. If `is_expected` is false, it keeps more space free, so that an unneeded snapshot can't
  // trigger the NOSPACE alarm.
  void write(env::FileSystem& files, std::string_view piece);
  // Fsyncs and closes the file. A database without a digest (from etcd) is first compared with
  // `checksum`, and gets a digest. After an error, the file is deleted.
  absl::Status complete(env::FileSystem& files);
  // Closes and deletes the file.
  void discard(env::FileSystem& files);
};

// SnapshotAdmission refuses a snapshot that won't fit on the disk, before its transfer. etcd announces no size, and an
// import may need more space than the file. So after a download has run out of space, its sender is also refused until
// the disk has more space, the snapshot is smaller, or a backoff has expired. Thread-safe.
class SnapshotAdmission {
 public:
  // Call it before the first write(). Refuses by setting download.status to RESOURCE_EXHAUSTED. Blocks on the disk.
  void admit(env::FileSystem& files, SnapshotDownload& download, env::Instant now);
  // Call it once, when a write has failed or ReceivedSnapshots::receive() has returned.
  void on_result(const SnapshotDownload& download, const absl::Status& result, env::Instant now);

 private:
  struct Failure {
    std::string sender;
    uint64_t announced_bytes = 0;
    uint64_t available_bytes = 0;
    env::Instant retry_at;
  };
  Mutex mutex_;
  Failure last_ ABSL_GUARDED_BY(mutex_);
  // Only another transfer shows whether etcd's database has become smaller.
  env::Backoff backoff_ ABSL_GUARDED_BY(mutex_){std::chrono::seconds(5), std::chrono::minutes(5)};
};

// Checks a received, fsynced file and the free space for its import, and renames it durably to {index:016x}.snap.db. If
// a file of that name exists, it is kept (its content is the same) and the received one is deleted. Any thread. After
// an error, the received file is deleted.
absl::Status place_received_database(env::FileSystem& files, const std::string& snap_dir,
                                     const std::string& received_path, Index index);

// ReceivedSnapshots gives complete snapshots to raft, and deletes the files of those that raft ignores. Thread-safe.
class ReceivedSnapshots {
 public:
  struct Parts {
    RaftOwner& raft;
    const PublishedRaftState& raft_state;
    env::Executor& bulk;  // deletes the files of ignored snapshots
    env::FileSystem& files;
  };
  ReceivedSnapshots(Parts parts, std::string snap_dir) : parts_(parts), snap_dir_(std::move(snap_dir)) {}

  // Validates and renames the downloaded file with place_received_database(), then posts `message` (the MsgSnap) to
  // raft without waiting for its decision. Blocks on the disk. After an error, the file is deleted and raft has not
  // seen the message.
  absl::Status receive(raft::Message message, const std::string& received_path);

 private:
  struct File {
    int receptions = 0;  // that raft hasn't decided on
    bool needed = true;  // by raft's latest decision
  };
  bool is_needed(Index index) const;
  void end_reception(Index index, std::optional<bool> needed);

  const Parts parts_;
  const std::string snap_dir_;
  Mutex mutex_;
  std::map<Index, File> files_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::consensus
