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
#include "env/executor.h"
#include "env/file_system.h"
#include "raft/raftpb.h"

namespace holdfast::consensus {

class PublishedRaftState;
class RaftOwner;

// Use it on one executor, which may block on the disk.
struct SnapshotDownload {
  std::string path;
  std::unique_ptr<env::File> file;  // null before the first piece, and at the end
  uint64_t size = 0;                // bytes written
  absl::Status status;              // after an error, write() does nothing
  bool is_expected = false;         // see PeerListener::may_need_snapshot()

  // Fails with RESOURCE_EXHAUSTED before the disk is full, so that the member can still write its WAL. Unless the
  // snapshot is expected, it fails even before the NOSPACE alarm.
  void write(env::FileSystem& files, std::string_view piece);
  // Fsyncs and closes the file. After an error, the file is deleted.
  absl::Status complete(env::FileSystem& files);
  // Closes and deletes the file.
  void discard(env::FileSystem& files);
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
    env::Executor& bulk;
    env::FileSystem& files;
  };
  ReceivedSnapshots(Parts parts, std::string snap_dir) : parts_(parts), snap_dir_(std::move(snap_dir)) {}

  // See PeerListener::receive_snapshot().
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
