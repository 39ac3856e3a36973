// WatchProxy serves the Watch streams of clients through WatchGroups, in which watchers of the same events share one
// watcher on the cluster (PRX-06). It gives the same guarantees as a server (WAT-01..20): the watchers of a client that
// doesn't read leave their groups, and catch up from the cluster later.
#pragma once

#include "grpc/grpc_server.h"
#include "proxy/upstream.h"
#include "proxy/watch_groups.h"

namespace holdfast::proxy {

class WatchProxy {
 public:
  // Registers the Watch handler on `server`. `upstream` must outlive the proxy, which must outlive the server's calls.
  WatchProxy(const Upstream& upstream, grpc::GrpcServer& server);

 private:
  class Session;
  class Watch;

  const Upstream& upstream_;
  WatchGroups groups_;
};

}  // namespace holdfast::proxy
