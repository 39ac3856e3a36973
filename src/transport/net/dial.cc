#include "net/dial.h"

#include <algorithm>
#include <boost/asio/ip/tcp.hpp>
#include <boost/asio/local/stream_protocol.hpp>
#include <boost/asio/post.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/write.hpp>
#include <deque>
#include <memory>
#include <utility>
#include <vector>

#include "base/errors.h"
#include "fmt/format.h"
#include "net/resolver.h"
#include "net/tcp_keepalive.h"

namespace holdfast::net {
namespace {

namespace asio = boost::asio;
using asio::ip::tcp;
using boost::system::error_code;

constexpr const char* kRefused = "holdfast.net/refused";  // marks the status of a refused connection
constexpr std::chrono::milliseconds kNextAddressDelay(300);
constexpr size_t kProxyResponseBytesMax = 16 * 1024;

// Interleaves IPv4 and IPv6 addresses, because often a whole address family is unreachable.
Addresses interleaved(Addresses addresses) {
  for (auto next = addresses.begin() + 1; next < addresses.end(); ++next) {
    const bool last_is_v4 = (next - 1)->is_v4();
    const auto other =
        std::find_if(next, addresses.end(), [&](const auto& each) { return each.is_v4() != last_is_v4; });
    if (other != addresses.end()) std::rotate(next, other, other + 1);
  }
  return addresses;
}

// One call of dial(). The callbacks of its timers and sockets keep it alive.
class Dial : public std::enable_shared_from_this<Dial> {
 public:
  using Done = std::function<void(const absl::Status&, StreamSocket)>;
  Dial(asio::io_context& io, DialTarget target, Done done)
      : io_(io), target_(std::move(target)), done_(std::move(done)), deadline_(io), next_address_(io), connected_(io) {}

  void begin() {
    deadline_.expires_after(target_.timeout);
    deadline_.async_wait([self = shared_from_this()](const error_code& error) {
      if (!error)
        self->fail(self->endpoints_.empty() ? "lookup " + self->host() + ": i/o timeout" : "connect: i/o timeout");
    });
    if (!target_.unix_path.empty()) {
      if (target_.unix_path.size() >= sizeof(sockaddr_un::sun_path)) return fail("path too long for a unix socket");
      endpoints_ = {asio::local::stream_protocol::endpoint(target_.unix_path)};
      return try_next();
    }
    if (target_.proxy && !target_.proxy->is_plain_http) return fail("the proxy's URL must begin with http://");
    error_code is_name;
    const asio::ip::address address = asio::ip::make_address(host(), is_name);
    if (!is_name) return try_all({address});
    is_name_ = true;
    look_up();
  }

 private:
  const std::string& host() const { return target_.proxy ? target_.proxy->host : target_.address; }
  std::string server() const {
    const bool is_v6 = target_.address.contains(':');
    return fmt::format("{}:{}", is_v6 ? '[' + target_.address + ']' : target_.address, target_.port);
  }

  void look_up() {
    if (std::exchange(is_looking_up_, true)) return;
    look_up_addresses(io_, host(), target_.accepts_stale_address, weak_from_this(),
                      [this](const absl::StatusOr<Addresses>& found) {
                        is_looking_up_ = false;
                        if (!found.ok() && endpoints_.empty()) return fail(message(found.status()));
                        found.ok() ? try_all(*found) : try_next();
                      });
  }
  void try_all(const Addresses& addresses) {
    for (const auto& address : interleaved(addresses)) {
      const StreamSocket::endpoint_type endpoint =
          tcp::endpoint(address, target_.proxy ? target_.proxy->port : target_.port);
      if (std::ranges::count(endpoints_, endpoint) == 0) endpoints_.push_back(endpoint);
    }
    try_next();
  }
  void try_next() {
    if (!is_racing()) return;
    next_address_.expires_after(kNextAddressDelay);
    next_address_.async_wait([self = shared_from_this()](const error_code& error) {
      if (!error && self->is_racing()) self->on_silence();
    });
    if (sockets_.size() == endpoints_.size()) return;
    const StreamSocket::endpoint_type& endpoint = endpoints_[sockets_.size()];
    StreamSocket& socket = sockets_.emplace_back(io_);
    if (const error_code error = bind_to_local_address(socket, endpoint)) return on_attempt(socket, error);
    socket.async_connect(
        endpoint, [self = shared_from_this(), &socket](const error_code& error) { self->on_attempt(socket, error); });
  }
  void on_silence() {
    if (sockets_.size() < endpoints_.size()) return try_next();
    if (!is_name_) return;
    // A deleted pod's address drops packets, and its replacement has another address.
    distrust_addresses(host());
    look_up();
  }
  bool is_racing() const { return done_ && !connected_.is_open(); }

  error_code bind_to_local_address(StreamSocket& socket, const StreamSocket::endpoint_type& remote) const {
    error_code error;
    if (target_.local_address.empty() || !target_.unix_path.empty()) return error;
    const auto address = asio::ip::make_address(target_.local_address, error);
    if (!error) socket.open(remote.protocol(), error);
    if (error) return error;
    // The kernel chooses the local port on connect, so connections to different servers can share one.
    using BindAddressNoPort = asio::detail::socket_option::boolean<IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT>;
    error_code ignored;
    socket.set_option(BindAddressNoPort(true), ignored);
    socket.bind(tcp::endpoint(address, 0), error);
    return error;
  }

  void on_attempt(StreamSocket& socket, const error_code& error) {
    if (!is_racing()) return;
    if (!error) {
      connected_ = std::move(socket);
      stop_racing();
      require_acknowledgements(connected_.native_handle(), target_.dead_server_timeout);
      return target_.proxy ? request_tunnel(target_.proxy->connect_request(server())) : finish(absl::OkStatus());
    }
    // An address of a family that this machine can't reach says nothing about the server.
    if (!error_ || error == asio::error::connection_refused) error_ = error;
    if (++failures_ < endpoints_.size()) return try_next();
    if (is_name_) distrust_addresses(host());
    absl::Status status = unavailable("connect: " + error_.message());
    if (error_ == asio::error::connection_refused && !target_.proxy) status.SetPayload(kRefused, absl::Cord());
    finish(status);
  }
  void stop_racing() {
    error_code ignored;
    for (StreamSocket& socket : sockets_) socket.close(ignored);
    next_address_.cancel();
  }

  void request_tunnel(std::string request) {
    request_ = std::move(request);
    asio::async_write(connected_, asio::buffer(request_), [self = shared_from_this()](const error_code& error, size_t) {
      error ? self->fail(error.message()) : self->read_proxy_response();
    });
  }
  // Byte by byte, because the server's first bytes may follow it.
  void read_proxy_response() {
    if (response_.size() > kProxyResponseBytesMax) return fail("the proxy's response is too long");
    if (response_.ends_with("\r\n\r\n")) {
      const std::string line = response_.substr(0, response_.find('\r'));
      const bool granted =
          line.starts_with("HTTP/1.") && line.compare(std::min<size_t>(8, line.size()), 4, " 200") == 0;
      return granted ? finish(absl::OkStatus()) : fail("the proxy responded with " + line);
    }
    response_.push_back(0);
    connected_.async_read_some(asio::buffer(&response_.back(), 1),
                               [self = shared_from_this()](const error_code& error, size_t) {
                                 error ? self->fail(error.message()) : self->read_proxy_response();
                               });
  }

  absl::Status unavailable(std::string_view why) const {
    std::string where = target_.unix_path.empty() ? "tcp " + server() : "unix " + target_.unix_path;
    if (target_.proxy) where += fmt::format(" through HTTPS_PROXY {}:{}", target_.proxy->host, target_.proxy->port);
    return make_status(absl::StatusCode::kUnavailable, fmt::format("connection error: dial {}: {}", where, why));
  }
  void fail(std::string_view why) { finish(unavailable(why)); }
  void finish(const absl::Status& status) {
    if (!done_) return;
    deadline_.cancel();
    stop_racing();
    error_code ignored;
    if (!status.ok()) connected_.close(ignored);
    std::exchange(done_, nullptr)(status, std::move(connected_));
  }

  asio::io_context& io_;
  const DialTarget target_;
  Done done_;
  asio::steady_timer deadline_, next_address_;
  std::vector<StreamSocket::endpoint_type> endpoints_;
  std::deque<StreamSocket> sockets_;  // one for each endpoint that has been tried
  bool is_name_ = false, is_looking_up_ = false;
  size_t failures_ = 0;
  error_code error_;
  StreamSocket connected_;
  std::string request_, response_;  // to and from the proxy
};

}  // namespace

void dial(asio::io_context& io, DialTarget target, std::function<void(const absl::Status&, StreamSocket)> done) {
  asio::post(io, [dial = std::make_shared<Dial>(io, std::move(target), std::move(done))] { dial->begin(); });
}

bool is_refused(const absl::Status& status) { return status.GetPayload(kRefused).has_value(); }

}  // namespace holdfast::net
