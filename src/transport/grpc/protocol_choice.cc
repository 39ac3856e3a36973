#include "grpc/protocol_choice.h"

#include <memory>
#include <optional>
#include <string_view>

#include "grpc/http2_session.h"
#include "http/http1_session.h"

namespace holdfast::grpc {
namespace {

// The first bytes of an HTTP/2 client (RFC 9113 3.4).
constexpr std::string_view kPreface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

std::unique_ptr<net::Protocol> open_http2(net::Connection& connection, const Protocols& protocols) {
  const Http2Requests requests = connection.tls() ? protocols.http2_tls : protocols.http2_plain_text;
  http::HttpHandler* const handler = requests == Http2Requests::all ? protocols.http : nullptr;
  if (protocols.grpc == nullptr && handler == nullptr) return nullptr;
  return std::make_unique<Http2Session>(Http2Session::Parts{
      .connection = connection, .grpc = protocols.grpc, .http = handler, .http_options = protocols.http_options});
}

}  // namespace

net::ChooseProtocol choose_protocol(Protocols protocols) {
  return [protocols](net::Connection& connection,
                     std::string_view first_bytes) -> std::optional<std::unique_ptr<net::Protocol>> {
    if (first_bytes.starts_with(kPreface)) return open_http2(connection, protocols);
    if (kPreface.starts_with(first_bytes)) return std::nullopt;
    if (protocols.http == nullptr) return nullptr;
    return std::make_unique<http::Http1Session>(connection, *protocols.http, protocols.http_options);
  };
}

}  // namespace holdfast::grpc
