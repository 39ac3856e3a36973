// Connection manages one TCP or unix socket connection on its I/O thread: reads, writes, TLS, timeouts and closing. A
// Protocol interprets the bytes. TrafficCounters counts the bytes, connections and calls of a listener or client.
// TlsRefusal describes a failed handshake or certificate check.
#pragma once

#include <atomic>
#include <boost/asio/generic/stream_protocol.hpp>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "limits/memory_budget.h"
#include "net/io_thread.h"
#include "tls/peer_info.h"
#include "tls/tls.h"

namespace holdfast::net {

// Shared by all connections of a listener or client. I/O threads write them; any thread may read them.
struct TrafficCounters {
  std::atomic<uint64_t> bytes_in{0}, bytes_out{0};
  std::atomic<uint64_t> accepted{0}, open{0}, refused{0};
  std::atomic<int64_t> calls_open{0}, request_bytes_held{0}, response_bytes_held{0};
};

// Interprets the bytes of a connection and produces its output. Called on the connection's I/O thread only.
class Protocol {
 public:
  virtual ~Protocol() = default;
  virtual void on_input(std::string_view bytes) = 0;
  // Appends about `limit` bytes of pending output. Returns true if more could be written now.
  virtual bool produce(std::string& out, size_t limit) = 0;
  // True if the protocol wants neither input nor output any more: the connection closes when all output is written.
  virtual bool finished() const = 0;
  // While this is false, the connection doesn't read. Call Connection::flush_soon() after a change.
  virtual bool wants_input() const { return true; }
  // Called when the peer has half-closed the connection and all our output is written, and again after each flush.
  // Return true to keep the connection for later output.
  virtual bool on_end_of_input() { return false; }
  // Returns how many bytes of response data were produced since the last call, without control frames such as ping
  // acknowledgements. SIZE_MAX means that all output counts. When memory is exhausted, the connection uses this to
  // detect a client that makes no progress.
  virtual size_t take_payload_bytes() { return SIZE_MAX; }
  // Must report the protocol's memory usage with Connection::set_protocol_memory(). This keeps the figure current while
  // the socket is full and produce() isn't called.
  virtual void publish_memory() {}
  // Graceful stop: accept no new work, and become finished() when the current work is done.
  virtual void drain() = 0;
  // The connection is closed. Called once, as the last method, and never from inside another one.
  virtual void on_closed() = 0;
};

// Describes a connection that failed in the TLS handshake or in the certificate checks after it.
struct TlsRefusal {
  std::string peer;                                  // as PeerInfo::address
  std::string server_name;                           // requested by the client
  std::optional<tls::AlternativeNames> certificate;  // of the peer, if its chain was verified
  std::string error;                                 // with Go's text
  enum class Cause : uint8_t {
    end_of_input,
    network,
    other
  };  // the peer closed the connection; a reset or timeout; TLS
  Cause cause = Cause::other;
  limits::HostId host = {};
};

using StreamSocket = boost::asio::generic::stream_protocol::socket;

class Connection final : public Flushable, public Pollable, public std::enable_shared_from_this<Connection> {
 public:
  // `on_gone` runs on the I/O thread when the connection is closed. The creator must keep the connection alive until
  // then. `thread` and `counters` must outlive it. `on_refused` runs when the peer is rejected by TLS or by its
  // certificate.
  struct Parts {
    IoThread& thread;
    TrafficCounters& counters;
    std::function<void(Connection&)> on_gone;
    std::function<void(const TlsRefusal&)> on_refused = {};
    limits::MemoryBudget* memory = nullptr;  // must outlive the connection; null: only its own input limit applies
  };
  Connection(Parts parts, StreamSocket socket);
  ~Connection() override;

  // Puts TLS between socket and protocol. Must be called before start().
  void use_tls(std::shared_ptr<tls::TlsContext> context, env::Duration handshake_timeout);
  // Chooses by the first byte: a TLS handshake record starts TLS, other input is plain text. Must be called before
  // start().
  void allow_tls(std::shared_ptr<tls::TlsContext> context, env::Duration handshake_timeout);
  void start(std::unique_ptr<Protocol> protocol);
  // Closes the connection if the socket accepts no output for this long (0: never).
  void set_write_timeout(env::Duration timeout) { write_timeout_ = timeout; }
  // Switches to the protocol `next`, which gets `bytes` as its first input. Must be called from the current protocol's
  // on_input(). The old protocol is destroyed after that method returns.
  void replace_protocol(std::unique_ptr<Protocol> next, std::string bytes);
  // Calls the protocol's on_input() without new bytes, so that it can process what it has kept.
  void resume_protocol() {
    receive_plain({});
    flush_soon();
  }

  // Schedules a flush at the end of the loop's round. The flush also checks finished() and wants_input() again.
  void flush_soon() { thread_.flush_later(*this); }
  void flush() override;
  void on_ready(SocketEvents events) override;
  // Closes the connection at once. Must not be called from a protocol's method. Keeps the connection alive until it
  // returns.
  void close_now();
  // Begins a graceful stop: the connection closes once the protocol has finished its current work.
  void drain() {
    if (protocol_) protocol_->drain();
    flush_soon();
  }
  // Counts the connection as one that was closed because of the peer's fault.
  void count_refused();
  // Reports the memory that the protocol holds for this connection: requests and other input, and unread output.
  void set_protocol_memory(size_t input, size_t output) {
    input_memory_ = input;
    output_memory_ = output;
  }
  // Reports the current usage to memory(). Each flush does so too.
  void report_memory();
  limits::MemoryShare& memory() { return memory_; }

  IoThread& thread() { return thread_; }
  TrafficCounters& counters() { return counters_; }
  const std::shared_ptr<const tls::PeerInfo>& peer() const { return peer_; }
  int socket() const { return socket_; }  // valid until closed()
  bool tls() const { return tls_ != nullptr; }
  // Why TLS failed; empty if it didn't.
  const std::string& tls_error() const { return tls_error_; }
  bool closed() const { return closed_; }
  bool is_socket_full() const { return !unsent_.empty(); }
  size_t index_in_owner = 0;  // for the owner's list

 private:
  enum class TlsChoice : uint8_t { plain, decided, by_first_byte };

  void start_reading();
  bool may_read() const;
  bool can_start_reading() const { return !closed_ && !failed_ && !input_ended_ && !checking_address_ && may_read(); }
  void on_readable();
  // Processes input until the time of this turn is over, and keeps the rest for the next one.
  void process(std::string_view bytes, size_t piece_bytes);
  void account_memory();
  void check_memory();
  limits::MemoryShare::Output output() const { return {output_memory_ + unsent_.size(), !unsent_.empty()}; }
  void on_writable();
  void receive(std::string_view bytes);
  void identify_peer();
  void watch_expiry(int64_t unix_seconds);
  // Checks that the client's address matches its certificate. Input is buffered meanwhile.
  void check_address();
  std::string read_error(std::string_view why) const;
  std::string address_error() const;
  void address_checked(bool fits);
  void receive_plain(std::string_view bytes);
  void input_ended();
  // Returns false if the connection was closed, or if a helper thread has the output.
  bool write_out(bool& more);
  void encrypt_on(env::Executor& helper, std::string plain);
  bool send_now(std::string_view bytes);
  void arm_write_timer();
  void begin_linger();
  void close_socket();
  void arm_handshake_timer();
  void refuse(std::string error, TlsRefusal::Cause cause = TlsRefusal::Cause::other);
  bool in_handshake() const { return tls_ && !tls_->established(); }

  IoThread& thread_;
  TrafficCounters& counters_;
  std::function<void(Connection&)> on_gone_;
  std::function<void(const TlsRefusal&)> on_refused_;
  const int socket_;                  // closed once closed_ is true
  const std::string remote_address_;  // kept, because getpeername() fails once the peer has reset the connection
  std::shared_ptr<const tls::PeerInfo> peer_;  // shared with the calls, which may outlive the connection
  std::unique_ptr<Protocol> protocol_;
  std::unique_ptr<Protocol> replaced_;
  std::shared_ptr<tls::TlsContext> tls_context_;  // shared with the listener's other connections
  std::shared_ptr<tls::TlsFilter> tls_;           // shared with a helper thread while that encrypts
  std::string tls_error_;
  TlsChoice tls_choice_ = TlsChoice::plain;
  env::Duration handshake_timeout_{};
  env::Duration write_timeout_{};
  env::TimerId timer_ = 0;  // handshake, later linger
  env::TimerId write_timer_ = 0;
  env::TimerId expiry_timer_ = 0;                // of the peer's certificate
  env::TimerId memory_timer_ = 0;                // armed while the connection holds a lot of memory
  env::TimerId retry_timer_ = 0;                 // armed while it isn't read for lack of memory
  std::string unsent_;                           // output that the socket didn't accept; at most one turn's output
  std::string unprocessed_;                      // input for the next turn; at most one read
  size_t input_memory_ = 0, output_memory_ = 0;  // of the protocol
  limits::MemoryShare memory_;
  size_t written_ = 0;  // since the last check_memory()
  size_t linger_budget_ = 0;
  std::string held_input_;   // decrypted input that waits for the address check; at most one read
  bool encrypting_ = false;  // a helper thread uses tls_; the connection neither reads nor writes
  bool checking_address_ = false;
  bool reading_ = false;     // input is wanted
  bool readable_ = false;    // the socket may have input: the kernel hasn't reported an empty buffer
  bool peer_ended_ = false;  // the peer has half-closed; epoll reports no further events
  bool input_ended_ = false;
  bool lingering_ = false;
  bool failed_ = false;  // close at the next flush
  bool closed_ = false;
  bool refused_ = false;
};

}  // namespace holdfast::net
