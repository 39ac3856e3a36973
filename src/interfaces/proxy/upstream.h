// Upstream holds what all services of the gRPC proxy share: the client of the cluster, the namespace, and message
// logging. Everything in this library runs on one I/O thread, which is the client's executor.
//
// ClientIdentity is the client metadata that is forwarded to the cluster. Free functions build the options for
// forwarding a call, and recognise calls that the cluster refused as unauthenticated.
#pragma once

#include <string>
#include <string_view>

#include "base/log.h"
#include "client/async_client.h"
#include "env/metrics.h"
#include "grpc/grpc_call.h"
#include "proxy/logins.h"
#include "tls/credentials.h"

namespace holdfast::proxy {

namespace pb = etcdserverpb;

// A client's auth token and require-leader flag. Only clients with equal identities may share an upstream stream.
struct ClientIdentity {
  explicit ClientIdentity(const grpc::Call& call);
  client::CallOptions options() const;
  auto operator<=>(const ClientIdentity&) const = default;

  std::string token;
  bool require_leader;
};

// Returns the options for forwarding one call: its ClientIdentity, its deadline and its trace context.
client::CallOptions forwarding_options(const grpc::Call& call);

// True if the cluster has refused a call because authentication is on, and the proxy itself has no user.
bool needs_user(const absl::Status& status);

struct Upstream {
  // received() logs a client's request. finish() and write() log a response and send it to the client, on a unary call
  // and a stream respectively. Nothing is logged unless `logs_messages` is set.
  void received(const grpc::Call& call, std::string_view request) const;
  void finish(grpc::UnaryCall& call, grpc::OutMessage response) const;
  void write(grpc::StreamCall& call, grpc::OutMessage response) const;

  env::Executor& executor() const { return client.executor(); }

  client::AsyncClient& client;
  env::Metrics& metrics;
  Logger& log;
  Logins& logins;
  const std::string key_prefix;                                   // --namespace
  const bool logs_messages;                                       // as JSON, without passwords and tokens
  const std::shared_ptr<tls::CredentialLoader> credentials = {};  // shared with the connections; may be null
};

}  // namespace holdfast::proxy
