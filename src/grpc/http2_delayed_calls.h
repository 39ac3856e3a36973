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
// (Pieces). Only a limited number of them are encoded at a time.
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

class Http2DelayedCalls {
 public:
  explicit Http2DelayedCalls(Http2Session& session) : session_(session) {}

  // A client with fewer unread bytes is never held back.
  static constexpr size_t kUnreadMin = 1024 * 1024;
  // Responses up to this size are never held back.
  static constexpr size_t kSmallResponse = 64 * 1024;

  // True if a gRPC call that could start now must be passed to start_later().
  bool must_wait() { return !starts_.empty() || (++started_ % kStartsPerCheck == 0 && turn_is_over()); }
  // The same for a request that isn't gRPC. Only a limited number may be in flight.
  bool request_must_wait() const { return !requests_.empty() || requests_running_ >= kRequestsMax || turn_is_over(); }
  void start_later(int32_t stream) { delay(starts_, stream); }
  void start_request_later(int32_t stream) { delay(requests_, stream); }
  void request_started() { ++requests_running_; }
  void request_responded();

  bool has_too_much_unread() const;
  bool holds_back() const { return holding_back_; }
  // True if a read with a response of this size must be passed to repeat_large(), because the budget is nearly full.
  bool must_wait_for_memory(size_t response_bytes);
  // Runs a read's method again. `large`: its response is known to be large.
  void repeat(int32_t stream, UnaryCallRef call) { delay(reads_, stream, std::move(call)); }
  void repeat_large(int32_t stream, UnaryCallRef call) { delay(large_reads_, stream, std::move(call)); }
  // Frees the request of a read that waits to be retried.
  void on_closed(int32_t stream) {
    if (!reads_.empty()) reads_.erase(stream);
    if (!large_reads_.empty()) large_reads_.erase(stream);
  }
  void repeated_call_ended();

  // Calls the stream's start_producing() in its turn, which may be now. If it has just sent a large message,
  // `replaced_bytes` is the memory that message occupied. The connection's other streams leave it free for the next
  // one.
  void produce_in_turn(int32_t stream, size_t replaced_bytes);
  void production_started() { ++producing_; }
  void production_ended();
  // The same for start_pieces().
  void send_pieces_in_turn(int32_t stream);
  void pieces_started() { ++sending_pieces_; }
  void pieces_sent();

  // Must be called when a response was queued and more than kUnreadMin is unread.
  void response_queued();
  // Must be called when output was written.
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
