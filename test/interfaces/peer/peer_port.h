// Test fixture with a peer port on the loopback interface and a client for it.
#pragma once

#include <future>
#include <optional>
#include <string>
#include <utility>

#include "base/log.h"
#include "grpc/protocol_choice.h"
#include "gtest/gtest.h"
#include "net/listener.h"
#include "os/system.h"
#include "peer/remote_calls.h"

namespace holdfast::peer {

struct PeerPort {
  PeerPort() : pool(clock, 1, "peer"), remote(pool.at(0), settings) {}
  ~PeerPort() { close(); }
  // Closes the port and stops its thread. A test must call it before destroying objects that the thread uses.
  void close() {
    listener.reset();
    pool.stop();
  }
  void serve(http::HttpHandler& handler) {
    listener.emplace(pool, net::ListenerOptions{}, log);
    pool.start();
    EXPECT_TRUE(listener->start(grpc::choose_protocol({.http = &handler})).ok());
  }
  RemoteCalls::Request request() { return request("http://127.0.0.1:" + std::to_string(listener->port())); }
  RemoteCalls::Request request(std::string url) { return {std::move(url), std::chrono::seconds(10), &pool.at(0)}; }
  // Calls `ask` with a callback, waits for the callback, and returns its argument.
  template <class T, class Ask>
  static absl::StatusOr<T> wait(Ask ask) {
    std::promise<absl::StatusOr<T>> promise;
    ask([&](absl::StatusOr<T> response) { promise.set_value(std::move(response)); });
    return promise.get_future().get();
  }

  os::SystemClock clock;
  NullLogger log;
  net::IoPool pool;
  const TransportSettings settings;
  RemoteCalls remote;
  std::optional<net::Listener> listener;
};

}  // namespace holdfast::peer
