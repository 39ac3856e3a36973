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
    // Without a user: calls have their clients' tokens.
    client::Options cluster{.connect_timeout = {}, .keep_alive_time = {}};
    grpc::GrpcOptions server;
    std::string key_prefix;
    std::string leasing_prefix;     // empty: no leasing
    env::Duration sync_interval{};  // for reading the members' endpoints; 0: never
    std::string name;               // in MemberList
    std::string advertised_url;     // empty: MemberList is forwarded
    std::string resolver_prefix;    // empty: the proxy doesn't register
    int64_t resolver_ttl_seconds = 0;
    bool log_messages = false;
  };
  GrpcProxy(const Parts& parts, const Options& options);
  ~GrpcProxy();

  // `ready` gets OK when clients may be served, or INVALID_ARGUMENT if an endpoint or a TLS file can't be used. With
  // monotonic reads, it waits for the cluster.
  void start(std::function<void(const absl::Status&)> ready);
  // Releases the registration and the leased keys. `stopped` runs within four seconds.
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
