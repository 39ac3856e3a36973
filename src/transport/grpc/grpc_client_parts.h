// Declares the internal classes of GrpcClient: Stream is one call (grpc_client_stream.cc), Session the HTTP/2 session
// that the calls share, and Core owns both and reconnects (grpc_client.cc). Used on the client's I/O thread.
#pragma once

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <chrono>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/text.h"
#include "fmt/format.h"
#include "grpc/call_pool.h"
#include "grpc/grpc_client.h"
#include "grpc/grpc_outbox.h"
#include "grpc/grpc_wire.h"
#include "net/connection.h"
#include "net/connector.h"

namespace holdfast::grpc {

// Marks a status so that is_unsent() returns true.
absl::Status unsent(absl::Status status);

// Limit for a response's headers and trailers. Further fields are dropped.
inline constexpr size_t kMaxHeaderListBytes = 64 * 1024;

class GrpcClient::Stream final : public ClientCall, public std::enable_shared_from_this<Stream> {
 public:
  Stream(Core& core, std::string_view path, const GrpcCallOptions& options, std::unique_ptr<ClientCallEvents> events)
      : core_(&core), path_(path), options_(options), events_(std::move(events)) {}

  void write(OutMessage message) override;
  void half_close() override;
  void cancel() override;
  void pause() override { paused_ = true; }
  void resume() override;
  size_t outbox_bytes() const override { return outbox_.bytes(); }
  std::optional<std::string> metadata(std::string_view key) const override {
    auto value = fields_.find(key);
    if (!value) return std::nullopt;
    if (key.ends_with("-bin")) return decode_base64(*value);
    return std::string(*value);
  }

  // Opens an HTTP/2 stream on `session` and queues the request headers. The session must be usable().
  void submit(Session& session);
  void on_header(std::string_view name, std::string_view value);
  void on_data(std::string_view bytes);
  // Returns the flow-control credit to grant for `size` received bytes: `size`, or 0 while paused. resume() grants what
  // was withheld.
  size_t window_increment(size_t size);
  // The server has sent END_STREAM. Finishes the call, even if the request is still open.
  void on_response_end();
  // nghttp2 has closed the stream with this HTTP/2 error code. Finishes the call.
  void on_closed(uint32_t error);
  // Returns the payload size of the next DATA frame, at most `max` (nghttp2_data_source_read_callback).
  ssize_t produce(size_t max, uint32_t* flags);
  // Appends that DATA frame to `out`: the nine bytes of `header`, and `size` bytes of queued messages.
  void write_frame(const uint8_t* header, size_t size, std::string& out);
  // Ends the call, resets its stream if it is still open, and calls on_finished(). Later calls do nothing.
  void finish(const absl::Status& status);

  int32_t id = 0;    // HTTP/2 stream ID, set by submit()
  size_t index = 0;  // in the core's list

 private:
  friend class Core;
  void continue_sending();
  void leave_session();
  absl::Status final_status(uint32_t error) const;

  Core* core_;  // null once finished
  std::string path_;
  GrpcCallOptions options_;
  std::unique_ptr<ClientCallEvents> events_;
  Session* session_ = nullptr;
  env::TimerId timer_ = 0;
  HeaderFields fields_;
  size_t header_bytes_ = 0;
  MessageReader reader_;
  absl::Status read_error_;
  GrpcOutbox outbox_;
  bool half_closed_ = false;
  bool response_ended_ = false;
  bool closed_ = false;  // by nghttp2, which has forgotten the stream
  bool deferred_ = false;
  bool above_low_water_ = false;
  bool paused_ = false;
  size_t withheld_window_ = 0;
};

class GrpcClient::Session final : public net::Protocol {
 public:
  Session(Core& core, net::Connection& connection);
  ~Session() override {
    connection_.thread().cancel(std::exchange(keepalive_timer_, 0));
    nghttp2_session_del(session_);
  }

  void on_input(std::string_view bytes) override;
  bool produce(std::string& out, size_t limit) override;
  bool finished() const override;
  void drain() override { failed_ = true; }
  void on_closed() override;

  nghttp2_session* get() { return session_; }
  void flush_soon() { connection_.flush_soon(); }
  // True if new calls may start: the session hasn't failed, the server hasn't sent GOAWAY, and a stream ID is left.
  bool usable() const { return !failed_ && nghttp2_session_check_request_allowed(session_) != 0; }
  // True once the server's first SETTINGS frame (its "greeting") has arrived.
  bool greeted() const { return greeted_; }

  size_t calls = 0;  // submitted and not finished

 private:
  struct Callbacks;
  void watch_silence(env::Instant when);
  void check_silence();

  Core& core_;
  net::Connection& connection_;
  env::TimerId keepalive_timer_ = 0;
  env::Instant last_heard_{};
  bool awaits_ping_ack_ = false;
  BlockCache memory_;
  nghttp2_session* session_ = nullptr;
  std::string* out_ = nullptr;
  size_t out_limit_ = 0;
  bool failed_ = false;
  bool greeted_ = false;  // the server's settings have arrived
};

class GrpcClient::Core : public std::enable_shared_from_this<Core> {
 public:
  Core(net::IoThread& thread, GrpcClientOptions options)
      : thread_(thread),
        options_(std::move(options)),
        link_(thread,
              {options_.address, options_.port, options_.unix_path, {}, options_.tls, options_.connect_timeout}) {
    if (options_.authority.empty()) options_.authority = fmt::format("{}:{}", options_.address, options_.port);
  }

  // Starts the call and its timeout. Connects first if there is no usable session.
  void add(std::shared_ptr<Stream> stream);
  void remove(Stream& stream);
  void connect(UniqueFunction<void(const absl::Status&)> done);
  // Called when the server's first SETTINGS frame has arrived. Completes pending connect() calls in a posted task.
  void on_greeting();
  // Called when the connection of `session` has closed. Fails its calls with `why`.
  void session_lost(Session& session, const absl::Status& why);
  // Called when a server has complained about pings. Doubles their interval, as grpc-go does.
  void ping_less_often() { options_.ping_after_idle = std::min(2 * options_.ping_after_idle, kPingIntervalMax); }
  // Closes all connections permanently, and drops the open calls without on_finished().
  void shut();

  net::IoThread& thread() { return thread_; }
  const GrpcClientOptions& options() const { return options_; }
  size_t size() const { return streams_.size(); }  // open calls
  bool connected() const { return session_ != nullptr && session_->usable() && session_->greeted(); }

 private:
  static constexpr env::Duration kPingIntervalMax = std::chrono::hours(24);

  // Gives the call to the session, or lets it wait for the next one.
  void submit(Stream& stream);
  void open_link();
  void notify_connecting(const absl::Status& status);
  void on_connected(const absl::Status& status);
  void fail_all(const absl::Status& why, Session* of);

  net::IoThread& thread_;
  GrpcClientOptions options_;
  net::ClientLink link_;
  Session* session_ = nullptr;
  std::vector<std::shared_ptr<Stream>> streams_;  // shared with the calls' owners
  // Unusable connections whose calls continue, oldest first. Shared with link_ until it has a new one.
  std::vector<std::pair<Session*, std::shared_ptr<net::Connection>>> draining_;
  std::vector<UniqueFunction<void(const absl::Status&)>> connecting_;
  env::TimerId greeting_timer_ = 0;
};

}  // namespace holdfast::grpc
