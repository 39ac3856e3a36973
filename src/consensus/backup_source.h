// BackupSource gives a backup access to the parts of a member that it needs. The member must outlive all its users.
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
  std::atomic<Index>& needed_index;  // the log's files are kept from here on, as for an absent follower; 0: none
  std::string wal_dir, snap_dir;
  int64_t file_bytes_max;     // the quota, if the database's free pages count towards it; otherwise negative
  Index last_index_at_start;  // of the log
};

}  // namespace holdfast::consensus
