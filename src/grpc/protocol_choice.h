// choose_protocol() lets one port serve gRPC and HTTP. A connection that begins with HTTP/2's preface gets an
// Http2Session, and any other an Http1Session (HTTP-01, TRP-68).
#pragma once

#include <cstdint>

#include "grpc/grpc_server.h"
#include "http/http.h"
#include "net/listener.h"

namespace holdfast::grpc {

// Which HTTP/2 requests are served. Others get 415, as from grpc-go.
enum class Http2Requests : uint8_t { grpc_only, all };

struct Protocols {
  // Both must outlive the listener. If one is null, its requests are refused.
  const GrpcServer* grpc = nullptr;
  http::HttpHandler* http = nullptr;
  http::HttpOptions http_options;
  // The defaults are etcd's.
  Http2Requests http2_plain_text = Http2Requests::grpc_only;
  Http2Requests http2_tls = Http2Requests::all;
};

net::ChooseProtocol choose_protocol(Protocols protocols);

}  // namespace holdfast::grpc
