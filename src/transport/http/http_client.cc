#include "http/http_client.h"

#include <algorithm>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "base/errors.h"
#include "fmt/format.h"
#include "http/beast_http.h"
#include "net/connection.h"
#include "net/connector.h"

namespace holdfast::http {

// HttpClient has two internal classes: Session carries one exchange after the other, and Core queues requests and
// reconnects. Used on the client's I/O thread.
struct HttpClient::Exchange {
  HttpClientRequest request;
  std::optional<HttpClient::Upload> upload;
  std::unique_ptr<HttpClient::Sink> sink;
  HttpClient::Done done;
  env::TimerId timer = 0;
  bool retried = false;
};

class HttpClient::Session final : public net::Protocol {
 public:
  Session(Core& core, net::Connection& connection);
  ~Session() override;

  void send(Exchange& exchange);
  // Output of the exchange's upload; ignored if there is none.
  void write(const std::string& piece);
  void end();
  size_t outbox_bytes() const { return output_.size() - offset_; }
  void pause(bool paused);
  // Drops the exchange. If more of its response arrives, the connection is closed.
  void forget();
  bool usable() const { return !failed_; }
  // True if the connection has carried a response before.
  bool kept() const { return kept_; }

  bool wants_input() const override { return !paused_; }
  void on_input(std::string_view bytes) override;
  bool produce(std::string& out, size_t limit) override;
  bool finished() const override { return failed_; }
  void drain() override { failed_ = true; }
  bool on_end_of_input() override;
  void on_closed() override;

 private:
  class Parser;
  void finish_response();

  Core& core_;
  net::Connection& connection_;
  std::unique_ptr<Parser> parser_;
  Exchange* exchange_ = nullptr;
  std::string input_, output_;
  size_t offset_ = 0;
  bool begun_ = false;
  bool kept_ = false;
  bool failed_ = false;
  bool paused_ = false;
  bool uploading_ = false;
  bool above_low_water_ = false;
};

class HttpClient::Core : public std::enable_shared_from_this<Core> {
 public:
  Core(net::IoThread& thread, HttpClientOptions options)
      : thread_(thread),
        options_(std::move(options)),
        link_(thread, {options_.address, options_.port, options_.unix_path, options_.local_address, options_.tls,
                       options_.connect_timeout, options_.tls.has_value(), options_.accepts_stale_address,
                       std::max(options_.write_timeout, net::kDeadServerTimeout)}) {
    if (options_.host.empty()) options_.host = fmt::format("{}:{}", options_.address, options_.port);
  }
  void add(std::unique_ptr<Exchange> exchange);
  void session_lost(Session& session, bool response_begun);
  void responded(HttpResponse response, bool keep);
  void fail_first(const absl::Status& status);
  void shut();
  void pause(bool paused);
  Session* uploading();
  void upload_opened();
  void upload_drained();
  net::IoThread& thread() { return thread_; }
  const HttpClientOptions& options() const { return options_; }

 private:
  void next();
  void on_connected(const absl::Status& status);
  std::unique_ptr<Exchange> take_first();

  net::IoThread& thread_;
  HttpClientOptions options_;
  net::ClientLink link_;
  Session* session_ = nullptr;
  std::deque<std::unique_ptr<Exchange>> exchanges_;  // the first one is in progress
  bool sent_ = false;
  bool shut_ = false;
};

void HttpClient::Core::pause(bool paused) {
  if (session_ && sent_) session_->pause(paused);
}

HttpClient::Session* HttpClient::Core::uploading() {
  return session_ && sent_ && !exchanges_.empty() && exchanges_.front()->upload ? session_ : nullptr;
}

// Posted, because the callback may call the client while the connection's methods are on the call stack.
void HttpClient::Core::upload_opened() {
  thread_.post([self = shared_from_this()] {
    if (self->uploading() && self->exchanges_.front()->upload->on_open) self->exchanges_.front()->upload->on_open();
  });
}

void HttpClient::Core::upload_drained() {
  thread_.post([self = shared_from_this()] {
    if (self->uploading() && self->exchanges_.front()->upload->on_drained)
      self->exchanges_.front()->upload->on_drained();
  });
}

void HttpClient::Core::add(std::unique_ptr<Exchange> exchange) {
  if (exchanges_.size() > options_.max_waiting) {
    thread_.post([e = std::move(exchange)]() mutable {
      e->done(make_status(absl::StatusCode::kResourceExhausted, "too many requests wait for the connection"), {});
    });
    return;
  }
  if (exchange->request.timeout) {
    exchange->timer = thread_.post_after(*exchange->request.timeout, [this, e = exchange.get()] {
      e->timer = 0;
      auto late = make_status(absl::StatusCode::kDeadlineExceeded, "context deadline exceeded");
      if (exchanges_.front().get() == e) {
        fail_first(late);
        return;
      }
      auto it = std::find_if(exchanges_.begin(), exchanges_.end(), [&](auto& x) { return x.get() == e; });
      auto taken = std::move(*it);
      exchanges_.erase(it);
      taken->done(late, {});
    });
  }
  exchanges_.push_back(std::move(exchange));
  if (exchanges_.size() == 1) next();
}

void HttpClient::Core::next() {
  sent_ = false;
  if (exchanges_.empty() || shut_) return;
  if (session_ && session_->usable()) {
    sent_ = true;
    session_->send(*exchanges_.front());
  } else if (!link_.opening()) {
    link_.open(shared_from_this(), [this](const absl::Status& status) { on_connected(status); });
  }
}

std::unique_ptr<HttpClient::Exchange> HttpClient::Core::take_first() {
  auto exchange = std::move(exchanges_.front());
  exchanges_.pop_front();
  thread_.cancel(std::exchange(exchange->timer, 0));
  return exchange;
}

void HttpClient::Core::responded(HttpResponse response, bool keep) {
  auto keep_alive = shared_from_this();
  auto exchange = take_first();
  if (!keep) session_ = nullptr;
  // Posted, because the parser is on the call stack. The next request may be queued, or come from done().
  thread_.post([self = keep_alive] {
    if (!self->sent_) self->next();
  });
  sent_ = false;
  exchange->done(absl::OkStatus(), std::move(response));
}

void HttpClient::Core::fail_first(const absl::Status& status) {
  auto keep_alive = shared_from_this();
  auto exchange = take_first();
  if (sent_ && session_) {
    session_->forget();
    session_ = nullptr;
  }
  sent_ = false;
  thread_.post([self = keep_alive] {
    if (!self->sent_) self->next();
  });
  exchange->done(status, {});
}

void HttpClient::Core::session_lost(Session& session, bool response_begun) {
  if (session_ != &session) return;
  session_ = nullptr;
  if (!sent_ || exchanges_.empty()) return;
  Exchange& first = *exchanges_.front();
  if (const std::string& error = link_.tls_error(); !error.empty())
    return fail_first(make_status(absl::StatusCode::kUnavailable, error));
  const bool safe = first.request.method == "GET" || first.request.method == "HEAD";
  if (safe && session.kept() && !response_begun && !first.retried) {
    first.retried = true;
    next();
    return;
  }
  fail_first(make_status(absl::StatusCode::kUnavailable, "connection lost: EOF"));
}

void HttpClient::Core::on_connected(const absl::Status& status) {
  if (!status.ok()) {
    if (!exchanges_.empty()) fail_first(status);
    return;
  }
  link_.connection().set_write_timeout(options_.write_timeout);
  auto session = std::make_unique<Session>(*this, link_.connection());
  session_ = session.get();
  link_.connection().start(std::move(session));
  next();
}

void HttpClient::Core::shut() {
  shut_ = true;
  session_ = nullptr;
  link_.shut();
  for (auto& exchange : exchanges_) thread_.cancel(std::exchange(exchange->timer, 0));
  exchanges_.clear();
}

HttpClient::HttpClient(net::IoThread& thread, HttpClientOptions options)
    : core_(std::make_shared<Core>(thread, std::move(options))) {}

HttpClient::~HttpClient() { net::shut_on_its_thread(core_); }

void HttpClient::send(HttpClientRequest request, Done done) { send(std::move(request), nullptr, std::move(done)); }

void HttpClient::send(HttpClientRequest request, std::unique_ptr<Sink> sink, Done done) {
  auto exchange = std::make_unique<Exchange>();
  exchange->request = std::move(request);
  exchange->sink = std::move(sink);
  exchange->done = std::move(done);
  core_->add(std::move(exchange));
}

void HttpClient::pause() { core_->pause(true); }
void HttpClient::resume() { core_->pause(false); }

void HttpClient::upload(HttpClientRequest request, Upload upload, Done done) {
  auto exchange = std::make_unique<Exchange>();
  exchange->request = std::move(request);
  exchange->upload = std::move(upload);
  exchange->done = std::move(done);
  core_->add(std::move(exchange));
}

void HttpClient::write(std::string piece) {
  if (Session* session = core_->uploading()) session->write(piece);
}

void HttpClient::end() {
  if (Session* session = core_->uploading()) session->end();
}

size_t HttpClient::outbox_bytes() const {
  const Session* session = core_->uploading();
  return session ? session->outbox_bytes() : 0;
}

namespace {

// Low-water mark of an upload's unsent bytes: on_drained runs when they fall to it.
constexpr size_t kUploadLowWater = 64 * 1024;

}  // namespace

class HttpClient::Session::Parser final : public beast_http::basic_parser<false> {
 public:
  Parser(Exchange& exchange, const HttpClientOptions& options)
      : exchange_(exchange), max_body_(options.max_body_bytes) {
    header_limit(static_cast<uint32_t>(options.max_header_bytes));
    body_limit(UINT64_MAX);
    skip(exchange.request.method == "HEAD");
    eager(true);
  }
  HttpResponse response;
  bool too_large = false;

 private:
  void on_request_impl(beast_http::verb, beast_view, beast_view, int, error_code&) override {}
  void on_response_impl(int status, beast_view, int, error_code& error) override {
    error = {};
    response.status = status;
  }
  void on_field_impl(beast_http::field, beast_view name, beast_view value, error_code& error) override {
    error = {};
    response.fields.emplace_back(view(name), view(value));
  }
  void on_header_impl(error_code& error) override {
    error = {};
    if (streamed()) exchange_.sink->on_head(response);
  }
  void on_body_init_impl(const boost::optional<uint64_t>&, error_code& error) override { error = {}; }
  size_t on_body_impl(beast_view body, error_code& error) override { return take(body, error); }
  void on_chunk_header_impl(uint64_t, beast_view, error_code& error) override { error = {}; }
  size_t on_chunk_body_impl(uint64_t, beast_view body, error_code& error) override { return take(body, error); }
  void on_finish_impl(error_code& error) override { error = {}; }

  bool streamed() const { return exchange_.sink && response.status / 100 == 2; }
  size_t take(beast_view body, error_code& error) {
    error = {};
    if (streamed()) {
      exchange_.sink->on_piece(view(body));
    } else if (response.body.size() + body.size() > max_body_) {
      too_large = true;
    } else {
      response.body.append(view(body));
    }
    return body.size();
  }

  Exchange& exchange_;
  const size_t max_body_;
};

HttpClient::Session::Session(Core& core, net::Connection& connection) : core_(core), connection_(connection) {}
HttpClient::Session::~Session() = default;

void HttpClient::Session::send(Exchange& exchange) {
  parser_ = std::make_unique<Parser>(exchange, core_.options());
  exchange_ = &exchange;
  begun_ = false;
  const HttpClientRequest& request = exchange.request;
  output_ += fmt::format("{} {} HTTP/1.1\r\n", request.method, request.target);
  if (!find_field(request.fields, "host")) output_ += fmt::format("Host: {}\r\n", core_.options().host);
  for (const HttpFields* fields : {&core_.options().fields, &std::as_const(request.fields)})
    for (const auto& [name, value] : *fields) output_ += fmt::format("{}: {}\r\n", name, value);
  uploading_ = exchange.upload.has_value();
  paused_ = above_low_water_ = false;
  if (uploading_) {
    output_ += "Transfer-Encoding: chunked\r\n";
  } else if (!request.body.empty() || request.method == "POST" || request.method == "PUT") {
    output_ += fmt::format("Content-Length: {}\r\n", request.body.size());
  }
  output_ += "\r\n";
  output_ += request.body;
  connection_.flush_soon();
  if (uploading_) core_.upload_opened();
}

void HttpClient::Session::write(const std::string& piece) {
  if (!uploading_ || failed_ || piece.empty()) return;
  if (offset_ > kUploadLowWater) {
    output_.erase(0, offset_);
    offset_ = 0;
  }
  output_ += fmt::format("{:x}\r\n", piece.size());
  output_ += piece;
  output_ += "\r\n";
  above_low_water_ = above_low_water_ || outbox_bytes() > kUploadLowWater;
  connection_.flush_soon();
}

void HttpClient::Session::end() {
  if (!uploading_) return;
  uploading_ = false;
  if (failed_) return;
  output_ += "0\r\n\r\n";
  connection_.flush_soon();
}

void HttpClient::Session::pause(bool paused) {
  const bool was_paused = std::exchange(paused_, paused);
  if (was_paused && !paused) connection_.flush_soon();
}

void HttpClient::Session::on_input(std::string_view bytes) {
  if (failed_) return;
  if (!parser_) {
    failed_ = true;  // a response without a request
    return;
  }
  begun_ = true;
  input_.append(bytes);
  while (!input_.empty() && parser_ && !failed_) {
    error_code error;
    size_t used = parser_->put(boost::asio::buffer(input_), error);
    input_.erase(0, used);
    if (error == beast_http::error::need_more) return;
    if (error || parser_->too_large) {
      failed_ = true;
      return;
    }
    if (parser_->is_done()) finish_response();
  }
}

bool HttpClient::Session::produce(std::string& out, size_t limit) {
  size_t size = std::min(limit, output_.size() - offset_);
  out.append(output_, offset_, size);
  offset_ += size;
  if (above_low_water_ && outbox_bytes() <= kUploadLowWater) {
    above_low_water_ = false;
    core_.upload_drained();
  }
  if (offset_ < output_.size()) return true;
  output_.clear();
  offset_ = 0;
  return false;
}

bool HttpClient::Session::on_end_of_input() {
  error_code error;
  if (parser_ && begun_ && parser_->is_header_done() && parser_->need_eof()) {
    parser_->put_eof(error);
    if (!error) finish_response();
  }
  return false;
}

void HttpClient::Session::on_closed() {
  failed_ = true;
  core_.session_lost(*this, begun_);
}

void HttpClient::Session::forget() {
  parser_.reset();
  failed_ = true;
  connection_.flush_soon();
}

void HttpClient::Session::finish_response() {
  kept_ = true;
  // Skip 1xx responses, which precede the response.
  int status = parser_->response.status;
  if (status >= 100 && status < 200) {
    parser_ = std::make_unique<Parser>(*exchange_, core_.options());
    return;
  }
  auto parser = std::move(parser_);
  bool keep = parser->keep_alive() && input_.empty() && !uploading_;
  if (!keep) failed_ = true;
  core_.responded(std::move(parser->response), keep);
}

}  // namespace holdfast::http
