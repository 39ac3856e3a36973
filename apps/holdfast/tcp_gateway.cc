#include "apps/holdfast/tcp_gateway.h"

#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <future>
#include <thread>

#include "absl/strings/str_join.h"
#include "base/errors.h"
#include "base/text.h"
#include "base/url.h"
#include "cli/command_tree.h"
#include "config/build_info.h"
#include "fmt/format.h"
#include "http/http_client.h"
#include "net/addresses.h"
#include "net/resolver.h"
#include "net/system_name_resolver.h"
#include "os/system.h"
#include "os/zap_logger.h"
#include "proxy/tcp_proxy.h"

namespace holdfast::app {

namespace {

struct Settings {
  std::string listen_address = "127.0.0.1:23790";
  std::vector<std::string> endpoints = {"127.0.0.1:2379"};
  SrvDiscovery discovery;
  env::Duration retry_delay = std::chrono::minutes(1);
};

[[noreturn]] void fail(std::string error, std::string advice = "") {
  throw cli::Exit{cli::kExitError, std::move(error), std::move(advice)};
}

// Parses "host:port", or a URL, of which only host and port matter.
proxy::ProxyEndpoint parse_endpoint(const std::string& text) {
  const Url url = split_url(text);
  const uint16_t port = url.port_number().value_or(0);
  if (port == 0)
    fail(fmt::format("error parsing endpoint {}", go_quote(url.host)), "An endpoint has the form host:port.");
  return {url.hostname(), port};
}

// Returns true if the endpoint has a certificate for `domain` that the trusted CAs have signed.
bool has_valid_certificate(const proxy::ProxyEndpoint& endpoint, const SrvDiscovery& discovery) {
  os::SystemClock clock;
  net::IoThread io(clock, "discovery");
  std::thread thread([&io] { io.run(); });
  std::promise<bool> responded;
  bool valid = false;
  {
    http::HttpClientOptions options{.address = endpoint.host, .port = endpoint.port};
    options.tls = tls::TlsClientOptions{.trusted_ca_file = discovery.trusted_ca_file,
                                        .server_name = discovery.domain,
                                        .protocols = tls::TlsClientOptions::Protocols::http1};
    http::HttpClient client(io, std::move(options));
    std::future<bool> response = responded.get_future();
    io.post([&] {
      client.send(
          {.target = "/version", .timeout = std::chrono::seconds(5)},
          [&responded](const absl::Status& status, const http::HttpResponse&) { responded.set_value(status.ok()); });
    });
    valid = response.get();
  }
  io.stop();
  thread.join();
  return valid;
}

std::vector<std::string> resolve(const std::string& host, std::string_view role) {
  auto addresses = net::SystemNameResolver().addresses(host);
  if (!addresses.ok()) fail(fmt::format("failed to resolve {} host: {}", role, host));
  return *std::move(addresses);
}

// An endpoint that leads back to the gateway would make it connect to itself in an infinite loop.
void reject_own_address(const proxy::ProxyEndpoint& own, const std::vector<proxy::ProxyEndpoint>& endpoints) {
  const std::vector<std::string> own_addresses = resolve(own.host.empty() ? "0.0.0.0" : own.host, "listen");
  for (const proxy::ProxyEndpoint& endpoint : endpoints) {
    for (const std::string& address : resolve(endpoint.host, "endpoint"))
      if (endpoint.port == own.port && std::count(own_addresses.begin(), own_addresses.end(), address) > 0)
        fail(fmt::format("SRV or endpoint ({}->{}:{}) should not resolve to the gateway listen addr ({})",
                         endpoint.address(), address, endpoint.port, own.address()));
  }
}

boost::asio::ip::tcp::acceptor listen(boost::asio::io_context& io, const proxy::ProxyEndpoint& own) {
  using boost::asio::ip::tcp;
  boost::system::error_code error;
  const auto found = net::wait_for_addresses(own.host.empty() ? "0.0.0.0" : own.host);
  if (!found.ok()) fail(fmt::format("listen tcp: {}", message(found.status())));
  // Like Go, it prefers IPv4.
  const auto ipv4 = std::ranges::find_if(*found, [](const auto& address) { return address.is_v4(); });
  tcp::acceptor acceptor(io);
  const tcp::endpoint endpoint =
      net::open_for(acceptor, {ipv4 != found->end() ? *ipv4 : found->front(), own.port}, error);
  if (!error) acceptor.set_option(tcp::acceptor::reuse_address(true), error);
  if (!error) acceptor.bind(endpoint, error);
  if (!error) acceptor.listen(boost::asio::socket_base::max_listen_connections, error);
  if (error) fail(fmt::format("listen tcp {}: {}", own.address(), error.message()));
  return acceptor;
}

void start(const Settings& settings, const std::vector<std::string>& arguments) {
  os::SystemClock clock;
  os::SystemRandom random;
  std::vector<std::unique_ptr<os::LogOutput>> outputs;
  outputs.push_back(os::log_to_descriptor(STDERR_FILENO));
  os::ZapLogger log({}, std::move(outputs), clock);
  log.info("Running: ", {{"args", arguments}});
  config::warn_if_unoptimized(log);

  std::vector<proxy::ProxyEndpoint> endpoints;
  for (const SrvEndpoint& found : discover_endpoints(settings.discovery, log)) endpoints.push_back(found.endpoint);
  if (endpoints.empty())
    for (const std::string& text : settings.endpoints)
      if (!text.empty()) endpoints.push_back(parse_endpoint(text));
  if (endpoints.empty()) fail("no endpoints found");
  for (proxy::ProxyEndpoint& endpoint : endpoints)
    if (endpoint.host.empty()) endpoint.host = "localhost";
  const proxy::ProxyEndpoint own = parse_endpoint(settings.listen_address);
  reject_own_address(own, endpoints);

  boost::asio::io_context io(1);
  proxy::TcpProxy proxy(io, listen(io, own), {.endpoints = std::move(endpoints), .retry_delay = settings.retry_delay},
                        random, log);
  proxy.start();
  os::notify_systemd("READY=1");
  io.run();
}

}  // namespace

std::vector<SrvEndpoint> discover_endpoints(const SrvDiscovery& discovery, Logger& log) {
  if (discovery.domain.empty()) return {};
  net::SystemNameResolver names;
  const std::string suffix = discovery.service.empty() ? "" : "-" + discovery.service;
  std::vector<SrvEndpoint> found;
  std::vector<std::string> errors;
  for (const bool secure : {true, false}) {
    const std::string service =
        fmt::format("_{}{}._tcp.{}", secure ? "etcd-client-ssl" : "etcd-client", suffix, discovery.domain);
    const auto records = names.services(service);
    if (!records.ok()) errors.emplace_back(message(records.status()));
    if (!records.ok() || (!secure && !discovery.insecure)) continue;
    for (const env::NameResolver::Service& record : *records) {
      proxy::ProxyEndpoint endpoint{record.target.substr(0, record.target.find_last_not_of('.') + 1), record.port,
                                    record.priority, record.weight};
      if (discovery.insecure || has_valid_certificate(endpoint, discovery))
        found.push_back({std::move(endpoint), secure});
      else
        log.warn("failed to validate discovered endpoints", {{"endpoints", endpoint.address()}});
    }
  }
  if (errors.size() == 2) fail("dns lookup errors: " + absl::StrJoin(errors, " and "));
  std::vector<std::string> addresses;
  for (const auto& [endpoint, secure] : found) addresses.push_back(endpoint.address());
  log.info("discovered cluster from SRV", {{"srv-server", discovery.domain}, {"endpoints", addresses}});
  return found;
}

int run_gateway(const std::vector<std::string>& arguments) {
  Settings settings;
  cli::Program program;
  program.root.usage = "holdfast";
  program.examples = "gateway start --endpoints=10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379";
  program.root.commands = {
      {.usage = "gateway <subcommand>",
       .summary = "Forward TCP connections to the members of a cluster",
       .commands = {
           {.usage = "start",
            .summary = "Start the gateway",
            .flags = {{"listen-addr", &settings.listen_address, "`ADDRESS` to listen on"},
                      {"endpoints", &settings.endpoints, "comma-separated client endpoints of the members"},
                      {"discovery-srv", &settings.discovery.domain,
                       "discover the endpoints from the DNS SRV records of this `DOMAIN`"},
                      {"discovery-srv-name", &settings.discovery.service, "service name suffix for --discovery-srv"},
                      {"insecure-discovery", &settings.discovery.insecure,
                       "accept endpoints without a valid certificate"},
                      {"trusted-ca-file", &settings.discovery.trusted_ca_file,
                       "CA `FILE` for verifying discovered endpoints"},
                      {"retry-delay", &settings.retry_delay, "how long to wait before retrying a failed endpoint"}},
            .run = [&](const cli::Arguments&) { start(settings, arguments); }}}}};
  return cli::run(program, arguments);
}

}  // namespace holdfast::app
