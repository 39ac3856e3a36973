#include "net/listener.h"

#include <sys/resource.h>
#include <sys/un.h>

#include <algorithm>
#include <boost/asio/generic/stream_protocol.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/local/stream_protocol.hpp>
#include <boost/asio/socket_base.hpp>
#include <cstring>
#include <future>
#include <set>
#include <utility>

#include "absl/strings/ascii.h"
#include "base/check.h"
#include "base/errors.h"
#include "base/permanent_error.h"
#include "fmt/format.h"
#include "net/addresses.h"
#include "net/connection.h"
#include "net/tcp_keepalive.h"
#include "tls/tls.h"

namespace holdfast::net {
namespace {

using boost::asio::ip::tcp;
using StreamProtocol = boost::asio::generic::stream_protocol;
using Acceptor = boost::asio::basic_socket_acceptor<StreamProtocol>;
using boost::system::error_code;

// Maximum number of connections to accept before the loop handles other events.
constexpr int kAcceptsPerEvent = 64;
// Time until the next attempt after accept() failed, for example for lack of file descriptors.
constexpr env::Duration kAcceptPause = std::chrono::milliseconds(50);
// At the limit, a new connection waits this long for another one to close. Meanwhile, later connections wait in the
// kernel's backlog, including those of other hosts, so the total wait per minute is limited too.
constexpr env::Duration kTicketWaitMax = std::chrono::seconds(1);
constexpr env::Duration kTicketWaitsPerMinute = std::chrono::seconds(5);
constexpr env::Duration kTicketPoll = std::chrono::milliseconds(10);

size_t file_limit() {
  rlimit limit{};
  if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur == RLIM_INFINITY) return 1 << 20;
  auto files = static_cast<size_t>(limit.rlim_cur);
  return files > kReservedFiles ? files - kReservedFiles : 1;
}

// Runs a task when the last reference to it is released.
class WhenAllGone {
 public:
  explicit WhenAllGone(Task task) : task_(std::move(task)) {}
  ~WhenAllGone() {
    if (task_) task_();
  }

 private:
  Task task_;
};

// Returns the client's IP address, or nothing for a unix socket.
std::string address_of(const StreamProtocol::endpoint& client) {
  tcp::endpoint endpoint;
  if (client.protocol().family() == AF_UNIX || client.size() > endpoint.capacity()) return {};
  std::memcpy(endpoint.data(), client.data(), client.size());
  return unmapped(endpoint.address()).to_string();
}

}  // namespace

// The listener's state, shared with its connections. Each I/O thread has its own list of connections and uses only
// that.
class Listener::Core final : public Pollable, public std::enable_shared_from_this<Listener::Core> {
 public:
  Core(IoPool& pool, ListenerOptions options, Logger& log)
      : pool_(pool),
        options_(std::move(options)),
        log_(log),
        shards_(pool.size()),
        acceptor_(pool.at(0).passive_context()) {}

  absl::Status prepare();
  absl::Status start(ChooseProtocol choose);
  void start_early(ChooseProtocol choose) {
    choose_early_ = std::move(choose);
    accept_soon();
  }
  void choose_again();
  uint16_t port() const { return port_; }
  void drain(env::Duration grace_period, Task done);
  void close_all(Task done);
  ListenerStats stats() const;
  // Releases connections that remain after close_all() because the I/O threads had already exited.
  void drop_connections() {
    for (Shard& shard : shards_) shard.connections.clear();
  }

 private:
  class Sniffer;
  struct Shard {
    std::vector<std::shared_ptr<Connection>> connections;
    std::set<Connection*> waiting;  // for start()
  };
  enum class State : uint8_t { open, draining, closed };

  absl::Status bind();
  uint16_t bound_port() const;
  void accept_soon();
  void accept();
  void on_ready(SocketEvents) override { accept(); }
  // Serves or closes the connection. Returns false if it waits for a ticket; accept() is called afterwards.
  bool admit(size_t thread_index, StreamSocket socket, const std::string& address, env::Duration waited);
  bool may_wait(env::Duration waited);
  void pause_accepting(const error_code& error);
  // `ticket` may be null. It is shared, because Connection::Parts::on_gone must be copyable.
  void serve(size_t thread_index, StreamSocket socket, const std::shared_ptr<limits::ClientQuota::Ticket>& ticket);
  void log_refusal(const TlsRefusal& refusal);
  void remove(size_t thread_index, Connection& connection);
  void close_acceptor();
  void check_drained();
  void on_every_thread(std::function<void(Shard&)> act, std::shared_ptr<WhenAllGone> after);

  IoPool& pool_;
  const ListenerOptions options_;
  Logger& log_;
  ChooseProtocol choose_early_;
  ChooseProtocol choose_;
  std::atomic<bool> started_{false};      // choose_ is set
  std::shared_ptr<tls::TlsContext> tls_;  // shared with connections
  size_t max_connections_ = 0;
  bool bound_ = false;
  uint16_t port_ = 0;
  mutable TrafficCounters counters_;
  std::vector<Shard> shards_;
  std::atomic<State> state_{State::open};
  // Used on thread 0 only:
  Acceptor acceptor_;
  bool is_polled_ = false;
  bool warned_of_limit_ = false;
  env::Instant minute_end_{};
  env::Duration wait_left_{};  // for tickets, until minute_end_
  env::TimerId pause_timer_ = 0;
  env::TimerId grace_timer_ = 0;
  Task drained_;
};

// Reads the first bytes of a connection and replaces itself with the protocol that they indicate.
class Listener::Core::Sniffer final : public Protocol {
 public:
  Sniffer(Core& core, Shard& shard, Connection& connection) : core_(core), shard_(shard), connection_(connection) {
    timer_ = connection_.thread().post_after(core_.options_.first_bytes_timeout, [this] {
      timer_ = 0;
      connection_.count_refused();
      connection_.close_now();
    });
  }

  void on_input(std::string_view bytes) override {
    if (closing_) return;
    seen_.append(bytes);
    const bool started = core_.started_;
    auto next = (started ? core_.choose_ : core_.choose_early_)(connection_, seen_);
    if (!next) {
      if (!started) shard_.waiting.insert(&connection_);
      connection_.set_protocol_memory(seen_.size(), 0);
      return;
    }
    shard_.waiting.erase(&connection_);
    connection_.thread().cancel(std::exchange(timer_, 0));
    if (*next != nullptr) {
      connection_.replace_protocol(*std::move(next), std::move(seen_));
    } else {
      connection_.count_refused();
      closing_ = true;
    }
  }
  bool produce(std::string&, size_t) override { return false; }
  bool finished() const override { return closing_; }
  void drain() override { closing_ = true; }
  // A waiting connection keeps reading for a while, to notice if its client gives up.
  bool wants_input() const override { return seen_.size() < kWaitingBytesMax; }
  void on_closed() override {
    shard_.waiting.erase(&connection_);
    connection_.thread().cancel(std::exchange(timer_, 0));
  }

 private:
  static constexpr size_t kWaitingBytesMax = 4096;
  Core& core_;
  Shard& shard_;
  Connection& connection_;
  std::string seen_;
  env::TimerId timer_ = 0;
  bool closing_ = false;
};

absl::Status Listener::Core::prepare() {
  if (bound_) return absl::OkStatus();
  if (options_.tls) {
    auto tls = tls::TlsContext::for_server(*options_.tls, log_);
    if (!tls.ok()) return tls.status();
    tls_ = std::move(*tls);
  }
  max_connections_ = options_.max_connections != 0     ? options_.max_connections
                     : options_.connections != nullptr ? SIZE_MAX
                                                       : file_limit();
  absl::Status bound = bind();
  bound_ = bound.ok();
  return bound;
}

absl::Status Listener::Core::start(ChooseProtocol choose) {
  RETURN_IF_ERROR(prepare());
  choose_ = std::move(choose);
  started_ = true;
  choose_again();
  accept_soon();
  return absl::OkStatus();
}

void Listener::Core::choose_again() {
  const auto resume = [](Shard& shard) {
    // One connection may close another, or begin to wait again.
    for (Connection* connection : std::set(shard.waiting))
      if (shard.waiting.erase(connection) != 0) connection->resume_protocol();
  };
  on_every_thread(resume, nullptr);
}

absl::Status Listener::Core::bind() {
  error_code error;
  StreamProtocol::endpoint endpoint;
  std::string name = options_.unix_path;
  if (name.empty()) {
    auto address = boost::asio::ip::make_address(options_.address, error);
    if (error)
      return make_status(absl::StatusCode::kInvalidArgument, fmt::format("not an IP address: {}", options_.address));
    endpoint = open_for(acceptor_, tcp::endpoint(address, options_.port), error);
    name =
        fmt::format("{}:{}", address.is_v6() ? fmt::format("[{}]", options_.address) : options_.address, options_.port);
  } else if (name.size() < sizeof(sockaddr_un::sun_path)) {
    endpoint = boost::asio::local::stream_protocol::endpoint(name);
    acceptor_.open(endpoint.protocol(), error);
  } else {
    return make_status(absl::StatusCode::kInvalidArgument, fmt::format("path too long for a unix socket: {}", name));
  }
  // The format of Go's net.OpError, whose error texts begin with a lower-case letter.
  auto failed = [&](std::string_view what) {
    std::string reason = error.message();
    if (!reason.empty()) reason.front() = absl::ascii_tolower(static_cast<unsigned char>(reason.front()));
    return make_status(
        absl::StatusCode::kUnavailable,
        fmt::format("listen {} {}: {}: {}", options_.unix_path.empty() ? "tcp" : "unix", name, what, reason));
  };
  if (error) return failed("socket");
  if (options_.reuse_address) acceptor_.set_option(Acceptor::reuse_address(true), error);
  if (options_.reuse_port) {
    using ReusePort = boost::asio::detail::socket_option::boolean<SOL_SOCKET, SO_REUSEPORT>;
    acceptor_.set_option(ReusePort(true), error);
  }
  acceptor_.bind(endpoint, error);
  // Retries would take the port, and with it the clients, as soon as its owner restarts.
  if (error == boost::asio::error::address_in_use) return make_permanent(failed("bind"));
  if (error == boost::asio::error::access_denied && options_.unix_path.empty()) return make_permanent(failed("bind"));
  if (error) return failed("bind");
  acceptor_.listen(boost::asio::socket_base::max_listen_connections, error);
  if (error) return failed("listen");
  acceptor_.non_blocking(true, error);
  if (options_.unix_path.empty()) port_ = bound_port();
  return absl::OkStatus();
}

uint16_t Listener::Core::bound_port() const {
  error_code error;
  const StreamProtocol::endpoint bound = acceptor_.local_endpoint(error);
  tcp::endpoint endpoint;
  if (error || bound.size() > endpoint.capacity()) return 0;
  std::memcpy(endpoint.data(), bound.data(), bound.size());
  endpoint.resize(bound.size());
  return endpoint.port();
}

void Listener::Core::accept_soon() {
  pool_.at(0).post([self = shared_from_this()] { self->accept(); });
}

void Listener::Core::accept() {
  if (pause_timer_ != 0 || state_ != State::open) return;
  SocketPoller& poller = pool_.at(0).sockets();
  is_polled_ = is_polled_ || poller.add(acceptor_.native_handle(), *this);
  if (!is_polled_) return pause_accepting({errno, boost::system::system_category()});
  for (int i = 0; i < kAcceptsPerEvent; ++i) {
    if (counters_.open.load(std::memory_order_relaxed) >= max_connections_) return;  // remove() resumes
    const size_t index = pool_.least_loaded();
    IoThread& thread = pool_.at(index);
    StreamSocket socket(thread.passive_context());
    error_code error;
    StreamProtocol::endpoint client;
    acceptor_.accept(socket, client, error);
    if (error == boost::asio::error::would_block || error == boost::asio::error::try_again) return;
    if (error == boost::asio::error::connection_aborted || error == boost::asio::error::interrupted) continue;
    if (error) {
      pause_accepting(error);
      return;
    }
    counters_.accepted.fetch_add(1, std::memory_order_relaxed);
    if (!admit(index, std::move(socket), address_of(client), {})) return;
  }
  poller.again(*this);
}

bool Listener::Core::admit(size_t thread_index, StreamSocket socket, const std::string& address, env::Duration waited) {
  auto ticket = options_.connections != nullptr ? options_.connections->take(limits::HostId(address)) : nullptr;
  if (options_.connections == nullptr || ticket != nullptr) {
    pool_.at(thread_index)
        .post([self = shared_from_this(), thread_index, s = std::move(socket), ticket = std::move(ticket)]() mutable {
          self->serve(thread_index, std::move(s), std::move(ticket));
        });
    return true;
  }
  if (may_wait(waited)) {
    pause_timer_ = pool_.at(0).post_after(
        kTicketPoll, [self = shared_from_this(), thread_index, s = std::move(socket), address, waited]() mutable {
          self->pause_timer_ = 0;
          if (self->admit(thread_index, std::move(s), address, waited + kTicketPoll)) self->accept();
        });
    return false;
  }
  counters_.refused.fetch_add(1, std::memory_order_relaxed);
  if (!std::exchange(warned_of_limit_, true))
    log_.warn("closing new connections, because too many are open; raise the file descriptor limit",
              {{"host", address}});
  return true;
}

bool Listener::Core::may_wait(env::Duration waited) {
  if (const env::Instant now = pool_.at(0).now(); now >= minute_end_) {
    minute_end_ = now + std::chrono::minutes(1);
    wait_left_ = kTicketWaitsPerMinute;
  }
  if (waited >= kTicketWaitMax) wait_left_ = {};  // the open connections aren't short-lived
  if (!options_.waits_at_limit || wait_left_ < kTicketPoll) return false;
  wait_left_ -= kTicketPoll;
  return true;
}

void Listener::Core::pause_accepting(const error_code& error) {
  log_.warn(
      "failed to accept a connection",
      {{"address", options_.unix_path.empty() ? options_.address : options_.unix_path}, {"error", error.message()}});
  pause_timer_ = pool_.at(0).post_after(kAcceptPause, [self = shared_from_this()] {
    self->pause_timer_ = 0;
    self->accept();
  });
}

void Listener::Core::serve(size_t thread_index, StreamSocket socket,
                           const std::shared_ptr<limits::ClientQuota::Ticket>& ticket) {
  if (state_ != State::open) return;
  if (options_.tcp_keepalive.count() > 0) enable_keepalive(socket.native_handle(), options_.tcp_keepalive);
  auto connection = std::make_shared<Connection>(
      Connection::Parts{.thread = pool_.at(thread_index),
                        .counters = counters_,
                        .on_gone = [self = shared_from_this(), thread_index,
                                    ticket](Connection& c) { self->remove(thread_index, c); },
                        .on_refused = [this](const TlsRefusal& refusal) { log_refusal(refusal); },
                        .memory = options_.memory},
      std::move(socket));
  connection->set_write_timeout(options_.write_timeout);
  if (tls_ && options_.plain_text_on_tls_port == ListenerOptions::PlainText::served) {
    connection->allow_tls(tls_, options_.tls_handshake_timeout);
  } else if (tls_) {
    connection->use_tls(tls_, options_.tls_handshake_timeout);
  }
  auto& connections = shards_[thread_index].connections;
  connection->index_in_owner = connections.size();
  connections.push_back(connection);
  connection->start(std::make_unique<Sniffer>(*this, shards_[thread_index], *connection));
  if (ticket == nullptr) return;
  ticket->on_taken_back([&thread = connection->thread(), weak = connection->weak_from_this()] {
    thread.post([weak] {
      const auto taken = weak.lock();
      if (taken == nullptr) return;
      taken->count_refused();
      taken->close_now();
    });
  });
}

// The same fields as in etcd's embed/config_logging.go. Clients that only disconnect are logged at debug level.
void Listener::Core::log_refusal(const TlsRefusal& refusal) {
  const LogLevel level = refusal.cause == TlsRefusal::Cause::end_of_input ? LogLevel::debug : LogLevel::warn;
  if (options_.on_refusal && refusal.cause == TlsRefusal::Cause::other)
    options_.on_refusal({.address = refusal.peer, .id = {refusal.host}}, refusal.error);
  if (options_.refusal_message.empty() || !log_.enabled(level)) return;
  std::vector<LogField> fields = {{"remote-addr", refusal.peer}, {"server-name", refusal.server_name}};
  if (refusal.certificate) {
    fields.emplace_back("ip-addresses", refusal.certificate->addresses);
    fields.emplace_back("dns-names", refusal.certificate->hosts);
  }
  fields.emplace_back("error", refusal.error);
  log_.write(level, options_.refusal_message, fields, __FILE__, __LINE__);
}

void Listener::Core::remove(size_t thread_index, Connection& connection) {
  auto& connections = shards_[thread_index].connections;
  size_t index = connection.index_in_owner;
  CHECK(index < connections.size() && connections[index].get() == &connection);
  // This runs in the connection's on_gone, which holds the core: keep the connection until the end.
  std::swap(connections[index], connections.back());
  connections[index]->index_in_owner = index;
  auto gone = std::move(connections.back());
  connections.pop_back();
  uint64_t open = counters_.open.load(std::memory_order_relaxed);
  if (state_ == State::open && open + 1 >= max_connections_) accept_soon();
  if (state_ == State::draining) check_drained();
}

void Listener::Core::close_acceptor() {
  if (std::exchange(is_polled_, false)) pool_.at(0).sockets().remove(acceptor_.native_handle(), *this);
  error_code ignored;
  acceptor_.close(ignored);
  pool_.at(0).cancel(std::exchange(pause_timer_, 0));
}

void Listener::Core::on_every_thread(std::function<void(Shard&)> act, std::shared_ptr<WhenAllGone> after) {
  for (size_t i = 0; i < pool_.size(); ++i)
    pool_.at(i).post([self = shared_from_this(), act, after, i] { act(self->shards_[i]); });
}

void Listener::Core::drain(env::Duration grace_period, Task done) {
  pool_.at(0).post([self = shared_from_this(), grace_period, d = std::move(done)]() mutable {
    if (self->state_ == State::closed) {
      d();
      return;
    }
    self->state_ = State::draining;
    self->drained_ = std::move(d);
    self->close_acceptor();
    self->grace_timer_ = self->pool_.at(0).post_after(grace_period, [self] {
      self->grace_timer_ = 0;
      self->close_all([self] { self->check_drained(); });
    });
    self->on_every_thread(
        [](Shard& shard) {
          auto connections = shard.connections;
          for (auto& connection : connections) connection->drain();
        },
        std::make_shared<WhenAllGone>([self] { self->check_drained(); }));
  });
}

void Listener::Core::check_drained() {
  pool_.at(0).post([self = shared_from_this()] {
    if (self->state_ == State::open || self->counters_.open.load() != 0 || !self->drained_) return;
    self->state_ = State::closed;
    self->pool_.at(0).cancel(std::exchange(self->grace_timer_, 0));
    Task done = std::exchange(self->drained_, {});
    done();
  });
}

void Listener::Core::close_all(Task done) {
  auto after = std::make_shared<WhenAllGone>(std::move(done));
  pool_.at(0).post([self = shared_from_this(), after = std::move(after)] {
    self->state_ = State::closed;
    self->close_acceptor();
    self->pool_.at(0).cancel(std::exchange(self->grace_timer_, 0));
    self->on_every_thread(
        [](Shard& shard) {
          while (!shard.connections.empty()) shard.connections.back()->close_now();
        },
        after);
  });
}

ListenerStats Listener::Core::stats() const {
  auto gauge = [](const std::atomic<int64_t>& v) {
    return static_cast<uint64_t>(std::max<int64_t>(v.load(std::memory_order_relaxed), 0));
  };
  return {.connections_accepted = counters_.accepted.load(std::memory_order_relaxed),
          .connections_open = counters_.open.load(std::memory_order_relaxed),
          .connections_refused = counters_.refused.load(std::memory_order_relaxed),
          .calls_open = gauge(counters_.calls_open),
          .request_bytes_held = gauge(counters_.request_bytes_held),
          .response_bytes_held = gauge(counters_.response_bytes_held),
          .bytes_in = counters_.bytes_in.load(std::memory_order_relaxed),
          .bytes_out = counters_.bytes_out.load(std::memory_order_relaxed)};
}

Listener::Listener(IoPool& pool, ListenerOptions options, Logger& log)
    : core_(std::make_shared<Core>(pool, std::move(options), log)) {}

Listener::~Listener() {
  std::promise<void> gone;
  core_->close_all([&gone] { gone.set_value(); });
  gone.get_future().wait();
  core_->drop_connections();
}

void Listener::start_early(ChooseProtocol choose) { core_->start_early(std::move(choose)); }
void Listener::choose_again() { core_->choose_again(); }
absl::Status Listener::bind() { return core_->prepare(); }
absl::Status Listener::start(ChooseProtocol choose) { return core_->start(std::move(choose)); }
uint16_t Listener::port() const { return core_->port(); }
void Listener::stop(env::Duration grace_period, Task done) { core_->drain(grace_period, std::move(done)); }
void Listener::stop_now(Task done) { core_->close_all(std::move(done)); }
ListenerStats Listener::stats() const { return core_->stats(); }

}  // namespace holdfast::net
