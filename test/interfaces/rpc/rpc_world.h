// Test fixture with a client port on a loopback socket, based on V3World, and a minimal blocking HTTP/1.1 client.
#pragma once

#include <arpa/inet.h>
#include <gtest/gtest.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <memory>
#include <string>

#include "fmt/format.h"
#include "gateway/gateway.h"
#include "gateway/http_endpoints.h"
#include "grpc/protocol_choice.h"
#include "net/listener.h"
#include "os/system.h"
#include "rpc/grpc_services.h"
#include "rpc/watch_service.h"
#include "test/member/server/server_world.h"

namespace holdfast::rpc {

struct HttpResult {
  int status = 0;
  std::string head;  // status line and fields, as sent
  std::string body;
  // Returns a header field, or an empty string. The name is case-sensitive.
  std::string field(const std::string& name) const {
    const size_t at = head.find("\r\n" + name + ": ");
    if (at == std::string::npos) return "";
    const size_t from = at + name.size() + 4;
    return head.substr(from, head.find("\r\n", from) - from);
  }
};

struct RpcWorld {
  struct Options {
    server::V3Server::Options v3;
    GrpcServices::Options grpc;
    gateway::HttpEndpoints::Options http;
    grpc::GrpcOptions net;
    WatchService::Options watch;
    auth::TokenProvider* tokens;  // not null: auth is on, with the root user
  };
  explicit RpcWorld(Options options = {})
      : pool(clock, 1),
        server(w, {.v3 = options.v3, .executor = &pool.at(0), .tokens = options.tokens}),
        services({.services = server.v3.services(),
                  .member = w.member,
                  .executor = pool.at(0),
                  .metrics = w.metrics,
                  .log = w.log,
                  .authenticator = &server.authenticator},
                 options.grpc),
        watch(services.rpc(), w.member.feed, w.metrics, w.log, options.watch),
        grpc(options.net, &services.observer()),
        gateway(grpc, w.log, {}),
        http({.v3 = server.v3,
              .metrics = w.metrics,
              .log = w.log,
              .metrics_text = [](bool) { return std::string("metric 1\n"); },
              .debug_vars = {{"cmdline", [] { return std::string(R"(["holdfast"])"); }},
                             {"file_descriptor_limit", [] { return std::string("1024"); }}},
              .gateway = &gateway},
             options.http) {
    if (options.tokens != nullptr) {
      EXPECT_TRUE(server.users.add_user("root", "hash", false).ok());
      EXPECT_TRUE(server.users.add_role("root").ok());
      EXPECT_TRUE(server.users.grant_role("root", "root").ok());
      EXPECT_TRUE(server.users.enable().ok());
    }
    watch.register_on(grpc);
    services.register_all(grpc);
    listener.emplace(pool, net::ListenerOptions{}, w.log);
    pool.start();
    const absl::Status started = listener->start(grpc::choose_protocol({.grpc = &grpc, .http = &http}));
    EXPECT_TRUE(started.ok()) << started;
    services.start();
  }
  ~RpcWorld() {
    listener.reset();
    pool.stop();
  }

  HttpResult http_request(const std::string& method, const std::string& target,
                          const std::string& fields = "Host: localhost\r\n", const std::string& body = "") {
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_port = htons(listener->port());
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    EXPECT_EQ(connect(fd, reinterpret_cast<sockaddr*>(&address), sizeof address), 0);
    const std::string request =
        fmt::format("{} {} HTTP/1.1\r\n{}Connection: close\r\n{}\r\n{}", method, target, fields,
                    body.empty() ? "" : fmt::format("Content-Length: {}\r\n", body.size()), body);
    EXPECT_EQ(write(fd, request.data(), request.size()), static_cast<ssize_t>(request.size()));
    std::string all;
    char buffer[4096];
    for (ssize_t n; (n = ::read(fd, buffer, sizeof buffer)) > 0;) all.append(buffer, n);
    close(fd);
    HttpResult response;
    const size_t end = all.find("\r\n\r\n");
    EXPECT_NE(end, std::string::npos) << all;
    if (end == std::string::npos) return response;
    response.head = all.substr(0, end + 2);
    response.body = all.substr(end + 4);
    response.status = std::stoi(all.substr(9, 3));
    return response;
  }
  HttpResult get(const std::string& target) { return http_request("GET", target); }

  server::V3World w;
  os::SystemClock clock;
  net::IoPool pool;
  holdfast::server::ServerWorld server;
  GrpcServices services;
  WatchService watch;
  grpc::GrpcServer grpc;
  gateway::Gateway gateway;
  gateway::HttpEndpoints http;
  std::optional<net::Listener> listener;
};

}  // namespace holdfast::rpc
