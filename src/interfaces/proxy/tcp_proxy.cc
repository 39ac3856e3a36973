#include "proxy/tcp_proxy.h"

#include <memory>
#include <set>
#include <utility>

#include "base/errors.h"
#include "fmt/format.h"
#include "net/dial.h"
#include "net/socket_relay.h"
#include "net/tcp_keepalive.h"

namespace holdfast::proxy {

namespace asio = boost::asio;
using asio::ip::tcp;
using boost::system::error_code;

std::string ProxyEndpoint::address() const {
  return host.contains(':') ? fmt::format("[{}]:{}", host, port) : fmt::format("{}:{}", host, port);
}

// --- EndpointBalancer ---

EndpointBalancer::EndpointBalancer(std::vector<ProxyEndpoint> endpoints, env::RandomSource& random)
    : endpoints_(std::move(endpoints)), random_(random), active_(endpoints_.size(), true) {}

int EndpointBalancer::choose() {
  uint16_t priority = UINT16_MAX;
  for (size_t i = 0; i < endpoints_.size(); ++i)
    if (active_[i]) priority = std::min(priority, endpoints_[i].priority);
  std::vector<size_t> weighted, unweighted;
  uint64_t sum = 0;
  for (size_t i = 0; i < endpoints_.size(); ++i) {
    if (!active_[i] || endpoints_[i].priority != priority) continue;
    (endpoints_[i].weight > 0 ? weighted : unweighted).push_back(i);
    sum += endpoints_[i].weight;
  }
  const bool by_weight = !weighted.empty() && (unweighted.empty() || random_.next() % 100 != 0);
  if (by_weight) {
    uint64_t left = random_.next() % sum;
    for (const size_t i : weighted) {
      if (left < endpoints_[i].weight) return static_cast<int>(i);
      left -= endpoints_[i].weight;
    }
  }
  return unweighted.empty() ? -1 : static_cast<int>(unweighted[turn_++ % unweighted.size()]);
}

// --- TcpProxy::Connection ---

// A client's connection and the one to its endpoint. Pending operations keep the object alive.
class TcpProxy::Connection : public std::enable_shared_from_this<Connection> {
 public:
  Connection(TcpProxy& proxy, tcp::socket client) : proxy_(proxy), client_(std::move(client)), server_(proxy.io_) {}

  void connect() {
    int chosen = proxy_.balancer_.choose();
    // Without an active endpoint there is nothing to lose, and one may be back.
    for (int i = 0; chosen < 0 && i < static_cast<int>(proxy_.options_.endpoints.size()); ++i)
      if (!tried_.contains(i)) chosen = i;
    if (chosen < 0) return;  // closes the client's connection
    tried_.insert(chosen);
    reach(chosen, [self = shared_from_this(), chosen](const absl::Status& error) {
      if (error.ok()) {
        self->activate(chosen);
        return self->forward();
      }
      if (self->proxy_.balancer_.is_active(chosen)) {
        self->proxy_.balancer_.set_active(chosen, false);
        self->warn("deactivated endpoint", chosen, error);
      }
      self->connect();
    });
  }

  // Tries to reach an inactive endpoint.
  void probe(int index) {
    reach(index, [self = shared_from_this(), index](const absl::Status& error) {
      if (!error.ok())
        return self->warn("failed to activate endpoint (stay inactive for another interval)", index, error);
      self->activate(index);
    });
  }

 private:
  struct Direction {
    net::StreamSocket& from;
    net::StreamSocket& to;
  };

  const ProxyEndpoint& endpoint(int index) const { return proxy_.balancer_.endpoints()[static_cast<size_t>(index)]; }
  void activate(int index) {
    if (proxy_.balancer_.is_active(index)) return;
    proxy_.balancer_.set_active(index, true);
    proxy_.log_.info("activated", {{"address", endpoint(index).address()}});
  }
  void warn(std::string_view text, int index, const absl::Status& error) const {
    const double interval = std::chrono::duration<double>(proxy_.options_.retry_delay).count();
    proxy_.log_.warn(text, {{"address", endpoint(index).address()}, {"interval", interval}, {"error", message(error)}});
  }

  // Connects server_ to an endpoint. Gives up after the timeout.
  template <class Done>
  void reach(int index, Done done) {
    const ProxyEndpoint& to = endpoint(index);
    net::dial(proxy_.io_, {.address = to.host, .port = to.port, .timeout = proxy_.options_.connect_timeout},
              [self = shared_from_this(), done](const absl::Status& status, net::StreamSocket socket) {
                self->server_ = std::move(socket);
                done(status);
              });
  }

  void forward() {
    net::enable_keepalive(client_.native_handle(), net::kKeepaliveIdleTime);
    for (const Direction* direction : {&up_, &down_}) {
      error_code ignored;
      direction->from.set_option(tcp::no_delay(true), ignored);
      direction->from.non_blocking(true, ignored);
      copy_when(direction->from, net::StreamSocket::wait_read, *direction);
    }
  }

  void copy_when(net::StreamSocket& socket, net::StreamSocket::wait_type event, const Direction& d) {
    socket.async_wait(event, [self = shared_from_this(), &d](const error_code& error) {
      error ? self->end(d, error) : self->copy(d);
    });
  }

  void copy(const Direction& d) {
    const net::Relayed relayed = net::relay_some(d.from, d.to, proxy_.buffer_);
    if (relayed.error) return end(d, relayed.error);
    if (relayed.is_target_full) return copy_when(d.to, net::StreamSocket::wait_write, d);
    copy_when(d.from, net::StreamSocket::wait_read, d);
  }

  // A peer that only closes its sending side still gets the other side's bytes.
  void end(const Direction& d, const error_code& error) {
    error_code ignored;
    if (error == asio::error::eof) {
      d.to.shutdown(net::StreamSocket::shutdown_send, ignored);
      return;
    }
    client_.close(ignored);
    server_.close(ignored);
  }

  TcpProxy& proxy_;
  std::set<int> tried_;
  net::StreamSocket client_;
  net::StreamSocket server_;
  const Direction up_{client_, server_};
  const Direction down_{server_, client_};
};

// --- TcpProxy ---

TcpProxy::TcpProxy(asio::io_context& io, tcp::acceptor acceptor, Options options, env::RandomSource& random,
                   Logger& log)
    : io_(io),
      acceptor_(std::move(acceptor)),
      options_(std::move(options)),
      log_(log),
      balancer_(options_.endpoints, random),
      retry_timer_(io),
      accept_timer_(io) {}

void TcpProxy::start() {
  std::vector<std::string> addresses;
  for (const ProxyEndpoint& endpoint : options_.endpoints) addresses.push_back(endpoint.address());
  log_.info("ready to proxy client requests", {{"endpoints", addresses}});
  retry_later();
  accept();
}

void TcpProxy::accept() {
  acceptor_.async_accept([this](const error_code& error, tcp::socket client) {
    if (error == asio::error::operation_aborted) return;
    if (!error) {
      std::make_shared<Connection>(*this, std::move(client))->connect();
      return accept();
    }
    // Usually there is no free file descriptor. Some connection will end.
    log_.warn("failed to accept a connection", {{"error", error.message()}});
    accept_timer_.expires_after(std::chrono::milliseconds(100));
    accept_timer_.async_wait([this](const error_code& error) {
      if (!error) accept();
    });
  });
}

void TcpProxy::retry_later() {
  retry_timer_.expires_after(options_.retry_delay);
  retry_timer_.async_wait([this](const error_code& error) {
    if (error) return;
    for (int i = 0; i < static_cast<int>(options_.endpoints.size()); ++i)
      if (!balancer_.is_active(i)) std::make_shared<Connection>(*this, tcp::socket(io_))->probe(i);
    retry_later();
  });
}

}  // namespace holdfast::proxy
