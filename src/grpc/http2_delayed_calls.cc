#include "grpc/http2_delayed_calls.h"

#include <utility>

#include "grpc/http2_session.h"
#include "grpc/http2_stream.h"

namespace holdfast::grpc {
namespace {

// Enough to keep the fastest link busy while further answers are made. If memory is scarce, kUnreadMin applies.
constexpr size_t kUnreadMax = 32 * 1024 * 1024;
// Repeated reads may give large answers at the same time, so only a few may run.
constexpr size_t kRepeatingMax = 8;

}  // namespace

bool Http2DelayedCalls::has_too_much_unread() const {
  const size_t unread = session_.unread_bytes();
  return unread > kUnreadMin && (unread > kUnreadMax || session_.memory().scarce());
}

// Flow control is per stream: streams that the client has paused say nothing about its reads.
bool Http2DelayedCalls::must_hold_back(size_t unary_bytes_max) const {
  return session_.unread_unary_bytes() > unary_bytes_max ||
         (session_.unread_bytes() > kUnreadMin && session_.memory().scarce());
}

bool Http2DelayedCalls::turn_is_over() const { return session_.thread().turn().has_passed(); }

void Http2DelayedCalls::delay(std::deque<Delayed>& queue, Delayed call) {
  queue.push_back(std::move(call));
  run_soon();
}

void Http2DelayedCalls::request_answered() {
  --requests_running_;
  if (!requests_.empty()) run_soon();
}

void Http2DelayedCalls::repeated_call_ended() {
  --repeating_;
  if (!reads_.empty() || !large_reads_.empty()) run_soon();
}

void Http2DelayedCalls::answer_queued() {
  if (holding_back_ || !must_hold_back(kUnreadMax)) return;
  holding_back_ = true;
  for (Http2Stream* stream : session_.streams_) stream->grpc().hold_back();
}

void Http2DelayedCalls::output_written() {
  if (!holding_back_ || must_hold_back(kUnreadMax / 2)) return;
  holding_back_ = false;
  if (!large_reads_.empty()) run_soon();
}

void Http2DelayedCalls::run_soon() {
  if (std::exchange(posted_, true)) return;
  session_.thread().post([this, weak = session_.connection_.weak_from_this()] {
    const auto connection = weak.lock();
    if (connection && !connection->closed()) run();
  });
}

void Http2DelayedCalls::run() {
  posted_ = false;
  session_.thread().turn().start();
  while (run_one()) {
    if (!turn_is_over()) continue;
    run_soon();
    break;
  }
  session_.flush_soon();
}

// Returns false if no delayed call may run now.
bool Http2DelayedCalls::run_one() {
  const bool may_repeat = repeating_ < kRepeatingMax;
  std::deque<Delayed>* queue = nullptr;
  if (!starts_.empty()) {
    queue = &starts_;
  } else if (!requests_.empty() && requests_running_ < kRequestsMax) {
    queue = &requests_;
  } else if (!reads_.empty() && may_repeat) {
    queue = &reads_;
  } else if (!large_reads_.empty() && may_repeat && !holding_back_) {
    queue = &large_reads_;
  } else {
    return false;
  }
  const Delayed next = std::move(queue->front());
  queue->pop_front();
  Http2Stream* stream = session_.stream(next.stream);
  if (stream == nullptr) return true;  // the client has cancelled the call
  if (!next.call) {
    stream->start_delayed();
  } else if (!next.call->done()) {
    ++repeating_;
    stream->grpc().repeat(next.call,
                          queue == &reads_ ? GrpcStream::Attempt::small_answer : GrpcStream::Attempt::any_answer);
  }
  return true;
}

}  // namespace holdfast::grpc
