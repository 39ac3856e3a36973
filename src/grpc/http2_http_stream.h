// Serves an HTTP/2 request that isn't gRPC with the listener's HttpHandler.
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

  void on_head(std::string_view method, std::string_view target, const HeaderFields& fields);
  void on_data(std::string_view bytes);
  void on_end();
  void on_closed();
  // Responds with an error and drops the rest of the request.
  void refuse(int status, std::string_view text);
  // Passes the complete request to the handler. Called by Http2DelayedCalls if that had to wait.
  void start_request();
  // True while a body is collected for the handler.
  bool is_collecting_body() const { return request_ && !sink_ && !body_complete_ && !refused_; }
  // Returns how many bytes of the last on_data() must not be returned to the client's window yet.
  size_t take_withheld() { return std::exchange(withheld_, 0); }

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
  // Updates the session's counters.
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
