// BrowserPolicy keeps web pages from using a port through their visitors' browsers (docs/decisions/0165). The HTTP/1.1
// and HTTP/2 sessions apply it to each request before their handler sees it. Pure functions; any thread.
#pragma once

#include <memory>
#include <optional>
#include <set>
#include <string>

#include "http/http.h"

namespace holdfast::http {

// With empty sets, it admits only pages of the port itself, under an IP address, as localhost, or over TLS.
struct BrowserPolicy {
  using Names = std::set<std::string, std::less<>>;  // in lower case; "*" stands for all
  Names origins = {};        // whose pages are admitted, as browsers send them: without a default port
  Names trusted_hosts = {};  // whose pages are admitted, whatever their scheme and port
  Names own_hosts = {};      // that lead to this port, so they aren't under an attacker's control

  // Returns why a request is refused and what to do, or nothing. `is_tls` describes its connection.
  std::optional<std::string> refusal(const HttpRequest& request, bool is_tls) const;
};

// True for the health checks and /version, which reveal and change nothing.
bool is_probe(const HttpRequest& request);

// These two call the handler's method, unless HttpOptions::browsers refuses the request. It then gets 403.
std::unique_ptr<HttpBodySink> receive_if_admitted(HttpHandler& handler, const HttpOptions& options,
                                                  const HttpExchangeRef& exchange);
void handle_if_admitted(HttpHandler& handler, const HttpOptions& options, HttpExchangeRef exchange);

}  // namespace holdfast::http
