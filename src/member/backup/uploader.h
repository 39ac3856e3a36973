// The Uploader runs a member's part of the continuous backup (docs/decisions/0121). In each round it queries its peers.
// If one of them writes the backup and is as well suited, it adopts that member's report. Otherwise it writes, through
// its RepositoryWriter.
#pragma once

#include <functional>
#include <string>

#include "backup/repository_writer.h"
#include "cluster/remote_cluster.h"
#include "env/async.h"

namespace holdfast::backup {

class Uploader {
 public:
  struct Parts {
    consensus::BackupSource source;
    cluster::Environment environment;
    const cluster::MemberConfig& config;
    env::FileSystem& member_files;  // for member/backup
    const jobs::TimeKeeper& time;
    cluster::RemoteCluster* remote;               // may be null
    Lane log;                                     // for uploads of Raft log entries
    Lane bulk;                                    // for snapshots and audits, which must not delay those
    std::function<void()> request_scrub = [] {};  // see LogAppender
  };
  // Must be created before the member starts, and live until the executors of the member and the lanes have stopped.
  Uploader(Parts parts, BackupOptions options);

  // All of these are thread-safe.
  void start();
  // Uploads what this member has applied, unless another member continues, and starts no further round. `done` runs on
  // a lane, even after an error.
  void finish(Task done);
  // Makes this member the writer until it has tried `action` once. FailedPrecondition while another one is pending.
  absl::Status request(BackupAction action);

  struct Request {
    uint64_t id = 0;  // random
    bool is_pending = false;
    std::string error = {};
  };
  struct State : BackupHealth::State {
    std::string timeline;  // empty unless it is restorable, and so known to be this cluster's
    bool is_contested;     // see Manifest
    uint64_t key;          // key_id() of the key file
    Request request;       // the last one
  };
  State state();  // see BackupHealth::state()

 private:
  void wake();
  void begin_round();
  env::Async<> run_round();
  void reload_keys();
  bool takes_turn(const cluster::MemberStatuses& statuses);
  PeerStates read_peers(const cluster::MemberStatuses& statuses);
  void follow(const PeerState& writer);
  void check_writers(PeerStates& peers);
  absl::Status find_object(const std::string& name);
  env::Async<absl::Status> write();
  void end_writing(const absl::Status& status);
  void end_round();
  uint64_t rank() const;
  void publish(bool is_writing);
  PeerState peer_state();
  void describe(cluster::MemberStatus& status);
  Index find_oldest_entry() const;
  void finish_request(const absl::Status& status);

  const Parts parts_;
  const BackupOptions options_;
  BackupHealth health_;
  BackupRecord stored_record_;  // used on the log lane
  ApplyRecorder recorder_;

  // Used on the log lane.
  WriterInputs inputs_;
  absl::StatusOr<UserKeys> last_read_keys_;
  LogAppender appender_;
  RepositoryWriter writer_;
  env::Workflow round_;
  env::TimerId timer_ = 0;  // 0 during a round
  env::Instant round_began_, writer_seen_, next_takeover_;
  std::map<MemberId, env::Instant> checked_at_;  // of the peers that write
  bool is_woken_ = false, is_last_round_ = false;
  int64_t refusals_ = 0;  // consecutive rounds
  Task finished_;

  Mutex mutex_;
  PeerState published_ ABSL_GUARDED_BY(mutex_);
  env::Instant published_at_ ABSL_GUARDED_BY(mutex_);
  Index backup_end_ ABSL_GUARDED_BY(mutex_);    // see MemberStatus
  Index oldest_entry_ ABSL_GUARDED_BY(mutex_);  // that the WAL has kept; 0 while the member can't continue a backup
  Request request_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::backup
