#include "proxy/grpc_proxy.h"

#include <optional>
#include <utility>

#include "base/errors.h"
#include "base/thresholds.h"
#include "client/async_naming.h"
#include "client_grpc/network_transport.h"
#include "grpc/grpc_call.h"
#include "json/reader.h"
#include "proxy/forwarder.h"
#include "proxy/keep_alive_proxy.h"
#include "proxy/monitored_transport.h"
#include "proxy/status_pages.h"
#include "proxy/watch_proxy.h"
#include "rpc/grpc_metrics.h"
#include "rpc/rpc.h"

namespace holdfast::proxy {

namespace {

constexpr env::Duration kOwnCallTimeout = std::chrono::seconds(5);

std::unique_ptr<client::Leasing> open_leasing(client::AsyncClient& client, const GrpcProxy::Options& options) {
  if (options.leasing_prefix.empty()) return nullptr;
  return std::make_unique<client::Leasing>(
      client,
      client::LeasingOptions{.prefix = options.leasing_prefix,
                             .key_prefix = options.key_prefix,
                             .max_bytes = scale_to_memory(client::LeasingOptions().max_bytes, options.memory_bytes)});
}

// The metadata of a registered proxy are a JSON string that contains the object {"name":NAME}.
std::string encode_proxy_name(std::string_view name) {
  std::string object = R"({"name":)", metadata;
  json::append_string(object, name);
  json::append_string(metadata, object + "}");
  return metadata;
}

std::string decode_proxy_name(std::string_view metadata) {
  std::string object, name;
  json::JsonReader(metadata).string(object);
  json::JsonReader(object).object([&](std::string_view field, json::JsonReader& value) {
    return field == "name" ? value.string(name) : value.skip();
  });
  return name;
}

}  // namespace

struct GrpcProxy::Services {
  Services(const Parts& parts, const Options& options)
      : call_metrics(parts.metrics, rpc::Histograms::off),
        server(options.server, &call_metrics),
        network(parts.thread, options.cluster, options.credentials, grpc::kProxiedField),
        transport(network, parts.log),
        client(transport, options.cluster),
        upstream{
            client, parts.metrics, parts.log, logins, options.key_prefix, options.log_messages, options.credentials},
        leasing(open_leasing(client, options)),
        forwarder(upstream, {leasing.get(), options.cluster.monotonic_reads, options.memory_bytes}),
        watches(upstream, server),
        keep_alives(upstream, server),
        pages(upstream, options.cluster, parts.metrics_text),
        recovery(client),
        sync(client) {}

  rpc::GrpcMetrics call_metrics;
  grpc::GrpcServer server;
  client::NetworkTransport network;
  MonitoredTransport transport;
  client::AsyncClient client;
  Logins logins;
  const Upstream upstream;
  const std::unique_ptr<client::Leasing> leasing;
  Forwarder forwarder;
  WatchProxy watches;
  KeepAliveProxy keep_alives;
  StatusPages pages;
  client::Steps recovery, sync;
  env::Backoff recovery_backoff{std::chrono::milliseconds(250), std::chrono::seconds(1)};
  std::optional<client::Registration> registration;
  std::optional<client::Resolver> proxies;
};

GrpcProxy::GrpcProxy(const Parts& parts, const Options& options)
    : options_(options), log_(parts.log), services_(std::make_unique<Services>(parts, options)) {
  grpc::GrpcServer& server = services_->server;
  if (!options_.advertised_url.empty())
    server.register_unary("/etcdserverpb.Cluster/MemberList",
                          [this](const grpc::UnaryCallRef& call) { list_members(call); });
  services_->forwarder.register_on(server);
  rpc::check_routes(server, api::kProxyPort);
  services_->call_metrics.prepare(server);
}

GrpcProxy::~GrpcProxy() { closing_ = true; }

const grpc::GrpcServer& GrpcProxy::grpc() const { return services_->server; }
http::HttpHandler& GrpcProxy::http() { return services_->pages; }

void GrpcProxy::start(std::function<void(const absl::Status&)> ready) {
  if (const absl::Status status = services_->client.status(); !status.ok()) return ready(status);
  if (options_.sync_interval.count() > 0) sync_endpoints_later();
  if (!options_.resolver_prefix.empty()) register_proxy();
  if (!options_.cluster.monotonic_reads) return ready(absl::OkStatus());
  log_.info("waiting for linearized read from cluster to recover ordering");
  recover_ordering(std::move(ready));
}

void GrpcProxy::stop(Task stopped) {
  services_->recovery.cancel();
  Task close_leasing = [this, stopped = std::move(stopped)]() mutable {
    if (!services_->leasing) return stopped();
    services_->leasing->close(std::move(stopped));
  };
  if (!services_->registration) return close_leasing();
  services_->registration->close(std::move(close_leasing));
}

// Clients may have seen the newest revision before the proxy was restarted. A linearizable read tells it to the client
// library.
void GrpcProxy::recover_ordering(std::function<void(const absl::Status&)> ready) {
  pb::RangeRequest request;
  request.set_key("_");
  request.set_keys_only(true);
  services_->recovery.set_timeout(kOwnCallTimeout);
  services_->recovery.call(request, [this, ready = std::move(ready)](const absl::Status& status, pb::RangeResponse&) {
    if (needs_user(status)) log_.warn("authentication is on; reads are only ordered from the first response on");
    if (status.ok() || needs_user(status)) return ready(absl::OkStatus());
    log_.warn("ordering recovery failed, retrying", {{"error", message(status)}});
    services_->recovery.back_off(services_->recovery_backoff, [this, ready] { recover_ordering(ready); });
  });
}

void GrpcProxy::register_proxy() {
  const std::string target = options_.key_prefix + options_.resolver_prefix;
  const client::ServiceEndpoint self{options_.advertised_url, encode_proxy_name(options_.name)};
  auto report = [this](const absl::Status& status) {
    if (!status.ok()) return log_.warn("failed to create a session", {{"error", message(status)}});
    log_.info("registered session with lease",
              {{"addr", options_.advertised_url}, {"lease-ttl", options_.resolver_ttl_seconds}});
  };
  services_->registration.emplace(services_->client, target, self, options_.resolver_ttl_seconds, report);
  services_->proxies.emplace(services_->client, target, [this](const absl::Status& status) {
    if (!status.ok()) log_.warn("failed to establish endpoint watch", {{"error", message(status)}});
  });
}

// PRX-09. Clients that follow the list of members stay with the proxies.
void GrpcProxy::list_members(const grpc::UnaryCallRef& call) {
  services_->upstream.received(*call, call->request());
  pb::MemberListResponse list;
  list.mutable_header();
  const auto add = [&](const std::string& name, const std::string& url) {
    pb::Member& member = *list.add_members();
    member.set_name(name);
    member.add_clienturls(url);
  };
  if (services_->proxies)
    for (const auto& [key, proxy] : services_->proxies->endpoints())
      add(decode_proxy_name(proxy.metadata), proxy.address);
  if (list.members().empty()) add(options_.name, options_.advertised_url);
  auto response = client::serialize(list);
  if (!response.ok()) return call->finish(response.status());
  services_->upstream.finish(*call, {*std::move(response)});
}

void GrpcProxy::sync_endpoints_later() {
  services_->sync.pause(options_.sync_interval, [this] {
    client::AsyncClient& client = services_->client;
    client.sync({.timeout = kOwnCallTimeout}, [this, &client, before = client.endpoints()](const absl::Status& status) {
      if (closing_) return;
      if (!status.ok()) log_.warn("failed to sync endpoints", {{"error", message(status)}});
      if (client.endpoints() != before)
        log_.info("set etcd endpoints by autoSync", {{"endpoints", client.endpoints()}});
      sync_endpoints_later();
    });
  });
}

}  // namespace holdfast::proxy
