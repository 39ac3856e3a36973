// StatusPages serves the proxy's HTTP pages: /health and /proxy/health, a member's /metrics, and /proxy/metrics
// (PRX-10). Concurrent requests for a page share the calls to the cluster.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "client/options.h"
#include "http/http.h"
#include "http/http_client.h"
#include "http/http_replies.h"
#include "proxy/upstream.h"

namespace holdfast::proxy {

class StatusPages final : public http::HttpHandler {
 public:
  // `upstream` must outlive the pages. `cluster` has the TLS settings for members. `metrics_text` returns the proxy's
  // own metrics.
  StatusPages(const Upstream& upstream, client::Options cluster, std::function<std::string()> metrics_text);
  ~StatusPages() override;

  void handle(http::HttpExchangeRef exchange) override;

 private:
  class HealthCheck;
  void get_member_metrics(const http::HttpReply& reply);
  void respond_with_member_metrics(const absl::Status& status, const http::HttpResponse& response);

  const Upstream& upstream_;
  const client::Options cluster_;
  const std::function<std::string()> metrics_text_;
  const std::shared_ptr<HealthCheck> health_, proxy_health_;  // shared with their watches
  std::unique_ptr<http::HttpClient> member_;
  size_t member_index_ = 0;  // changes only after a failure, so that counters don't jump between members
  std::vector<http::HttpReply> waiting_for_member_;
};

}  // namespace holdfast::proxy
