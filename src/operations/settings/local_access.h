// LocalAccess applies --local-access-group to a member's ports (docs/decisions/0165). On loopback addresses and Unix
// sockets, it admits only root, the member's own account and that group. Every request of another account gets an error
// that says what to do. Thread-safe.
#pragma once

#include <string>

#include "grpc/grpc_server.h"
#include "http/http.h"
#include "net/listener.h"

namespace holdfast::settings {

class LocalAccess {
 public:
  // An empty `group` admits everyone. `methods` has the gRPC methods to refuse, and `probes` serves the health checks of
  // refused accounts. Either may be null. `probes` must outlive this object, and this object the listeners.
  LocalAccess(std::string group, const grpc::GrpcServer* methods, http::HttpHandler* probes);

  // Returns a callback that passes only the admitted connections to `choose`.
  net::ChooseProtocol guard(net::ChooseProtocol choose);

 private:
  // Responds to every request with one error.
  class Refusal final : private http::HttpHandler {
   public:
    Refusal(std::string_view text, const grpc::GrpcServer* methods, http::HttpHandler* probes);
    net::ChooseProtocol choose();

   private:
    void handle(http::HttpExchangeRef exchange) override;

    const absl::Status status_;
    grpc::GrpcServer server_;
    http::HttpHandler* const probes_;
  };

  const std::string group_;
  Refusal of_others_, of_unknown_;
};

}  // namespace holdfast::settings
