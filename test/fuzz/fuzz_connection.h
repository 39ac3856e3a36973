// serve_script() sends a fuzzer's bytes to a server's protocol over a socket pair. In such a script, "@@" and the byte
// after it stand for an event between two writes.
#pragma once

#include <sys/socket.h>
#include <unistd.h>

#include <functional>
#include <memory>
#include <string_view>

#include "base/check.h"
#include "net/connection.h"
#include "net/io_thread.h"
#include "test/fuzz/fuzz_steps.h"
#include "test/manual_executor.h"

namespace holdfast {

struct ScriptedServer {
  std::function<std::unique_ptr<net::Protocol>(net::Connection&)> make_protocol;
  std::function<void()> release_calls = [] {};  // finishes the requests that the handlers have kept
};

// The events are 'd' for a graceful stop, 'r' for release_calls, and those of take_script_piece().
inline void serve_script(net::IoThread& thread, ManualClock& clock, const ScriptedServer& server,
                         std::string_view script, size_t piece_bytes) {
  int sockets[2];
  CHECK(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, sockets) == 0);
  net::TrafficCounters counters;
  std::shared_ptr<net::Connection> connection;
  thread.post([&] {
    connection = std::make_shared<net::Connection>(
        net::Connection::Parts{.thread = thread, .counters = counters, .on_gone = [](net::Connection&) {}},
        net::StreamSocket(thread.passive_context(), {AF_UNIX, 0}, sockets[1]));
    connection->start(server.make_protocol(*connection));
  });
  constexpr int kRoundsPerPhase = 4;
  int last_rounds = 0;
  run_steps(thread, [&] {
    static char ignored[1 << 16];
    recv(sockets[0], ignored, sizeof ignored, 0);
    if (!script.empty() && !connection->closed()) {
      if (script.starts_with("@@d")) connection->drain();
      if (script.starts_with("@@r")) server.release_calls();
      const std::string_view piece = take_script_piece(script, piece_bytes, thread, clock);
      send(sockets[0], piece.data(), piece.size(), MSG_NOSIGNAL);
      return true;
    }
    ++last_rounds;
    if (last_rounds == kRoundsPerPhase) shutdown(sockets[0], SHUT_WR);
    if (last_rounds == 2 * kRoundsPerPhase) {
      connection->close_now();
      server.release_calls();
    }
    if (last_rounds < 3 * kRoundsPerPhase) return true;
    CHECK(counters.calls_open == 0 && counters.request_bytes_held == 0 && counters.response_bytes_held == 0);
    connection.reset();
    return false;
  });
  close(sockets[0]);
}

}  // namespace holdfast
