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

LocalAccess::Refusal::Refusal(std::string_view text, const grpc::GrpcServer* methods, http::HttpHandler* probes)
    : status_(make_status(absl::StatusCode::kPermissionDenied, text)),
      server_(methods != nullptr ? methods->options() : grpc::GrpcOptions()),
      probes_(probes) {
  for (size_t i = 0; methods != nullptr && i < methods->method_count(); ++i) {
    const grpc::MethodInfo& method = methods->method_at(i);
    if (method.kind == grpc::MethodKind::unary) {
      server_.register_unary(method.path, [this](const grpc::UnaryCallRef& call) { call->finish(status_); });
    } else {
      server_.register_stream(method.path, method.kind, [this](const grpc::StreamCallRef& call) {
        call->finish(status_);
        return std::unique_ptr<grpc::StreamSession>();
      });
    }
  }
}

net::ChooseProtocol LocalAccess::Refusal::choose() { return grpc::choose_protocol({.grpc = &server_, .http = this}); }

void LocalAccess::Refusal::handle(http::HttpExchangeRef exchange) {
  if (probes_ != nullptr && http::is_probe(exchange->request())) return probes_->handle(std::move(exchange));
  http::HttpReply(std::move(exchange), {}).error(403, message(status_));
}

LocalAccess::LocalAccess(std::string group, const grpc::GrpcServer* methods, http::HttpHandler* probes)
    : group_(std::move(group)),
      of_others_(
          fmt::format(
              "holdfast: on this machine, only root and the group {0} may connect. Use sudo, or add your account with "
              "`sudo usermod -aG {0} USER`. To admit all accounts, remove local-access-group from the member's "
              "settings",
              group_),
          methods, probes),
      of_unknown_(
          "holdfast: the kernel didn't tell which account has connected. local-access-group needs netlink sockets "
          "and the module tcp_diag; without them, connect through a Unix socket, or remove that setting",
          methods, probes) {}

net::ChooseProtocol LocalAccess::guard(net::ChooseProtocol choose) {
  if (group_.empty()) return choose;
  return [this, choose = std::move(choose), other = of_others_.choose(), unknown = of_unknown_.choose()](
             net::Connection& connection, std::string_view first_bytes) {
    const absl::StatusOr<std::optional<uid_t>> client = net::local_client_of(connection.socket());
    if (!client.ok()) return unknown(connection, first_bytes);
    const std::optional<uid_t> user = *client;
    const bool is_admitted = !user || *user == 0 || *user == ::geteuid() || os::is_in_group(*user, group_);
    return (is_admitted ? choose : other)(connection, first_bytes);
  };
}

}  // namespace holdfast::settings
