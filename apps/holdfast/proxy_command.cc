#include "apps/holdfast/proxy_command.h"

#include <unistd.h>

#include <algorithm>
#include <climits>
#include <future>

#include "apps/holdfast/process_resources.h"
#include "apps/holdfast/profile_endpoints.h"
#include "apps/holdfast/tcp_gateway.h"
#include "base/errors.h"
#include "base/text.h"
#include "cli/command_tree.h"
#include "client_grpc/network_transport.h"
#include "config/build_info.h"
#include "config/flag_table.h"
#include "config/validate.h"
#include "fmt/format.h"
#include "grpc/protocol_choice.h"
#include "net/system_name_resolver.h"
#include "os/posix_file_system.h"
#include "os/prometheus_metrics.h"
#include "os/resources.h"
#include "os/system.h"
#include "os/zap_logger.h"
#include "proxy/grpc_proxy.h"
#include "settings/client_ports.h"
#include "settings/loaded_tls.h"
#include "settings/member_settings.h"
#include "settings/resource_limits.h"

namespace holdfast::app {

namespace {

struct ProxySettings {
  proxy::GrpcProxy::Options proxy{.advertised_url = "127.0.0.1:23790"};
  config::ServerConfig server = config::default_config();  // for the flags that a member has, too
  SrvDiscovery discovery;
  client::TlsOptions cluster_tls;
  std::string cluster_crl_file;
  std::string listen_address = "127.0.0.1:23790";
  std::string metrics_url;
  std::vector<std::string> browser_hosts;
  std::string data_dir = "default.proxy";
  int64_t max_send_bytes = 1536 * 1024;
  int64_t max_receive_bytes = INT32_MAX;
  uint64_t max_streams = UINT32_MAX;
  bool skip_verification = false;
  bool debug = false;
};

std::vector<cli::Flag> proxy_flags(ProxySettings& s) {
  client::Options& cluster = s.proxy.cluster;
  config::TlsFiles& tls = s.server.client_tls;
  std::vector<cli::Flag> flags = {
      {"listen-addr", &s.listen_address, "`ADDRESS` to listen on"},
      {"metrics-addr", &s.metrics_url, "additional `URL` for metrics and health checks"},
      {"endpoints", &cluster.endpoints, "comma-separated client endpoints of the members"},
      {"endpoints-auto-sync-interval", &s.proxy.sync_interval,
       "how often to refresh the endpoints from the member list; 0 disables this"},
      {"discovery-srv", &s.discovery.domain, "discover the endpoints from the DNS SRV records of this `DOMAIN`"},
      {"discovery-srv-name", &s.discovery.service, "service name suffix for --discovery-srv"},
      {"insecure-discovery", &s.discovery.insecure, "accept endpoints without a valid certificate"},
      {"dial-keepalive-time", &cluster.keep_alive_time, "ping a member after this much idle time; 0 disables pings"},
      {"dial-keepalive-timeout", &cluster.keep_alive_timeout, "how long to wait for a member to acknowledge a ping"},
      {"permit-without-stream", &cluster.keep_alive_without_calls, "ping members even when no request is in progress"},
      {"advertise-client-url", &s.proxy.advertised_url,
       "`ADDRESS` to advertise in the member list; if empty, list the cluster's members"},
      {"resolver-prefix", &s.proxy.resolver_prefix, "`PREFIX` of the keys under which proxies register"},
      {"resolver-ttl", &s.proxy.resolver_ttl_seconds, "`SECONDS` for which a proxy stays registered after a crash"},
      {"namespace", &s.proxy.key_prefix, "`PREFIX` to prepend to every key"},
      {"max-send-bytes", &s.max_send_bytes, "maximum size of a request to the cluster, in `BYTES`"},
      {"max-recv-bytes", &s.max_receive_bytes, "maximum size of a response from the cluster, in `BYTES`"},
      {"max-concurrent-streams", &s.max_streams, "maximum concurrent streams per client connection"},
      {"grpc-keepalive-min-time", &s.server.grpc_keepalive_min_time, "minimum interval between a client's pings"},
      {"grpc-keepalive-interval", &s.server.grpc_keepalive_interval, "ping a client after this much idle time"},
      {"grpc-keepalive-timeout", &s.server.grpc_keepalive_timeout,
       "how long to wait for a client to acknowledge a ping"},
      {"cert", &s.cluster_tls.certificate_file,
       "certificate `FILE` for connecting to the cluster; must have no common name"},
      {"key", &s.cluster_tls.key_file, "private key `FILE` for --cert"},
      {"cacert", &s.cluster_tls.ca_file, "CA `FILE` for verifying members"},
      {"cluster-crl-file", &s.cluster_crl_file, "certificate revocation list `FILE` for verifying members"},
      {"insecure-skip-tls-verify", &s.skip_verification, "don't verify the members' certificates; for testing only"},
      {"cert-file", &tls.cert_file, "server certificate `FILE` to present to clients"},
      {"key-file", &tls.key_file, "private key `FILE` for --cert-file"},
      {"trusted-ca-file", &tls.trusted_ca_file, "CA `FILE` for verifying clients; makes client certificates mandatory"},
      {"client-crl-file", &tls.crl_file, "certificate revocation list `FILE` for verifying clients"},
      {"host-whitelist", &s.browser_hosts, "host names under which browsers may get metrics and profiles without TLS"},
      {"auto-tls", &tls.auto_tls, "create a self-signed certificate for clients"},
      {"self-signed-cert-validity", &s.server.self_signed_cert_validity_years,
       "validity of the --auto-tls certificate in `YEARS`"},
      {"data-dir", &s.data_dir, "`DIRECTORY` for the certificate of --auto-tls"},
      {"listen-cipher-suites", &s.server.cipher_suites, "cipher suites for clients with TLS 1.2"},
      {"tls-min-version", &s.server.tls_min_version, "minimum TLS `VERSION` for clients: TLS1.2 or TLS1.3"},
      {"tls-max-version", &s.server.tls_max_version, "maximum TLS `VERSION` for clients"},
      {"experimental-serializable-ordering", &cluster.monotonic_reads, "never return an older revision than before"},
      {"experimental-leasing-prefix", &s.proxy.leasing_prefix,
       "cache keys in the proxy, and record their ownership under this `PREFIX`"},
      {"experimental-enable-grpc-logging", &s.proxy.log_messages, "log requests and responses, including values"},
      {"enable-pprof", &s.server.enable_pprof, "serve profiles below /debug/pprof/ to every client"},
      {"debug", &s.debug, "enable debug logging"}};
  for (const limits::LimitRow& row : limits::kLimitTable)
    if (row.in_proxy)
      flags.emplace_back(std::string(row.flag), &(s.server.limits.*row.limit).value, std::string(row.help)).unit =
          row.unit;
  return flags;
}

void require(bool condition, std::string_view error, std::string advice = "") {
  if (!condition) throw cli::Exit{cli::kExitError, std::string(error), std::move(advice)};
}

void require_ok(const absl::Status& status) { require(status.ok(), message(status)); }

template <class T>
T required(absl::StatusOr<T> result) {
  require_ok(result.status());
  return *std::move(result);
}

void check_proxy_settings(const ProxySettings& s) {
  const bool registers = !s.proxy.resolver_prefix.empty();
  const int64_t ttl = s.proxy.resolver_ttl_seconds;
  require(!registers || ttl > 0, fmt::format("invalid resolver-ttl {}", ttl));
  require(registers || ttl <= 0, R"(invalid resolver-prefix "")");
  require(!registers || !s.proxy.advertised_url.empty(), R"(invalid advertise-client-url "")");
  require_ok(config::validate_tls(s.server));
  require_ok(limits::check_flags(s.server.limits));
  const config::TlsFiles& tls = s.server.client_tls;
  // Otherwise clients that were meant to need a certificate would be served without one.
  const bool verifies_clients = !tls.trusted_ca_file.empty() || !tls.crl_file.empty();
  require(!verifies_clients || !tls.empty(), "--trusted-ca-file and --client-crl-file need --cert-file and --key-file");
  require(s.cluster_crl_file.empty() || (!s.cluster_tls.ca_file.empty() && !s.skip_verification),
          "--cluster-crl-file needs --cacert, without --insecure-skip-tls-verify");
  require(s.cluster_tls.certificate_file.empty() == s.cluster_tls.key_file.empty(),
          "--cert and --key must both be present");
}

proxy::GrpcProxy::Options proxy_options(ProxySettings s, const limits::Limits& limits, Logger& log) {
  client::Options& cluster = s.proxy.cluster;
  s.discovery.trusted_ca_file = s.cluster_tls.ca_file;
  std::vector<std::string> discovered;
  for (const SrvEndpoint& found : discover_endpoints(s.discovery, log))
    discovered.push_back((found.secure ? "https://" : "http://") + found.endpoint.address());
  if (!discovered.empty()) cluster.endpoints = std::move(discovered);
  std::erase(cluster.endpoints, "");
  require(!cluster.endpoints.empty(), "no endpoints found");

  s.cluster_tls.verify_server = !s.skip_verification;
  if (s.skip_verification) log.warn("--insecure-skip-tls-verify was given: members' certificates aren't verified");
  if (s.skip_verification || !s.cluster_tls.ca_file.empty() || !s.cluster_tls.key_file.empty())
    cluster.tls = s.cluster_tls;
  if (cluster.keep_alive_timeout.count() <= 0) cluster.keep_alive_timeout = client::Options().keep_alive_timeout;
  constexpr int64_t kRequestBytesMax = 1 << 30;  // far below protobuf's limit
  if (s.max_send_bytes > 0) cluster.max_request_bytes = std::min(s.max_send_bytes, kRequestBytesMax);
  if (s.max_receive_bytes > 0) cluster.max_response_bytes = std::min<int64_t>(s.max_receive_bytes, INT32_MAX);

  s.server.max_request_bytes = cluster.max_request_bytes;
  if (s.max_streams > 0) s.server.max_concurrent_streams = std::min<uint64_t>(s.max_streams, UINT32_MAX);
  s.proxy.server = settings::grpc_settings(s.server, limits);
  s.proxy.memory_bytes = os::available_memory();
  char host[HOST_NAME_MAX + 1] = {};
  if (gethostname(host, HOST_NAME_MAX) == 0) s.proxy.name = host;
  return s.proxy;
}

// Replaces a host name by its address. Like Go, it prefers IPv4, and listens everywhere if there is no host.
void resolve_listen_address(std::string& host) {
  if (host.empty()) host = "0.0.0.0";
  if (is_ip_address(host)) return;
  const std::vector<std::string> addresses = required(net::SystemNameResolver().addresses(host));
  for (const std::string& address : addresses) {
    host = address;
    if (!address.contains(':')) return;
  }
}

config::ServerConfig listener_config(const ProxySettings& s) {
  config::ServerConfig config = s.server;
  require_ok(split_host_port(s.listen_address).status());
  const bool secure = config.client_tls.auto_tls || !config.client_tls.empty();
  config.listen_client_urls = {{secure ? "https" : "http", s.listen_address}};
  config.host_whitelist = s.browser_hosts;
  config.explicitly_set.insert("host-whitelist");
  if (!s.metrics_url.empty()) config.listen_metrics_urls = required(parse_urls(s.metrics_url));
  return config;
}

// Returns the port for clients, and then that for metrics.
std::vector<settings::Port> proxy_ports(const ProxySettings& s, const env::Clock& clock, Logger& log) {
  const config::ServerConfig config = listener_config(s);
  os::PosixFileSystem files;
  const config::TlsFiles tls = required(settings::self_signed_files(
      files, log, config.client_tls, tls::SelfSignedUse::server, s.data_dir + "/fixtures/proxy",
      config.listen_client_urls, clock.unix_nanoseconds() / 1'000'000'000, config.self_signed_cert_validity_years));
  std::vector<settings::Port> ports = required(settings::client_ports(config, tls, log));
  for (settings::Port& port : required(settings::metrics_ports(config, tls))) ports.push_back(std::move(port));
  for (settings::Port& port : ports) {
    resolve_listen_address(port.options.address);
    require_ok(settings::remove_socket_file(files, port.options));
  }
  return ports;
}

// Owns the proxy, its thread and its ports. The destructor stops them.
class RunningProxy final : http::HttpHandler {
 public:
  RunningProxy(const limits::Limits& limits, const settings::LoadedTls& loaded_tls, const env::Clock& clock,
               Logger& log)
      : log_(log),
        loaded_tls_(loaded_tls),
        limits_(limits::with_metrics(limits, metrics_, limits::Rows::of_proxy)),
        io_(clock, 1) {
    metrics_.limit_series(limits_.metric_series);
    os::add_process_metrics(metrics_);
    io_.start();
  }

  ~RunningProxy() override {
    // Watch streams never end, so this time is for unary calls.
    constexpr env::Duration kShutdownGracePeriod = std::chrono::seconds(1);
    if (serving_) await([&](Task done) { listeners_.front()->stop(kShutdownGracePeriod, std::move(done)); });
    listeners_.clear();
    if (profiles_) profiles_->stop();
    if (proxy_) await([&](Task done) { proxy_->stop(std::move(done)); });
    await([&](Task done) {
      proxy_.reset();
      io_.at(0).post(std::move(done));  // after the tasks that close its connections
    });
    io_.stop();
  }

  const limits::Limits& counted_limits() const { return limits_; }
  void enable_profiles() { profiles_.emplace(io_.at(0).clock()); }

  void bind(std::vector<settings::Port> ports) {
    for (settings::Port& port : ports) {
      port.options.memory = &memory_;
      http_options_.browsers = port.http_options.browsers;
      if (port.options.tls) loaded_tls_.attach(*port.options.tls);
      require_ok(listeners_.emplace_back(std::make_unique<net::Listener>(io_, port.options, log_))->bind());
      log_.info(port.grpc ? "listening for gRPC proxy client requests" : "gRPC proxy listening for metrics",
                {{"address", port.address}});
    }
  }

  // Returns false if a signal comes before the proxy is ready.
  bool start(const proxy::GrpcProxy::Options& options, const sigset_t& signals) {
    std::future<absl::Status> ready = ready_.get_future();
    await([&](Task done) {
      proxy_.emplace(
          proxy::GrpcProxy::Parts{
              .thread = io_.at(0), .metrics = metrics_, .log = log_, .metrics_text = [this] { return metrics_page(); }},
          options);
      report_closed_connections(io_.at(0), memory_, "--limit-client-memory", log_);
      proxy_->start([this](const absl::Status& status) { ready_.set_value(status); });
      done();
    });
    constexpr timespec kNoWait{};
    while (ready.wait_for(std::chrono::milliseconds(100)) != std::future_status::ready)
      if (sigtimedwait(&signals, nullptr, &kNoWait) > 0) return false;
    require_ok(ready.get());
    CHECK(proxy_.has_value());
    require_ok(listeners_.front()->start(
        grpc::choose_protocol({.grpc = &proxy_->grpc(), .http = this, .http_options = http_options_})));
    for (size_t i = 1; i < listeners_.size(); ++i)
      require_ok(listeners_[i]->start(grpc::choose_protocol({.http = &proxy_->http(), .http_options = http_options_})));
    serving_ = true;
    return true;
  }

 private:
  std::string metrics_page() {
    os::PrometheusMetrics certificates;
    loaded_tls_.export_to(certificates);
    return metrics_.render() + certificates.render();
  }

  void handle(http::HttpExchangeRef exchange) override {
    const std::string path(exchange->request().path());
    if (!profiles_ || !path.starts_with("/debug/pprof")) return proxy_->http().handle(std::move(exchange));
    profiles_->handle(path, {std::move(exchange), {}});
  }

  // Runs `work` on the I/O thread, and waits until it has called its argument.
  void await(std::function<void(Task)> work) {
    std::promise<void> promise;
    const std::future<void> finished = promise.get_future();
    Task done = [promise = std::move(promise)]() mutable { promise.set_value(); };
    io_.at(0).post([work = std::move(work), done = std::move(done)]() mutable { work(std::move(done)); });
    finished.wait();
  }

  Logger& log_;
  const settings::LoadedTls& loaded_tls_;
  os::PrometheusMetrics metrics_;
  const limits::Limits limits_;
  limits::MemoryBudget memory_{{limits_.connection_memory, limits_.client_memory}, metrics_, "client"};
  net::IoPool io_;
  std::optional<ProfileEndpoints> profiles_;
  std::promise<absl::Status> ready_;
  std::optional<proxy::GrpcProxy> proxy_;
  std::vector<std::unique_ptr<net::Listener>> listeners_;
  http::HttpOptions http_options_;
  bool serving_ = false;
};

void serve_proxy(const ProxySettings& settings, const sigset_t& signals) {
  check_proxy_settings(settings);
  const os::SystemClock clock;
  const auto log = required(os::open_zap_logger({.outputs = {"stderr"}},
                                                {.level = settings.debug ? LogLevel::debug : LogLevel::info}, clock));
  settings::LoadedTls loaded_tls(listener_config(settings), *log);
  RunningProxy proxy(settings::effective_limits(settings.server), loaded_tls, clock, *log);
  proxy::GrpcProxy::Options options = proxy_options(settings, proxy.counted_limits(), *log);
  if (options.cluster.tls) {
    tls::CredentialFiles files = client::credential_files(options.cluster);
    files.forbids_common_name = true;
    files.revocations = settings.cluster_crl_file;
    options.credentials = loaded_tls.add(std::move(files), "cert", "cacert", tls::TlsSide::client);
  }
  require_ok(loaded_tls.check_at_startup());
  if (const config::TlsFiles& tls = settings.server.client_tls; !tls.crl_file.empty() && tls.trusted_ca_file.empty())
    log->error("--client-crl-file has no effect, because clients need no certificate; set --trusted-ca-file");
  if (settings.server.enable_pprof) proxy.enable_profiles();
  proxy.bind(proxy_ports(settings, clock, *log));
  if (!proxy.start(options, signals)) return;
  config::warn_if_unoptimized(*log);
  log->info("started gRPC proxy", {{"address", settings.listen_address}});
  os::notify_systemd("READY=1");
  // A revocation must end open connections even if no new one arrives.
  constexpr timespec kReloadInterval{.tv_sec = 5};
  while (sigtimedwait(&signals, nullptr, &kReloadInterval) < 0) loaded_tls.reload();
  log->info("stop listening gRPC proxy client requests", {{"address", settings.listen_address}});
}

}  // namespace

int run_grpc_proxy(const std::vector<std::string>& arguments, const sigset_t& signals) {
  ProxySettings settings;
  cli::Program program;
  program.root.usage = "holdfast";
  program.examples =
      "grpc-proxy start --endpoints=10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379\n"
      "# Store the clients' keys under /shop/.\n"
      "grpc-proxy start --endpoints=10.0.0.1:2379 --namespace=/shop/";
  program.root.commands = {{.usage = "grpc-proxy <subcommand>",
                            .summary = "Run a gRPC proxy in front of a cluster",
                            .commands = {{.usage = "start",
                                          .summary = "Start the gRPC proxy",
                                          .flags = proxy_flags(settings),
                                          .run = [&](const cli::Arguments&) { serve_proxy(settings, signals); }}}}};
  return cli::run(program, arguments);
}

}  // namespace holdfast::app
