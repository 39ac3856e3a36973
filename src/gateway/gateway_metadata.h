// Converts HTTP headers to gRPC metadata, and gRPC errors to HTTP, for the gateway (GW-09, GEN-16; grpc-gateway's
// AnnotateContext). Also extracts the token from a websocket's handshake.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "env/clock.h"
#include "grpc/grpc_call.h"
#include "http/http.h"

namespace holdfast::gateway {

struct GatewayMetadata {
  grpc::HeaderFields fields;
  std::optional<env::Duration> timeout;  // Grpc-Timeout
};
// `authorization` replaces the request's field of that name. A websocket's token comes from its handshake.
absl::StatusOr<GatewayMetadata> gateway_metadata(const http::HttpRequest& request, std::string_view remote_address,
                                                 std::optional<std::string_view> authorization);

// Returns the token of a websocket's handshake as a value for "authorization": "Bearer, <token>" in the subprotocol, or
// the cookie "token" (GW-10).
std::optional<std::string> websocket_token(const http::HttpRequest& request);

// Returns the HTTP status for a gRPC code (GW-08).
int http_status(absl::StatusCode code);
// Returns google.rpc.Status as JSON, without zero fields.
std::string status_json(const absl::Status& status, bool html_escaped);

}  // namespace holdfast::gateway
