// Serves HTTP/2 on one connection with nghttp2: streams, keepalive, graceful shutdown (GOAWAY), and limits on the
// resources that a hostile client can consume. RateLimit is a token bucket for such limits, and HeldBytes counts the
// memory that streams occupy.
#pragma once

#include <nghttp2/nghttp2.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "grpc/call_pool.h"
#include "grpc/grpc_server.h"
#include "grpc/http2_delayed_calls.h"
#include "grpc/http2_input_throttle.h"
#include "http/http.h"
#include "net/connection.h"

namespace holdfast::grpc {

class Http2Stream;

// The memory that a stream occupies, or all streams of a connection.
struct HeldBytes {
  size_t incomplete = 0;  // requests that have arrived only in part
  size_t complete = 0;    // requests of open calls
  size_t outgoing = 0;    // queued responses, without bytes that streams share (limits::SharedCharge)
  size_t unary = 0;       // queued responses of unary calls only, including shared bytes
  size_t sessions = 0;    // state of the handlers of streaming calls (StreamSession::memory_bytes())
};

// A token bucket that limits how often a client may do something.
class RateLimit {
 public:
  RateLimit(uint64_t burst, uint64_t per_second) : burst_(burst), per_second_(per_second), tokens_(burst) {}
  // Takes a token; returns false if none is left.
  bool take(env::Instant now);

 private:
  uint64_t burst_, per_second_, tokens_;
  env::Instant refilled_{};
};

class Http2Session final : public net::Protocol {
 public:
  struct Parts {
    net::Connection& connection;
    const GrpcServer* grpc;   // null: no gRPC
    http::HttpHandler* http;  // null: gRPC only
    const http::HttpOptions& http_options;
  };
  explicit Http2Session(const Parts& parts);
  ~Http2Session() override;

  // Protocol
  void on_input(std::string_view bytes) override;
  bool produce(std::string& out, size_t limit) override;
  bool finished() const override;
  bool wants_input() const override;
  size_t take_payload_bytes() override { return std::exchange(sent_data_, 0); }
  void publish_memory() override { publish_counters(); }
  void drain() override;
  void on_closed() override;

  // For the connection's streams.
  net::IoThread& thread() { return connection_.thread(); }
  const std::shared_ptr<const tls::PeerInfo>& peer() const { return connection_.peer(); }  // shared with the calls
  nghttp2_session* nghttp2() { return session_; }
  const GrpcServer* grpc() const { return grpc_; }
  const GrpcOptions& grpc_options() const;
  bool serves_http() const { return http_ != nullptr; }
  http::HttpHandler* http() const { return http_; }
  const http::HttpOptions& http_options() const { return http_options_; }
  Http2DelayedCalls& delayed() { return delayed_; }
  void flush_soon() { connection_.flush_soon(); }
  // How often the client has set the size of the HPACK table. After each time, nghttp2 must encode the next header
  // block, because that has to confirm the size (RFC 7541 4.2).
  uint64_t table_size_changes() const { return table_size_changes_; }
  // Sends RST_STREAM with the HTTP/2 error `code`.
  void reset_stream(int32_t id, uint32_t code);
  // Grants the client flow-control credit for `size` bytes of stream `id`, for which it was withheld earlier.
  void replenish_window(int32_t id, size_t size);
  // Must be called when a stream has completed a request message from input that it buffered while paused. The input
  // throttle can then let another request proceed.
  void on_message_completed(int32_t id) { throttle_.on_end(id); }
  limits::MemoryShare& memory() { return connection_.memory(); }
  // Bytes of requests that have arrived only in part.
  size_t unfinished_bytes() const { return held_.incomplete; }
  // Bytes of responses that are queued for the client: of all calls, and of unary calls only.
  size_t unread_bytes() const { return held_.outgoing + connection_.memory().shared_bytes(); }
  size_t unread_unary_bytes() const { return held_.unary; }
  // True if the caller must fail its call instead of queuing a response, because memory is exhausted and this client
  // has too much unread. `costly`: the response needs a large buffer of its own, so it may be refused even while the
  // connection is within its own limit.
  bool refuses_response(bool costly) { return unread_bytes() > Http2DelayedCalls::kUnreadMin && lacks_memory(costly); }
  // Updates the connection's totals with a stream's memory usage. `accounted` is what the stream last reported, and is
  // set to `now`.
  void account(HeldBytes& accounted, const HeldBytes& now) {
    held_.incomplete += now.incomplete - accounted.incomplete;
    held_.complete += now.complete - accounted.complete;
    held_.outgoing += now.outgoing - accounted.outgoing;
    held_.unary += now.unary - accounted.unary;
    held_.sessions += now.sessions - accounted.sessions;
    accounted = now;
    if (unread_bytes() > Http2DelayedCalls::kUnreadMin) delayed_.response_queued();
  }
  // Like account(), for the size of a stream's request headers. Returns the total for all streams.
  size_t account_head(size_t& accounted, size_t now) { return head_bytes_ += now - std::exchange(accounted, now); }
  // Reports the connection's memory to the budget now, rather than at the next flush.
  void report_memory();
  // Must be called before each piece of a large response is encoded. If it returns false, the connection has used up
  // its time slice on the I/O thread, and produce() will be called again in the next one.
  bool may_read_piece();
  // Destroys `session`, which may be null, once its methods are no longer on the call stack.
  void retire(std::unique_ptr<StreamSession> session) {
    if (session != nullptr) retired_sessions_.push_back(std::move(session));
  }

 private:
  friend class Http2DelayedCalls;
  struct Callbacks;

  // Brings the budget and the held-back reads up to date first.
  bool lacks_memory(bool costly);
  Http2Stream* stream(int32_t id) {
    return static_cast<Http2Stream*>(nghttp2_session_get_stream_user_data(session_, id));
  }
  Http2Stream& open_stream(int32_t id);
  void stream_closed(Http2Stream& stream);
  void on_frame(const nghttp2_frame& frame);
  void end_input(Http2Stream& stream);
  void on_frame_sent(const nghttp2_frame& frame);
  int on_body(int32_t id, std::string_view bytes);
  void on_ping(const nghttp2_frame& frame);
  void replenish_connection_window();
  void go_away(uint32_t code, std::string_view reason);
  void second_goaway();
  void arm_idle_timer(env::Duration delay);
  void idle_timer_fired();
  void send_settings(const GrpcOptions& options);
  void watch_header_block();
  void count_empty_frame();
  void count_cancellation();
  void publish_counters();

  net::Connection& connection_;
  const GrpcServer* const grpc_;
  http::HttpHandler* const http_;
  const http::HttpOptions& http_options_;
  BlockCache memory_;
  nghttp2_session* session_ = nullptr;
  std::vector<Http2Stream*> streams_;                             // open streams, in any order
  std::vector<std::unique_ptr<Http2Stream>> spare_;               // for reuse
  std::vector<std::unique_ptr<StreamSession>> retired_sessions_;  // may still be on the call stack
  std::string* out_ = nullptr;                                    // during produce()
  size_t out_limit_ = 0;
  bool pieces_paused_ = false;
  uint64_t table_size_changes_ = 0;

  // Memory that the peer's requests occupy.
  HeldBytes held_;
  size_t head_bytes_ = 0;  // header fields of open calls
  Http2DelayedCalls delayed_;
  Http2InputThrottle throttle_{*this};
  size_t connection_window_owed_ = 0;
  int64_t published_calls_ = 0, published_in_ = 0, published_out_ = 0;

  // Keepalive (grpc-go's rules).
  env::Instant last_read_;
  env::Instant last_ping_{};
  bool ping_seen_ = false;
  int ping_strikes_ = 0;
  bool strikes_reset_ = false;
  size_t sent_data_ = 0;
  bool keepalive_ping_out_ = false;
  env::TimerId idle_timer_ = 0;

  // Rate limits against floods.
  RateLimit our_resets_;
  RateLimit empty_frames_;
  RateLimit cancellations_;
  env::TimerId pause_timer_ = 0;  // no input is read until it fires

  // Graceful shutdown.
  enum class ShutdownState : uint8_t { no, announced, last_stream_named, now };
  ShutdownState shutdown_state_ = ShutdownState::no;
  env::TimerId goaway_timer_ = 0;
  // True while a header block is incomplete. No other frame may come before its end.
  bool headers_pending_ = false;
  Http2Stream* pending_stream_ = nullptr;  // stream of the block; null for trailers
  env::TimerId headers_timer_ = 0;
};

}  // namespace holdfast::grpc
