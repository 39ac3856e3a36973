#include "net/connection.h"

#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <boost/asio/ip/tcp.hpp>
#include <cerrno>
#include <cstring>
#include <optional>
#include <utility>

#include "base/buffer.h"
#include "base/check.h"
#include "fmt/format.h"
#include "net/addresses.h"
#include "net/resolver.h"

namespace holdfast::net {
namespace {

// Maximum number of reads (of up to 256 KiB) for each event, so that a busy connection doesn't block the others.
constexpr int kReadsPerEvent = 4;
// Input is processed in pieces of this size. Between them, the turn may end: a client can fill a single read with
// thousands of small requests, chunks or TLS key updates.
constexpr size_t kPieceBytes = 8 * 1024;
// Input that is left from an earlier turn comes in smaller pieces. Compressed requests may grow a thousandfold.
constexpr size_t kCostlyPieceBytes = 1024;
// While this much output is waiting in the TLS filter, no further input is read. Only records that need no request,
// such as responses to key updates, collect there.
constexpr size_t kTlsOutputMax = 64 * 1024;
// How often a connection that isn't read for lack of memory tries again.
constexpr env::Duration kMemoryRetryInterval = std::chrono::milliseconds(100);
// A flush takes about this much output from a protocol. The rest follows in the next turn.
constexpr size_t kFlushBytes = 256 * 1024;
// Encrypting less takes no longer than passing it to a helper thread.
constexpr size_t kHelperBytesMin = 64 * 1024;
// After closing its output, a connection continues to read for this long and this many bytes. If a socket is closed
// with unread input, the kernel sends RST, which can overtake the last bytes written: a GOAWAY or an error page.
// grpc-go also waits for a second.
constexpr env::Duration kLinger = std::chrono::seconds(1);
constexpr size_t kLingerBytes = 4 * 1024 * 1024;
// A larger buffer for unsent bytes is freed after use.
constexpr size_t kUnsentKept = 16 * 1024;
constexpr char kTlsHandshakeRecord = 0x16;

// Returns the address of one end, with getpeername() or getsockname(); nothing for a unix socket.
std::optional<boost::asio::ip::tcp::endpoint> tcp_end(int socket, decltype(::getpeername) ask) {
  boost::asio::ip::tcp::endpoint endpoint;
  sockaddr_storage peer{};
  socklen_t size = sizeof peer;
  if (ask(socket, reinterpret_cast<sockaddr*>(&peer), &size) != 0) return std::nullopt;
  if ((peer.ss_family != AF_INET && peer.ss_family != AF_INET6) || size > endpoint.capacity()) return std::nullopt;
  std::memcpy(endpoint.data(), &peer, size);
  endpoint.resize(size);
  endpoint.address(unmapped(endpoint.address()));
  return endpoint;
}

// Formats an address like Go, which prints "@" for a client of a unix socket.
std::string text_of(const std::optional<boost::asio::ip::tcp::endpoint>& endpoint) {
  if (!endpoint) return "@";
  if (endpoint->address().is_v6()) return fmt::format("[{}]:{}", endpoint->address().to_string(), endpoint->port());
  return fmt::format("{}:{}", endpoint->address().to_string(), endpoint->port());
}

// Returns the peer's IP address; nothing for a unix socket.
std::string remote_address_of(int socket) {
  const auto remote = tcp_end(socket, ::getpeername);
  return remote ? remote->address().to_string() : "";
}

// Takes the socket from Boost.Asio, which would otherwise also wait for its events.
int released(StreamSocket& socket) {
  boost::system::error_code error;
  socket.set_option(boost::asio::ip::tcp::no_delay(true), error);
  socket.non_blocking(true, error);
  return socket.release(error);
}

}  // namespace

Connection::Connection(Parts parts, StreamSocket socket)
    : thread_(parts.thread),
      counters_(parts.counters),
      on_gone_(std::move(parts.on_gone)),
      on_refused_(std::move(parts.on_refused)),
      socket_(released(socket)),
      remote_address_(remote_address_of(socket_)),
      memory_(parts.memory, limits::HostId(remote_address_)) {
  auto peer = std::make_shared<tls::PeerInfo>();
  const auto remote = tcp_end(socket_, ::getpeername);
  peer->address = text_of(remote);
  // The descriptor alone would be reused at once, while calls of the closed connection still wait in queues.
  const uint64_t port = remote ? remote->port() : 0;
  peer->id = {limits::HostId(remote_address_), port << 32 | static_cast<uint32_t>(socket_)};
  peer->memory = parts.memory;
  peer_ = std::move(peer);
  failed_ = !thread_.sockets().add(socket_, *this, peer_->id.host);
  thread_.count_connection(1);
  counters_.open.fetch_add(1, std::memory_order_relaxed);
}

Connection::~Connection() {
  thread_.forget_flush(*this);
  if (!closed_) {
    // The thread exited while the connection was open. Its calls must still be cancelled.
    closed_ = true;
    close_socket();
    if (protocol_) protocol_->on_closed();
    thread_.count_connection(-1);
    counters_.open.fetch_sub(1, std::memory_order_relaxed);
  }
}

void Connection::use_tls(std::shared_ptr<tls::TlsContext> context, env::Duration handshake_timeout) {
  tls_context_ = std::move(context);
  handshake_timeout_ = handshake_timeout;
  tls_choice_ = TlsChoice::decided;
}

void Connection::allow_tls(std::shared_ptr<tls::TlsContext> context, env::Duration handshake_timeout) {
  use_tls(std::move(context), handshake_timeout);
  tls_choice_ = TlsChoice::by_first_byte;
}

void Connection::start(std::unique_ptr<Protocol> protocol) {
  protocol_ = std::move(protocol);
  if (tls_choice_ == TlsChoice::decided) tls_ = std::make_unique<tls::TlsFilter>(tls_context_);
  if (tls_choice_ != TlsChoice::plain) arm_handshake_timer();
  flush_soon();
}

void Connection::arm_handshake_timer() {
  timer_ = thread_.post_after(handshake_timeout_, [weak = weak_from_this()] {
    auto self = weak.lock();
    if (!self) return;
    self->timer_ = 0;
    if (self->tls_) {
      self->refuse(self->read_error("i/o timeout"), TlsRefusal::Cause::network);
    } else {
      self->count_refused();
    }
    self->close_now();
  });
}

// Records and reports why TLS rejected the peer. The caller must close the connection.
void Connection::refuse(std::string error, TlsRefusal::Cause cause) {
  count_refused();
  tls_error_ = std::move(error);
  if (on_refused_)
    on_refused_({peer_->address, tls_->server_name(), tls_->peer_names(), tls_error_, cause, peer_->id.host});
}

void Connection::replace_protocol(std::unique_ptr<Protocol> next, std::string bytes) {
  CHECK(replaced_ == nullptr);
  replaced_ = std::exchange(protocol_, std::move(next));
  protocol_->on_input(bytes);
}

void Connection::start_reading() {
  reading_ = true;
  if (readable_ || !unprocessed_.empty()) thread_.sockets().again(*this);
}

void Connection::on_ready(SocketEvents events) {
  auto self = shared_from_this();
  readable_ = readable_ || events.readable;
  peer_ended_ = peer_ended_ || events.ended;
  if (events.writable && !unsent_.empty()) on_writable();
  if (closed_ || (!readable_ && unprocessed_.empty()) || !reading_) return;
  reading_ = false;
  on_readable();
}

void Connection::on_readable() {
  char* buffer = thread_.scratch().read.get();
  flush_soon();
  if (!unprocessed_.empty()) {
    process(std::exchange(unprocessed_, {}), kCostlyPieceBytes);
    if (closed_ || failed_ || !readable_ || !unprocessed_.empty() || !may_read()) return;
  }
  for (int i = 0; i < kReadsPerEvent; ++i) {
    ssize_t size = ::recv(socket_, buffer, IoThread::Scratch::kBytes, 0);
    if (size < 0 && errno == EINTR) continue;
    if (size < 0 && (errno == EAGAIN || errno == EWOULDBLOCK)) {
      readable_ = false;
      return;
    }
    if (size < 0) {
      if (in_handshake() && !failed_)
        refuse(read_error("read: " + boost::system::error_code(errno, boost::system::system_category()).message()),
               TlsRefusal::Cause::network);
      close_now();
      return;
    }
    if (size == 0) {
      readable_ = false;
      input_ended();
      return;
    }
    const bool all = static_cast<size_t>(size) < IoThread::Scratch::kBytes;
    readable_ = !all || peer_ended_;
    counters_.bytes_in.fetch_add(static_cast<uint64_t>(size), std::memory_order_relaxed);
    process(std::string_view(buffer, static_cast<size_t>(size)), kPieceBytes);
    if (closed_ || failed_ || !readable_ || !unprocessed_.empty() || !may_read()) return;
  }
}

void Connection::process(std::string_view bytes, size_t piece_bytes) {
  while (true) {
    const std::string_view piece = bytes.substr(0, piece_bytes);
    bytes.remove_prefix(piece.size());
    receive(piece);
    if (bytes.empty() || closed_ || failed_) return;
    report_memory();
    if (!thread_.turn().has_passed() && may_read()) continue;
    unprocessed_.assign(bytes);
    return;
  }
}

bool Connection::may_read() const {
  if (lingering_) return true;
  if (tls_ && !unsent_.empty() && tls_->unread_output() > kTlsOutputMax) return false;
  return protocol_->wants_input() && memory_.may_read();
}

// The last request may already have a response: flush() writes it and then closes the connection.
void Connection::input_ended() {
  input_ended_ = true;
  if (in_handshake() && !failed_ && !lingering_) refuse("EOF", TlsRefusal::Cause::end_of_input);
  if (lingering_) {
    close_now();
  } else {
    flush_soon();
  }
}

void Connection::receive(std::string_view bytes) {
  if (lingering_) {
    if (bytes.size() >= linger_budget_) {
      close_now();
    } else {
      linger_budget_ -= bytes.size();
    }
    return;
  }
  if (tls_choice_ == TlsChoice::by_first_byte) {
    tls_choice_ = TlsChoice::decided;
    if (bytes[0] == kTlsHandshakeRecord) {
      tls_ = std::make_unique<tls::TlsFilter>(tls_context_);
    } else {
      thread_.cancel(std::exchange(timer_, 0));
    }
  }
  if (!tls_) {
    receive_plain(bytes);
    return;
  }
  // The first data may come in the same read as the end of the handshake, or in a later one. The peer must be
  // identified before the protocol gets the data.
  auto plain = [&](std::string_view piece) {
    identify_peer();
    if (checking_address_) {
      held_input_.append(piece);
    } else {
      receive_plain(piece);
    }
  };
  auto outcome = tls_->feed(bytes, thread_.scratch().decrypted.get(), IoThread::Scratch::kBytes, plain);
  if (tls_->established()) identify_peer();
  if (outcome == tls::TlsFilter::Outcome::failed) {
    if (in_handshake()) {
      refuse(tls_->error());
    } else {
      count_refused();
      tls_error_ = tls_->error();
    }
    failed_ = true;
  } else if (outcome == tls::TlsFilter::Outcome::closed) {
    input_ended();
  }
}

// Runs once, when the TLS handshake is complete. Cancels the handshake's timeout.
void Connection::identify_peer() {
  if (peer_->tls) return;
  thread_.cancel(std::exchange(timer_, 0));
  auto peer = std::make_shared<tls::PeerInfo>(*peer_);
  tls_->describe_peer(*peer);
  peer_ = std::move(peer);
  if (const auto expiry = tls_->expiry()) watch_expiry(*expiry);
  check_address();
}

// Closes the connection when the peer's certificate expires, even if it is idle. A server stops gracefully just before,
// so that a client with a renewed certificate loses no request.
void Connection::watch_expiry(int64_t unix_seconds) {
  using std::chrono::seconds;
  static constexpr env::Duration kGracePeriod = seconds(1);
  constexpr seconds kWaitMax = std::chrono::minutes(10);  // the wall clock may be set meanwhile
  const env::Duration now(thread_.clock().unix_nanoseconds());
  const env::Duration left = std::min(seconds(unix_seconds), std::chrono::floor<seconds>(now) + kWaitMax) - now;
  const env::Duration wait = left > kGracePeriod ? left - kGracePeriod : std::max(left, env::Duration::zero());
  expiry_timer_ = thread_.post_after(wait, [weak = weak_from_this(), unix_seconds] {
    const auto self = weak.lock();
    if (!self) return;
    self->expiry_timer_ = 0;
    const env::Duration later(self->thread_.clock().unix_nanoseconds());
    if (std::chrono::floor<seconds>(later) >= seconds(unix_seconds)) return self->close_now();
    if (std::chrono::floor<seconds>(later + kGracePeriod) >= seconds(unix_seconds) && !self->tls_->is_client())
      self->drain();
    self->watch_expiry(unix_seconds);
  });
}

// Formats an error like Go's net.OpError.
std::string Connection::read_error(std::string_view why) const {
  return fmt::format("read tcp {}->{}: {}", text_of(tcp_end(socket_, ::getsockname)), peer_->address, why);
}

std::string Connection::address_error() const {
  const tls::AlternativeNames names = tls_->peer_names().value_or(tls::AlternativeNames());
  if (names.hosts.empty()) return tls::hostname_error_text(names, remote_address_);
  return fmt::format("tls: \"{}\" does not match any of DNSNames [\"{}\"]", remote_address_,
                     fmt::join(names.hosts, "\" \""));
}

void Connection::check_address() {
  auto names = tls_->names_to_check(remote_address_);
  if (!names) return;
  if (const auto fits = tls::matches_without_dns(*names)) {
    if (!*fits) address_checked(false);
    return;
  }
  checking_address_ = true;
  arm_handshake_timer();
  boost::system::error_code ignored;  // the address of a Unix socket matches no host
  const boost::asio::ip::address client =
      unmapped(boost::asio::ip::make_address(remote_address_.substr(0, remote_address_.find('%')), ignored));
  match_address(thread_.context(), client, std::move(names->hosts), weak_from_this(), [this](bool fits) {
    if (!closed_) address_checked(fits);
  });
}

void Connection::address_checked(bool fits) {
  const bool waited = std::exchange(checking_address_, false);
  if (waited) thread_.cancel(std::exchange(timer_, 0));
  if (!fits) {
    refuse(address_error());
    failed_ = true;
  }
  if (!waited) return;
  flush_soon();
  const std::string input = std::exchange(held_input_, {});
  if (!input.empty()) receive_plain(input);
}

void Connection::receive_plain(std::string_view bytes) {
  if (closed_ || failed_) return;
  protocol_->on_input(bytes);
  replaced_.reset();
}

void Connection::flush() {
  if (closed_ || encrypting_) return;
  auto self = shared_from_this();
  bool more = false;
  if (!lingering_ && unsent_.empty() && !write_out(more)) return;
  if (failed_) {
    close_now();
    return;
  }
  bool written = !lingering_ && unsent_.empty() && !more;
  if (written && input_ended_ && !checking_address_ && (protocol_->finished() || !protocol_->on_end_of_input())) {
    close_now();
    return;
  }
  if (written && protocol_->finished()) begin_linger();
  if (more) flush_soon();
  if (!unsent_.empty()) protocol_->publish_memory();
  account_memory();
  if (!reading_ && can_start_reading()) start_reading();
}

void Connection::report_memory() {
  memory_.set(input_memory_, output_memory_ + unsent_.size() + unprocessed_.size() + held_input_.size());
}

void Connection::account_memory() {
  report_memory();
  if (!memory_.is_large()) return;
  if (!memory_.may_read() && retry_timer_ == 0 && !memory_.try_take_pass()) {
    memory_.limits().total.count_action();
    retry_timer_ = thread_.post_after(kMemoryRetryInterval, [weak = weak_from_this()] {
      if (auto self = weak.lock()) {
        self->retry_timer_ = 0;
        self->flush_soon();
      }
    });
  }
  if (memory_.exceeds_input_limit(input_memory_)) {
    memory_.count_closed(memory_.limits().connection);
    count_refused();
    close_now();
  } else if (memory_timer_ == 0) {
    written_ = 0;
    protocol_->take_payload_bytes();
    memory_.begin_interval(output());
    memory_timer_ = thread_.post_after(limits::MemoryShare::kCheckInterval, [weak = weak_from_this()] {
      if (auto self = weak.lock()) self->check_memory();
    });
  }
}

void Connection::check_memory() {
  memory_timer_ = 0;
  if (memory_.end_interval(output(), std::min(protocol_->take_payload_bytes(), written_))) {
    memory_.count_closed(memory_.limits().total);
    count_refused();
    close_now();
  } else {
    flush_soon();  // which starts the next interval
  }
}

bool Connection::write_out(bool& more) {
  auto& scratch = thread_.scratch();
  scratch.write.clear();
  more = false;
  if (!tls_ || tls_->established()) more = protocol_->produce(scratch.write, kFlushBytes);
  std::string_view bytes = scratch.write;
  if (env::Executor* helper =
          tls_ && !failed_ && bytes.size() >= kHelperBytesMin ? thread_.next_tls_helper() : nullptr) {
    encrypt_on(*helper, std::exchange(scratch.write, {}));
    return false;
  }
  if (tls_) {
    scratch.encrypted.clear();
    if (tls_->encrypt(scratch.write, scratch.encrypted) != tls::TlsFilter::Outcome::open) failed_ = true;
    bytes = scratch.encrypted;
  }
  return bytes.empty() || send_now(bytes);
}

void Connection::encrypt_on(env::Executor& helper, std::string plain) {
  encrypting_ = true;
  reading_ = false;
  helper.post([weak = weak_from_this(), &thread = thread_, tls = tls_, plain = std::move(plain)] {
    std::string cipher;
    const bool failed = tls->encrypt(plain, cipher) != tls::TlsFilter::Outcome::open;
    thread.post([weak, failed, cipher = std::move(cipher)] {
      const auto self = weak.lock();
      if (!self || self->closed_) return;
      self->encrypting_ = false;
      self->failed_ = self->failed_ || failed;
      if (!self->send_now(cipher)) return;
      self->flush_soon();
      // The next flush may go to a helper again, and input must not starve.
      self->account_memory();
      self->reading_ = self->can_start_reading();
      self->on_ready({});
    });
  });
}

bool Connection::send_now(std::string_view bytes) {
  while (!bytes.empty()) {
    ssize_t size = ::send(socket_, bytes.data(), bytes.size(), MSG_NOSIGNAL);
    if (size < 0 && errno == EINTR) continue;
    if (size < 0 && (errno == EAGAIN || errno == EWOULDBLOCK)) break;
    if (size < 0) {
      close_now();
      return false;
    }
    counters_.bytes_out.fetch_add(static_cast<uint64_t>(size), std::memory_order_relaxed);
    written_ += static_cast<size_t>(size);
    bytes.remove_prefix(static_cast<size_t>(size));
  }
  if (!bytes.empty()) {
    unsent_.assign(bytes);
    arm_write_timer();
  }
  return true;
}

void Connection::arm_write_timer() {
  thread_.cancel(std::exchange(write_timer_, 0));
  if (write_timeout_.count() == 0) return;
  write_timer_ = thread_.post_after(write_timeout_, [weak = weak_from_this()] {
    auto self = weak.lock();
    if (!self) return;
    self->write_timer_ = 0;
    self->close_now();
  });
}

void Connection::on_writable() {
  std::string bytes = std::exchange(unsent_, {});
  if (!send_now(bytes) || !unsent_.empty()) return;
  thread_.cancel(std::exchange(write_timer_, 0));
  clear_buffer(bytes, kUnsentKept);
  unsent_ = std::move(bytes);
  flush_soon();
}

void Connection::begin_linger() {
  lingering_ = true;
  linger_budget_ = kLingerBytes;
  if (tls_) {
    auto& cipher = thread_.scratch().encrypted;
    cipher.clear();
    tls_->close();
    tls_->encrypt({}, cipher);
    if (!cipher.empty()) ::send(socket_, cipher.data(), cipher.size(), MSG_NOSIGNAL);
  }
  ::shutdown(socket_, SHUT_WR);
  thread_.cancel(timer_);
  timer_ = thread_.post_after(kLinger, [weak = weak_from_this()] {
    if (auto self = weak.lock()) {
      self->timer_ = 0;
      self->close_now();
    }
  });
}

void Connection::close_now() {
  if (closed_) return;
  auto self = shared_from_this();
  closed_ = true;
  thread_.forget_flush(*this);
  thread_.cancel(std::exchange(timer_, 0));
  thread_.cancel(std::exchange(write_timer_, 0));
  thread_.cancel(std::exchange(expiry_timer_, 0));
  thread_.cancel(std::exchange(memory_timer_, 0));
  thread_.cancel(std::exchange(retry_timer_, 0));
  close_socket();
  if (protocol_) protocol_->on_closed();
  memory_.set(0, 0);
  thread_.count_connection(-1);
  counters_.open.fetch_sub(1, std::memory_order_relaxed);
  if (auto gone = std::exchange(on_gone_, nullptr)) gone(*this);
}

void Connection::close_socket() {
  thread_.sockets().remove(socket_, *this);
  ::close(socket_);
}

void Connection::count_refused() {
  if (std::exchange(refused_, true)) return;
  counters_.refused.fetch_add(1, std::memory_order_relaxed);
}

}  // namespace holdfast::net
