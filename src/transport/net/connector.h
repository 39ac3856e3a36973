// ClientLink holds a client's single connection, with or without TLS, and reconnects on request. shut_on_its_thread()
// shuts a client down on its I/O thread.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "absl/status/status.h"
#include "base/task.h"
#include "net/connection.h"
#include "net/dial.h"
#include "net/io_thread.h"
#include "tls/tls.h"

namespace holdfast::net {

// Holds a client's single connection to its server, and opens a new one on request. Used on the client's I/O thread.
class ClientLink {
 public:
  struct Server {
    std::string address;  // this and the next three fields are passed to dial(); see DialTarget
    uint16_t port;
    std::string unix_path;
    std::string local_address;
    std::optional<tls::TlsClientOptions> tls;
    env::Duration timeout;               // for dial(); the TLS handshake gets a separate timeout of this length
    bool uses_https_proxy = true;        // if the environment names one for this server
    bool accepts_stale_address = false;  // see DialTarget
    env::Duration dead_server_timeout = kDeadServerTimeout;
  };

  ClientLink(IoThread& thread, Server server);

  // Opens a connection that replaces the previous one. `opened` runs once, unless shut() is called first. With OK,
  // connection() is new and start() must be called on it. `owner` is the object that contains this link; the attempt
  // and the resulting connection keep it alive. Must not be called while opening().
  void open(std::shared_ptr<void> owner, UniqueFunction<void(const absl::Status&)> opened);
  bool opening() const { return opening_; }
  Connection& connection() { return *connection_; }
  // Why the last connection's TLS handshake failed; empty if it didn't.
  const std::string& tls_error() const { return connection_->tls_error(); }
  // Closes the connection permanently.
  void shut();

 private:
  void end(const absl::Status& status, std::shared_ptr<Connection> connection);

  IoThread& thread_;
  Server server_;
  TrafficCounters counters_;
  std::shared_ptr<Connection> connection_;  // shared with its pending reads
  UniqueFunction<void(const absl::Status&)> opened_;
  bool opening_ = false;
  bool shut_ = false;
};

// For the destructors of clients, which may run on any thread. `core` is the client's internal state, such as
// GrpcClient::Core. Calls core->shut() on core->thread(): at once if that is the current thread, otherwise in a posted
// task. If that thread has exited, shut() runs when the task is destroyed.
template <class Core>
void shut_on_its_thread(std::shared_ptr<Core> core) {  // shared with the connection until that has closed
  class Shut {
   public:
    explicit Shut(std::shared_ptr<Core> c) : core_(std::move(c)) {}
    Shut(Shut&&) = default;
    ~Shut() {
      if (core_) core_->shut();
    }
    void operator()() { std::exchange(core_, nullptr)->shut(); }

   private:
    std::shared_ptr<Core> core_;  // shared as above
  };
  IoThread& thread = core->thread();
  Shut shut(std::move(core));
  if (!thread.running_here()) thread.post(std::move(shut));
}

}  // namespace holdfast::net
