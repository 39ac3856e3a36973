#include "grpc/http2_delayed_calls.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "grpc/http2_session.h"
#include "grpc/http2_stream.h"

namespace holdfast::grpc {
namespace {

// Enough to keep the fastest link busy while further responses are produced. If memory is scarce, kUnreadMin applies.
constexpr size_t kUnreadMax = 32 * 1024 * 1024;
// Retried reads may all produce large responses at once, so only a few may run. If memory is scarce, one that is known
// to be large runs alone.
constexpr size_t kRepeatingMax = 8;
// A stream's message is made on a reader thread, without a round trip. Its size isn't known before, so only one is made
// at a time unless memory is plentiful. Several could exhaust it together, and a client that pauses would be closed.
constexpr size_t kProducingMax = 4;
// The wait for memory is limited, because small connections may fill the budget forever.
constexpr size_t kResponseNeedsMemory = 256 * 1024;
constexpr std::chrono::milliseconds kMemoryCheckInterval{50};
constexpr int kMemoryChecksMax = 180;  // it ends before a waiting connection may be closed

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

// A retried read may find its revision compacted, so a connection gets a higher limit while memory is plentiful.
size_t Http2DelayedCalls::unread_max() const {
  const limits::MemoryShare& memory = session_.memory();
  return std::max<size_t>(kUnreadMax, memory.plentiful() ? memory.limits().total.value / 8 : 0);
}

bool Http2DelayedCalls::turn_is_over() const { return session_.thread().turn().has_passed(); }

void Http2DelayedCalls::delay(std::deque<int32_t>& streams, int32_t stream) {
  streams.push_back(stream);
  run_soon();
}

void Http2DelayedCalls::delay(Reads& reads, int32_t stream, UnaryCallRef call) {
  reads.emplace(stream, std::move(call));
  run_soon();
}

void Http2DelayedCalls::request_responded() {
  --requests_running_;
  if (!requests_.empty()) run_soon();
}

void Http2DelayedCalls::repeated_call_ended() {
  --repeating_;
  if (!reads_.empty() || !large_reads_.empty()) run_soon();
}

// A stream that replaces a large message continues under higher memory pressure, because the client may read that
// stream before the others.
bool Http2DelayedCalls::may_produce(bool may_grow) const {
  const limits::MemoryShare& memory = session_.memory();
  if (producing_ >= (memory.plentiful() ? kProducingMax : 1)) return false;
  if (may_grow) return session_.unread_bytes() + promised_ <= kUnreadMin || !memory.scarce(promised_);
  return session_.unread_bytes() <= kUnreadMin || !memory.exhausted();
}

bool Http2DelayedCalls::may_send_pieces() const {
  return sending_pieces_ < (session_.memory().scarce() ? 2 : unread_max() / kPieceBytesCounted);
}

void Http2DelayedCalls::produce_in_turn(int32_t stream, size_t replaced_bytes) {
  const bool may_grow = replaced_bytes == 0;
  if ((may_grow ? growing_producers_.empty() : producers_.empty()) && may_produce(may_grow))
    return session_.stream(stream)->grpc().start_producing();
  if (may_grow) {
    growing_producers_.push_back(stream);
  } else {
    producers_.emplace_back(stream, replaced_bytes);
    promised_ += replaced_bytes;
  }
  wake_waiting_streams();
}

void Http2DelayedCalls::send_pieces_in_turn(int32_t stream) {
  if (senders_of_pieces_.empty() && may_send_pieces()) return session_.stream(stream)->grpc().start_pieces();
  senders_of_pieces_.push_back(stream);
  wake_waiting_streams();
}

void Http2DelayedCalls::production_ended() {
  --producing_;
  wake_waiting_streams();
}

void Http2DelayedCalls::pieces_sent() {
  --sending_pieces_;
  wake_waiting_streams();
}

void Http2DelayedCalls::wake_waiting_streams() {
  if ((!growing_producers_.empty() && may_produce(true)) || (!producers_.empty() && may_produce(false)) ||
      (!senders_of_pieces_.empty() && may_send_pieces()))
    run_soon();
}

void Http2DelayedCalls::response_queued() {
  if (holding_back_ || !must_hold_back(unread_max())) return;
  session_.memory().limits().total.count_action();
  holding_back_ = true;
  for (Http2Stream* stream : session_.streams_) stream->grpc().hold_back();
}

void Http2DelayedCalls::output_written() {
  wake_waiting_streams();
  if (!holding_back_ || must_hold_back(unread_max() / 2)) return;
  holding_back_ = false;
  if (!large_reads_.empty()) run_soon();
}

bool Http2DelayedCalls::must_wait_for_memory(size_t response_bytes) {
  if (response_bytes <= kResponseNeedsMemory) return false;
  if (!session_.memory().is_nearly_exhausted()) {
    if (large_reads_.empty()) memory_checks_ = 0;
    return false;
  }
  if (memory_checks_ >= kMemoryChecksMax) return false;
  session_.memory().limits().total.count_action();
  if (!std::exchange(waiting_for_memory_, true)) check_memory_later();
  return true;
}

void Http2DelayedCalls::check_memory_later() {
  session_.thread().post_after(kMemoryCheckInterval, [this, weak = session_.connection_.weak_from_this()] {
    const auto connection = weak.lock();
    if (!connection || connection->closed()) return;
    ++memory_checks_;
    if (memory_checks_ < kMemoryChecksMax && session_.memory().is_nearly_exhausted()) return check_memory_later();
    waiting_for_memory_ = false;
    run_soon();
  });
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
  const auto start = [](Http2Stream& stream) { stream.start_delayed(); };
  if (may_send_pieces() && start_first(senders_of_pieces_, [](Http2Stream& each) { each.grpc().start_pieces(); }))
    return true;
  const auto produce = [](Http2Stream& stream) { stream.grpc().start_producing(); };
  if (may_produce(true) && start_first(growing_producers_, produce)) return true;
  if (!producers_.empty() && may_produce(false)) {
    const auto [id, bytes] = producers_.front();
    producers_.pop_front();
    promised_ -= bytes;
    if (Http2Stream* stream = session_.stream(id)) produce(*stream);
    return true;
  }
  if (start_first(starts_, start) || (requests_running_ < kRequestsMax && start_first(requests_, start))) return true;
  if (repeating_ >= kRepeatingMax) return false;
  if (repeat_first(reads_)) return true;
  if (holding_back_ || waiting_for_memory_) return false;
  return (repeating_ == 0 || !session_.memory().scarce()) && repeat_first(large_reads_);
}

bool Http2DelayedCalls::start_first(std::deque<int32_t>& streams, void (*start)(Http2Stream&)) {
  if (streams.empty()) return false;
  Http2Stream* stream = session_.stream(streams.front());
  streams.pop_front();
  if (stream != nullptr) start(*stream);
  return true;
}

bool Http2DelayedCalls::repeat_first(Reads& reads) {
  if (reads.empty()) return false;
  const auto first = reads.extract(reads.begin());
  if (first.mapped()->done()) return true;
  ++repeating_;
  const auto attempt = &reads == &reads_ ? GrpcStream::Attempt::small_response : GrpcStream::Attempt::any_response;
  session_.stream(first.key())->grpc().repeat(first.mapped(), attempt);
  return true;
}

}  // namespace holdfast::grpc
