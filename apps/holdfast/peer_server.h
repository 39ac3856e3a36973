// PeerServer owns a member's peer networking: the Raft transport, its I/O thread, and the listeners on the peer ports.
#pragma once

#include <deque>
#include <memory>
#include <vector>

#include "absl/status/status.h"
#include "base/log.h"
#include "config/config.h"
#include "env/file_system.h"
#include "env/metrics.h"
#include "member/member.h"
#include "net/io_thread.h"
#include "net/listener.h"
#include "os/thread_executor.h"
#include "peer/lease_forwarder.h"
#include "peer/peer_endpoints.h"
#include "peer/raft_transport.h"
#include "peer/remote_calls.h"
#include "settings/loaded_tls.h"
#include "settings/local_access.h"
#include "settings/member_settings.h"

namespace holdfast::app {

class PeerServer {
 public:
  struct Parts {
    const env::Clock& clock;
    env::FileSystem& files;
    env::SecretRandom& secrets;
    env::Metrics& metrics;
    Logger& log;
    limits::MemoryBudget& memory;      // of the peer ports
    limits::ClientQuota& connections;  // to the peer ports
    // Connections that forward lease requests to the leader borrow their file descriptors from this quota.
    limits::ClientQuota& descriptors;
    // Limits the number of connections that forward lease requests.
    limits::Limit lease_connections;
    size_t tls_helpers = 0;  // threads that encrypt large messages
    const settings::LoadedTls& loaded_tls;
    net::ListenerOptions::OnRefusal on_refusal;  // may be empty
  };
  // `tls`: certificates of the peer port, including those that --peer-auto-tls has created.
  PeerServer(const config::ServerConfig& config, const cluster::MemberConfig& member, config::TlsFiles tls,
             const settings::PeerDialling& dialling, const Parts& parts);

  // Binds the ports and starts the thread. Call it before the member is opened.
  absl::Status bind();
  // Sends Raft messages to the other members.
  consensus::Peers& peers() { return transport_; }
  // Queries other members over their peer ports. Valid after bind().
  cluster::RemoteCluster& remote() { return remote_; }
  // Forwards lease renewals and lookups to the leader.
  server::LeaderLessor& leader_lessor() { return lease_forwarder_; }
  // The HTTP handlers of the peer ports. Further handlers must be added before serve().
  peer::PeerEndpoints& endpoints() { return endpoints_; }
  // Responds to the peers of a member that is still looking for its cluster or repairing its data, until serve() is
  // called. The arguments may be null, and must outlive this object.
  void serve_while_waiting(startup::AutoFinder* finder, startup::DataRepair* repair);
  // Starts to accept requests of peers. Call it before Member::start().
  absl::Status serve(member::Member& member);
  // Closes the ports and connections and blocks until that is done. Call it after the member has stopped.
  void stop();

 private:
  const config::ServerConfig& config_;
  const cluster::MemberConfig& member_config_;
  const config::TlsFiles tls_;
  const Parts parts_;
  net::IoPool io_;  // one separate thread, so that bursts of client requests don't delay heartbeats
  std::deque<os::ThreadExecutor> tls_helpers_;
  os::ThreadExecutor transfers_;  // reads and writes snapshots, which may take minutes
  const peer::TransportSettings settings_;
  peer::RemoteCalls remote_;
  peer::RaftTransport transport_;
  peer::MemberGate gate_;
  peer::PeerEndpoints endpoints_;
  peer::LeaseForwarder lease_forwarder_;
  peer::WaitingEndpoints waiting_endpoints_;
  std::vector<net::ListenerOptions> ports_;
  settings::LocalAccess local_access_{config_.local_access_group, nullptr, nullptr};
  std::vector<std::unique_ptr<net::Listener>> listeners_;
};

}  // namespace holdfast::app
