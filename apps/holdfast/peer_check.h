// check_peers() tests connectivity in both directions between a member that isn't running yet and its peers, for
// `holdfast check`.
//
// It dials each peer with the member's certificate, and compares the version, cluster ID and member list. Running peers
// redial continuously, so it then listens on the peer ports, responding with 503, until each of them has connected.
// Finally, it performs a TLS handshake with itself, as a peer with the same settings would. It modifies no state.
#pragma once

#include <vector>

#include "apps/holdfast/check_report.h"
#include "apps/holdfast/member_settings.h"
#include "membership/cluster.h"

namespace holdfast::app {

struct PeerCheckTask {
  MemberId self;                                  // 0: unknown, so the peers are only called
  ClusterId cluster;                              // likewise
  std::vector<membership::MemberRecord> members;  // may include this one
  bool has_run = false;                           // otherwise, the others may not exist yet
};

// `tls` are the peer certificates; those of --peer-auto-tls needn't exist. Takes at most about twenty seconds. Returns
// false if the members that responded don't form a quorum with this one.
bool check_peers(const config::ServerConfig& config, const cluster::MemberConfig& settings, const config::TlsFiles& tls,
                 const PeerDialling& dialling, const PeerCheckTask& task, CheckReport& report);

}  // namespace holdfast::app
