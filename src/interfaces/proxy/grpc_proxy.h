// GrpcProxy serves etcd's gRPC API in front of a cluster (PRX-05..11; docs/proxy.md). It creates the proxy's services,
// tracks the cluster's members, and registers itself for clients that look for proxies.
//
// It must be created, used and destroyed on its I/O thread. Its listeners must use only that thread, and be closed
// before it is destroyed.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "base/log.h"
#include "client/options.h"
#include "env/metrics.h"
#include "grpc/grpc_server.h"
#include "http/http.h"
#include "tls/credentials.h"

namespace holdfast::proxy {

class GrpcProxy {
 public:
  // All must outlive the proxy.
  struct Parts {
    net::IoThread& thread;
    env::Metrics& metrics;
    Logger& log;
    std::function<std::string()> metrics_text;
  };
  struct Options {
    // The connection to the cluster. Don't set a user: each forwarded call carries its own client's auth token.
    client::Options cluster{.connect_timeout = {}, .keep_alive_time = {}};
    std::shared_ptr<tls::CredentialLoader> credentials;  // for `cluster`; shared with its connections; may be null
    grpc::GrpcOptions server;
    uint64_t memory_bytes = UINT64_MAX;  // of the process; it limits the caches
    // --namespace: prepended to all keys, invisibly to clients.
    std::string key_prefix;
    // Enables client::Leasing, a cache for linearizable reads, with its ownership keys under this prefix. Empty: off.
    std::string leasing_prefix;
    // How often to refresh the cluster's endpoints from its member list. 0: never.
    env::Duration sync_interval{};
    // This proxy's name in MemberList responses.
    std::string name;
    // This proxy's client URL. If set, MemberList returns proxies instead of the cluster's members.
    std::string advertised_url;
    // The key prefix under which proxies register their URLs in the cluster, each with a lease of
    // `resolver_ttl_seconds`. Empty: this proxy doesn't register.
    std::string resolver_prefix;
    int64_t resolver_ttl_seconds = 0;
    bool log_messages = false;
  };
  GrpcProxy(const Parts& parts, const Options& options);
  ~GrpcProxy();

  // `ready` gets OK when clients may be served, or INVALID_ARGUMENT if an endpoint or a TLS file can't be used. If
  // Options::cluster has monotonic_reads set, the proxy first waits for a linearizable read, to learn the current
  // revision.
  void start(std::function<void(const absl::Status&)> ready);
  // Removes the proxy's keys under `resolver_prefix` and `leasing_prefix` from the cluster. `stopped` runs within four
  // seconds.
  void stop(Task stopped);

  const grpc::GrpcServer& grpc() const;
  http::HttpHandler& http();

 private:
  struct Services;
  void recover_ordering(std::function<void(const absl::Status&)> ready);
  void register_proxy();
  void list_members(const grpc::UnaryCallRef& call);
  void sync_endpoints_later();

  const Options options_;
  Logger& log_;
  bool closing_ = false;  // the client's destructor ends its calls
  const std::unique_ptr<Services> services_;
};

}  // namespace holdfast::proxy
