// check_peers() tests connectivity in both directions between a member that isn't running yet and its peers, for
// `holdfast check`.
//
// It dials each peer with the member's certificate, and compares the version, cluster ID and member list. Running peers
// redial continuously, so it then listens on the peer ports, responding with 503, until each of them has connected.
// Finally, it performs a TLS handshake with itself, as a peer with the same settings would. It modifies no state.
#pragma once

#include <vector>

#include "membership/cluster.h"
#include "preflight/check_report.h"
#include "settings/member_settings.h"

namespace holdfast::preflight {

struct PeerCheckTask {
  // The ID of the member that is being checked. 0 if unknown: then check_peers() dials the peers, but doesn't compare
  // cluster IDs or member lists, and doesn't wait for incoming connections.
  MemberId self;
  // The cluster ID that the peers must report; 0 if unknown.
  ClusterId cluster;
  // The cluster's members. All except `self` are dialled.
  std::vector<membership::MemberRecord> members;
  // True if the member has run before, so the fields above come from its data directory. False for a new member, whose
  // peers may not exist yet.
  bool has_run = false;
};

// Runs the checks and prints their results to `report`. `tls` names this member's peer certificate files; with
// --peer-auto-tls, they needn't exist yet. Blocks for at most about twenty seconds. Returns true if this member and the
// peers that responded form a quorum, or if there are no peers. Other problems appear only in `report`.
bool check_peers(const config::ServerConfig& config, const cluster::MemberConfig& settings, const config::TlsFiles& tls,
                 const settings::PeerDialling& dialling, const PeerCheckTask& task, CheckReport& report);

}  // namespace holdfast::preflight
