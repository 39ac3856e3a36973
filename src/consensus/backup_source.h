// BackupSource gives the continuous backup access to a member's state machine, WAL and executors. The member must
// outlive all users of this struct.
#pragma once

#include <atomic>
#include <string>

#include "consensus/apply_owner.h"
#include "consensus/log_writer.h"
#include "consensus/member_info.h"
#include "consensus/request_path.h"
#include "consensus/snapshot.h"

namespace holdfast::consensus {

struct BackupSource {
  env::Executor& executor;  // that of `apply` and `machine`
  env::Executor& timers;
  ApplyOwner& apply;
  apply::StateMachine& machine;
  LogWriter& log;
  BackendSnapshots& snapshots;
  const MemberInfo& member;
  LinearizableReader& reader;
  Proposer& proposer;
  std::atomic<Index>& needed_index;  // the WAL segments are kept from this index on, as for an absent follower; 0: none
  std::string wal_dir, snap_dir;
  int64_t file_bytes_max;     // the quota, if the database's free pages count towards it; otherwise negative
  Index last_index_at_start;  // of the Raft log
};

}  // namespace holdfast::consensus
