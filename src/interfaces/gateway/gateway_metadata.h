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
// Returns the gRPC metadata for the headers of `request`, with the host of `remote_address` appended to
// x-forwarded-for. `authorization`, if set, replaces the Authorization header; websockets pass websocket_token(). Fails
// with INVALID_ARGUMENT for a malformed Grpc-Timeout or "-bin" header.
absl::StatusOr<GatewayMetadata> gateway_metadata(const http::HttpRequest& request, std::string_view remote_address,
                                                 std::optional<std::string_view> authorization);

// Returns "Bearer <token>" for a websocket handshake with the cookie "token" or, failing that, with "Bearer, <token>"
// in Sec-WebSocket-Protocol (GW-10). Without a token, returns "" if that header has another value, or else nothing.
std::optional<std::string> websocket_token(const http::HttpRequest& request);

// Returns the HTTP status for a gRPC code (GW-08).
int http_status(absl::StatusCode code);
// Returns google.rpc.Status as JSON, without "message" if that is empty. `html_escaped`: writes <, > and & as Unicode
// escapes.
std::string status_json(const absl::Status& status, bool html_escaped);

}  // namespace holdfast::gateway
