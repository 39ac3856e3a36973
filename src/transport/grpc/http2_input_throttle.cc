#include "grpc/http2_input_throttle.h"

#include <nghttp2/nghttp2.h>

#include "grpc/http2_session.h"

namespace holdfast::grpc {

namespace {

// Enough for a lease renewal or a small put. 32,768 streams can each send that much within kUnfinishedSlackBytes.
constexpr uint32_t kThrottledWindowBytes = 1024;
// Allowance for those small windows, and for what was in flight when the throttle began.
constexpr size_t kUnfinishedSlackBytes = 40 << 20;

}  // namespace

size_t Http2InputThrottle::limit() const {
  const size_t usual = session_.grpc_options().unfinished_requests.value;
  return session_.memory().scarce() ? usual / 8 : usual;
}

bool Http2InputThrottle::is_ignored() const {
  const GrpcOptions& options = session_.grpc_options();
  const size_t limit = options.unfinished_requests.value;
  return session_.unfinished_bytes() > limit + limit / 2 + options.max_receive_message_bytes + kUnfinishedSlackBytes;
}

bool Http2InputThrottle::control(int32_t stream, size_t size, size_t missing) {
  if (!throttling_) {
    if (settings_pending_ || session_.unfinished_bytes() <= limit()) return true;
    throttling_ = true;
    session_.grpc_options().unfinished_requests.count_action();
    set_windows(kThrottledWindowBytes);
  }
  const auto admitted = admitted_.find(stream);
  // If more is missing than before, the stream has begun its next message.
  if (admitted != admitted_.end() && missing != 0 && missing <= admitted->second.missing) {
    admitted->second.missing = missing;
    return true;
  }
  if (admitted != admitted_.end() || missing == 0) forget(stream);
  if (missing != 0) {
    waiting_[stream].withheld += size;
    waiting_[stream].missing = missing;
  }
  admit();
  return missing == 0;
}

void Http2InputThrottle::forget(int32_t stream) {
  if (const auto admitted = admitted_.extract(stream)) reserved_ -= admitted.mapped().reserved;
  if (const auto waiting = waiting_.extract(stream)) session_.replenish_window(stream, waiting.mapped().withheld);
}

void Http2InputThrottle::admit() {
  if (settings_pending_) return;  // they would shrink a reopened window
  const uint32_t window = session_.grpc_options().stream_window_bytes;
  while (!waiting_.empty() && (admitted_.empty() || reserved_ < limit() / 2)) {
    const auto [stream, waiting] = *waiting_.begin();
    waiting_.erase(waiting_.begin());
    admitted_[stream] = {.reserved = waiting.missing, .missing = waiting.missing};
    reserved_ += waiting.missing;
    nghttp2_session_set_local_window_size(session_.nghttp2(), NGHTTP2_FLAG_NONE, stream, static_cast<int32_t>(window));
    session_.replenish_window(stream, waiting.withheld);
  }
  if (!admitted_.empty() || session_.unfinished_bytes() > limit() / 2) return;
  throttling_ = false;
  set_windows(window);
}

void Http2InputThrottle::set_windows(uint32_t bytes) {
  const nghttp2_settings_entry entry{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, bytes};
  nghttp2_submit_settings(session_.nghttp2(), NGHTTP2_FLAG_NONE, &entry, 1);
  settings_pending_ = true;
}

// nghttp2 has just returned the consumed bytes of the streams whose windows have become too small.
void Http2InputThrottle::on_settings_acknowledged() {
  settings_pending_ = false;
  if (throttling_) admit();
}

}  // namespace holdfast::grpc
