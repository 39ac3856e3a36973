#include "grpc/http2_session.h"

#include <algorithm>
#include <array>
#include <cstring>
#include <span>
#include <utility>

#include "base/check.h"
#include "base/errors.h"
#include "grpc/http2_stream.h"
#include "grpc/nghttp2_limits.h"

namespace holdfast::grpc {
namespace {

// The values of grpc-go.
constexpr int kPingStrikesMax = 2;
constexpr env::Duration kIdlePingInterval = std::chrono::hours(2);
// Timeout for the ping acknowledgement. A call that arrives later is refused in a way that lets its client retry it.
constexpr env::Duration kGoawayPingTimeout = std::chrono::milliseconds(500);
constexpr std::array<uint8_t, 8> kGoawayPing = {'g', 'o', 'i', 'n', 'g', ' ', 'a', 'w'};
constexpr std::array<uint8_t, 8> kKeepalivePing = {'a', 'l', 'i', 'v', 'e', '?', ' ', ' '};
constexpr std::string_view kGracefulStop = "graceful_stop";

// Above this size of the open calls' requests, a connection's window isn't extended any more. It is 20 times the
// largest default message, so only a client far ahead of the server notices.
constexpr size_t kCompleteBytesMax = 32 * 1024 * 1024;
// Stream objects that a connection keeps for reuse.
constexpr size_t kSpareStreams = 256;
// Limit for DATA frames without data or end of stream. They cost time and have no purpose (CVE-2019-9518).
constexpr uint64_t kEmptyFramesBurst = 1000, kEmptyFramesPerSecond = 100;
// Limit for streams that the server must reset because of the client's errors (CVE-2025-8671).
constexpr uint64_t kStreamErrorsBurst = 1000, kStreamErrorsPerSecond = 200;
// A client may use up the cancellations of this many seconds at once. After that, its input pauses again and again.
constexpr uint64_t kCancellationBurstSeconds = 5;
constexpr env::Duration kCancellationPause = std::chrono::milliseconds(100);
// Limit for SETTINGS and PING acknowledgements that are queued for a client that doesn't read (CVE-2019-9512, -9515).
constexpr size_t kAcksWaitingMax = 1000;
// A header block may have at most this many CONTINUATION frames of 16 KiB after its HEADERS frame (CVE-2024-28182).
constexpr size_t kContinuationsMax = 8;
constexpr size_t kSettingsPerFrameMax = 32;
// Memory of an open stream without its fields and messages, in nghttp2 and here.
constexpr size_t kStreamBytes = 2048;
// The same for a queued frame, without long fields. Frames stay queued even if their stream is reset.
constexpr size_t kFrameBytes = 512;
// This much of nghttp2's memory isn't counted, because every connection has it.
constexpr size_t kUsualLibraryBytes = 128 * 1024;

std::string_view view(const uint8_t* data, size_t size) { return {reinterpret_cast<const char*>(data), size}; }

const GrpcOptions& default_options() {
  static const GrpcOptions options;
  return options;
}

}  // namespace

bool RateLimit::take(env::Instant now) {
  if (tokens_ == burst_) refilled_ = now;
  auto due = static_cast<uint64_t>(std::max<int64_t>((now - refilled_).count(), 0)) / 1'000'000 * per_second_ / 1000;
  if (due != 0) {
    tokens_ = std::min(burst_, tokens_ + due);
    refilled_ = now;
  }
  if (tokens_ == 0) return false;
  --tokens_;
  return true;
}

struct Http2Session::Callbacks {
  static Http2Session& self(void* user) { return *static_cast<Http2Session*>(user); }

  static int begin_headers(nghttp2_session*, const nghttp2_frame* frame, void* user) {
    Http2Session& session = self(user);
    session.headers_pending_ = true;
    // gRPC ignores a request's trailers.
    session.pending_stream_ =
        frame->headers.cat == NGHTTP2_HCAT_REQUEST ? &session.open_stream(frame->hd.stream_id) : nullptr;
    return 0;
  }
  static int header(nghttp2_session*, const nghttp2_frame*, const uint8_t* name, size_t name_size, const uint8_t* value,
                    size_t value_size, uint8_t, void* user) {
    if (Http2Stream* stream = self(user).pending_stream_)
      stream->on_header(view(name, name_size), view(value, value_size));
    return 0;
  }
  static int frame_received(nghttp2_session*, const nghttp2_frame* frame, void* user) {
    self(user).on_frame(*frame);
    return 0;
  }
  static int body(nghttp2_session*, uint8_t, int32_t id, const uint8_t* data, size_t size, void* user) {
    return self(user).on_body(id, view(data, size));
  }
  static int stream_closed(nghttp2_session*, int32_t id, uint32_t, void* user) {
    if (Http2Stream* stream = self(user).stream(id)) self(user).stream_closed(*stream);
    return 0;
  }
  static int frame_sent(nghttp2_session*, const nghttp2_frame* frame, void* user) {
    self(user).on_frame_sent(*frame);
    return 0;
  }
  static int send_data(nghttp2_session*, nghttp2_frame* frame, const uint8_t* header, size_t size,
                       nghttp2_data_source* source, void* user) {
    Http2Session& session = self(user);
    if (session.out_->size() >= session.out_limit_) return NGHTTP2_ERR_WOULDBLOCK;
    CHECK(frame->data.padlen == 0, "padding was never asked for");
    static_cast<GrpcStream*>(source->ptr)->write_frame(header, size, *session.out_);
    return 0;
  }
};

Http2Session::Http2Session(const Parts& parts)
    : connection_(parts.connection),
      grpc_(parts.grpc),
      http_(parts.http),
      http_options_(parts.http_options),
      delayed_(*this),
      our_resets_(kStreamErrorsBurst, kStreamErrorsPerSecond),
      empty_frames_(kEmptyFramesBurst, kEmptyFramesPerSecond),
      cancellations_(kCancellationBurstSeconds * grpc_options().cancelled_calls.value,
                     grpc_options().cancelled_calls.value) {
  nghttp2_session_callbacks* callbacks = nullptr;
  nghttp2_session_callbacks_new(&callbacks);
  nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, Callbacks::begin_headers);
  nghttp2_session_callbacks_set_on_header_callback(callbacks, Callbacks::header);
  nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, Callbacks::frame_received);
  nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, Callbacks::body);
  nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, Callbacks::stream_closed);
  nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, Callbacks::frame_sent);
  nghttp2_session_callbacks_set_send_data_callback(callbacks, Callbacks::send_data);
  nghttp2_option* option = nullptr;
  nghttp2_option_new(&option);
  lift_nghttp2_limits(option);
  nghttp2_option_set_no_auto_window_update(option, 1);
  nghttp2_option_set_no_closed_streams(option, 1);
  // Old Go clients send a whole URL as :authority ("http://127.0.0.1:2379"). nghttp2's check rejects that with a stream
  // error; grpc-go accepts it. GrpcRequestHead checks the fields instead.
  nghttp2_option_set_no_http_messaging(option, 1);
  nghttp2_option_set_max_outbound_ack(option, kAcksWaitingMax);
  nghttp2_option_set_max_settings(option, kSettingsPerFrameMax);
  nghttp2_option_set_max_continuations(option, kContinuationsMax);
  const GrpcOptions& options = grpc_options();
  // nghttp2's own limit would end the connection of a client that cancels many watches. See count_cancellation().
  nghttp2_option_set_stream_reset_rate_limit(option, UINT64_MAX / 2, 0);
  int result = nghttp2_session_server_new3(&session_, callbacks, this, option, memory_.allocator());
  CHECK(result == 0, "nghttp2: {}", nghttp2_strerror(result));
  nghttp2_option_del(option);
  nghttp2_session_callbacks_del(callbacks);
  send_settings(options);
  last_read_ = thread().now();
  if (options.keepalive.ping_after_idle.count() > 0) arm_idle_timer(options.keepalive.ping_after_idle);
}

Http2Session::~Http2Session() { nghttp2_session_del(session_); }

const GrpcOptions& Http2Session::grpc_options() const { return grpc_ ? grpc_->options() : default_options(); }

void Http2Session::send_settings(const GrpcOptions& options) {
  uint32_t streams = std::min(options.max_concurrent_streams, kStreamsPerConnectionMax);
  nghttp2_settings_entry entries[] = {
      {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, streams},
      {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, options.stream_window_bytes},
      {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, static_cast<uint32_t>(options.max_header_list_bytes)},
  };
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, entries, std::size(entries));
  nghttp2_session_set_local_window_size(session_, NGHTTP2_FLAG_NONE, 0,
                                        static_cast<int32_t>(options.connection_window_bytes));
}

void Http2Session::on_input(std::string_view bytes) {
  if (shutdown_state_ == ShutdownState::now) return;
  last_read_ = thread().now();
  ssize_t used = nghttp2_session_mem_recv(session_, reinterpret_cast<const uint8_t*>(bytes.data()), bytes.size());
  if (used < 0) {
    // A flood, a bad preface or lack of memory. nghttp2 responds to smaller errors with GOAWAY itself.
    go_away(used == NGHTTP2_ERR_FLOODED ? NGHTTP2_ENHANCE_YOUR_CALM : NGHTTP2_PROTOCOL_ERROR,
            nghttp2_strerror(static_cast<int>(used)));
  }
  retired_sessions_.clear();
  watch_header_block();
  publish_counters();
  flush_soon();
}

bool Http2Session::produce(std::string& out, size_t limit) {
  out_ = &out;
  out_limit_ = limit;
  while (out.size() < limit) {
    const uint8_t* data = nullptr;
    ssize_t size = nghttp2_session_mem_send(session_, &data);
    if (size < 0) shutdown_state_ = ShutdownState::now;
    if (size <= 0) break;
    out.append(view(data, static_cast<size_t>(size)));
  }
  out_ = nullptr;
  delayed_.output_written();
  retired_sessions_.clear();
  publish_counters();
  return std::exchange(pieces_paused_, false) || out.size() >= limit;
}

bool Http2Session::may_read_piece() {
  pieces_paused_ = thread().turn().has_passed();
  return !pieces_paused_;
}

// Frames collect if the client reads nothing, even those of streams that it has reset.
bool Http2Session::wants_input() const {
  return pause_timer_ == 0 && nghttp2_session_get_outbound_queue_size(session_) < 2 * size_t{kStreamsPerConnectionMax};
}

bool Http2Session::finished() const {
  if (shutdown_state_ == ShutdownState::now) return true;
  if (shutdown_state_ == ShutdownState::last_stream_named && streams_.empty()) return true;
  return !nghttp2_session_want_read(session_) && !nghttp2_session_want_write(session_);
}

Http2Stream& Http2Session::open_stream(int32_t id) {
  std::unique_ptr<Http2Stream> stream;
  if (spare_.empty()) {
    stream = std::make_unique<Http2Stream>(*this);
  } else {
    stream = std::move(spare_.back());
    spare_.pop_back();
  }
  stream->begin(id);
  stream->index_in_session = streams_.size();
  nghttp2_session_set_stream_user_data(session_, id, stream.get());
  streams_.push_back(stream.release());
  return *streams_.back();
}

void Http2Session::stream_closed(Http2Stream& stream) {
  nghttp2_session_set_stream_user_data(session_, stream.id(), nullptr);
  size_t index = stream.index_in_session;
  streams_[index] = streams_.back();
  streams_[index]->index_in_session = index;
  streams_.pop_back();
  std::unique_ptr<Http2Stream> owned(&stream);
  if (pending_stream_ == &stream) pending_stream_ = nullptr;
  stream.on_closed();
  delayed_.on_closed(stream.id());
  throttle_.on_end(stream.id());
  replenish_connection_window();
  if (spare_.size() < kSpareStreams) spare_.push_back(std::move(owned));
}

void Http2Session::on_frame(const nghttp2_frame& frame) {
  switch (frame.hd.type) {
    case NGHTTP2_HEADERS: {
      headers_pending_ = false;
      Http2Stream* stream = this->stream(frame.hd.stream_id);
      if (stream == nullptr) return;
      if (frame.headers.cat == NGHTTP2_HCAT_REQUEST) stream->on_headers_done();
      if (frame.hd.flags & NGHTTP2_FLAG_END_STREAM) end_input(*stream);
      return;
    }
    case NGHTTP2_DATA: {
      Http2Stream* stream = this->stream(frame.hd.stream_id);
      if (frame.hd.flags & NGHTTP2_FLAG_END_STREAM) {
        if (stream) end_input(*stream);
      } else if (frame.hd.length == 0) {
        count_empty_frame();
      }
      return;
    }
    case NGHTTP2_RST_STREAM:
      if (Http2Stream* stream = this->stream(frame.hd.stream_id); stream && !stream->grpc().has_responded())
        count_cancellation();
      return;
    case NGHTTP2_SETTINGS:
      if (frame.hd.flags & NGHTTP2_FLAG_ACK) throttle_.on_settings_acknowledged();
      for (const nghttp2_settings_entry& setting : std::span(frame.settings.iv, frame.settings.niv))
        if (setting.settings_id == NGHTTP2_SETTINGS_HEADER_TABLE_SIZE) ++table_size_changes_;
      return;
    case NGHTTP2_PING:
      on_ping(frame);
      return;
    default:
      return;
  }
}

void Http2Session::end_input(Http2Stream& stream) {
  stream.on_end_of_input();
  throttle_.on_end(stream.id());
}

// A cancelled call no longer counts towards the connection's limits, although its work may continue.
void Http2Session::count_cancellation() {
  if (cancellations_.take(last_read_) || pause_timer_ != 0) return;
  grpc_options().cancelled_calls.count_action();
  pause_timer_ = thread().post_after(kCancellationPause, [this] {
    pause_timer_ = 0;
    flush_soon();
  });
}

void Http2Session::report_memory() {
  publish_counters();
  connection_.report_memory();
}

bool Http2Session::lacks_memory(bool costly) {
  report_memory();
  delayed_.response_queued();  // memory may have become scarce since the last one
  if (!memory().exhausted()) return false;
  const bool above_own_limit = unread_bytes() > memory().limits().connection.value;
  if (!above_own_limit && !(costly && memory().overdrawn())) return false;
  (above_own_limit ? memory().limits().connection : memory().limits().total).count_action();
  return true;
}

void Http2Session::count_empty_frame() {
  if (!empty_frames_.take(last_read_)) go_away(NGHTTP2_ENHANCE_YOUR_CALM, "too_many_empty_frames");
}

int Http2Session::on_body(int32_t id, std::string_view bytes) {
  connection_window_owed_ += bytes.size();
  Http2Stream* stream = this->stream(id);
  size_t withheld = 0;
  if (stream != nullptr) {
    withheld = stream->on_data(bytes);
    const size_t missing = stream->missing_bytes();
    if (!throttle_.on_data(id, bytes.size() - withheld, missing)) withheld = bytes.size();
    if ((missing != 0 || withheld != 0) && throttle_.is_ignored()) stream->drop_input();
  }
  if (bytes.size() > withheld) nghttp2_session_consume_stream(session_, id, bytes.size() - withheld);
  replenish_connection_window();
  return shutdown_state_ == ShutdownState::now ? NGHTTP2_ERR_PAUSE : 0;
}

void Http2Session::replenish_window(int32_t id, size_t size) {
  if (size != 0) nghttp2_session_consume_stream(session_, id, size);
  replenish_connection_window();
}

void Http2Session::replenish_connection_window() {
  if (connection_window_owed_ == 0) return;
  const auto& read_ahead_bytes = grpc_options().read_ahead_bytes;
  if (held_.complete > kCompleteBytesMax && (!read_ahead_bytes || held_.complete > read_ahead_bytes())) return;
  nghttp2_session_consume_connection(session_, std::exchange(connection_window_owed_, 0));
}

void Http2Session::on_frame_sent(const nghttp2_frame& frame) {
  switch (frame.hd.type) {
    case NGHTTP2_HEADERS:
    case NGHTTP2_DATA:
      strikes_reset_ = true;
      if (frame.hd.type == NGHTTP2_DATA) sent_data_ += frame.hd.length;
      // The response is complete before the request: tell the client to stop sending (RFC 9113 8.1).
      if ((frame.hd.flags & NGHTTP2_FLAG_END_STREAM) &&
          nghttp2_session_get_stream_remote_close(session_, frame.hd.stream_id) == 0)
        nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, frame.hd.stream_id, NGHTTP2_NO_ERROR);
      return;
    case NGHTTP2_RST_STREAM: {
      uint32_t code = frame.rst_stream.error_code;
      bool their_fault = code != NGHTTP2_NO_ERROR && code != NGHTTP2_CANCEL;
      // A client that makes the server reset streams costs as much as one that resets them itself (CVE-2025-8671).
      if (their_fault && !our_resets_.take(last_read_)) go_away(NGHTTP2_ENHANCE_YOUR_CALM, "too_many_stream_errors");
      return;
    }
    case NGHTTP2_GOAWAY:
      if (frame.goaway.error_code != NGHTTP2_NO_ERROR) connection_.count_refused();
      return;
    default:
      return;
  }
}

void Http2Session::on_ping(const nghttp2_frame& frame) {
  if (frame.hd.flags & NGHTTP2_FLAG_ACK) {
    if (shutdown_state_ == ShutdownState::announced &&
        memcmp(frame.ping.opaque_data, kGoawayPing.data(), kGoawayPing.size()) == 0)
      second_goaway();
    return;
  }
  const KeepaliveOptions& options = grpc_options().keepalive;
  env::Instant now = last_read_;
  env::Instant last = std::exchange(last_ping_, now);
  bool first = !std::exchange(ping_seen_, true);
  if (std::exchange(strikes_reset_, false)) {
    ping_strikes_ = 0;
    return;
  }
  bool idle = streams_.empty() && options.pings_without_streams == KeepaliveOptions::PingsWithoutStreams::forbidden;
  env::Duration interval = idle ? kIdlePingInterval : options.min_ping_interval;
  if (!first && last + interval > now) ++ping_strikes_;
  if (ping_strikes_ > kPingStrikesMax) go_away(NGHTTP2_ENHANCE_YOUR_CALM, "too_many_pings");
}

void Http2Session::reset_stream(int32_t id, uint32_t code) {
  nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, id, code);
  flush_soon();
}

// Sends GOAWAY with the reason and closes the connection.
void Http2Session::go_away(uint32_t code, std::string_view reason) {
  if (shutdown_state_ == ShutdownState::now) return;
  shutdown_state_ = ShutdownState::now;
  connection_.count_refused();
  nghttp2_submit_goaway(session_, NGHTTP2_FLAG_NONE, nghttp2_session_get_last_proc_stream_id(session_), code,
                        reinterpret_cast<const uint8_t*>(reason.data()), reason.size());
  flush_soon();
}

// Like grpc-go, sends a first GOAWAY that still allows new streams, because requests may be in transit. After the
// response to the ping that follows, a second GOAWAY names the last stream.
void Http2Session::drain() {
  if (shutdown_state_ != ShutdownState::no) return;
  shutdown_state_ = ShutdownState::announced;
  nghttp2_submit_goaway(session_, NGHTTP2_FLAG_NONE, INT32_MAX, NGHTTP2_NO_ERROR,
                        reinterpret_cast<const uint8_t*>(kGracefulStop.data()), kGracefulStop.size());
  nghttp2_submit_ping(session_, NGHTTP2_FLAG_NONE, kGoawayPing.data());
  goaway_timer_ = thread().post_after(kGoawayPingTimeout, [this] {
    goaway_timer_ = 0;
    second_goaway();
  });
  flush_soon();
}

void Http2Session::second_goaway() {
  if (shutdown_state_ != ShutdownState::announced) return;
  shutdown_state_ = ShutdownState::last_stream_named;
  thread().cancel(std::exchange(goaway_timer_, 0));
  nghttp2_submit_goaway(session_, NGHTTP2_FLAG_NONE, nghttp2_session_get_last_proc_stream_id(session_),
                        NGHTTP2_NO_ERROR, reinterpret_cast<const uint8_t*>(kGracefulStop.data()), kGracefulStop.size());
  for (size_t i = 0; i < streams_.size(); ++i) streams_[i]->grpc().on_server_stop();
  flush_soon();
}

void Http2Session::arm_idle_timer(env::Duration delay) {
  idle_timer_ = thread().post_after(delay, [this] {
    idle_timer_ = 0;
    idle_timer_fired();
  });
}

void Http2Session::idle_timer_fired() {
  const KeepaliveOptions& options = grpc_options().keepalive;
  env::Duration quiet = thread().now() - last_read_;
  const bool ping_was_out = std::exchange(keepalive_ping_out_, false);
  if (ping_was_out && quiet >= options.ping_timeout) {
    connection_.close_now();
    return;
  }
  if (quiet < options.ping_after_idle) {
    arm_idle_timer(options.ping_after_idle - quiet);
    return;
  }
  keepalive_ping_out_ = true;
  nghttp2_submit_ping(session_, NGHTTP2_FLAG_NONE, kKeepalivePing.data());
  flush_soon();
  arm_idle_timer(options.ping_timeout);
}

// A header block blocks the whole connection until it ends. So it gets the same timeout as the headers of HTTP/1.1.
void Http2Session::watch_header_block() {
  if (!headers_pending_) {
    thread().cancel(std::exchange(headers_timer_, 0));
  } else if (headers_timer_ == 0) {
    headers_timer_ = thread().post_after(http_options_.read_header_timeout, [this] {
      headers_timer_ = 0;
      connection_.count_refused();
      connection_.close_now();
    });
  }
}

void Http2Session::publish_counters() {
  net::TrafficCounters& counters = connection_.counters();
  auto publish = [](std::atomic<int64_t>& shared, int64_t& published, int64_t now) {
    if (now != published) shared.fetch_add(now - published, std::memory_order_relaxed);
    published = now;
  };
  publish(counters.calls_open, published_calls_, static_cast<int64_t>(streams_.size()));
  publish(counters.request_bytes_held, published_in_, static_cast<int64_t>(held_.incomplete + held_.complete));
  publish(counters.response_bytes_held, published_out_, static_cast<int64_t>(unread_bytes()));
  const size_t library = memory_.large_bytes() + kFrameBytes * nghttp2_session_get_outbound_queue_size(session_);
  connection_.set_protocol_memory(held_.incomplete + held_.complete + held_.sessions + head_bytes_ +
                                      streams_.size() * kStreamBytes + library - std::min(library, kUsualLibraryBytes),
                                  held_.outgoing);
}

void Http2Session::on_closed() {
  shutdown_state_ = ShutdownState::now;
  for (env::TimerId* timer : {&idle_timer_, &goaway_timer_, &headers_timer_, &pause_timer_})
    thread().cancel(std::exchange(*timer, 0));
  while (!streams_.empty()) stream_closed(*streams_.back());
  retired_sessions_.clear();
  publish_counters();
}

}  // namespace holdfast::grpc
