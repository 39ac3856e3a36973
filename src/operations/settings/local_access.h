// LocalAccess applies --local-access-group to a member's ports (docs/decisions/0165). On loopback addresses and Unix
// sockets, it admits only root, the member's own account and that group. Every request of another account gets an error
// that says what to do. Thread-safe.
#pragma once

#include <string>

#include "grpc/grpc_server.h"
#include "http/http.h"
#include "net/listener.h"

namespace holdfast::settings {

class LocalAccess final : private http::HttpHandler {
 public:
  // An empty `group` admits everyone. `methods` has the gRPC methods to refuse, and `probes` serves the health checks of
  // refused accounts. Either may be null. `probes` must outlive this object, and this object the listeners.
  LocalAccess(std::string group, const grpc::GrpcServer* methods, http::HttpHandler* probes);

  // Returns a callback that passes only the admitted connections to `choose`.
  net::ChooseProtocol guard(net::ChooseProtocol choose);

 private:
  bool admits(int socket) const;
  void handle(http::HttpExchangeRef exchange) override;

  const std::string group_;
  const absl::Status refusal_;
  grpc::GrpcServer refusing_server_;
  http::HttpHandler* const probes_;
};

}  // namespace holdfast::settings
