// Responds to a call of the HTTP/2 or the HTTP/1.1 client with arbitrary bytes, over a unix socket. The call must end,
// without a crash. The first byte selects the kind of call, and the rest is a script for take_script_piece().
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <chrono>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/check.h"
#include "grpc/grpc_client.h"
#include "http/http_client.h"
#include "test/fuzz/fuzz_steps.h"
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

constexpr size_t kResponseBytesMax = 4096, kLargeRequestBytes = 70'000;  // more than HTTP/2's initial window
constexpr auto kTimeout = std::chrono::minutes(10);

// Makes a unary call, and a streaming call that pauses after each message.
class GrpcCalls {
 public:
  GrpcCalls(net::IoThread& thread, const std::string& path, bool streams)
      : client_(thread, {.unix_path = path,
                         .ping_after_idle = std::chrono::seconds(10),
                         .max_receive_message_bytes = kResponseBytesMax}),
        open_(streams ? 2 : 1) {
    client_.connect([](const absl::Status&) {});
    client_.unary("/E/U", "request", {kTimeout, {{"a-bin", "b"}}},
                  [this](const absl::Status& status, std::string_view) {
                    CHECK(!grpc::is_unsent(status) || !status.ok());
                    --open_;
                  });
    if (!streams) return;
    stream_ = client_.start("/E/B", {}, std::make_unique<Events>(*this));
    stream_->write(std::string(kLargeRequestBytes, 'a'));
  }
  bool resume() {
    if (stream_) stream_->resume();
    return open_ != 0;
  }

 private:
  struct Events final : grpc::ClientCallEvents {
    explicit Events(GrpcCalls& owner) : calls(owner) {}
    void on_message(std::string_view message) override {
      CHECK(message.size() <= kResponseBytesMax);
      calls.stream_->metadata("a-bin");
      message == "cancel" ? calls.stream_->cancel() : calls.stream_->pause();
    }
    void on_drained() override { calls.stream_->half_close(); }
    void on_finished(const absl::Status&) override { --calls.open_; }
    GrpcCalls& calls;
  };

  grpc::GrpcClient client_;
  std::shared_ptr<grpc::ClientCall> stream_;
  int open_;
};

// Makes a plain request or an upload, and then a request that pauses after each piece of its response.
class HttpCalls {
 public:
  HttpCalls(net::IoThread& thread, const std::string& path, bool uploads)
      : client_(thread, {.unix_path = path, .max_header_bytes = 4096, .max_body_bytes = kResponseBytesMax}) {
    const auto done = [this](const absl::Status&, const http::HttpResponse& response) {
      CHECK(response.body.size() <= kResponseBytesMax);
      --open_;
    };
    if (uploads)
      client_.upload({.method = "POST"},
                     {[this] { client_.write(std::string(kLargeRequestBytes, 'a')); }, [this] { client_.end(); }},
                     done);
    else
      client_.send({.timeout = kTimeout}, done);
    client_.send({.timeout = kTimeout}, std::make_unique<Sink>(client_), done);
  }
  bool resume() {
    client_.resume();
    return open_ != 0;
  }

 private:
  struct Sink final : http::HttpClient::Sink {
    explicit Sink(http::HttpClient& owner) : client(owner) {}
    void on_piece(std::string_view) override { client.pause(); }
    http::HttpClient& client;
  };

  http::HttpClient client_;
  int open_ = 2;
};

// Calls::resume() returns false when all calls have ended.
template <class Calls>
void respond(const Listener& listener, bool streams, std::string_view script) {
  ManualClock clock;
  net::IoThread thread(clock, "fuzz");
  std::optional<Calls> calls;
  thread.post([&] { calls.emplace(thread, listener.path(), streams); });
  std::vector<int> connections;
  run_steps(thread, [&] {
    if (const int accepted = accept(listener.socket, nullptr, nullptr); accepted >= 0) connections.push_back(accepted);
    if (!connections.empty()) {
      static char request[1 << 16];
      recv(connections.back(), request, sizeof request, MSG_DONTWAIT);
      const std::string_view piece = take_script_piece(script, SIZE_MAX, thread, clock);
      send(connections.back(), piece.data(), piece.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
    }
    if (script.empty())
      for (const int connection : connections) shutdown(connection, SHUT_WR);
    if (!calls->resume()) calls.reset();
    return calls.has_value();
  });
  for (const int connection : connections) close(connection);
  for (int late = 0; (late = accept(listener.socket, nullptr, nullptr)) >= 0;) close(late);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  static const Listener listener;
  if (size == 0) return 0;
  const std::string script(reinterpret_cast<const char*>(data) + 1, size - 1), settings("\0\0\0\4\0\0\0\0\0", 9);
  const std::string wait_for_request = "@@.@@.";
  const bool streams = (data[0] & 2) != 0;
  if (data[0] % 2 == 0)
    respond<GrpcCalls>(listener, streams, settings + wait_for_request + script);
  else
    respond<HttpCalls>(listener, streams, wait_for_request + script);
  return 0;
}
