// Detects corrupted data by comparing this member's hashes with those of the other members (etcd
// server/etcdserver/corrupt.go; OPS-14). A restarted member checks once before it rejoins the cluster. The leader
// checks periodically: the current data, and the hashes that all members compute at each compaction. If a member's data
// differ, the leader raises the CORRUPT alarm for it, which stops writes. It clears a former member's alarm once
// the hashes of the remaining members agree.
//
// Free functions compare the hashes. raise_alarm() and clear_alarm() change a member's alarms, including NOSPACE,
// through raft.
#pragma once

#include <functional>
#include <list>
#include <set>
#include <vector>

#include "absl/status/statusor.h"
#include "apply/alarm_store.h"
#include "base/log.h"
#include "base/task.h"
#include "base/types.h"
#include "cluster/member_config.h"
#include "cluster/remote_cluster.h"
#include "consensus/member_info.h"
#include "consensus/request_path.h"
#include "env/executor.h"
#include "jobs/periodic_job.h"
#include "mvcc/store.h"
#include "rpc.pb.h"

namespace holdfast::jobs {

// The next three functions compare the members' hashes. They do no I/O.

// Another member's hash at the requested revision. The member itself returned the errors compacted, future_rev and
// cluster_id_mismatch; any other error means that it didn't respond.
struct PeerHash {
  MemberId member;
  absl::StatusOr<mvcc::HashResult> hash;
};

// Returns the members whose data at `own.hash_revision` differ from this member's. Skips members with another compact
// revision, because their hash covers other records.
std::vector<MemberId> members_that_differ(const mvcc::HashResult& own, const std::vector<PeerHash>& others);

// For the leader: returns the members whose data can't result from the leader's log. `before` is the leader's hash
// before it requested those of the others. `after` is its hash after a linearizable read that began when they had
// responded. Returns the leader itself (`self`) if its hash at one revision has changed, and each member that is ahead
// of the leader or has different data. Each member appears once: `self` first, then in the order of `others`.
std::vector<MemberId> members_off_the_log(MemberId self, const mvcc::HashResult& before, const mvcc::HashResult& after,
                                          const std::vector<PeerHash>& others);

// Result of comparing the hashes that all members compute at the same compaction.
struct CompactionVerdict {
  enum class Kind : uint8_t {
    incomplete,  // no difference found, but some members couldn't be compared
    equal,
    different
  } kind = Kind::incomplete;
  size_t compared = 0;  // number of other members compared
  // If `different`: the members outside the majority with equal hashes. Without such a majority, it is the single id 0,
  // which stands for the whole cluster.
  std::vector<MemberId> corrupt;
};
// Compares `own`, the hash that member `self` computed at a compaction, with the other members' hashes at that
// revision.
CompactionVerdict judge(MemberId self, const mvcc::CompactionHash& own, const std::vector<PeerHash>& others);

// Finds the alarms of IDs that are no longer members: removed ones, and those that a restored snapshot has brought along.
class OrphanedAlarms {
 public:
  explicit OrphanedAlarms(const consensus::MemberInfo& member);  // call it at startup
  // Returns the owner of one such alarm, or 0.
  MemberId find(apply::AlarmType type) const;

 private:
  const consensus::MemberInfo& member_;
  std::set<MemberId> alarmed_at_start_;  // after a restore, these IDs are neither members nor removed
};

class CorruptionMonitor : public BackgroundJob {
 public:
  struct Parts {
    env::Executor& executor;
    const consensus::MemberInfo& member;
    consensus::MemberOperations& operations;
    consensus::Proposer& proposer;
    consensus::LinearizableReader& reader;
    cluster::RemoteCluster* remote;  // null: a cluster of one
    Logger& log;
  };
  CorruptionMonitor(Parts parts, cluster::CorruptionChecks checks, env::Duration request_timeout);

  // Runs the startup check. Thread-safe; must be called before start(). Returns DataLoss if another member has
  // different data at the same revision. Returns OK if no other member responds, for example when the whole cluster
  // starts. `done` runs on the executor.
  void check_initially(UniqueFunction<void(absl::Status)> done);

  // Compares data that was just imported, by a takeover or from a Raft snapshot, with the other members: etcd offers no
  // other checksum. Returns a corruption error only if a majority of the cluster agrees on another hash, so that one
  // diverged member can't stop this one. Thread-safe. `done` runs on the executor.
  void check_import(UniqueFunction<void(absl::Status)> done);

  void start() override;
  void stop() override;

 private:
  using PeerHashes = std::vector<PeerHash>;
  using Hash = absl::StatusOr<mvcc::HashResult>;

  env::Pending<Hash> own_hash() const;
  env::Async<PeerHashes> query_others(Revision revision);
  void run_once(env::Async<absl::Status> check, UniqueFunction<void(absl::Status)> done);
  env::Async<absl::Status> compare_initially();
  env::Async<absl::Status> compare_import();
  env::Async<> check_data();
  env::Async<> check_orphaned_alarm();
  env::Async<> check_compactions();
  env::Async<> report(MemberId member);  // raises the CORRUPT alarm
  void warn(const absl::Status& error);
  bool leads() const { return parts_.member.leader() == parts_.member.member_id(); }

  const Parts parts_;
  const cluster::CorruptionChecks checks_;
  const env::Duration request_timeout_;
  Revision newest_equal_;  // newest compaction whose hashes were equal on all members
  OrphanedAlarms orphaned_alarms_;
  env::Instant next_alarm_check_;
  env::Duration alarm_pause_{0};
  PeriodicTask data_checks_, compaction_checks_, alarm_checks_;
  env::Workflow data_check_, compaction_check_;
  std::list<env::Workflow> single_checks_;  // whose callers wait for them, so stop() doesn't cancel them
  bool is_stopped_ = false;
};

// For both, revision 0 is the latest one. `parts` must outlive the call.
env::Pending<absl::StatusOr<mvcc::HashResult>> hash_own_keys(const CorruptionMonitor::Parts& parts, Revision revision);
env::Async<std::vector<PeerHash>> query_hashes(const CorruptionMonitor::Parts& parts,
                                               std::vector<membership::MemberRecord> members, Revision revision,
                                               env::Duration timeout);

std::string alarm_request(etcdserverpb::AlarmRequest::AlarmAction action, MemberId member,
                          etcdserverpb::AlarmType alarm);
// Raises `alarm` (NOSPACE or CORRUPT) for `member` through raft (etcd server.go, corrupt.go; GEN-15, OPS-14). The
// result is OK if the alarm is active.
env::Pending<absl::Status> raise_alarm(consensus::Proposer& proposer, env::Executor& reply_on, MemberId member,
                                       etcdserverpb::AlarmType alarm);
// Clears the alarm in the same way. The result is OK if the alarm isn't active any more.
env::Pending<absl::Status> clear_alarm(consensus::Proposer& proposer, env::Executor& reply_on, MemberId member,
                                       etcdserverpb::AlarmType alarm);

}  // namespace holdfast::jobs
