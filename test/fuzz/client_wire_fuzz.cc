// Responds to a call of the HTTP/2 or the HTTP/1.1 client with arbitrary bytes, over a unix socket. The call must end,
// without a crash. The first byte selects the protocol.
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cstdlib>
#include <string>

#include "grpc/grpc_client.h"
#include "http/http_client.h"
#include "test/fuzz/fuzz_call.h"
#include "test/fuzz/fuzz_input.h"
#include "test/manual_executor.h"
#include "test/support/temporary_directory.h"

namespace {

using namespace holdfast;

struct Listener {
  Listener() {
    sockaddr_un address{.sun_family = AF_UNIX};
    path().copy(address.sun_path, sizeof address.sun_path - 1);
    CHECK(bind(socket, reinterpret_cast<sockaddr*>(&address), sizeof address) == 0 && listen(socket, 16) == 0);
  }
  std::string path() const { return directory.file("socket"); }

  TemporaryDirectory directory;
  const int socket = ::socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0);
};

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  static const Listener listener;
  FuzzInput input(data, size);
  const bool is_grpc = input.below(2) == 0;
  const std::string settings("\0\0\0\4\0\0\0\0\0", 9);
  std::string response = (is_grpc ? settings : "") + input.bytes(32'000);  // it fits into the socket's buffer
  ManualClock clock;
  net::IoThread thread(clock, "fuzz");
  std::optional<grpc::GrpcClient> grpc_client;
  std::optional<http::HttpClient> http_client;
  bool ended = false;
  thread.post([&] {
    if (is_grpc)
      grpc_client
          .emplace(thread, grpc::GrpcClientOptions{.unix_path = listener.path(), .max_receive_message_bytes = 4096})
          .unary("/E/U", "request", {}, [&](const absl::Status&, std::string_view) { ended = true; });
    else
      http_client
          .emplace(
              thread,
              http::HttpClientOptions{.unix_path = listener.path(), .max_header_bytes = 4096, .max_body_bytes = 4096})
          .send({}, [&](const absl::Status&, const http::HttpResponse&) { ended = true; });
  });
  std::vector<int> connections;
  run_steps(thread, [&] {
    if (const int accepted = accept(listener.socket, nullptr, nullptr); accepted >= 0) connections.push_back(accepted);
    // The response follows the request. Further connections get nothing.
    if (char request[4096];
        !connections.empty() && recv(connections.back(), request, sizeof request, MSG_DONTWAIT) > 0) {
      send(connections.back(), response.data(), response.size(), MSG_NOSIGNAL);
      shutdown(connections.back(), SHUT_WR);
      response.clear();
    }
    if (!ended) return true;
    grpc_client.reset();
    http_client.reset();
    return false;
  });
  for (const int connection : connections) close(connection);
  for (int late = 0; (late = accept(listener.socket, nullptr, nullptr)) >= 0;) close(late);
  return 0;
}
