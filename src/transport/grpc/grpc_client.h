// A gRPC client with one HTTP/2 connection on one I/O thread, for the benchmark, tests and calls to other members. It
// has no name-based load balancing and no retries; callers must add them if needed. ClientCall is a call in progress,
// and ClientCallEvents receives its events. is_unsent() tells whether a call ended before the server could see it.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "base/task.h"
#include "grpc/grpc_call.h"
#include "net/io_thread.h"
#include "tls/tls.h"

namespace holdfast::grpc {

struct GrpcClientOptions {
  std::string address = "127.0.0.1";  // IP address or host name
  uint16_t port = 0;
  std::string unix_path;  // path of a unix socket, instead of address and port
  std::string authority;  // ":authority"; empty: address:port
  std::optional<tls::TlsClientOptions> tls;
  env::Duration connect_timeout = std::chrono::seconds(20);  // grpc-go's default; restarts for the TLS handshake
  // While calls are open: sends a ping after this much time without input, and closes the connection if no response
  // comes within ping_timeout. 0: never. Servers disconnect clients that ping too often: use at least 10 s, as grpc-go
  // does.
  env::Duration ping_after_idle{};
  env::Duration ping_timeout = std::chrono::seconds(20);
  bool ping_without_calls = false;
  size_t max_receive_message_bytes = INT32_MAX;  // etcd's Go client sets the same
  uint32_t stream_window_bytes = 4 * 1024 * 1024;
  uint32_t connection_window_bytes = 16 * 1024 * 1024;
  size_t outbox_low_water_bytes = 64 * 1024;  // on_drained() runs when a call's unsent bytes fall to this
};

struct GrpcCallOptions {
  std::optional<env::Duration> timeout;                       // sent as grpc-timeout, and enforced by the client too
  std::vector<std::pair<std::string, std::string>> metadata;  // keys in lower case; "-bin" values raw
};

// Receives the events of one call, on the I/O thread. Destroyed after on_finished(), or with the client if the call
// isn't finished.
class ClientCallEvents {
 public:
  virtual ~ClientCallEvents() = default;
  virtual void on_message(std::string_view message) = 0;  // valid during the call
  virtual void on_drained() {}                            // the outbox has fallen to its low-water mark
  // Called once, as the last method. The status is the server's, or UNAVAILABLE (connection), DEADLINE_EXCEEDED,
  // CANCELLED.
  virtual void on_finished(const absl::Status& status) = 0;
};

// A call in progress. Its methods must be called on the I/O thread. After the call has finished they do nothing.
class ClientCall {
 public:
  virtual ~ClientCall() = default;
  virtual void write(OutMessage message) = 0;
  void write(std::string message) { write(OutMessage{std::move(message), {}}); }
  virtual void half_close() = 0;
  // on_finished() gets CANCELLED "context canceled" from a posted task.
  virtual void cancel() = 0;
  // While a call is paused, the server can send no more than stream_window_bytes.
  virtual void pause() = 0;
  virtual void resume() = 0;
  virtual size_t outbox_bytes() const = 0;  // bytes that write() has queued and that aren't sent yet
  // Returns the first value of a header or trailer of the response, decoded for "-bin" names.
  virtual std::optional<std::string> metadata(std::string_view key) const = 0;
};

class GrpcClient {
 public:
  // `thread` must outlive the client. Unless stated otherwise, methods must be called on that thread.
  GrpcClient(net::IoThread& thread, GrpcClientOptions options);
  // Any thread. Open calls end without on_finished().
  ~GrpcClient();

  // Starts a call and connects if there is no connection; the call waits for the connection. A lost connection fails
  // the open calls with UNAVAILABLE, and the next call connects again. `path` is "/package.Service/Method". The client
  // shares the call with the caller, who may drop the pointer at any time.
  std::shared_ptr<ClientCall> start(std::string_view path, const GrpcCallOptions& options,
                                    std::unique_ptr<ClientCallEvents> events);

  // Makes a unary call. `done` gets OK and the response, or the error and "".
  using UnaryDone = UniqueFunction<void(const absl::Status&, std::string_view)>;
  std::shared_ptr<ClientCall> unary(std::string_view path, std::string request, const GrpcCallOptions& options,
                                    UnaryDone done);

  // Connects without a call, or waits for the attempt that is under way. `done` runs in a later task, unless the client
  // is destroyed before. OK means that the server has sent its HTTP/2 settings, so it isn't just a listening socket of
  // a stopped process.
  void connect(UniqueFunction<void(const absl::Status&)> done);

  size_t calls_open() const;
  // Whether the server has responded on the current connection, and accepts calls.
  bool connected() const;

 private:
  class Core;
  class Session;
  class Stream;
  std::shared_ptr<Core> core_;  // shared with the connection until that has closed
};

// True if a call ended before the server could see it. It may be retried, even if it writes.
bool is_unsent(const absl::Status& status);

}  // namespace holdfast::grpc
