// Defines the server's interface for HTTP requests that aren't gRPC: HTTP/1.1, and HTTP/2 where the listener allows it.
// Each listener has one HttpHandler, which does its own routing. An HttpExchange is one request and its response, an
// HttpBodySink receives a request body in pieces, and an HttpStream links an exchange to its connection.
#pragma once

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/ref.h"
#include "base/task.h"
#include "limits/memory_budget.h"
#include "limits/requester.h"
#include "net/io_thread.h"
#include "tls/peer_info.h"

namespace holdfast::http {

using HttpFields = std::vector<std::pair<std::string, std::string>>;

// Returns the first value of a field. Names are compared without case.
std::optional<std::string_view> find_field(const HttpFields& fields, std::string_view name);

struct HttpRequest {
  std::string method;  // as sent: "GET"
  std::string target;  // as sent, in origin form: "/health?serializable=true"
  int version = 11;    // 10, 11 or 20
  HttpFields fields;   // HTTP/2's :authority appears as "host"
  std::string body;    // complete, unless the handler receives it in pieces

  std::string_view path() const { return std::string_view(target).substr(0, target.find('?')); }
  std::string_view query() const {
    auto mark = target.find('?');
    return mark == std::string::npos ? std::string_view() : std::string_view(target).substr(mark + 1);
  }
  std::optional<std::string_view> field(std::string_view name) const { return find_field(fields, name); }
};

class HttpBodySink;
class HttpStream;  // the connection's side of an exchange

// One request and its response. As with grpc::Call, methods must be called on the I/O thread (exchange->executor()),
// any thread may hold handles, and responding does nothing if the client has disconnected. If all handles are dropped
// without a response, the client gets status 500.
class HttpExchange final : public limits::Requester {
 public:
  HttpExchange(const HttpExchange&) = delete;
  HttpExchange& operator=(const HttpExchange&) = delete;

  const HttpRequest& request() const { return request_; }                        // any thread
  const tls::PeerInfo& peer() const { return *peer_; }                           // any thread
  net::IoThread& executor() const { return *thread_; }                           // any thread
  bool cancelled() const { return cancelled_.load(std::memory_order_acquire); }  // any thread
  limits::StopReason stop_reason() const override {
    return cancelled() ? limits::StopReason::gone : limits::StopReason::none;
  }
  limits::ClientId client_id() const override { return peer_->id; }
  std::string_view address() const override { return peer_->address; }
  std::string_view certificate_name() const override { return peer_->identity; }
  size_t request_bytes() const override;
  // `hook` runs once if the client disconnects before the response is complete.
  void on_cancel(Task hook);

  // Sends a complete response. Content-Length, Date and framing are added.
  void respond(int status, HttpFields fields, std::string body);
  // Send a response in pieces: call start(), then write() any number of times, then end(). Each piece is sent at once
  // (chunked on HTTP/1.1; unframed until close for HTTP/1.0 clients).
  void start(int status, HttpFields fields);
  void write(std::string piece);
  void end();
  // Makes the following write() calls, which must total `bytes`, a single HTTP/1.1 chunk. Only abandon() can cut it short.
  void begin_chunk(size_t bytes);
  // Aborts a response that was started: closes the connection, or resets the stream on HTTP/2.
  void abandon();
  // Responds with 101 and switches the connection to another protocol, which `fields` name. The client's bytes go to
  // `tunnel`; write() sends bytes unchanged; end() closes the connection after the output is sent. If the client
  // disconnects, on_cancel()'s hook runs instead of the sink's on_end() or on_abort(). Returns false and does nothing
  // on HTTP/2.
  bool upgrade(HttpFields fields, std::unique_ptr<HttpBodySink> tunnel);
  // Queued bytes. on_drained()'s hook runs each time they fall to 64 KiB after having been above.
  size_t outbox_bytes() const { return outbox_bytes_; }
  // The memory accounting of the exchange's connection, which tells whether memory is scarce; null once the exchange
  // has ended.
  const limits::MemoryShare* memory() const;
  void on_drained(Task hook) { drained_hook_ = std::move(hook); }
  // Reports how much input the handler keeps for this request: incomplete messages of a stream. It counts towards the
  // connection's memory limit.
  void report_held(size_t bytes) { held_bytes_ = bytes; }
  // Pause and resume a body that is received in pieces. Flow control slows the sender down.
  void pause_body();
  void resume_body();

 private:
  friend class HttpStream;
  template <class T>
  friend class holdfast::Ref;
  HttpExchange() = default;
  void retain() { references_.fetch_add(1, std::memory_order_relaxed); }
  void release() {
    if (references_.fetch_sub(1, std::memory_order_acq_rel) == 1) last_reference_gone();
  }
  bool try_retain();
  void last_reference_gone();

  std::atomic<uint32_t> references_{0};
  std::atomic<bool> cancelled_{false};
  enum class Progress : uint8_t { none, started, ended };
  Progress progress_ = Progress::none;
  HttpRequest request_;
  std::shared_ptr<const tls::PeerInfo> peer_;  // shared by the connection's exchanges
  net::IoThread* thread_ = nullptr;
  Task cancel_hook_;
  std::unique_ptr<limits::AbandonedCharge> abandoned_;  // from the cancellation on
  Task drained_hook_;
  size_t outbox_bytes_ = 0;
  size_t held_bytes_ = 0;
  HttpStream* stream_ = nullptr;
};
using HttpExchangeRef = Ref<HttpExchange>;

// Receives a request body in pieces. Destroyed on the I/O thread when the exchange is over.
class HttpBodySink {
 public:
  virtual ~HttpBodySink() = default;
  // `piece` is valid during the call only. To slow the sender down, use HttpExchange::pause_body().
  virtual void on_piece(std::string_view piece) = 0;
  virtual void on_end() = 0;
  // The client disconnected before the end.
  virtual void on_abort() = 0;
  // True if the client may be silent for any time, for example in a WebSocket: read_body_timeout doesn't apply.
  virtual bool allows_slow_body() const { return false; }
};

class HttpHandler {
 public:
  virtual ~HttpHandler() = default;

  // Called on the connection's I/O thread with the complete request. Bodies above HttpOptions::max_body_bytes get 413.
  // May respond at once or keep the handle. Must not block.
  virtual void handle(HttpExchangeRef exchange) = 0;

  // Called when the headers have arrived and a body follows. Return a sink to receive the body in pieces, without a
  // limit on its length; handle() isn't called then, and the response is sent through `exchange`. Return null to have
  // the body buffered.
  virtual std::unique_ptr<HttpBodySink> receive(const HttpExchangeRef& exchange) { return nullptr; }
};

struct BrowserPolicy;

struct HttpOptions {
  size_t max_header_bytes = 1024 * 1024 + 4096;  // otherwise 431; Go's limit
  size_t max_body_bytes = 4 * 1024 * 1024;  // otherwise 413; a 2 MiB message as JSON with base64 takes less than 3 MiB
  // From the first byte of a connection or request to the end of its headers (HTTP-03).
  env::Duration read_header_timeout = std::chrono::minutes(5);
  // Closes a kept-alive connection without a new request (0: never).
  env::Duration idle_timeout{};
  // Longest time between two reads of a request's body.
  env::Duration read_body_timeout = std::chrono::minutes(5);
  // Limit for pipelined requests that are buffered while another one is being served. Reading stops there.
  size_t max_pipelined_bytes = 64 * 1024;
  bool keep_alive = true;  // false: an HTTP/1.1 connection is closed after its first response
  std::shared_ptr<const BrowserPolicy> browsers = {};  // shared by the ports; null: the default policy
};

// Low-water mark of a response's queued bytes: HttpExchange::on_drained() runs when they fall to it.
inline constexpr size_t kHttpOutboxLowWater = 64 * 1024;

// Defines the interface between an HttpExchange and its connection, for HTTP/1.1 and HTTP/2.
class HttpStream {
 public:
  HttpStream() = default;
  HttpStream(const HttpStream&) = delete;
  HttpStream& operator=(const HttpStream&) = delete;
  virtual ~HttpStream() = default;

  // Called by HttpExchange, which checks the order of the calls.
  virtual void respond(int status, HttpFields fields, std::string body) = 0;
  virtual void start(int status, HttpFields fields) = 0;
  virtual void write(std::string piece) = 0;
  virtual void end() = 0;
  virtual void begin_chunk(size_t bytes) {}
  // Returns false if the protocol doesn't support upgrades.
  virtual bool upgrade(HttpFields fields, std::unique_ptr<HttpBodySink> tunnel) { return false; }
  // The response was started and will never be completed.
  virtual void abandon() = 0;
  virtual void pause_body() = 0;
  virtual void resume_body() = 0;
  virtual const limits::MemoryShare& memory() const = 0;

 protected:
  // Creates the exchange for a new request, and attaches it to this stream.
  HttpExchangeRef open_exchange(HttpRequest request,
                                std::shared_ptr<const tls::PeerInfo> peer,  // shared by the connection's exchanges
                                net::IoThread& thread);
  bool has_exchange() const { return exchange_ != nullptr; }
  std::string& request_body() { return exchange_->request_.body; }
  // The last value that the handler passed to HttpExchange::report_held().
  size_t held_by_handler() const { return exchange_->held_bytes_; }
  // Marks the exchange as cancelled: the client has disconnected.
  void cancel_exchange();
  // Detaches the exchange from this stream and drops its hooks, without marking it as cancelled.
  void forget_exchange();
  // Sets HttpExchange::outbox_bytes(). Posts the on_drained() hook if `bytes` has just fallen to kHttpOutboxLowWater.
  void report_outbox(size_t bytes);

 private:
  friend class HttpExchange;
  HttpExchange* exchange_ = nullptr;  // its handles keep it alive
  bool above_low_water_ = false;
};

}  // namespace holdfast::http
