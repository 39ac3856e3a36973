// Serves HTTP/1.1 on one connection: one request at a time, in order.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "http/http.h"
#include "http/http_request_parser.h"
#include "net/connection.h"

namespace holdfast::http {

class Http1Session final : public net::Protocol, private HttpStream {
 public:
  Http1Session(net::Connection& connection, HttpHandler& handler, const HttpOptions& options);
  ~Http1Session() override;

  // Protocol
  void on_input(std::string_view bytes) override;
  bool produce(std::string& out, size_t limit) override;
  bool finished() const override { return closing_ && unsent_bytes() == 0; }
  bool wants_input() const override;
  bool on_end_of_input() override;
  void publish_memory() override { publish(); }
  void drain() override;
  void on_closed() override;

 private:
  // What the connection is waiting for.
  enum class Phase : uint8_t { idle, head, body, response, tunnel };

  // HttpStream
  void respond(int status, HttpFields fields, std::string body) override;
  void start(int status, HttpFields fields) override;
  bool upgrade(HttpFields fields, std::unique_ptr<HttpBodySink> tunnel) override;
  void write(std::string piece) override;
  void begin_chunk(size_t bytes) override;
  void end() override;
  void abandon() override;
  void pause_body() override { paused_ = true; }
  void resume_body() override;
  const limits::MemoryShare& memory() const override { return connection_.memory(); }

  // Removes what it uses from `bytes`.
  void parse(std::string_view& bytes);
  void parse_buffered();
  // Returns false if `bytes` allow no further progress.
  bool parse_some(std::string_view& bytes);
  bool allows_slow_body() const { return sink_ && sink_->allows_slow_body(); }
  void feed_tunnel(std::string_view& bytes);
  void take_body(std::string_view piece);
  void head_done();
  void request_done();
  void next_request();
  void refuse(const HttpRequestParser::Error& error);
  // True if the rest of the body has a known length and is short enough to be read before the response.
  bool can_skip_body() const;
  void write_early_response();
  void write_response(int status, const HttpFields& fields, std::string body);
  void write_head(int status, const HttpFields& fields, bool chunked, size_t body_size);
  void response_complete();
  size_t unsent_bytes() const { return output_.size() - output_offset_ + large_body_.size(); }
  // True while the client must read before the session does more for it.
  bool too_much_unsent() const;
  void parse_soon();
  void arm_timer(env::Duration delay);
  void publish();

  net::Connection& connection_;
  HttpHandler& handler_;
  const HttpOptions& options_;
  HttpRequestParser parser_;
  std::unique_ptr<HttpBodySink> sink_;
  // A response that was given before the whole body was read. Like Go's server, a short remainder of the body is
  // skipped first, so that the connection can be reused.
  struct EarlyResponse {
    int status;
    HttpFields fields;
    std::string body;
  };
  std::optional<EarlyResponse> early_response_;
  HttpExchangeRef request_;  // until the handler gets it
  size_t head_bytes_ = 0;    // memory of its header fields
  Phase phase_ = Phase::idle;
  std::string input_;        // not parsed yet: pipelined requests, or a body or tunnel that was paused
  size_t input_offset_ = 0;  // parsed bytes of it
  std::string output_;
  size_t output_offset_ = 0;
  std::string large_body_;  // of a complete response; follows output_ without a copy
  env::TimerId timer_ = 0;
  bool paused_ = false;
  bool keep_alive_ = true;
  bool head_request_ = false;
  bool old_client_ = false;  // HTTP/1.0
  bool chunked_ = false;
  size_t chunk_left_ = 0;  // bytes that the response's current chunk still lacks
  bool body_done_ = false;
  bool draining_ = false;
  bool closing_ = false;  // once the output is written
  bool posted_ = false;
  bool waiting_for_client_ = false;  // until it has read enough; see too_much_unsent()
  int64_t published_calls_ = 0, published_in_ = 0, published_out_ = 0;
};

}  // namespace holdfast::http
