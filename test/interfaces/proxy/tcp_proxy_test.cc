#include "proxy/tcp_proxy.h"

#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "base/random.h"
#include "boost/asio/read.hpp"
#include "boost/asio/write.hpp"
#include "gtest/gtest.h"

namespace holdfast::proxy {
namespace {

namespace asio = boost::asio;
using asio::ip::tcp;

class SeededRandom : public env::RandomSource {
 public:
  uint64_t next() override { return random_.next(); }

 private:
  Random random_{1};
};

std::vector<int> count_choices(EndpointBalancer& balancer, int total) {
  std::vector<int> counts(balancer.endpoints().size());
  for (int i = 0; i < total; ++i) ++counts[static_cast<size_t>(balancer.choose())];
  return counts;
}

// PRX-02
TEST(EndpointBalancer, TakesTurnsWithoutWeights) {
  SeededRandom random;
  EndpointBalancer balancer({{"a", 1}, {"b", 1}, {"c", 1}}, random);
  EXPECT_EQ(count_choices(balancer, 30), (std::vector<int>{10, 10, 10}));
  balancer.set_active(1, false);
  EXPECT_EQ(count_choices(balancer, 30), (std::vector<int>{15, 0, 15}));
  balancer.set_active(0, false);
  balancer.set_active(2, false);
  EXPECT_EQ(balancer.choose(), -1);
}

// PRX-02
TEST(EndpointBalancer, ChoosesByPriorityAndThenByWeight) {
  SeededRandom random;
  EndpointBalancer balancer({{"later", 1, 2, 100}, {"light", 1, 1, 1}, {"heavy", 1, 1, 3}, {"none", 1, 1, 0}}, random);
  const std::vector<int> counts = count_choices(balancer, 10'000);
  EXPECT_EQ(counts[0], 0);
  EXPECT_NEAR(counts[1], 2'475, 250);
  EXPECT_NEAR(counts[2], 7'425, 250);
  EXPECT_NEAR(counts[3], 100, 50);
  for (const int i : {1, 2, 3}) balancer.set_active(i, false);
  EXPECT_EQ(balancer.choose(), 0);
}

class TcpProxyTest : public testing::Test {
 protected:
  tcp::acceptor listen() { return {io_, {asio::ip::address_v4::loopback(), 0}}; }
  static ProxyEndpoint endpoint_of(const tcp::acceptor& acceptor) {
    return {"127.0.0.1", acceptor.local_endpoint().port()};
  }
  void start(std::vector<ProxyEndpoint> endpoints, std::chrono::milliseconds retry_delay) {
    tcp::acceptor acceptor = listen();
    address_ = acceptor.local_endpoint();
    proxy_.emplace(io_, std::move(acceptor), TcpProxy::Options{std::move(endpoints), retry_delay}, random_, log_);
    proxy_->start();
    thread_ = std::thread([this] { io_.run(); });
  }
  ~TcpProxyTest() override {
    io_.stop();
    if (thread_.joinable()) thread_.join();
  }
  static std::string read_all(tcp::socket& socket) {
    std::string text;
    boost::system::error_code error;
    asio::read(socket, asio::dynamic_buffer(text), error);
    return text;
  }

  asio::io_context io_;
  asio::io_context clients_;
  SeededRandom random_;
  NullLogger log_;
  std::optional<TcpProxy> proxy_;
  tcp::endpoint address_;
  std::thread thread_;
};

TEST_F(TcpProxyTest, ForwardsBothDirectionsUntilBothHaveEnded) {
  tcp::acceptor server(clients_, {asio::ip::address_v4::loopback(), 0});
  start({endpoint_of(server)}, std::chrono::minutes(1));
  tcp::socket client(clients_);
  client.connect(address_);
  tcp::socket accepted = server.accept();

  const std::string question(300'000, 'q'), response(500'000, 'a');
  std::thread writer([&] {
    asio::write(client, asio::buffer(question));
    client.shutdown(tcp::socket::shutdown_send);
  });
  EXPECT_EQ(read_all(accepted), question);
  writer.join();
  std::thread responding([&] {
    asio::write(accepted, asio::buffer(response));
    accepted.close();
  });
  EXPECT_EQ(read_all(client), response);
  responding.join();
}

// The connections share one buffer.
TEST_F(TcpProxyTest, AStalledConnectionKeepsItsBytesWhileOthersProceed) {
  tcp::acceptor server(clients_, {asio::ip::address_v4::loopback(), 0});
  start({endpoint_of(server)}, std::chrono::minutes(1));
  const auto connect = [&] {
    tcp::socket client(clients_);
    client.connect(address_);
    return std::pair(std::move(client), server.accept());
  };
  auto [stalled, stalled_server] = connect();
  stalled_server.non_blocking(true);
  std::string sent;
  const auto fill = [&] {
    for (boost::system::error_code full; !full;) {
      const std::string piece = std::string(10'000, 's') + std::to_string(sent.size());
      sent.append(piece, 0, stalled_server.write_some(asio::buffer(piece), full));
    }
  };
  for (int i = 0; i < 100; ++i) {
    fill();
    auto [other, other_server] = connect();
    asio::write(other_server, asio::buffer(std::string("other")));
    other_server.close();
    EXPECT_EQ(read_all(other), "other");
  }
  stalled_server.close();
  EXPECT_TRUE(read_all(stalled) == sent);
}

TEST_F(TcpProxyTest, AvoidsAnEndpointThatIsDownAndTriesItAgainLater) {
  tcp::acceptor up(clients_, {asio::ip::address_v4::loopback(), 0});
  tcp::acceptor down(clients_, {asio::ip::address_v4::loopback(), 0});
  const ProxyEndpoint restarted = endpoint_of(down);
  down.close();
  start({restarted, endpoint_of(up)}, std::chrono::milliseconds(20));
  for (int i = 0; i < 4; ++i) {
    tcp::socket client(clients_);
    client.connect(address_);
    (void)up.accept();
  }
  down = tcp::acceptor(clients_, {asio::ip::address_v4::loopback(), restarted.port});
  (void)down.accept();  // the proxy tries the endpoint
  // Soon the endpoint gets connections again.
  std::vector<tcp::socket> clients;
  bool reached = false;
  down.async_accept([&reached](const boost::system::error_code& error, const tcp::socket&) { reached = !error; });
  while (!reached) {
    clients.emplace_back(clients_).connect(address_);
    up.async_accept([](const boost::system::error_code&, const tcp::socket&) {});
    clients_.restart();
    clients_.run_one();  // one of the two has accepted the connection
  }
}

TEST_F(TcpProxyTest, ClosesConnectionsIfNoEndpointIsUp) {
  tcp::acceptor down(clients_, {asio::ip::address_v4::loopback(), 0});
  const ProxyEndpoint endpoint = endpoint_of(down);
  down.close();
  start({endpoint}, std::chrono::minutes(1));
  tcp::socket client(clients_);
  client.connect(address_);
  EXPECT_EQ(read_all(client), "");
}

}  // namespace
}  // namespace holdfast::proxy
