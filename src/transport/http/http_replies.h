// Writes HTTP responses in the exact format of Go's net/http, because probes and scripts compare them literally
// (TRP-62).
//
// Free functions parse query strings, decode and clean paths, and redirect a request to its clean path, as Go does.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "http/http.h"

namespace holdfast::http {

// Responds to one request. Adds the `common` header fields (the CORS headers) to whichever response is sent.
class HttpReply {
 public:
  HttpReply(HttpExchangeRef exchange, HttpFields common) : exchange_(std::move(exchange)), common_(std::move(common)) {}

  const HttpRequest& request() const { return exchange_->request(); }
  HttpExchange& exchange() const { return *exchange_; }

  void respond(int status, HttpFields fields, std::string body) const;
  // Responds like Go's http.Error: text/plain, nosniff, and a newline after `text`.
  void error(int status, std::string_view text) const;
  void not_found() const { error(404, "404 page not found"); }
  // Unless the request's method is `wanted`, sends 405 with an Allow header and returns false.
  bool require_method(std::string_view wanted) const;
  // Sends 405 with an Allow header and `text`.
  void refuse_method(std::string_view wanted, std::string_view text) const;

 private:
  HttpExchangeRef exchange_;
  HttpFields common_;
};

// Parses a query like Go's url.ParseQuery: pairs in their order, without those that can't be decoded.
using QueryPairs = std::vector<std::pair<std::string, std::string>>;
QueryPairs parse_query(std::string_view query);
// Returns all values of `name` that aren't empty.
std::vector<std::string> query_set(const QueryPairs& pairs, std::string_view name);

// Decodes the percent escapes of a path. Returns nothing if one is malformed.
std::optional<std::string> decode_path(std::string_view path);

// The next three functions redirect requests with an unclean path ("//v3/kv/put", "/v3/../health") to the clean path,
// like Go's http.ServeMux in etcd. So clients whose base URL ends with a slash work.

// Removes empty parts, "." and "..". Keeps a slash at the end (net/http's cleanPath).
std::string clean_path(std::string_view path);

// Returns the target for a redirect, or nothing if the path is clean. Like Go, it escapes existing escapes again.
std::optional<std::string> clean_target(const HttpRequest& request);

// Responds with 307, so that the client repeats the request with the same method and body.
void redirect(const HttpReply& reply, std::string_view target);

}  // namespace holdfast::http
