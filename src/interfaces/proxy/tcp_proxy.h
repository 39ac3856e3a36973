// TcpProxy accepts TCP connections and forwards each one to an endpoint, byte for byte (etcd server/proxy/tcpproxy;
// PRX-02). It doesn't look into the bytes, so TLS works between the client and the endpoint. EndpointBalancer chooses
// the endpoint by priority and weight.
#pragma once

#include <array>
#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/log.h"
#include "boost/asio/io_context.hpp"
#include "boost/asio/ip/tcp.hpp"
#include "boost/asio/steady_timer.hpp"
#include "env/process.h"

namespace holdfast::proxy {

// An endpoint with the priority and weight of its DNS SRV record (RFC 2782).
struct ProxyEndpoint {
  std::string host;  // a name, or an IP address without brackets
  uint16_t port = 0;
  uint16_t priority = 0;
  uint16_t weight = 0;

  std::string address() const;  // "10.0.0.1:2379", "[::1]:2379"
};

// Chooses an endpoint for each connection: one of the active endpoints with the lowest priority. Their weights
// determine how often each is chosen, and one in 100 connections goes to an endpoint without a weight. If none has a
// weight, they take turns. Not thread-safe.
class EndpointBalancer {
 public:
  EndpointBalancer(std::vector<ProxyEndpoint> endpoints, env::RandomSource& random);

  // Returns the index of an endpoint, or -1 if none is active.
  int choose();
  void set_active(int index, bool active) { active_[static_cast<size_t>(index)] = active; }
  bool is_active(int index) const { return active_[static_cast<size_t>(index)]; }
  const std::vector<ProxyEndpoint>& endpoints() const { return endpoints_; }

 private:
  const std::vector<ProxyEndpoint> endpoints_;
  env::RandomSource& random_;
  std::vector<bool> active_;
  size_t turn_ = 0;
};

// Runs on the thread that runs `io`. Connections have no buffers of their own. An endpoint that can't be reached gets
// no connections until a later attempt to connect succeeds, unless all others have failed too.
class TcpProxy {
 public:
  struct Options {
    std::vector<ProxyEndpoint> endpoints;
    std::chrono::nanoseconds retry_delay = std::chrono::minutes(1);  // between attempts to reach an inactive endpoint
    std::chrono::nanoseconds connect_timeout = std::chrono::seconds(5);
  };
  TcpProxy(boost::asio::io_context& io, boost::asio::ip::tcp::acceptor acceptor, Options options,
           env::RandomSource& random, Logger& log);

  void start();

 private:
  class Connection;

  void accept();
  void retry_later();

  boost::asio::io_context& io_;
  boost::asio::ip::tcp::acceptor acceptor_;
  const Options options_;
  Logger& log_;
  EndpointBalancer balancer_;
  boost::asio::steady_timer retry_timer_;
  boost::asio::steady_timer accept_timer_;
  std::array<char, 64 * 1024> buffer_{};  // holds nothing between two handlers
};

}  // namespace holdfast::proxy
