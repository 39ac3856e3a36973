// KeepAliveProxy renews the leases of all clients with the same token over one stream to the cluster (PRX-08).
//
// It works in rounds: requests that arrive during a round wait for the next, which renews each of their leases once. So
// each response comes from a renewal after its request, and the proxy never renews a lease that no client requested.
#pragma once

#include <map>
#include <memory>

#include "grpc/grpc_server.h"
#include "proxy/upstream.h"

namespace holdfast::proxy {

class KeepAliveProxy {
 public:
  // Registers the LeaseKeepAlive handler on `server`. `upstream` must outlive the proxy, which must outlive the
  // server's calls.
  KeepAliveProxy(const Upstream& upstream, grpc::GrpcServer& server);

 private:
  class Session;
  class Renewer;

  const Upstream& upstream_;
  std::map<ClientIdentity, std::shared_ptr<Renewer>> renewers_;  // each is shared with its call to the cluster
  uint64_t last_session_ = 0;
};

}  // namespace holdfast::proxy
