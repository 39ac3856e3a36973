// NetworkTransport implements Transport over sockets, using the grpc library's client. parse_endpoint() parses an
// endpoint as etcd's clients do.
#pragma once

#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "client/options.h"
#include "client/transport.h"
#include "grpc/grpc_client.h"
#include "net/io_thread.h"
#include "tls/credentials.h"

namespace holdfast::client {

class NetworkTransport final : public Transport {
 public:
  // `thread` must outlive the transport. `loader` is for credential_files(options); null: a new one. `marker` is the name
  // of metadata that each call gets; empty: none.
  NetworkTransport(net::IoThread& thread, const Options& options,
                   std::shared_ptr<tls::CredentialLoader> loader = nullptr, std::string marker = "");

  env::Executor& executor() override { return thread_; }
  absl::StatusOr<std::unique_ptr<Channel>> open(const std::string& endpoint) override;

 private:
  net::IoThread& thread_;
  const Options options_;
  const std::shared_ptr<tls::CredentialLoader> loader_;  // shared with the connections
  const std::string marker_;
};

tls::CredentialFiles credential_files(const Options& options);

// Parses an endpoint like etcd's clients (CLI-02). Returns INVALID_ARGUMENT if it can't be dialled.
absl::StatusOr<grpc::GrpcClientOptions> parse_endpoint(const std::string& endpoint, const Options& options);

}  // namespace holdfast::client
