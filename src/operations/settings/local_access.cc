#include "settings/local_access.h"

#include <unistd.h>

#include <memory>
#include <utility>

#include "base/errors.h"
#include "fmt/format.h"
#include "grpc/protocol_choice.h"
#include "http/browser_policy.h"
#include "http/http_replies.h"
#include "net/connection.h"
#include "net/socket_owner.h"
#include "os/unix_groups.h"

namespace holdfast::settings {

LocalAccess::LocalAccess(std::string group, const grpc::GrpcServer* methods, http::HttpHandler* probes)
    : group_(std::move(group)),
      refusal_(absl::PermissionDeniedError(fmt::format(
          "holdfast: on this machine, only root and the group {0} may connect. Use sudo, or add your account with "
          "`sudo usermod -aG {0} USER`. To admit all accounts, remove local-access-group from the member's settings",
          group_))),
      refusing_server_(methods != nullptr ? methods->options() : grpc::GrpcOptions()),
      probes_(probes) {
  for (size_t i = 0; methods != nullptr && i < methods->method_count(); ++i) {
    const grpc::MethodInfo& method = methods->method_at(i);
    if (method.kind == grpc::MethodKind::unary) {
      refusing_server_.register_unary(method.path, [this](const grpc::UnaryCallRef& call) { call->finish(refusal_); });
    } else {
      refusing_server_.register_stream(method.path, method.kind, [this](const grpc::StreamCallRef& call) {
        call->finish(refusal_);
        return std::unique_ptr<grpc::StreamSession>();
      });
    }
  }
}

net::ChooseProtocol LocalAccess::guard(net::ChooseProtocol choose) {
  if (group_.empty()) return choose;
  return [this, choose = std::move(choose), refuse = grpc::choose_protocol({.grpc = &refusing_server_, .http = this})](
             net::Connection& connection, std::string_view first_bytes) {
    return (admits(connection.socket()) ? choose : refuse)(connection, first_bytes);
  };
}

bool LocalAccess::admits(int socket) const {
  const absl::StatusOr<std::optional<uid_t>> client = net::local_client_of(socket);
  if (!client.ok()) return false;
  const std::optional<uid_t> user = *client;
  return !user || *user == 0 || *user == ::geteuid() || os::is_in_group(*user, group_);
}

void LocalAccess::handle(http::HttpExchangeRef exchange) {
  if (probes_ != nullptr && http::is_probe(exchange->request())) return probes_->handle(std::move(exchange));
  http::HttpReply(std::move(exchange), {}).error(403, message(refusal_));
}

}  // namespace holdfast::settings
