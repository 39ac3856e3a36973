// BackupSource gives the continuous backup access to a member's state machine, WAL and executors. The member must
// outlive all users of this struct.
#pragma once

#include <atomic>
#include <functional>
#include <string>

#include "cluster/member_status.h"
#include "consensus/apply_owner.h"
#include "consensus/log_writer.h"
#include "consensus/member_info.h"
#include "consensus/request_path.h"
#include "consensus/snapshot.h"

namespace holdfast::consensus {

struct BackupSource {
  env::Executor& executor;  // the apply executor, on which `apply` and `machine` run
  env::Executor& timers;
  ApplyOwner& apply;
  apply::StateMachine& machine;
  LogWriter& log;
  BackendSnapshots& snapshots;
  const MemberInfo& member;
  LinearizableReader& reader;
  Proposer& proposer;
  // The backup stores here the oldest log index that it still needs; 0: none. The WAL purge treats that index like the
  // position of a disconnected follower when it decides which segments to keep.
  std::atomic<Index>& needed_index;
  std::string wal_dir, snap_dir;
  // The backend quota, if the database's free pages count towards it (MemberConfig::quota_like_etcd); otherwise
  // negative.
  int64_t file_bytes_max;
  std::function<void(cluster::MemberStatus&)>& describe;  // the backup sets it, to fill in its fields; thread-safe
};

}  // namespace holdfast::consensus
