// Http2DelayedCalls postpones the calls of one HTTP/2 connection, to bound the time and memory that they take.
//
// A client can send thousands of calls at once. When they have used up the current time slice (turn) of the I/O thread,
// the remaining calls start in later turns.
//
// A client may be slow to read its responses. While many are unread, read requests are "held back": a running read is
// aborted without a response (StopReason::held_back) and retried. If the retry's response is small, it is sent. If not,
// the read is retried once more when the client has caught up. This bounds memory without making small reads wait
// behind a large response. A read with a large response is also retried if the client's other connections have nearly
// exhausted the memory budget.
//
// Many calls may have a large message to send at once: a chunk of a stream, or an incrementally encoded response
// (Pieces). Only a limited number of them are encoded at a time; the others wait in a queue.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <utility>

#include "grpc/grpc_call.h"

namespace holdfast::grpc {

class Http2Session;
class Http2Stream;

// Used on the connection's I/O thread. `stream` is always an HTTP/2 stream ID. "Unread" bytes are responses that are
// still queued in the server. "Repeating" a read means retrying it inside the server, unnoticed by the client.
class Http2DelayedCalls {
 public:
  explicit Http2DelayedCalls(Http2Session& session) : session_(session) {}

  // A client with fewer unread bytes is never held back.
  static constexpr size_t kUnreadMin = 1024 * 1024;
  // Responses up to this size are never held back.
  static constexpr size_t kSmallResponse = 64 * 1024;

  // True if a unary gRPC call must be passed to start_later() instead of starting now, because earlier calls are
  // waiting or the time slice is used up.
  bool must_wait() { return !starts_.empty() || (++started_ % kStartsPerCheck == 0 && turn_is_over()); }
  // True if a plain HTTP (not gRPC) request must be passed to start_request_later(): for the reasons above, or because
  // kRequestsMax such requests are in flight.
  bool request_must_wait() const { return !requests_.empty() || requests_running_ >= kRequestsMax || turn_is_over(); }
  // These two queue the stream. A later task calls its Http2Stream::start_delayed().
  void start_later(int32_t stream) { delay(starts_, stream); }
  void start_request_later(int32_t stream) { delay(requests_, stream); }
  // These two count the plain HTTP requests in flight: from the call of the handler until it responds or the stream
  // closes.
  void request_started() { ++requests_running_; }
  void request_responded();

  // True if more than 32 MiB are unread, or more than kUnreadMin while over half of the memory budget is in use.
  bool has_too_much_unread() const;
  // True while this connection's reads are held back until the client catches up.
  bool holds_back() const { return holding_back_; }
  // True if a read with a response of this size must be passed to repeat_large(), because the budget is nearly full.
  bool must_wait_for_memory(size_t response_bytes);
  // Queues a held-back read, so that its handler runs again soon.
  void repeat(int32_t stream, UnaryCallRef call) { delay(reads_, stream, std::move(call)); }
  // Queues a read whose response is known to be large. Its handler runs again once the connection neither holds reads
  // back nor waits for memory.
  void repeat_large(int32_t stream, UnaryCallRef call) { delay(large_reads_, stream, std::move(call)); }
  // Must be called when a stream closes. Drops its read, if one is waiting to be retried.
  void on_closed(int32_t stream) {
    if (!reads_.empty()) reads_.erase(stream);
    if (!large_reads_.empty()) large_reads_.erase(stream);
  }
  // Must be called when a retry has ended, because only a few retries may run at once.
  void repeated_call_ended();

  // Calls GrpcStream::start_producing() once the streaming call may build its next message, possibly at once.
  // `replaced_bytes` is the memory of the call's previous message if that was large, otherwise 0. While the call waits,
  // this amount is reserved for it, so that the connection's other streams don't use it up.
  void produce_in_turn(int32_t stream, size_t replaced_bytes);
  // These two count the streaming calls that are building a message.
  void production_started() { ++producing_; }
  void production_ended();
  // Calls GrpcStream::start_pieces() once the unary call may begin to send its incrementally encoded response, possibly
  // at once.
  void send_pieces_in_turn(int32_t stream);
  // These two count the incrementally encoded responses that are being sent.
  void pieces_started() { ++sending_pieces_; }
  void pieces_sent();

  // Must be called when a response was queued and more than kUnreadMin is unread. May begin to hold reads back.
  void response_queued();
  // Must be called when output was written. Wakes waiting streams, and stops holding reads back if the client has
  // caught up.
  void output_written();

 private:
  using Reads = std::map<int32_t, UnaryCallRef>;  // by stream
  // The clock is read once for this many calls.
  static constexpr uint32_t kStartsPerCheck = 8;
  static constexpr size_t kRequestsMax = 100;

  bool must_hold_back(size_t unary_bytes_max) const;
  size_t unread_max() const;
  bool turn_is_over() const;
  void delay(std::deque<int32_t>& streams, int32_t stream);
  void delay(Reads& reads, int32_t stream, UnaryCallRef call);
  // Removes the first stream, and calls `start` with it unless it is closed. Returns false if there is none.
  bool start_first(std::deque<int32_t>& streams, void (*start)(Http2Stream&));
  bool may_produce(bool may_grow) const;
  bool may_send_pieces() const;
  void wake_waiting_streams();
  bool repeat_first(Reads& reads);
  void check_memory_later();
  void run_soon();
  void run();
  bool run_one();

  Http2Session& session_;
  std::deque<int32_t> starts_, requests_, growing_producers_, senders_of_pieces_;
  std::deque<std::pair<int32_t, size_t>> producers_;  // streams and their `replaced_bytes`
  size_t promised_ = 0;                               // the sum of those bytes
  Reads reads_, large_reads_;
  uint32_t started_ = 0;
  size_t requests_running_ = 0;  // without a response
  size_t repeating_ = 0;         // retried reads in flight
  size_t producing_ = 0;
  size_t sending_pieces_ = 0;
  int memory_checks_ = 0;  // failed ones, in a row
  bool waiting_for_memory_ = false;
  bool holding_back_ = false;
  bool posted_ = false;
};

}  // namespace holdfast::grpc
