// Http2HttpStream serves one HTTP/2 request that isn't gRPC, such as GET /health. It passes the request to the
// listener's HttpHandler, and the handler's response to nghttp2. It buffers the request body until it is complete,
// unless the handler supplies an HttpBodySink to receive it in pieces. Used on the connection's I/O thread.
#pragma once

#include <nghttp2/nghttp2.h>

#include <memory>
#include <string>
#include <string_view>

#include "grpc/http2_session.h"
#include "http/http.h"

namespace holdfast::grpc {

class Http2HttpStream final : public http::HttpStream {
 public:
  Http2HttpStream(Http2Session& session, int32_t id) : session_(session), id_(id) {}

  // Http2Stream calls these four in order: with the request's headers, with each part of the body, at the end of the
  // request, and when the stream is closed. on_closed() may come early; it cancels an unfinished request.
  void on_head(std::string_view method, std::string_view target, const HeaderFields& fields);
  void on_data(std::string_view bytes);
  void on_end();
  void on_closed();
  // Responds with the HTTP error `status` and the body `text`, and ignores the rest of the request. Resets the stream
  // instead if the handler already has the request.
  void refuse(int status, std::string_view text);
  // Passes the complete request to HttpHandler::handle(). on_end() normally calls this. If the connection is too busy,
  // on_end() queues the request in Http2DelayedCalls, which starts it later.
  void start_request();
  // True while the request body is incomplete and is being buffered for HttpHandler::handle().
  bool is_collecting_body() const { return request_ && !sink_ && !body_complete_ && !refused_; }
  // Returns how many bytes on_data() has queued since the last call because the handler paused the body. The caller
  // must not grant the client flow-control credit for them; this class does so once it has delivered them.
  size_t take_withheld() { return std::exchange(withheld_, 0); }

  // http::HttpStream. The handler calls these through its HttpExchange, where they are documented.
  void respond(int status, http::HttpFields fields, std::string body) override;
  void start(int status, http::HttpFields fields) override;
  void write(std::string piece) override;
  void end() override;
  void abandon() override;
  void pause_body() override { paused_ = true; }
  void resume_body() override;
  const limits::MemoryShare& memory() const override { return session_.memory(); }

 private:
  void begin_body();
  void deliver_waiting();
  void submit(int status, const http::HttpFields& fields, bool with_body);
  ssize_t produce(uint8_t* to, size_t max, uint32_t* flags);
  void resume_output();
  void responded();
  // Reports this stream's buffered bytes to the session's memory accounting.
  void account();

  Http2Session& session_;
  const int32_t id_;
  http::HttpExchangeRef request_;  // until the handler gets it
  std::unique_ptr<http::HttpBodySink> sink_;
  std::string waiting_;  // body bytes that arrived while paused; at most a stream window
  size_t withheld_ = 0;
  bool head_request_ = false;
  bool body_begun_ = false;
  bool paused_ = false;
  bool end_waiting_ = false;
  bool sink_ended_ = false;
  bool refused_ = false;
  std::string output_;
  size_t output_offset_ = 0;
  bool output_deferred_ = false;
  bool ended_ = false;
  bool body_complete_ = false;
  bool running_ = false;  // the handler has the request and hasn't responded
  HeldBytes accounted_;
  std::shared_ptr<Http2HttpStream*> self_ = std::make_shared<Http2HttpStream*>(this);  // shared with posted tasks
};

}  // namespace holdfast::grpc
