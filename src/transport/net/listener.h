// Listener accepts and serves the connections of one port. If TLS is configured, the first byte distinguishes a
// ClientHello from plain text. A ChooseProtocol callback then selects the protocol from the first bytes of input.
// ListenerStats holds a listener's counters. Several listeners can share a connection quota.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "base/log.h"
#include "limits/client_quota.h"
#include "limits/memory_budget.h"
#include "net/io_thread.h"
#include "tls/tls.h"

namespace holdfast::net {

// File descriptors that are reserved for the data and for peers: etcd's number (reservedInternalFDNum).
inline constexpr size_t kReservedFiles = 150;

class Connection;
class Protocol;

// Returns the protocol for a connection that has begun with these bytes, a null pointer to refuse the connection, or
// std::nullopt if it can't tell yet. Called on the connection's I/O thread. The listener keeps this callback alive as
// long as the protocols that it has returned.
using ChooseProtocol =
    std::function<std::optional<std::unique_ptr<Protocol>>(Connection& connection, std::string_view first_bytes)>;

struct ListenerOptions {
  std::string address = "127.0.0.1";  // IP address; "0.0.0.0", "::"
  uint16_t port = 0;                  // 0 = the system picks one
  // Path of a unix socket, instead of address and port. The path must not exist. The caller must remove the file
  // afterwards.
  std::string unix_path;
  std::optional<tls::TlsServerOptions> tls;
  // With TLS: whether plain-text clients are served on the same port (HTTP-01). The first byte distinguishes them.
  enum class PlainText : uint8_t { refused, served };
  PlainText plain_text_on_tls_port = PlainText::refused;
  bool reuse_port = false;
  bool reuse_address = true;
  // Limit for this listener's open connections. Further ones wait in the kernel's backlog. If 0, only the `connections`
  // quota applies or, without a quota, the process's file limit minus kReservedFiles.
  size_t max_connections = 0;
  std::string refusal_message;  // log message when TLS rejects a client; empty: none
  // Called on an I/O thread when TLS rejects a client. May be empty.
  using OnRefusal = std::function<void(const tls::PeerInfo& client, std::string_view error)>;
  OnRefusal on_refusal = {};
  env::Duration tls_handshake_timeout = std::chrono::seconds(10);  // TLS-08
  env::Duration tcp_keepalive = std::chrono::seconds(30);          // TLS-10
  // Closes a connection whose client accepts no output for this long (0: never).
  env::Duration write_timeout{};
  // Closes a connection whose protocol is still unknown after this time (HTTP-03).
  env::Duration first_bytes_timeout = std::chrono::minutes(5);
  // Limits the memory of all connections together. Listeners may share it, and it must outlive them. Null: no total
  // limit.
  limits::MemoryBudget* memory = nullptr;
  // Limits the number of connections. Listeners may share it, and it must outlive them. Null: no quota.
  limits::ClientQuota* connections = nullptr;
  // If the `connections` quota is exhausted, a new connection waits briefly for a free slot before it is closed.
  bool waits_at_limit = false;
};

// Counters and gauges over all connections of a listener. They aren't read atomically together.
struct ListenerStats {
  uint64_t connections_accepted = 0;
  uint64_t connections_open = 0;
  uint64_t connections_refused = 0;  // closed because of the client: protocol error, flood, timeout
  uint64_t calls_open = 0;           // gRPC calls and HTTP exchanges
  uint64_t request_bytes_held = 0;   // request bodies and messages in memory
  uint64_t response_bytes_held = 0;  // queued responses
  uint64_t bytes_in = 0;             // from sockets
  uint64_t bytes_out = 0;
};

class Listener {
 public:
  // `pool` and `log` must outlive the listener.
  Listener(IoPool& pool, ListenerOptions options, Logger& log);
  // Stops at once and waits until the I/O threads have closed all connections. Must not run on an I/O thread. The pool
  // must still run, or have stopped.
  ~Listener();

  // Binds the port, so that clients wait in the kernel's backlog until start(). Same errors as start().
  absl::Status bind();
  // Begins to accept before start(), for example to respond to probes. Connections for which `choose` returns nothing
  // wait until start(). Must be called after bind().
  void start_early(ChooseProtocol choose);
  // Calls start_early()'s `choose` again for the waiting connections. Use it when its result has changed.
  void choose_again();
  // Binds the port, unless bind() did, and starts to accept. INVALID_ARGUMENT for a bad address or TLS file;
  // UNAVAILABLE "listen tcp ADDRESS: bind: ..." if the system refuses.
  absl::Status start(ChooseProtocol choose);
  uint16_t port() const;

  // Stops gracefully: accepts no more connections, sends GOAWAY to HTTP/2 clients (twice, around a ping, like grpc-go)
  // and closes idle connections. `done` runs on an I/O thread when the last call has finished, or after `grace_period`,
  // when the remaining connections are closed.
  void stop(env::Duration grace_period, Task done);
  // Closes all connections at once and cancels open calls. `done` runs when all are closed.
  void stop_now(Task done);

  ListenerStats stats() const;

 private:
  class Core;
  std::shared_ptr<Core> core_;  // shared with the connections, which outlive the listener for a turn
};

}  // namespace holdfast::net
