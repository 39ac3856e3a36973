#include "gateway/gateway_calls.h"

#include <deque>
#include <optional>
#include <utility>

#include "apply/serialize.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "gateway/gateway_metadata.h"
#include "gateway/json_pieces.h"
#include "google/protobuf/descriptor.h"
#include "google/protobuf/io/zero_copy_stream_impl_lite.h"
#include "google/protobuf/message.h"
#include "grpc/local_call.h"
#include "json/scanner.h"
#include "rpc/json_mapping.h"
#include "rpc/replies.h"

namespace holdfast::gateway {

namespace {

namespace gpb = google::protobuf;

std::unique_ptr<gpb::Message> new_message(const gpb::Descriptor* type) {
  return std::unique_ptr<gpb::Message>(gpb::MessageFactory::generated_factory()->GetPrototype(type)->New());
}

absl::Status invalid(std::string_view text) { return make_status(absl::StatusCode::kInvalidArgument, text); }

// Converts a request message from JSON to its wire format.
absl::StatusOr<std::string> to_wire_bytes(const Gateway::Route& route, std::string_view json) {
  auto message = new_message(route.method->input_type());
  if (auto error = rpc::from_json(json, *message)) return invalid(*error);
  return apply::serialize(*message);
}

// Converts a complete body. Only its first JSON value is used, and an empty body is an empty message.
absl::StatusOr<std::string> body_to_wire(const Gateway::Route& route, std::string_view body) {
  json::Scanner scanner;
  json::Scanner::Event event = scanner.consume(body);
  if (event == json::Scanner::Event::need_more) event = scanner.finish();
  if (event == json::Scanner::Event::need_more) return std::string();
  if (event == json::Scanner::Event::failed) return invalid(scanner.error());
  return to_wire_bytes(route, scanner.value());
}

absl::StatusOr<std::string> to_json(const Gateway::Route& route, std::string_view head, std::string_view tail,
                                    Html html) {
  auto message = new_message(route.method->output_type());
  // The response comes from this server, so its nesting is limited to that of a transaction.
  std::string joined;
  if (!tail.empty()) {
    joined.reserve(head.size() + tail.size());
    joined.append(head).append(tail);
    head = joined;
  }
  if (!rpc::parse(head, *message)) return make_status(absl::StatusCode::kInternal, "malformed answer");
  std::string out;
  rpc::append_json(out, *message, html);
  return out;
}

absl::StatusOr<grpc::LocalCall::Request> local_request(const Gateway::Route& route, net::IoThread& thread,
                                                       const http::HttpRequest& request, const tls::PeerInfo& peer,
                                                       std::optional<std::string_view> authorization) {
  auto metadata = gateway_metadata(request, peer.address, authorization);
  if (!metadata.ok()) return metadata.status();
  grpc::LocalCall::Request call;
  call.path = route.grpc_path;
  call.metadata = std::move(metadata->fields);
  if (metadata->timeout) call.deadline = thread.now() + *metadata->timeout;
  auto caller = std::make_shared<tls::PeerInfo>(peer);  // only the call shares it
  // The gateway calls with its own identity: a client's certificate isn't passed on (GW-12, TRP-31).
  caller->certificate_verified = false;
  call.peer = std::move(caller);
  return call;
}

http::HttpFields response_fields(const grpc::LocalCall& call) {
  http::HttpFields fields = {{"Content-Type", "application/json"}, {"Grpc-Metadata-Content-Type", "application/grpc"}};
  for (const auto& [name, value] : call.headers()) fields.emplace_back("Grpc-Metadata-" + name, value);
  return fields;
}

void fail_exchange(http::HttpExchange& exchange, http::HttpFields common, const absl::Status& status) {
  http::HttpFields fields = {{"Content-Type", "application/json"}};
  if (status.code() == absl::StatusCode::kUnauthenticated)
    fields.emplace_back("WWW-Authenticate", std::string(message(status)));
  fields.insert(fields.end(), common.begin(), common.end());
  exchange.respond(http_status(status.code()), std::move(fields), status_json(status, false));
}

// --- unary ---

// Converting more JSON or protobuf than this would delay the thread's other connections.
constexpr size_t kLargeBytes = 64 * 1024;

// Runs `convert()` and then `use(result)`, which runs on the exchange's thread. A large conversion runs on a reader
// thread. The exchange must live until then.
template <class Convert, class Use>
void convert(server::LongReads* readers, const http::HttpExchange& exchange, size_t bytes, Convert convert, Use use) {
  if (readers == nullptr || bytes <= kLargeBytes) return use(convert());
  readers->post(exchange, [&exchange, convert = std::move(convert), use = std::move(use)]() mutable {
    absl::StatusOr<std::string> result = exchange.cancelled() ? absl::CancelledError() : convert();
    exchange.executor().post([result = std::move(result), use = std::move(use)]() mutable { use(std::move(result)); });
  });
}

// Writes the body of a large response, as fast as the client reads it. The exchange's hook and posted tasks share it.
struct LargeBody : std::enable_shared_from_this<LargeBody> {
  LargeBody(http::HttpExchangeRef to, const gpb::Descriptor& type, std::unique_ptr<Pieces> message)
      : exchange(std::move(to)), json(type, std::move(message)) {}

  void write_soon() {
    if (exchange->outbox_bytes() > http::kHttpOutboxLowWater || writing) return;
    writing = true;
    exchange->executor().post([self = shared_from_this()] { self->write(); });
  }
  void write() {
    if (exchange->cancelled()) return;
    std::string part;
    if (!json.read(part).ok()) return exchange->abandon();
    exchange->report_held(json.memory_bytes());
    exchange->write(std::move(part));
    if (json.is_done()) return exchange->end();
    writing = false;
    write_soon();
  }

  const http::HttpExchangeRef exchange;
  JsonPieces json;
  bool writing = false;  // write() is posted, or has ended the response
};

// One unary request. Keeps itself alive until on_end() or until the client disconnects.
class UnaryExchange : public grpc::LocalClient {
 public:
  UnaryExchange(const GatewayTarget& target, http::HttpExchangeRef exchange, http::HttpFields common)
      : route_(*target.route), readers_(target.readers), exchange_(std::move(exchange)), common_(std::move(common)) {}

  static void start(std::unique_ptr<UnaryExchange> self, const grpc::GrpcServer& server,
                    grpc::LocalCall::Request request, std::string message) {
    UnaryExchange& e = *self;
    e.call_ =
        grpc::LocalCall::start(server, e.exchange_->executor(), std::move(request), e, grpc::LocalCall::Counted::yes);
    e.exchange_->report_held(message.size());
    e.call_->send(std::move(message));
    e.self_ = std::move(self);
    e.exchange_->on_cancel([&e] {
      e.call_->cancel();
      e.release();
    });
  }

  void on_message(std::string_view, std::string_view) override {}  // see on_response()
  bool takes_pieces() const override { return true; }
  void on_pieces(std::unique_ptr<Pieces> message) override {
    if (exchange_->cancelled()) return;
    const auto body = std::make_shared<LargeBody>(exchange_, *route_.method->output_type(), std::move(message));
    exchange_->start(200, all_fields());
    exchange_->on_drained([body] { body->write_soon(); });
    body->write_soon();
  }
  void on_response(grpc::OutMessage message) override {
    const size_t bytes = message.size();
    convert(
        readers_, *exchange_, bytes,
        [&route = route_, message = std::move(message)] {
          return to_json(route, message.head, message.tail.view(), Html::plain);
        },
        [exchange = exchange_, common = common_, fields = all_fields()](absl::StatusOr<std::string> json) mutable {
          if (!json.ok()) return fail_exchange(*exchange, std::move(common), json.status());
          exchange->respond(200, std::move(fields), *std::move(json));
        });
  }
  void on_end(const absl::Status& status) override {
    if (!status.ok()) fail_exchange(*exchange_, common_, status);
    release();
  }

 private:
  http::HttpFields all_fields() const {
    http::HttpFields fields = response_fields(*call_);
    fields.insert(fields.end(), common_.begin(), common_.end());
    return fields;
  }
  // Destroyed later, because its methods are on the call stack. The response may still be converted by then.
  void release() {
    net::IoThread& thread = exchange_->executor();
    exchange_->on_cancel([] {});
    thread.post([self = std::move(self_)] {});
  }

  const Gateway::Route& route_;
  server::LongReads* const readers_;
  const http::HttpExchangeRef exchange_;
  const http::HttpFields common_;
  std::shared_ptr<grpc::LocalCall> call_;  // shared with its own tasks
  std::unique_ptr<UnaryExchange> self_;
};

// --- streams ---

constexpr std::string_view kResultPrefix = R"({"result":)";

size_t memory_of(const grpc::OutMessage& message) {
  return message.pieces != nullptr ? message.pieces->memory_bytes() : message.size();
}

class HttpOut : public GatewayOut {
 public:
  HttpOut(http::HttpExchangeRef exchange, http::HttpFields common)
      : exchange_(std::move(exchange)), common_(std::move(common)) {}

  void start(http::HttpFields fields) override {
    fields.insert(fields.end(), common_.begin(), common_.end());
    exchange_->start(200, std::move(fields));
    started_ = true;
  }
  // etcd sends each message as one chunk, and clients such as etcd3gw parse chunk by chunk.
  bool needs_length() const override { return exchange_->request().version == 11; }
  void announce(size_t json_bytes) override { exchange_->begin_chunk(json_bytes + 1); }
  void abandon_text() override { needs_length() ? exchange_->abandon() : write({}); }
  void write_part(std::string json) override { exchange_->write(std::move(json)); }
  void write(std::string json) override {
    json += '\n';
    exchange_->write(std::move(json));
  }
  void fail(const absl::Status& status) override { fail_exchange(*exchange_, common_, status); }
  void end_with(const absl::Status& status) override {
    std::string line = fmt::format("{{\"error\":{}}}\n", status_json(status, true));
    if (started_) {
      exchange_->write(std::move(line));
      exchange_->end();
      return;
    }
    http::HttpFields fields = {{"Content-Type", "application/json"}};
    fields.insert(fields.end(), common_.begin(), common_.end());
    exchange_->respond(http_status(status.code()), std::move(fields), std::move(line));
  }
  void end() override {
    if (started_) return exchange_->end();
    exchange_->respond(200, common_, {});
  }
  size_t outbox_bytes() const override { return exchange_->outbox_bytes(); }
  void on_drained(Task task) override { exchange_->on_drained(std::move(task)); }
  void on_gone(Task gone) override { exchange_->on_cancel(std::move(gone)); }
  const http::HttpExchange& exchange() const override { return *exchange_; }
  void report_held(size_t bytes) override { exchange_->report_held(bytes); }
  void pause_input() override { exchange_->pause_body(); }
  void resume_input() override { exchange_->resume_body(); }

 private:
  const http::HttpExchangeRef exchange_;
  const http::HttpFields common_;
  bool started_ = false;
};

class Stream : public GatewayStream, public grpc::LocalClient, public std::enable_shared_from_this<Stream> {
 public:
  Stream(const GatewayTarget& target, std::unique_ptr<GatewayOut> out)
      : route_(*target.route),
        max_json_bytes_(target.max_json_bytes),
        streams_(target.streams),
        readers_(target.readers),
        out_(std::move(out)) {}

  void start(const grpc::GrpcServer& server, net::IoThread& thread, absl::StatusOr<grpc::LocalCall::Request> request) {
    if (!request.ok()) {
      input_over_ = over_ = true;
      return out_->fail(request.status());
    }
    self_ = shared_from_this();
    streams_.add(self_, thread, server.may_wait_for_ever(route_.kind, route_.grpc_path));
    call_ = grpc::LocalCall::start(server, thread, *std::move(request), *this, grpc::LocalCall::Counted::yes);
    thread_ = &thread;
    out_->on_drained([this] {
      report_outbox();
      write_piece_soon();
    });
    out_->on_gone([this] {
      call_->cancel();
      release();
    });
  }

  // --- GatewayStream: the client's messages ---

  void feed(std::string_view bytes) override {
    while (!input_over_) {
      if (parsing_) {
        unscanned_.append(bytes);
        return wait_if_full();
      }
      switch (scanner_.consume(bytes)) {
        case json::Scanner::Event::need_more:
          if (scanner_.buffered_bytes() > max_json_bytes_) refuse_input("message too large");
          return wait_if_full();
        case json::Scanner::Event::failed:
          return refuse_input(scanner_.error());
        case json::Scanner::Event::value:
          take_value();
      }
    }
  }
  void end_of_input() override {
    input_ended_ = true;
    if (input_over_ || parsing_) return;
    const json::Scanner::Event event = scanner_.finish();
    if (event == json::Scanner::Event::failed) return refuse_input(scanner_.error());
    if (event == json::Scanner::Event::value) send(to_wire_bytes(route_, scanner_.value()));
    if (input_over_) return;
    // A method with one request gets an empty message for an empty body.
    if (route_.kind != grpc::MethodKind::bidi_stream) call_->send({});
    end_input();
  }

  void end_with(const absl::Status& status) override {
    if (over_) return;
    call_->cancel();
    finish(status);
  }

  // --- LocalClient: the method's responses ---

  void on_message(std::string_view head, std::string_view tail) override {
    const size_t size = head.size() + tail.size();
    largest_response_ = std::max(largest_response_, size);
    if (!converting_ && (readers_ == nullptr || size <= kLargeBytes))
      return write(to_json(route_, head, tail, Html::escaped));
    std::string message;
    message.reserve(size);
    message.append(head).append(tail);
    convert_later({std::move(message)});
  }
  bool takes_pieces() const override { return true; }
  void on_pieces(std::unique_ptr<Pieces> message) override {
    largest_response_ = std::max(largest_response_, message->memory_bytes());
    std::unique_ptr<Pieces> duplicate = out_->needs_length() ? message->duplicate() : nullptr;
    convert_later({.pieces = std::move(message)}, std::move(duplicate));
  }
  void on_end(const absl::Status& status) override {
    if (converting_) {
      end_ = status;
    } else {
      finish(status);
    }
  }
  void on_accepting() override {
    if (is_full() || !input_paused_) return;
    input_paused_ = false;
    out_->resume_input();
  }
  grpc::OutboxCapacity outbox_capacity() const override {
    const limits::MemoryShare* memory = out_->exchange().memory();
    if (memory == nullptr) return grpc::OutboxCapacity::usual;
    if (memory->scarce()) return grpc::OutboxCapacity::none;
    const bool has_few = out_->outbox_bytes() + unconverted_bytes_ < grpc::kSpareResponses * largest_response_;
    return has_few && memory->plentiful() ? grpc::OutboxCapacity::spare : grpc::OutboxCapacity::usual;
  }

 private:
  void take_value() {
    const size_t size = scanner_.value().size();
    if (readers_ == nullptr || size <= kLargeBytes) return send(to_wire_bytes(route_, scanner_.value()));
    parsing_ = true;
    convert(
        readers_, out_->exchange(), size, [this] { return to_wire_bytes(route_, scanner_.value()); },
        [self = shared_from_this()](absl::StatusOr<std::string> bytes) { self->on_parsed(std::move(bytes)); });
  }
  void on_parsed(absl::StatusOr<std::string> bytes) {
    parsing_ = false;
    if (input_over_) return;
    send(std::move(bytes));
    feed(std::exchange(unscanned_, {}));
    if (input_ended_) end_of_input();
    on_accepting();
  }
  void send(absl::StatusOr<std::string> bytes) {
    if (!bytes.ok()) return refuse_input(message(bytes.status()));
    call_->send(*std::move(bytes));
    if (route_.kind != grpc::MethodKind::bidi_stream) end_input();
  }
  // Handles invalid input like grpc-gateway: for a bidirectional stream it ends the requests silently, and the
  // responses continue. A method with one request fails.
  void refuse_input(std::string_view why) {
    if (route_.kind == grpc::MethodKind::bidi_stream) return end_input();
    input_over_ = over_ = true;
    call_->cancel();
    out_->fail(invalid(why));
    release();
  }
  void end_input() {
    input_over_ = true;
    call_->half_close();
  }
  bool is_full() const {
    constexpr size_t kUnacceptedMax = 64 * 1024;  // above it, LocalCall calls on_accepting()
    return parsing_ || call_->unaccepted_bytes() > kUnacceptedMax;
  }
  void wait_if_full() {
    report_held();
    if (input_over_ || input_paused_ || !is_full()) return;
    input_paused_ = true;
    out_->pause_input();
  }
  void convert_later(grpc::OutMessage message, std::unique_ptr<Pieces> duplicate = nullptr) {
    unconverted_bytes_ += message.size();
    queued_memory_ += memory_of(message);
    unconverted_.push_back({std::move(message), std::move(duplicate)});
    report_outbox();
    if (!converting_) convert_next();
    report_held();
  }
  // Converts a message in pieces or on a reader thread. One at a time, so that their order is kept.
  void convert_next() {
    grpc::OutMessage message = std::move(unconverted_.front().message);
    if (auto& duplicate = unconverted_.front().duplicate)
      measured_.emplace(*route_.method->output_type(), std::move(duplicate));
    unconverted_.pop_front();
    queued_memory_ -= memory_of(message);
    converting_ = true;
    converting_bytes_ = message.size();
    if (message.pieces != nullptr) {
      large_.emplace(*route_.method->output_type(), std::move(message.pieces));
      start_response();
      return write_piece_soon();
    }
    Task task = [self = shared_from_this(), bytes = std::move(message.head)]() mutable {
      auto json = to_json(self->route_, bytes, {}, Html::escaped);
      net::IoThread& thread = *self->thread_;
      thread.post([self = std::move(self), json = std::move(json)]() mutable {
        self->write(std::move(json));
        self->converted();
      });
    };
    if (readers_ == nullptr) return task();
    readers_->post(out_->exchange(), std::move(task));
  }
  void write_piece_soon() {
    if (!large_ || out_->outbox_bytes() > http::kHttpOutboxLowWater || piece_posted_) return;
    piece_posted_ = true;
    thread_->post([self = shared_from_this()] { self->write_piece(); });
  }
  void write_piece() {
    piece_posted_ = false;
    if (over_ || !large_) return;
    if (measured_) return measure_piece(*measured_);
    JsonPieces& json = *large_;
    std::string part(has_partial_text_ ? "" : kResultPrefix);
    if (const absl::Status status = json.read(part); !status.ok()) return end_with(status);
    if (json_bytes_ != 0) out_->announce(kResultPrefix.size() + std::exchange(json_bytes_, 0) + 1);
    report_held();
    has_partial_text_ = !json.is_done();
    if (has_partial_text_) {
      if (!part.empty()) out_->write_part(std::move(part));
      return write_piece_soon();
    }
    large_.reset();
    out_->write(std::move(part) + '}');
    converted();
  }
  void measure_piece(JsonPieces& json) {
    std::string part;
    if (const absl::Status status = json.read(part); !status.ok()) return end_with(status);
    report_held();
    json_bytes_ += part.size();
    if (json.is_done()) measured_.reset();
    write_piece_soon();
  }
  void converted() {
    converting_ = false;
    unconverted_bytes_ -= converting_bytes_;
    if (over_) return;
    report_outbox();
    if (!unconverted_.empty()) {
      convert_next();
    } else if (end_) {
      finish(*end_);
    }
  }
  void write(absl::StatusOr<std::string> json) {
    if (over_) return;
    if (!json.ok()) return end_with(json.status());
    start_response();
    out_->write(fmt::format("{}{}}}", kResultPrefix, *json));
    report_held();
    report_outbox();
  }
  void finish(const absl::Status& status) {
    if (std::exchange(over_, true)) return;
    if (has_partial_text_) out_->abandon_text();
    if (status.ok()) {
      out_->end();
    } else {
      out_->end_with(status);
    }
    release();
  }
  void report_held() {
    const size_t json = scanner_.value().size() + unscanned_.size();
    out_->report_held(json + queued_memory_ + call_->memory_bytes() + (large_ ? large_->memory_bytes() : 0));
  }
  void report_outbox() { call_->report_outbox(out_->outbox_bytes() + unconverted_bytes_); }
  void start_response() {
    if (!std::exchange(started_, true)) out_->start(response_fields(*call_));
  }
  void release() {
    input_over_ = over_ = true;
    if (self_) streams_.remove(*this);
    if (self_) thread_->post([self = std::move(self_)] {});
  }

  const Gateway::Route& route_;
  const size_t max_json_bytes_;
  OpenStreams& streams_;
  server::LongReads* const readers_;
  const std::unique_ptr<GatewayOut> out_;
  net::IoThread* thread_ = nullptr;
  std::shared_ptr<grpc::LocalCall> call_;  // shared with its own tasks
  json::Scanner scanner_;
  bool parsing_ = false;   // a reader thread converts the scanner's value
  std::string unscanned_;  // input that arrived meanwhile
  bool input_ended_ = false;
  bool started_ = false;
  bool input_over_ = false;
  bool input_paused_ = false;
  bool over_ = false;
  // Messages that wait for their conversion, because they are large or follow a large one.
  struct Unconverted {
    grpc::OutMessage message;
    std::unique_ptr<Pieces> duplicate;  // only if the length of its JSON is needed in advance
  };
  std::deque<Unconverted> unconverted_;
  size_t unconverted_bytes_ = 0;  // with the one that is being converted
  size_t converting_bytes_ = 0;
  size_t queued_memory_ = 0;  // of those in unconverted_
  size_t largest_response_ = 0;
  bool converting_ = false;
  std::optional<JsonPieces> large_;     // the one that is being converted, if it is in pieces
  std::optional<JsonPieces> measured_;  // its duplicate, which is converted first, only to count json_bytes_
  size_t json_bytes_ = 0;
  bool has_partial_text_ = false;
  bool piece_posted_ = false;
  std::optional<absl::Status> end_;  // the call's, if it ended meanwhile
  std::shared_ptr<Stream> self_;     // keeps the object alive during the call
};

class StreamSink : public http::HttpBodySink {
 public:
  explicit StreamSink(std::shared_ptr<GatewayStream> stream) : stream_(std::move(stream)) {}
  void on_piece(std::string_view piece) override { stream_->feed(piece); }
  void on_end() override { stream_->end_of_input(); }
  void on_abort() override {}  // the exchange is cancelled, too
  bool allows_slow_body() const override { return true; }

 private:
  const std::shared_ptr<GatewayStream> stream_;  // see open_stream()
};

}  // namespace

void OpenStreams::add(const std::shared_ptr<GatewayStream>& stream, net::IoThread& thread, bool may_wait_for_ever) {
  const MutexLock lock(mutex_);
  open_[stream.get()] = {stream, &thread, may_wait_for_ever};
}

void OpenStreams::remove(const GatewayStream& stream) {
  const MutexLock lock(mutex_);
  open_.erase(&stream);
}

void OpenStreams::end(Gateway::Streams which, const absl::Status& status) {
  const MutexLock lock(mutex_);
  for (const auto& [key, open] : open_)
    if (which == Gateway::Streams::all || open.may_wait_for_ever)
      open.thread->post([weak = open.stream, status] {
        if (const auto stream = weak.lock()) stream->end_with(status);
      });
}

std::unique_ptr<GatewayOut> make_http_out(http::HttpExchangeRef exchange, http::HttpFields common) {
  return std::make_unique<HttpOut>(std::move(exchange), std::move(common));
}

void call_unary(const GatewayTarget& target, http::HttpExchangeRef exchange, http::HttpFields common) {
  const Gateway::Route& route = *target.route;
  const http::HttpExchange& e = *exchange;
  convert(
      target.readers, e, e.request().body.size(), [&route, &e] { return body_to_wire(route, e.request().body); },
      [target, exchange = std::move(exchange),
       common = std::move(common)](absl::StatusOr<std::string> message) mutable {
        http::HttpExchange& e = *exchange;
        if (e.cancelled()) return;
        if (!message.ok()) return fail_exchange(e, std::move(common), message.status());
        auto request = local_request(*target.route, e.executor(), e.request(), e.peer(), {});
        if (!request.ok()) return fail_exchange(e, std::move(common), request.status());
        UnaryExchange::start(std::make_unique<UnaryExchange>(target, std::move(exchange), std::move(common)),
                             target.server, *std::move(request), *std::move(message));
      });
}

std::shared_ptr<GatewayStream> open_stream(const GatewayTarget& target, net::IoThread& thread,
                                           const http::HttpRequest& request, const tls::PeerInfo& peer,
                                           std::optional<std::string_view> authorization,
                                           std::unique_ptr<GatewayOut> out) {
  auto stream = std::make_shared<Stream>(target, std::move(out));
  stream->start(target.server, thread, local_request(*target.route, thread, request, peer, authorization));
  return stream;
}

std::unique_ptr<http::HttpBodySink> receive_stream(const GatewayTarget& target, const http::HttpExchangeRef& exchange,
                                                   http::HttpFields common) {
  return std::make_unique<StreamSink>(open_stream(target, exchange->executor(), exchange->request(), exchange->peer(),
                                                  {}, make_http_out(exchange, std::move(common))));
}

}  // namespace holdfast::gateway
