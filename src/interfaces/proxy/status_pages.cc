#include "proxy/status_pages.h"

#include <utility>

#include "api/routes.h"
#include "base/errors.h"
#include "client/steps.h"
#include "client/watcher.h"
#include "client_grpc/network_transport.h"
#include "gateway/health_endpoints.h"
#include "grpc/grpc_call.h"

namespace holdfast::proxy {

namespace {

constexpr env::Duration kHealthReadTimeout = std::chrono::seconds(1);
constexpr env::Duration kHealthWatchTimeout = std::chrono::seconds(3);
constexpr env::Duration kMemberMetricsTimeout = std::chrono::seconds(10);  // Prometheus waits no longer
constexpr size_t kWaitingRepliesMax = 256;  // for one page; far more than there are probes

void send_metrics(const http::HttpReply& reply, std::string text) {
  reply.respond(200, {{"Content-Type", "text/plain; version=0.0.4"}}, std::move(text));
}

// Returns true for the first reply, whose caller must query the cluster.
bool enqueue(std::vector<http::HttpReply>& waiting, const http::HttpReply& reply) {
  if (waiting.size() == kWaitingRepliesMax) {
    reply.error(429, "Too Many Requests");
    return false;
  }
  waiting.push_back(reply);
  return waiting.size() == 1;
}

}  // namespace

// Reads the key "a", and may then create a watcher. A cluster that requires authentication is healthy, too.
class StatusPages::HealthCheck final : public client::Watcher::Listener,
                                       public std::enable_shared_from_this<HealthCheck> {
 public:
  enum class Kind : uint8_t { read, read_and_watch };
  HealthCheck(const Upstream& upstream, Kind kind)
      : key_(upstream.key_prefix + "a"),
        kind_(kind),
        watcher_(upstream.client, {}),
        steps_(upstream.client, {.require_leader = true}) {}

  void serve(const http::HttpReply& reply) {
    if (!reply.require_method("GET") || !enqueue(waiting_, reply)) return;
    pb::RangeRequest request;
    request.set_key(key_);
    request.set_count_only(true);
    steps_.set_timeout(kHealthReadTimeout);
    steps_.call(request, [this](const absl::Status& status, pb::RangeResponse&) {
      if (!status.ok() && !needs_user(status)) return finish("GET ERROR:" + std::string(message(status)));
      if (kind_ == Kind::read) return finish("");
      pb::WatchCreateRequest watch;
      watch.set_key(key_);
      watch_ = watcher_.add(std::move(watch), shared_from_this());
      steps_.pause(kHealthWatchTimeout, [this] { finish("WATCH TIMEOUT"); });
    });
  }

  void cancel() {
    steps_.cancel();
    watcher_.remove(watch_);
  }

 private:
  void on_response(pb::WatchResponse) override { finish(""); }
  void on_end(const absl::Status& status) override { finish("WATCH ERROR:" + std::string(message(status))); }

  void finish(std::string_view reason) {
    cancel();
    for (const http::HttpReply& reply : std::exchange(waiting_, {})) gateway::respond_with_health(reply, reason);
  }

  const std::string key_;
  const Kind kind_;
  client::Watcher watcher_;
  uint64_t watch_ = 0;
  client::Steps steps_;
  std::vector<http::HttpReply> waiting_;
};

StatusPages::StatusPages(const Upstream& upstream, client::Options cluster, std::function<std::string()> metrics_text)
    : upstream_(upstream),
      cluster_(std::move(cluster)),
      metrics_text_(std::move(metrics_text)),
      health_(std::make_shared<HealthCheck>(upstream, HealthCheck::Kind::read)),
      proxy_health_(std::make_shared<HealthCheck>(upstream, HealthCheck::Kind::read_and_watch)) {}

StatusPages::~StatusPages() { proxy_health_->cancel(); }

void StatusPages::handle(http::HttpExchangeRef exchange) {
  const http::HttpReply reply(std::move(exchange), {});
  const std::string_view path = reply.request().path();
  if (api::find_route(api::kProxyPort, path) == nullptr) return reply.not_found();
  if (path == "/health") return health_->serve(reply);
  if (path == "/proxy/health") return proxy_health_->serve(reply);
  if (path == "/metrics") return get_member_metrics(reply);
  if (path == "/proxy/metrics") return send_metrics(reply, metrics_text_());
  reply.not_found();
}

void StatusPages::get_member_metrics(const http::HttpReply& reply) {
  if (!enqueue(waiting_for_member_, reply)) return;
  const std::vector<std::string>& endpoints = upstream_.client.endpoints();
  auto member = client::parse_endpoint(endpoints[member_index_ % endpoints.size()], cluster_);
  if (!member.ok()) return respond_with_member_metrics(member.status(), {});
  if (auto& secure = member->tls) {
    secure->protocols = tls::TlsClientOptions::Protocols::http1;
    secure->loader = upstream_.credentials;
  }
  http::HttpClientOptions options{.address = member->address,
                                  .port = member->port,
                                  .unix_path = member->unix_path,
                                  .host = member->authority,
                                  .tls = member->tls};
  member_ = std::make_unique<http::HttpClient>(reply.exchange().executor(), std::move(options));
  member_->send({.target = "/metrics", .fields = {{grpc::kProxiedField, "true"}}, .timeout = kMemberMetricsTimeout},
                [this](const absl::Status& status, const http::HttpResponse& response) {
                  respond_with_member_metrics(status, response);
                });
}

void StatusPages::respond_with_member_metrics(const absl::Status& status, const http::HttpResponse& response) {
  const auto replies = std::exchange(waiting_for_member_, {});
  if (status.ok() && response.status == 200) {
    for (const http::HttpReply& reply : replies) send_metrics(reply, response.body);
    return;
  }
  upstream_.log.warn("failed to get a member's metrics",
                     {{"error", message(status)}, {"status-code", response.status}});
  ++member_index_;
  for (const http::HttpReply& reply : replies) reply.error(500, "Internal server error");
}

}  // namespace holdfast::proxy
