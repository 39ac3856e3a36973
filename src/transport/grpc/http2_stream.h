// Http2Stream collects the headers of one HTTP/2 request on the server, and then passes the request to a GrpcStream or
// an Http2HttpStream, or refuses it. Objects are reused for later streams of the same connection.
//
// Used on the connection's I/O thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string_view>

#include "grpc/grpc_request_head.h"
#include "grpc/grpc_stream.h"
#include "grpc/http2_http_stream.h"

namespace holdfast::grpc {

class Http2Stream {
 public:
  explicit Http2Stream(Http2Session& session) : session_(session), grpc_(session, head_) {}

  // Called by the session, in this order.
  void begin(int32_t id);
  void on_header(std::string_view name, std::string_view value) { head_.add(name, value); }
  void on_headers_done();
  // Processes a part of the request body. Returns how many bytes were only queued, because the handler has paused its
  // input. The caller must not grant the client flow-control credit for those bytes.
  size_t on_data(std::string_view bytes);
  // About how many bytes must still arrive before the buffered part of the request can be processed.
  size_t missing_bytes() const;
  void on_end_of_input();
  // nghttp2 has closed the stream, or the connection is closed. The object may be reused afterwards.
  void on_closed();

  // Ends the request with an error, because the connection has too many incomplete ones.
  void drop_input();
  // Starts a request that had to wait in Http2DelayedCalls.
  void start_delayed();
  // The gRPC side of this stream. It always exists, but is idle unless the request is a gRPC call.
  GrpcStream& grpc() { return grpc_; }

  int32_t id() const { return id_; }
  size_t index_in_session = 0;  // position in Http2Session's list of open streams

 private:
  // Who gets the request's body.
  enum class Receiver : uint8_t { nobody, grpc, http, refusal };
  struct Refusal {
    int http_status = 0;
    absl::Status status;
    size_t body_left = 0;  // how many bytes may still arrive before it is sent
    env::TimerId timer = 0;
  };

  void serve_http();
  void refuse_behind_body(int http_status, const absl::Status& status);
  void refuse_now();

  Http2Session& session_;
  int32_t id_ = 0;
  Receiver receiver_ = Receiver::nobody;
  GrpcRequestHead head_;
  size_t accounted_head_ = 0;
  GrpcStream grpc_;  // not a pointer, so that a call needs no allocation
  std::unique_ptr<Http2HttpStream> http_;
  Refusal refusal_;
};

}  // namespace holdfast::grpc
