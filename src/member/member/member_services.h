// MemberServices creates the parts of a member that handle requests: the request proposer, and one part for each group
// of RPCs.
#pragma once

#include <memory>

#include "auth/password.h"
#include "consensus/consensus.h"
#include "consensus/leadership.h"
#include "consensus/member_dependencies.h"
#include "consensus/replicated_state.h"
#include "consensus/request_proposer.h"
#include "jobs/version_monitor.h"
#include "member/member.h"
#include "server/admission.h"
#include "server/auth_precheck.h"
#include "server/authenticator.h"
#include "server/lease_requests.h"
#include "server/membership_changes.h"
#include "server/mixed_cluster.h"
#include "server/v3_server.h"

namespace holdfast::member {

struct MemberServices {
  // All arguments must be open already.
  MemberServices(const Member::Network& network, const consensus::MemberDependencies& dependencies,
                 consensus::MemberShared& shared, consensus::ReplicatedState& state, consensus::Consensus& consensus);

  server::NoLeaderLessor no_leader_lessor;
  consensus::RequestProposer proposer;
  std::unique_ptr<consensus::Proposer> timed_proposer;  // null without MemberConfig::time_proposals
  server::AuthPrecheck auth_precheck;
  server::MixedClusterCheck mixed_cluster;
  server::Admission client_proposer;  // for the requests of clients
  auth::Passwords passwords;
  server::Authenticator authenticator;
  server::LongReads readers;
  consensus::Leadership leadership;
  server::LeaseRequests leases;
  server::MembershipChanges membership;
  server::LeaderTransfer transfer;
  server::Downgrades downgrades;
  server::V3Server v3;
};

}  // namespace holdfast::member
