// GrpcStream carries one gRPC call over an HTTP/2 stream: it splits the body into messages, and passes the response to
// nghttp2. Objects are reused for later streams of the same connection.
#pragma once

#include <nghttp2/nghttp2.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "grpc/call_lifecycle.h"
#include "grpc/grpc_call.h"
#include "grpc/grpc_outbox.h"
#include "grpc/grpc_request_head.h"
#include "grpc/grpc_server.h"
#include "grpc/grpc_wire.h"
#include "grpc/http2_session.h"

namespace holdfast::grpc {

class GrpcStream final : public CallTransport {
 public:
  // `head` has the headers of the current request, and must outlive this object.
  GrpcStream(Http2Session& session, GrpcRequestHead& head) : session_(session), head_(head) {}

  // Called by Http2Stream, in this order. begin() is followed by either start() or refuse().
  void begin(int32_t id);
  void start(const GrpcRequestHead::ValidationResult& accepted, env::Instant arrived);
  // Sends a response that consists of one HEADERS frame ("trailers-only").
  void refuse(int http_status, const absl::Status& status);
  // Processes a part of the request body. Returns how many bytes were only queued, because delivery is paused. The
  // caller must not grant the client flow-control credit for those bytes.
  size_t on_data(std::string_view bytes);
  // Bytes that the current request message still lacks.
  size_t missing_bytes() const { return input_done_ ? 0 : reader_.missing_bytes(); }
  bool has_responded() const { return response_state_ != ResponseState::none; }
  void on_end_of_input();
  // Called after the final GOAWAY of a graceful stop. Ends the call with UNAVAILABLE if it might never finish on its
  // own, like a watch.
  void on_server_stop();
  // nghttp2 has closed the stream, or the connection is closed. The object may be reused afterwards.
  void on_closed();
  // Returns how many bytes the next DATA frame has, at most `max`; see nghttp2_data_source_read_callback.
  ssize_t produce(size_t max, uint32_t* flags);
  // Writes the frame that produce() announced to `out`: a header of nine bytes and `size` bytes of payload.
  void write_frame(const uint8_t* frame_header, size_t size, std::string& out);

  // CallTransport. UnaryCall and StreamCall forward the handler's actions to these.
  void finish_unary(OutMessage&& message) override;
  void finish_call(const absl::Status& status) override;
  void write_message(OutMessage&& message) override;
  void send_headers() override;
  void pause() override;
  void resume() override;
  void repeat_later() override;
  void produce_in_turn(Task produce) override;
  OutboxCapacity outbox_capacity() const override;

  // Http2DelayedCalls uses the next five methods to postpone work. While a client has too many unread responses, it
  // aborts ("holds back") unary reads and retries them. Attempt says which run of the handler this is: the first, which
  // may be aborted; a retry whose response is discarded if it is large and the client is still behind; or a retry after
  // the client has caught up.
  enum class Attempt : uint8_t { first, small_response, any_response };
  // Runs the handler of a unary call whose start was postponed.
  void start_delayed();
  // Runs the handler of `call` again.
  void repeat(const UnaryCallRef& call, Attempt attempt);
  // Asks a unary call in its first attempt to stop: its stop_reason() becomes held_back.
  void hold_back();
  // Runs the task that was passed to produce_in_turn().
  void start_producing();
  // Begins to send an incrementally encoded unary response (OutMessage::pieces).
  void start_pieces();

  // Ends the call with an error, and frees the memory of an incomplete message.
  void drop_input(const absl::Status& reason);

 private:
  enum class ResponseState : uint8_t { none, headers_sent, ended };
  bool holds_window() const { return paused_ || !waiting_.empty(); }
  CallLifecycle::Start call_start();
  void start_unary_call();
  void start_deadline();
  // Ends the request from the server's side, whether or not a call has started.
  void give_up(const absl::Status& reason);
  void feed(std::string_view bytes);
  void deliver_message();
  void deliver_end();
  void deliver_waiting_soon();
  void deliver_waiting();
  // Cancels the call from the server's side: notifies the handler and, with Notify::client, sends `status` to the
  // client.
  enum class Notify : uint8_t { client, none };
  void cancel_call(const absl::Status& status, Notify notify);
  void end_call(absl::StatusCode code);
  void end_response(const absl::Status& status);
  void submit_headers();
  void submit_trailers();
  void end_attempt();
  void end_production();
  void push(OutMessage&& message);
  void drop_message(absl::Status reason);
  bool read_pieces();
  void resume_output();
  void account();
  // For posted tasks: returns the stream that still carries this call, or null.
  static GrpcStream* of(const StreamCallRef& call) { return static_cast<GrpcStream*>(call->stream_); }

  Http2Session& session_;
  int32_t id_ = 0;
  // Request.
  GrpcRequestHead& head_;
  env::Instant arrived_;
  std::optional<env::Instant> deadline_;
  env::TimerId deadline_timer_ = 0;
  const GrpcServer::Method* method_ = nullptr;
  MessageReader reader_;
  std::string waiting_;         // body bytes that arrived while paused; at most a stream window
  std::string single_request_;  // of a server_stream method, until the half-close; of a unary method that is delayed
  bool has_single_request_ = false;
  bool input_done_ = false;   // further input is dropped
  bool half_closed_ = false;  // by the client
  bool end_delivered_ = false;
  bool paused_ = false;
  CallLifecycle lifecycle_;
  // Response.
  ResponseState response_state_ = ResponseState::none;
  bool output_deferred_ = false;  // nghttp2 waits for resume_output()
  bool finishing_ = false;        // trailers follow the outbox
  bool compressing_ = false;      // like the client
  bool above_low_water_ = false;
  Attempt attempt_ = Attempt::first;
  bool message_dropped_ = false;    // the call will be cancelled
  Task producer_;                   // waits for its turn
  bool producing_ = false;          // producer_ has run, but its message hasn't been written yet
  size_t large_message_bytes_ = 0;  // memory of the message from its last turn; 0 if that was small
  // A unary response in pieces takes little memory until its first piece is read.
  enum class PiecesTurn : uint8_t { none, needed, awaited, taken };
  PiecesTurn pieces_turn_ = PiecesTurn::none;
  GrpcOutbox outbox_;
  bool trailers_behind_data_ = false;  // see append_ok_trailers()
  uint64_t table_size_changes_ = 0;    // of the session, when the headers were submitted
  absl::Status status_;
  std::vector<Call::ExtraField> headers_, trailers_;
  // Bytes that this stream has added to the session's counters.
  HeldBytes accounted_;
  size_t request_bytes_ = 0;
};

}  // namespace holdfast::grpc
