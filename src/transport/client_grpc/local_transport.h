// Connects a client to a gRPC server in the same process, without sockets or HTTP/2. All endpoints lead to that server.
// Its handlers, permissions and limits apply as to any other client, but its gRPC metrics don't count the calls.
#pragma once

#include <memory>
#include <string>

#include "client/transport.h"
#include "grpc/grpc_server.h"
#include "net/io_thread.h"

namespace holdfast::client {

class LocalTransport final : public Transport {
 public:
  // The client runs on `thread`, which must be one of the server's. Both must outlive the transport.
  LocalTransport(const grpc::GrpcServer& server, net::IoThread& thread);
  // For a handler that makes calls on behalf of its client: they run on the I/O thread of `on_behalf_of`, with that
  // call's auth token and client certificate.
  LocalTransport(const grpc::GrpcServer& server, const grpc::Call& on_behalf_of);

  env::Executor& executor() override { return thread_; }
  absl::StatusOr<std::unique_ptr<Channel>> open(const std::string& endpoint) override;

 private:
  class LocalChannel;

  const grpc::GrpcServer& server_;
  net::IoThread& thread_;
  grpc::HeaderFields credentials_;
  const std::shared_ptr<const tls::PeerInfo> peer_;  // shared with the calls
};

}  // namespace holdfast::client
