// check_peers() tries the connections between a member that doesn't run yet and the others, for `holdfast check`.
//
// It calls each peer with the member's certificate, and compares version, cluster and member list. Running peers dial
// their members all the time, so it then listens on the peer ports until each of them has come in, and answers with
// 503. At last, it makes a TLS handshake with itself, as a peer with the same settings would. Nothing changes anywhere.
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
// false if the members that answered are no majority with this one.
bool check_peers(const config::ServerConfig& config, const cluster::MemberConfig& settings, const config::TlsFiles& tls,
                 const PeerDialling& dialling, const PeerCheckTask& task, CheckReport& report);

}  // namespace holdfast::app
