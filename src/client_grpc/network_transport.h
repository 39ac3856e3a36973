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
#include "tls/tls_files.h"

namespace holdfast::client {

class NetworkTransport final : public Transport {
 public:
  // `thread` must outlive the transport.
  NetworkTransport(net::IoThread& thread, const Options& options);

  env::Executor& executor() override { return thread_; }
  absl::StatusOr<std::unique_ptr<Channel>> open(const std::string& endpoint) override;

 private:
  net::IoThread& thread_;
  const Options options_;
  const std::shared_ptr<tls::TlsFileCache> tls_files_;  // shared with the connections
};

// Parses an endpoint like etcd's clients (CLI-02). Returns INVALID_ARGUMENT if it can't be dialled.
absl::StatusOr<grpc::GrpcClientOptions> parse_endpoint(const std::string& endpoint, const Options& options);

}  // namespace holdfast::client
