#include "apps/holdfast/web_console.h"

#include <string>

#include "api/routes.h"
#include "apps/console/console_files.h"
#include "base/text.h"
#include "base/url.h"
#include "fmt/format.h"
#include "gateway/http_endpoints.h"
#include "http/http_replies.h"

namespace holdfast::app {

WebConsole::WebConsole(const config::ServerConfig& config, const net::ListenerOptions& listener,
                       http::HttpHandler& next)
    : config_(config), on_loopback_(listener.unix_path.empty() && is_loopback_host(listener.address)), next_(next) {}

bool WebConsole::is_enabled_for(const http::HttpRequest& request) const {
  if (config_.explicitly_set.contains("enable-console")) return config_.enable_console;
  // Another host name means a reverse proxy, or DNS rebinding.
  return on_loopback_ && is_loopback_host(gateway::host_name(request.field("host").value_or("")));
}

void WebConsole::handle(http::HttpExchangeRef exchange) {
  const std::string_view path = exchange->request().path();
  if (api::find_route(api::kClientPort, path) != api::RouteRef("/console/").get() ||
      !is_enabled_for(exchange->request()))
    return next_.handle(std::move(exchange));
  const http::HttpReply reply(std::move(exchange), {});
  if (!config_.enable_grpc_gateway) return reply.error(404, "The console needs --enable-grpc-gateway.");
  if (!reply.require_method("GET")) return;
  if (!path.starts_with(kConsolePath)) return http::redirect(reply, kConsolePath);
  serve_console_file(path, reply);
}

void log_console_address(const config::ServerConfig& config, const std::vector<settings::Port>& ports, Logger& log) {
  for (const settings::Port& port : ports) {
    const bool is_enabled = config.explicitly_set.contains("enable-console") ? config.enable_console
                                                                             : is_loopback_host(port.options.address);
    const bool needs_certificate =
        !port.insecure && (config.client_tls.client_cert_auth || !config.client_tls.trusted_ca_file.empty());
    if (is_enabled && config.enable_grpc_gateway && port.http && port.options.unix_path.empty() && !needs_certificate)
      return log.info(
          "serving the web console; on other machines, run `holdfastctl console`",
          {{"url", fmt::format("{}://{}{}", port.insecure ? "http" : "https", port.address, kConsolePath)}});
  }
  log.info("for the web console, run `holdfastctl console` with your usual flags");
}

}  // namespace holdfast::app
