#include "http/browser_policy.h"

#include <utility>

#include "base/text.h"
#include "base/url.h"
#include "fmt/format.h"
#include "http/http_replies.h"

namespace holdfast::http {

namespace {

bool is_listed(const BrowserPolicy::Names& names, std::string_view name) {
  return names.contains("*") || names.contains(name);
}

// What a browser says about a request's page. The page can neither forge nor remove it.
struct RequestingPage {
  explicit RequestingPage(const HttpRequest& request)
      : site(request.field("sec-fetch-site").value_or("")), origin(ascii_lower(request.field("origin").value_or(""))) {
    if (origin == "null" && site == "same-origin") origin.clear();  // the effect of some referrer policies
  }

  std::string_view site;  // sent only to https URLs and to loopback hosts
  std::string origin;     // missing from a GET whose response stays with its origin
};

bool is_same_origin(const HttpRequest& request, const RequestingPage& page) {
  // The user has followed a link. Its page gets no response.
  if (page.origin.empty() && request.method == "GET" && request.field("sec-fetch-mode") == "navigate") return true;
  if (!page.site.empty() && page.site != "same-origin" && page.site != "none") return false;
  // Unlike the Host header, the browser's verdict survives a reverse proxy.
  if (page.origin.empty() || page.site == "same-origin") return true;
  const Url origin = split_url(page.origin);
  const auto is_in = [&](std::string_view field) {
    const std::string host = ascii_lower(request.field(field).value_or(""));
    return host == origin.host || host == origin.host + (origin.is_tls() ? ":443" : ":80");
  };
  // A foreign page needs a preflight request to set the second header.
  return origin.is_http() && (is_in("host") || is_in("x-forwarded-host"));
}

// Returns the host name in the page's URL, unless a certificate has proved it. With DNS rebinding, an attacker's page has
// the same origin as this port, but under the attacker's name.
std::optional<std::string> unproved_host(const HttpRequest& request, const RequestingPage& page) {
  if (!page.origin.empty()) {
    const Url origin = split_url(page.origin);
    return origin.is_tls() ? std::nullopt : std::optional(origin.hostname());
  }
  const bool is_browser = !page.site.empty() ||
                          (request.method == "GET" && request.field("user-agent").value_or("").starts_with("Mozilla/"));
  if (!is_browser || is_probe(request)) return std::nullopt;
  if (!page.site.empty() && request.field("x-forwarded-proto") == "https") return std::nullopt;
  return Url{.host = ascii_lower(request.field("host").value_or(""))}.hostname();
}

std::optional<std::string> refusal_of(const HttpOptions& options, const HttpExchange& exchange) {
  const bool is_tls = exchange.peer().tls;
  return options.browsers != nullptr ? options.browsers->refusal(exchange.request(), is_tls)
                                     : BrowserPolicy().refusal(exchange.request(), is_tls);
}

}  // namespace

std::optional<std::string> BrowserPolicy::refusal(const HttpRequest& request, bool is_tls) const {
  const RequestingPage page(request);
  if (is_listed(origins, page.origin) || is_listed(trusted_hosts, split_url(page.origin).hostname()))
    return std::nullopt;
  if (!is_same_origin(request, page))
    return fmt::format(
        "holdfast: the request comes from a web page of another origin{}. If you trust that page, add its scheme, host "
        "and port to --cors.",
        page.origin.empty() ? "" : ", " + go_quote(page.origin));
  const std::optional<std::string> host = is_tls ? std::nullopt : unproved_host(request, page);
  if (!host || is_ip_address(*host) || is_loopback_host(*host) || host->ends_with(".localhost") ||
      own_hosts.contains(*host) || trusted_hosts.contains(*host))
    return std::nullopt;
  return fmt::format(
      "holdfast: browsers may not use the host name {} without TLS, because DNS rebinding could have pointed it here. "
      "Use an IP address, or add all names and addresses that HTTP clients use to --host-whitelist.",
      go_quote(*host));
}

bool is_probe(const HttpRequest& request) {
  const std::string_view path = request.path();
  return request.method == "GET" && (path == "/health" || path == "/proxy/health" || path == "/version" ||
                                     path.starts_with("/livez") || path.starts_with("/readyz"));
}

std::unique_ptr<HttpBodySink> receive_if_admitted(HttpHandler& handler, const HttpOptions& options,
                                                  const HttpExchangeRef& exchange) {
  return refusal_of(options, *exchange) ? nullptr : handler.receive(exchange);
}

void handle_if_admitted(HttpHandler& handler, const HttpOptions& options, HttpExchangeRef exchange) {
  if (const auto refusal = refusal_of(options, *exchange))
    return HttpReply(std::move(exchange), {}).error(403, *refusal);
  handler.handle(std::move(exchange));
}

}  // namespace holdfast::http
