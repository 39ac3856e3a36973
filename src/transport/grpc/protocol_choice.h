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
  // `grpc` and `http` must outlive the listener. If either is null, requests of that kind are refused.
  const GrpcServer* grpc = nullptr;
  http::HttpHandler* http = nullptr;
  http::HttpOptions http_options;
  // What HTTP/2 connections serve without TLS, and with TLS. The defaults are etcd's.
  Http2Requests http2_plain_text = Http2Requests::grpc_only;
  Http2Requests http2_tls = Http2Requests::all;
};

// Returns the callback to pass to net::Listener::start().
net::ChooseProtocol choose_protocol(Protocols protocols);

}  // namespace holdfast::grpc
