#include "http/http1_session.h"

#include <algorithm>
#include <boost/beast/http/status.hpp>
#include <ctime>

#include "base/buffer.h"
#include "base/check.h"
#include "fmt/format.h"
#include "http/beast_http.h"
#include "http/browser_policy.h"

namespace holdfast::http {
namespace {

// A larger output buffer is freed when it is empty.
constexpr size_t kOutputKept = 16 * 1024;
// Go's maxPostHandlerReadBytes. If more than this of a request's body is still missing when the response is ready, the
// connection is closed instead of reading the rest.
constexpr size_t kSkippedBytesMax = 256 * 1024;
// While a client hasn't read this much of the responses to its pipelined requests, or of a tunnel's output such as
// websocket pongs, its further input waits.
constexpr size_t kUnreadResponsesMax = 64 * 1024;
constexpr size_t kUnreadTunnelMax = 1024 * 1024;
constexpr HttpRequestParser::Error kBodyTooLarge{413, "Request Entity Too Large", {}};

bool may_have_body(int status) { return status >= 200 && status != 204 && status != 304; }

std::string http_date(int64_t unix_nanoseconds) {
  std::time_t seconds = static_cast<std::time_t>(unix_nanoseconds / 1'000'000'000);
  std::tm parts{};
  gmtime_r(&seconds, &parts);
  static constexpr const char* kDays[] = {"Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"};
  static constexpr const char* kMonths[] = {"Jan", "Feb", "Mar", "Apr", "May", "Jun",
                                            "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"};
  return fmt::format("{}, {:02} {} {} {:02}:{:02}:{:02} GMT", kDays[parts.tm_wday], parts.tm_mday,
                     kMonths[parts.tm_mon], parts.tm_year + 1900, parts.tm_hour, parts.tm_min, parts.tm_sec);
}

// Removes line breaks, so that a handler's header can't start another one.
std::string one_line(std::string_view text) {
  std::string out(text);
  std::replace_if(out.begin(), out.end(), [](char c) { return c == '\r' || c == '\n'; }, ' ');
  return out;
}

}  // namespace

Http1Session::Http1Session(net::Connection& connection, HttpHandler& handler, const HttpOptions& options)
    : connection_(connection), handler_(handler), options_(options), parser_(options.max_header_bytes) {
  arm_timer(options_.read_header_timeout);
}

Http1Session::~Http1Session() = default;

void Http1Session::next_request() {
  sink_.reset();
  early_response_.reset();
  phase_ = Phase::idle;
  paused_ = chunked_ = body_done_ = head_request_ = old_client_ = false;
}

bool Http1Session::wants_input() const {
  if (closing_) return false;
  const bool waiting =
      paused_ || phase_ == Phase::response || (phase_ == Phase::tunnel && !has_exchange()) || waiting_for_client_;
  return !waiting || input_.size() < options_.max_pipelined_bytes;
}

void Http1Session::on_input(std::string_view bytes) {
  if (closing_) return;
  if (phase_ == Phase::body && !allows_slow_body()) arm_timer(options_.read_body_timeout);
  if (input_.empty()) {
    parse(bytes);
    if (!closing_) input_.assign(bytes);
  } else {
    input_.append(bytes);
    parse_buffered();
  }
  publish();
  connection_.flush_soon();
}

void Http1Session::parse(std::string_view& bytes) {
  while (!closing_ && !paused_ && phase_ < Phase::response && parse_some(bytes)) {
  }
  if (phase_ == Phase::tunnel) feed_tunnel(bytes);
}

void Http1Session::parse_buffered() {
  std::string_view rest = std::string_view(input_).substr(input_offset_);
  parse(rest);
  input_offset_ = input_.size() - rest.size();
  if (rest.empty()) {
    std::string().swap(input_);
    input_offset_ = 0;
  } else if (input_offset_ > input_.size() / 2) {
    input_.erase(0, input_offset_);
    input_offset_ = 0;
  }
}

bool Http1Session::parse_some(std::string_view& bytes) {
  if (phase_ == Phase::idle) {
    if (bytes.empty()) return false;
    phase_ = Phase::head;
    arm_timer(options_.read_header_timeout);
  }
  switch (parser_.consume(bytes)) {
    case HttpRequestParser::Event::need_more:
      return false;
    case HttpRequestParser::Event::head:
      head_done();
      return true;
    case HttpRequestParser::Event::piece:
      take_body(parser_.piece());
      return true;
    case HttpRequestParser::Event::end:
      request_done();
      return true;
    case HttpRequestParser::Event::failed:
      refuse(parser_.error());
      return false;
  }
  return false;
}

void Http1Session::take_body(std::string_view piece) {
  if (sink_) {
    sink_->on_piece(piece);
  } else if (has_exchange()) {
    std::string& collected = request_body();
    if (collected.size() + piece.size() > options_.max_body_bytes) return refuse(kBodyTooLarge);
    collected.append(piece);
  }
}

void Http1Session::head_done() {
  connection_.thread().cancel(std::exchange(timer_, 0));
  HttpRequest& request = parser_.request();
  head_bytes_ = parser_.buffered_bytes();
  keep_alive_ = parser_.keep_alive() && !draining_;
  head_request_ = request.method == "HEAD";
  old_client_ = request.version < 11;
  const bool has_body = parser_.has_body();
  const bool wants_continue = parser_.expects_continue() && has_body && !old_client_;
  phase_ = Phase::body;
  request_ = open_exchange(std::move(request), connection_.peer(), connection_.thread());
  if (has_body) {
    sink_ = receive_if_admitted(handler_, options_, request_);
    if (sink_) request_ = HttpExchangeRef();
  }
  if (!sink_ && parser_.bytes_left().value_or(0) > options_.max_body_bytes) return refuse(kBodyTooLarge);
  if (wants_continue && phase_ == Phase::body) output_.append("HTTP/1.1 100 Continue\r\n\r\n");
  if (has_body && !allows_slow_body()) arm_timer(options_.read_body_timeout);
}

void Http1Session::request_done() {
  body_done_ = true;
  connection_.thread().cancel(std::exchange(timer_, 0));
  if (early_response_) write_early_response();
  bool responded = !has_exchange();
  phase_ = Phase::response;
  if (sink_) {
    sink_->on_end();
    if (responded) response_complete();
  } else if (request_) {
    handle_if_admitted(handler_, options_, std::move(request_));
  }
}

// Responds to an invalid request like Go's server and closes the connection, because the start of the next request is
// unknown.
void Http1Session::refuse(const HttpRequestParser::Error& error) {
  if (closing_) return;
  cancel_exchange();
  request_ = HttpExchangeRef();
  connection_.thread().cancel(std::exchange(timer_, 0));
  connection_.count_refused();
  keep_alive_ = false;
  closing_ = true;
  const std::string status = fmt::format("{} {}", error.status, error.reason);
  output_ += fmt::format("HTTP/1.1 {}\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n{}",
                         status, error.body.empty() ? status : error.body);
  connection_.flush_soon();
}

void Http1Session::write_head(int status, const HttpFields& fields, bool chunked, size_t body_size) {
  auto reason = beast_http::obsolete_reason(beast_http::int_to_status(static_cast<unsigned>(status)));
  // The response precedes the end of the request. The rest would be parsed as the next request.
  if (!body_done_) keep_alive_ = false;
  if (!options_.keep_alive) keep_alive_ = false;
  output_ += fmt::format("HTTP/1.1 {} {}\r\n", status, view(reason));
  for (const auto& [name, value] : fields) output_ += fmt::format("{}: {}\r\n", one_line(name), one_line(value));
  if (!find_field(fields, "date"))
    output_ += fmt::format("Date: {}\r\n", http_date(connection_.thread().clock().unix_nanoseconds()));
  if (chunked) {
    output_ += "Transfer-Encoding: chunked\r\n";
  } else if (may_have_body(status) && !find_field(fields, "content-length") && body_size != SIZE_MAX) {
    output_ += fmt::format("Content-Length: {}\r\n", body_size);
  }
  if (!keep_alive_) {
    output_ += "Connection: close\r\n";
  } else if (old_client_) {
    output_ += "Connection: keep-alive\r\n";
  }
  output_ += "\r\n";
}

bool Http1Session::can_skip_body() const {
  if (phase_ != Phase::body || body_done_ || parser_.expects_continue()) return false;
  const auto left = parser_.bytes_left();
  return left && *left <= kSkippedBytesMax;
}

void Http1Session::write_early_response() {
  EarlyResponse response = *std::exchange(early_response_, std::nullopt);
  write_response(response.status, response.fields, std::move(response.body));
  closing_ = !keep_alive_;
}

void Http1Session::write_response(int status, const HttpFields& fields, std::string body) {
  write_head(status, fields, false, body.size());
  if (head_request_ || !may_have_body(status)) return;
  // After a large body, nothing is written until the client has read most of it.
  if (body.size() > kUnreadResponsesMax) {
    large_body_ = std::move(body);
  } else {
    output_ += body;
  }
}

void Http1Session::respond(int status, HttpFields fields, std::string body) {
  if (can_skip_body()) {
    early_response_ = EarlyResponse{status, std::move(fields), std::move(body)};
    forget_exchange();
    return resume_body();
  }
  write_response(status, fields, std::move(body));
  response_complete();
}

void Http1Session::start(int status, HttpFields fields) {
  chunked_ = !old_client_ && may_have_body(status) && !find_field(fields, "content-length");
  if (old_client_) keep_alive_ = false;
  write_head(status, fields, chunked_, SIZE_MAX);
  if (head_request_) chunked_ = false;
  connection_.flush_soon();
}

bool Http1Session::upgrade(HttpFields fields, std::unique_ptr<HttpBodySink> tunnel) {
  if (old_client_ || phase_ != Phase::response) return false;
  output_ += "HTTP/1.1 101 Switching Protocols\r\n";
  for (const auto& [name, value] : fields) output_ += fmt::format("{}: {}\r\n", one_line(name), one_line(value));
  output_ += "\r\n";
  sink_ = std::move(tunnel);
  phase_ = Phase::tunnel;
  keep_alive_ = chunked_ = head_request_ = false;
  parse_soon();  // for bytes that arrived with the request
  connection_.flush_soon();
  return true;
}

void Http1Session::feed_tunnel(std::string_view& bytes) {
  if (closing_ || paused_ || !sink_ || !has_exchange() || bytes.empty()) return;
  waiting_for_client_ = too_much_unsent();
  if (!waiting_for_client_) sink_->on_piece(std::exchange(bytes, {}));
}

bool Http1Session::too_much_unsent() const {
  return unsent_bytes() > (phase_ == Phase::tunnel ? kUnreadTunnelMax : kUnreadResponsesMax);
}

void Http1Session::write(std::string piece) {
  if (head_request_) return;
  if (output_offset_ > kHttpOutboxLowWater) {
    output_.erase(0, output_offset_);
    output_offset_ = 0;
  }
  if (chunk_left_ == 0) begin_chunk(piece.size());
  output_ += piece;
  if (chunked_) {
    CHECK(piece.size() <= chunk_left_);
    chunk_left_ -= piece.size();
    if (chunk_left_ == 0) output_ += "\r\n";
  }
  report_outbox(unsent_bytes());
  connection_.flush_soon();
}

void Http1Session::begin_chunk(size_t bytes) {
  if (!chunked_) return;
  CHECK(chunk_left_ == 0);
  chunk_left_ = bytes;
  output_ += fmt::format("{:x}\r\n", bytes);
}

void Http1Session::end() {
  CHECK(chunk_left_ == 0);
  if (chunked_) output_ += "0\r\n\r\n";
  response_complete();
}

void Http1Session::abandon() {
  // Without the final chunk, the client sees that the response is incomplete.
  keep_alive_ = false;
  closing_ = true;
  forget_exchange();
  connection_.flush_soon();
}

void Http1Session::response_complete() {
  forget_exchange();
  connection_.flush_soon();
  if (!body_done_ && phase_ == Phase::body && sink_ == nullptr) {
    closing_ = true;
    return;
  }
  if (!body_done_) {
    closing_ = !keep_alive_;
    return;  // the sink continues to read; request_done() calls this again
  }
  if (!keep_alive_ || draining_) {
    closing_ = true;
    return;
  }
  waiting_for_client_ = too_much_unsent();
  if (!waiting_for_client_) parse_soon();
}

// Posted because the handler and the parser are on the call stack.
void Http1Session::parse_soon() {
  if (std::exchange(posted_, true)) return;
  connection_.thread().post([weak = connection_.weak_from_this(), this] {
    auto connection = weak.lock();
    if (!connection || connection->closed()) return;
    posted_ = false;
    if (phase_ == Phase::response && !has_exchange()) {
      next_request();
      if (options_.idle_timeout.count() > 0) arm_timer(options_.idle_timeout);
    }
    parse_buffered();
    publish();
    connection->flush_soon();
  });
}

void Http1Session::resume_body() {
  if (std::exchange(paused_, false)) parse_soon();
}

bool Http1Session::produce(std::string& out, size_t limit) {
  size_t size = std::min(limit - std::min(limit, out.size()), output_.size() - output_offset_);
  out.append(output_, output_offset_, size);
  output_offset_ += size;
  if (output_offset_ == output_.size()) {
    clear_buffer(output_, kOutputKept);
    if (!large_body_.empty()) output_.swap(large_body_);
    output_offset_ = 0;
  }
  const bool more = !output_.empty();
  report_outbox(unsent_bytes());
  if (waiting_for_client_ && !too_much_unsent()) {
    waiting_for_client_ = false;
    parse_soon();
  }
  publish();
  return more;
}

bool Http1Session::on_end_of_input() {
  // Like Go's server: a client that closes its side has disconnected, and the handler's call is cancelled.
  return closing_ && unsent_bytes() != 0;
}

void Http1Session::drain() {
  draining_ = true;
  if (phase_ == Phase::idle || (phase_ == Phase::response && !has_exchange())) closing_ = true;
}

void Http1Session::arm_timer(env::Duration delay) {
  connection_.thread().cancel(timer_);
  timer_ = connection_.thread().post_after(delay, [this, delay] {
    timer_ = 0;
    // A client that still reads its response isn't idle. The write timeout disconnects one that has stopped.
    if (options_.idle_timeout.count() > 0 && (unsent_bytes() > 0 || connection_.is_socket_full()))
      return arm_timer(delay);
    connection_.count_refused();
    connection_.close_now();
  });
}

void Http1Session::publish() {
  net::TrafficCounters& counters = connection_.counters();
  auto publish_one = [](std::atomic<int64_t>& shared, int64_t& published, size_t now) {
    auto value = static_cast<int64_t>(now);
    if (value != published) shared.fetch_add(value - published, std::memory_order_relaxed);
    published = value;
  };
  publish_one(counters.calls_open, published_calls_, has_exchange() ? 1 : 0);
  const size_t exchange = has_exchange() ? head_bytes_ + held_by_handler() + request_body().size() : 0;
  const size_t in = input_.size() + parser_.buffered_bytes() + exchange;
  publish_one(counters.request_bytes_held, published_in_, in);
  publish_one(counters.response_bytes_held, published_out_, unsent_bytes());
  connection_.set_protocol_memory(in, output_.size() + large_body_.size());
}

void Http1Session::on_closed() {
  closing_ = true;
  connection_.thread().cancel(std::exchange(timer_, 0));
  cancel_exchange();
  request_ = HttpExchangeRef();
  if (sink_ && !body_done_) sink_->on_abort();
  sink_.reset();
  input_.clear();
  input_offset_ = 0;
  parser_.reset();
  output_.clear();
  output_offset_ = 0;
  large_body_.clear();
  publish();
}

}  // namespace holdfast::http
