// MembershipChanges executes MemberAdd, MemberRemove, MemberUpdate and MemberPromote: it checks the request, proposes
// the conf change and returns the new member list (etcd server.go AddMember, RemoveMember, PromoteMember, UpdateMember;
// CLU-01..09, CLU-11, OPS-07, OPS-08, FWD-01, FWD-02). Only the leader knows how much of the log a learner has, so
// other members forward a promotion to the leader.
//
// Call the methods on the executor context.reply_on. `done` runs exactly once on that executor, perhaps inside the
// call. Thread-safe: the class has no mutable state.
//
// ClusterServices bundles MembershipChanges with the services for leader transfer and downgrades.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "auth/permissions.h"
#include "base/log.h"
#include "cluster/remote_cluster.h"
#include "consensus/member_info.h"
#include "consensus/peers.h"
#include "consensus/request_path.h"
#include "env/clock.h"
#include "env/metrics.h"
#include "membership/cluster.h"
#include "server/downgrades.h"
#include "server/leader_transfer.h"

namespace holdfast::server {

class MembershipChanges {
 public:
  struct Parts {
    consensus::ConfChangeProposer& proposer;
    consensus::LinearizableReader& reader;
    const consensus::MemberInfo& member;
    const auth::Permissions& permissions;
    consensus::RaftControl& raft;
    const consensus::Peers& peers;
    // Forwards promotions to the leader. Null in a single-member cluster.
    cluster::RemoteCluster* remote;
    const env::Clock& clock;
    env::Metrics& metrics;
    Logger& log;
  };
  struct Options {
    bool strict_reconfig_check = true;
    env::Duration request_timeout;
    env::Duration election_timeout;
    bool has_peer_port = true;
  };
  MembershipChanges(Parts parts, Options options);

  using Members = std::vector<membership::MemberRecord>;
  using MembersDone = UniqueFunction<void(absl::StatusOr<Members>)>;
  struct Added {
    membership::MemberRecord member;
    Members members;
  };
  enum class Role : uint8_t { voter, learner };
  void add(const consensus::CallContext& context, const std::vector<std::string>& peer_urls, Role role,
           UniqueFunction<void(absl::StatusOr<Added>)> done);
  void remove(const consensus::CallContext& context, MemberId id, MembersDone done);
  void update(const consensus::CallContext& context, MemberId id, const std::vector<std::string>& peer_urls,
              MembersDone done);
  // `token` is the caller's auth token, which is forwarded to the leader.
  void promote(const consensus::CallContext& context, MemberId id, std::string token, MembersDone done);

 private:
  absl::Status may_add(const membership::MemberRecord& member) const;
  absl::Status may_remove(MemberId id) const;
  absl::Status is_ready(MemberId id, const consensus::RaftControl::Match& match) const;
  absl::Status may_promote(MemberId id) const;
  void promote_here(const consensus::CallContext& context, MemberId id, MembersDone done);
  void forward_to_leader(consensus::CallContext context, MemberId id, std::string token, MembersDone done);
  // Proposes the change if `check` passes. Runs the check again if the change had to wait.
  void configure(consensus::CallContext context, raft::ConfChange change, std::function<absl::Status()> check,
                 MembersDone done);
  size_t connected_since(env::Instant since, const std::vector<MemberId>& voters) const;
  Members members() const;

  const Parts parts_;
  const Options options_;
};

// Groups the services that change the cluster (membership, leader transfer, downgrade), so that rpc/ gets them as one
// parameter.
struct ClusterServices {
  MembershipChanges& membership;
  LeaderTransfer& transfer;
  Downgrades& downgrades;
};

}  // namespace holdfast::server
