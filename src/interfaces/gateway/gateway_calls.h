// Runs the gateway's requests as local gRPC calls: unary calls, streams and websockets. Each call keeps its objects
// alive until it is over. GatewayStream reads a stream's requests, GatewayOut writes its responses, and OpenStreams
// tracks the streams that are open.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "absl/container/flat_hash_map.h"
#include "base/log.h"
#include "base/mutex.h"
#include "gateway/gateway.h"
#include "grpc/grpc_server.h"
#include "http/http.h"

namespace holdfast::gateway {

// Reads the client's messages of a stream.
class GatewayStream {
 public:
  virtual ~GatewayStream() = default;
  // Gets the client's JSON texts, in pieces of any size.
  virtual void feed(std::string_view bytes) = 0;
  virtual void end_of_input() = 0;
  // Cancels the call and ends the response with an error.
  virtual void end_with(const absl::Status& status) = 0;
};

// The gateway's streams that are open now. Thread-safe.
class OpenStreams {
 public:
  // `may_wait_for_ever`: the stream may never finish on its own, like a watch, so Streams::waiting selects it.
  void add(const std::shared_ptr<GatewayStream>& stream, net::IoThread& thread, bool may_wait_for_ever);
  void remove(const GatewayStream& stream);
  // Ends the streams that `which` selects with the error `status`, each in a task on its I/O thread.
  void end(Gateway::Streams which, const absl::Status& status);

 private:
  struct Open {
    std::weak_ptr<GatewayStream> stream;
    net::IoThread* thread;
    bool may_wait_for_ever;
  };
  Mutex mutex_;
  absl::flat_hash_map<const GatewayStream*, Open> open_ ABSL_GUARDED_BY(mutex_);
};

// The gRPC method that a request goes to, and the gateway's settings for the call.
struct GatewayTarget {
  const grpc::GrpcServer& server;
  const Gateway::Route* route;  // null: no method for this path
  size_t max_json_bytes;
  OpenStreams& streams;
  holdfast::server::LongReads* readers;  // threads that convert large messages; null: the I/O thread does it
};

// Writes the responses of a stream, as lines of an HTTP response or as websocket messages.
class GatewayOut {
 public:
  virtual ~GatewayOut() = default;
  // Starts a successful response. `fields` are the method's headers.
  virtual void start(http::HttpFields fields) = 0;
  // True if announce() should precede a JSON text that is written in parts.
  virtual bool needs_length() const { return false; }
  virtual void announce(size_t json_bytes) {}
  // Gives up a JSON text that was written in part. Only end_with() may follow.
  virtual void abandon_text() { write({}); }
  // Writes a part of a JSON text. The last part must be written with write().
  virtual void write_part(std::string json) = 0;
  // Writes one JSON text.
  virtual void write(std::string json) = 0;
  // Sends an error instead of a response, in the format of unary methods.
  virtual void fail(const absl::Status& status) = 0;
  // Ends a stream with an error, before or after its first message.
  virtual void end_with(const absl::Status& status) = 0;
  virtual void end() = 0;
  virtual size_t outbox_bytes() const = 0;
  // `task` runs each time the outbox has capacity again; `gone` runs once if the client disconnects first.
  virtual void on_drained(Task task) = 0;
  virtual void on_gone(Task gone) = 0;
  virtual const http::HttpExchange& exchange() const = 0;
  // Reports how many bytes of input the stream keeps, so that they count towards the connection's memory limit.
  virtual void report_held(size_t bytes) = 0;
  // Stops reading from the client until resume_input().
  virtual void pause_input() = 0;
  virtual void resume_input() = 0;
};
// Returns a GatewayOut that writes to the HTTP response of `exchange`. Here and below, `common` holds the header fields
// that every response gets (CORS).
std::unique_ptr<GatewayOut> make_http_out(http::HttpExchangeRef exchange, http::HttpFields common);

// Converts the request's JSON body to protobuf, calls the unary method, and responds with its result as JSON.
void call_unary(const GatewayTarget& target, http::HttpExchangeRef exchange, http::HttpFields common);
// Starts a streaming call. The stream keeps itself alive until the call is over; the caller may hold it to feed it.
// `authorization`, if set, replaces the request's Authorization header.
std::shared_ptr<GatewayStream> open_stream(const GatewayTarget& target, net::IoThread& thread,
                                           const http::HttpRequest& request, const tls::PeerInfo& peer,
                                           std::optional<std::string_view> authorization,
                                           std::unique_ptr<GatewayOut> out);
// Starts a streaming call, and returns a sink that feeds it the request body as it arrives.
std::unique_ptr<http::HttpBodySink> receive_stream(const GatewayTarget& target, const http::HttpExchangeRef& exchange,
                                                   http::HttpFields common);
// Upgrades the exchange to a websocket and starts a stream on it (GW-10).
void open_websocket(const GatewayTarget& target, http::HttpExchangeRef exchange, http::HttpFields common, Logger& log);

}  // namespace holdfast::gateway
