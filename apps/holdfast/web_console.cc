#include "apps/holdfast/web_console.h"

#include <string>

#include "api/routes.h"
#include "apps/console/console_files.h"
#include "base/text.h"
#include "base/url.h"
#include "fmt/format.h"
#include "http/http_replies.h"

namespace holdfast::app {

static bool serves_console(const config::ServerConfig& config, const net::ListenerOptions& listener) {
  if (config.explicitly_set.contains("enable-console")) return config.enable_console;
  return listener.unix_path.empty() && is_loopback_host(listener.address);
}

WebConsole::WebConsole(const config::ServerConfig& config, const net::ListenerOptions& listener,
                       http::HttpHandler& next)
    : config_(config), is_enabled_(serves_console(config, listener)), next_(next) {}

void WebConsole::handle(http::HttpExchangeRef exchange) {
  const std::string_view path = exchange->request().path();
  if (api::find_route(api::kClientPort, path) != api::RouteRef("/console/").get() || !is_enabled_)
    return next_.handle(std::move(exchange));
  const http::HttpReply reply(std::move(exchange), {});
  if (!config_.enable_grpc_gateway) return reply.error(404, "The console needs --enable-grpc-gateway.");
  if (!reply.require_method("GET")) return;
  if (!path.starts_with(kConsolePath)) return http::redirect(reply, kConsolePath);
  serve_console_file(path, reply);
}

void log_console_address(const config::ServerConfig& config, const std::vector<settings::Port>& ports, Logger& log) {
  for (const settings::Port& port : ports) {
    const bool needs_certificate =
        !port.insecure && (config.client_tls.client_cert_auth || !config.client_tls.trusted_ca_file.empty());
    if (serves_console(config, port.options) && config.enable_grpc_gateway && port.http &&
        port.options.unix_path.empty() && !needs_certificate)
      return log.info(
          "serving the web console; on other machines, run `holdfastctl console`",
          {{"url", fmt::format("{}://{}{}", port.insecure ? "http" : "https", port.address, kConsolePath)}});
  }
  log.info("for the web console, run `holdfastctl console` with your usual flags");
}

}  // namespace holdfast::app
