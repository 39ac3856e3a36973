// Serves etcd's gRPC methods as JSON under /v3/..., like grpc-gateway v2 (GW-01..12). Streams are also available over a
// websocket, like with grpc-websocket-proxy. Each request becomes a call to the process's own GrpcServer
// (grpc::LocalCall), with the same checks and metrics as any other call.
//
// Thread-safe after construction: I/O threads call it concurrently.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "base/log.h"
#include "grpc/grpc_server.h"
#include "http/http.h"
#include "server/long_reads.h"

namespace google::protobuf {
class MethodDescriptor;
}

namespace holdfast::gateway {

class OpenStreams;  // gateway/gateway_calls.h

class Gateway {
 public:
  struct Options {
    // Limit for one JSON message of a stream. Whole bodies are limited by HttpOptions. Base64 turns three bytes into
    // four.
    size_t max_json_bytes = 4 * 1024 * 1024;
    // The thread pool that converts large messages between JSON and protobuf. Null: the I/O threads convert them.
    server::LongReads* readers = nullptr;
  };
  // `server` must have its methods before the first request.
  Gateway(const grpc::GrpcServer& server, Logger& log, Options options);
  ~Gateway();
  Gateway(const Gateway&) = delete;
  Gateway& operator=(const Gateway&) = delete;

  static bool is_gateway_path(std::string_view path) {
    return path.starts_with("/v3/") || path.starts_with("/v3beta/");  // GW-06
  }

  // Serves a complete request whose path is_gateway_path(). `path` must be percent-decoded. The `common` header fields
  // (CORS) are added to every response.
  void handle(const std::string& path, http::HttpExchangeRef exchange, http::HttpFields common) const;
  // Called after the headers of a request with a body. For a bidirectional stream, such as a watch, starts the call and
  // returns the sink for the body. Otherwise returns null: the caller must buffer the body and call handle().
  std::unique_ptr<http::HttpBodySink> receive(const std::string& path, const http::HttpExchangeRef& exchange,
                                              http::HttpFields common) const;

  // Ends streams with the error that etcd's clients see when a member stops. Thread-safe.
  enum class Streams : uint8_t { waiting, all };  // waiting: only those that may never finish, such as watches
  void end_streams(Streams which = Streams::all);

  // The gRPC method for a path.
  struct Route {
    std::string grpc_path;  // "/etcdserverpb.KV/Put"
    const google::protobuf::MethodDescriptor* method;
    grpc::MethodKind kind;
  };
  const Route* find(std::string_view path) const;  // null for an unknown HTTP path
  size_t route_count() const { return routes_.size(); }

 private:
  void add(std::string path, std::string_view service, std::string_view method);

  const grpc::GrpcServer& server_;
  Logger& log_;
  const Options options_;
  std::map<std::string, Route, std::less<>> routes_;
  const std::unique_ptr<OpenStreams> streams_;
};

}  // namespace holdfast::gateway
