// The settings and dependencies that all parts of the transport share. rejection() decides whether an incoming message
// must be rejected because its sender was removed or it is meant for another member.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "base/log.h"
#include "base/types.h"
#include "consensus/peers.h"
#include "env/executor.h"
#include "env/file_system.h"
#include "env/metrics.h"
#include "limits/limit_table.h"
#include "net/io_thread.h"
#include "peer/headers.h"
#include "raft/raftpb.h"
#include "tls/tls.h"

namespace holdfast::peer {

struct TransportSettings {
  env::Duration dial_timeout = std::chrono::seconds(2);   // 1 s + election timeout (RAFT-13)
  env::Duration read_timeout = std::chrono::seconds(5);   // --raft-read-timeout: longest time without input
  env::Duration write_timeout = std::chrono::seconds(5);  // --raft-write-timeout: longest time with stuck output
  env::Duration redial_interval = std::chrono::milliseconds(100);
  // For peers with https URLs. If server_name is empty, each peer's certificate must match the host name in its URL.
  tls::TlsClientOptions tls;
  std::string local_address;  // source address of connections; empty: the system's choice
  std::string secret;         // random bytes of this process, for MemberGate; empty: it sends no proofs
  std::string snap_dir;       // where incoming snapshots are written
  limits::Limit received_snapshots = limits::Limits().received_snapshots;  // total bytes of snapshots being received
  uint64_t memory_bytes = UINT64_MAX;  // of the process, which limits the queues; see scale_to_memory()
};

// Dependencies of the transport's parts. Everything in it must outlive them.
struct TransportEnvironment {
  net::IoThread& thread;      // runs all parts of the transport
  env::Executor& background;  // for files and snapshot bodies; may block
  env::FileSystem& files;
  env::Metrics& metrics;
  Logger& log;
  const TransportSettings& settings;
  const Identity& self;
  consensus::PeerListener& member;  // the local member; gets incoming messages and delivery reports
};

// Returns the reason to reject a message that was sent to this member, and logs it; nothing if raft may have the
// message. Rejects messages from removed members and messages for another member (etcd: EtcdServer.Process).
std::optional<std::string_view> rejection(const TransportEnvironment& environment, const raft::Message& message);

}  // namespace holdfast::peer
