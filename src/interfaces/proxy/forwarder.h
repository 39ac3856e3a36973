// Forwarder passes unary calls and server streams on to the cluster. It prepends the --namespace prefix to keys, serves
// serializable reads from the cache while their users may read the keys, and invalidates cache entries on writes
// (PRX-05, PRX-11).
#pragma once

#include <memory>
#include <set>
#include <string_view>

#include "client/leasing.h"
#include "client/steps.h"
#include "grpc/grpc_server.h"
#include "proxy/anonymous_access.h"
#include "proxy/range_cache.h"
#include "proxy/upstream.h"

namespace holdfast::proxy {

class Forwarder {
 public:
  struct Options {
    client::Leasing* leasing = nullptr;  // null: none
    bool monotonic_reads = false;        // the cache returns nothing that is older than an earlier response
    uint64_t memory_bytes = UINT64_MAX;  // of the process
  };
  // `upstream` and `leasing` must outlive the forwarder, which must outlive the server's calls.
  Forwarder(const Upstream& upstream, Options options);
  ~Forwarder() { anonymous_->close(); }

  // Registers a forwarding handler for each method of etcd's API that has no handler on `server` yet. Client-streaming
  // methods (Watch, LeaseKeepAlive) can't be forwarded, so their handlers must be registered first.
  void register_on(grpc::GrpcServer& server);

 private:
  // Gets the response without the namespace. Also runs with CANCELLED if the client leaves.
  using Inspect = std::function<void(const absl::Status&, const SharedBytes& response)>;
  template <class Request>
  void register_with_keys(grpc::GrpcServer& server);
  template <class Request>
  void send_with_keys(const grpc::UnaryCallRef& call, const Request& request, Inspect inspect);
  void send(const grpc::UnaryCallRef& call, std::string request, const google::protobuf::MessageLite* response_type,
            Inspect inspect);

  void forward(const grpc::UnaryCallRef& call);
  void serve(const grpc::UnaryCallRef& call, const pb::RangeRequest& request);
  void read_from_cluster(const grpc::UnaryCallRef& call, const pb::RangeRequest& request);
  void respond_if_permitted(const grpc::UnaryCallRef& call, const pb::RangeRequest& request, SharedBytes cached);
  void serve(const grpc::UnaryCallRef& call, const pb::AuthenticateRequest& request);
  void serve(const grpc::UnaryCallRef& call, const pb::LeaseTimeToLiveRequest& request);
  template <class Write>
  void serve(const grpc::UnaryCallRef& call, const Write& request);
  void note_revision(int64_t revision);
  void check_for_auth();

  const Upstream& upstream_;
  const Options options_;
  const std::set<std::string_view> repeatable_;  // paths
  RangeCache cache_;
  const std::shared_ptr<AnonymousAccess> anonymous_;  // shared with its watcher
  int64_t newest_revision_ = 0;
  // Leased keys are returned without a permission check, so they aren't used while authentication is on.
  bool auth_enabled_ = false;
  client::Steps auth_check_;
};

}  // namespace holdfast::proxy
