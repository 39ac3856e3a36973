// Sends arbitrary bytes to a server's HTTP/2 or HTTP/1.1 session, while time passes and handlers respond late or pause.
// The first byte selects the protocol and how the rest is split. The HTTP/2 preface is added.
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "grpc/grpc_request_head.h"
#include "grpc/http2_session.h"
#include "http/http1_session.h"
#include "net/connection.h"
#include "test/fuzz/fuzz_connection.h"
#include "test/transport/grpc/fixture.h"

namespace {

using namespace holdfast;

// Echoes a request body or a tunnel, and pauses after each piece.
struct EchoSink final : http::HttpBodySink {
  explicit EchoSink(http::HttpExchangeRef opened) : exchange(std::move(opened)) {}
  void on_piece(std::string_view piece) override {
    if (echoes) exchange->write(std::string(piece));
    exchange->pause_body();
    exchange->executor().post([paused = exchange] { paused->resume_body(); });
  }
  void on_end() override {
    if (echoes) exchange->end();
  }
  void on_abort() override {}
  const http::HttpExchangeRef exchange;
  const bool echoes = exchange->request().path() != "/early";
};

grpc::GrpcOptions small_limits() {
  grpc::GrpcOptions options{.max_receive_message_bytes = 4096, .max_concurrent_streams = 20};
  options.max_header_list_bytes = 1024;
  options.unfinished_requests.value = 64;
  options.cancelled_calls.value = 1;
  return options;
}

struct Service final : http::HttpHandler {
  explicit Service(ManualClock& clock) : grpc(small_limits()) {
    grpc.register_unary("/E/T", [&clock](const grpc::UnaryCallRef& call) {
      clock.advance(std::chrono::milliseconds(20));  // the session must delay the next calls
      call->finish("slow");
    });
    grpc.register_unary("/E/L", [](const grpc::UnaryCallRef& call) {
      call->add_header("a-bin", std::string(call->request()));
      if (!call->repeat_if_held_back()) call->finish(std::string(100'000, 'a'));  // more than the client's window
    });
    grpc.register_stream("/E/P", grpc::MethodKind::bidi_stream, [this](grpc::StreamCallRef call) {
      paused.emplace_back(call)->pause();
      return std::make_unique<grpc::EchoSession>(std::move(call));
    });
    grpc.register_unary("/E/U", [](grpc::UnaryCallRef call) { call->finish(std::string(call->request())); });
    grpc.register_unary("/E/H", [this](grpc::UnaryCallRef call) { hanging.push_back(std::move(call)); });
    grpc.register_stream("/E/B", grpc::MethodKind::bidi_stream,
                         [](grpc::StreamCallRef call) { return std::make_unique<grpc::EchoSession>(std::move(call)); });
    grpc.register_stream("/E/S", grpc::MethodKind::server_stream,
                         [](grpc::StreamCallRef call) { return std::make_unique<grpc::EchoSession>(std::move(call)); });
  }

  void handle(http::HttpExchangeRef exchange) override {
    grpc::refuse_malformed_grpc(exchange->request());
    const std::string_view path = exchange->request().path();
    if (path == "/large") return exchange->respond(200, {}, std::string(100'000, 'a'));
    if (path == "/tunnel" && exchange->upgrade({}, std::make_unique<EchoSink>(exchange))) return;
    if (path == "/abandon") return exchange->start(200, {});
    echo.handle(std::move(exchange));
  }
  std::unique_ptr<http::HttpBodySink> receive(const http::HttpExchangeRef& exchange) override {
    const std::string_view path = exchange->request().path();
    if (path != "/pieces" && path != "/early") return nullptr;
    if (path == "/pieces") exchange->start(200, {});
    if (path == "/early") exchange->executor().post([exchange] { exchange->respond(403, {}, "no"); });
    return std::make_unique<EchoSink>(exchange);
  }
  void release_calls() {
    for (const auto& call : std::exchange(hanging, {})) call->finish("late");
    for (const auto& call : std::exchange(paused, {})) call->resume();
    echo.release_hanging();
  }

  grpc::GrpcServer grpc;
  grpc::EchoHttp echo;
  std::vector<grpc::UnaryCallRef> hanging;
  std::vector<grpc::StreamCallRef> paused;
};

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size == 0) return 0;
  const bool is_http1 = (data[0] & 1) != 0, serves_http = (data[0] & 2) != 0;
  const size_t split = data[0] >> 2;
  ManualClock clock;
  net::IoThread thread(clock, "fuzz");
  Service service(clock);
  const http::HttpOptions options{.max_header_bytes = 1024,
                                  .max_body_bytes = 64,
                                  .idle_timeout = std::chrono::minutes(1),
                                  .max_pipelined_bytes = 128};
  const auto make_protocol = [&](net::Connection& connection) -> std::unique_ptr<net::Protocol> {
    if (is_http1) return std::make_unique<http::Http1Session>(connection, service, options);
    return std::make_unique<grpc::Http2Session>(grpc::Http2Session::Parts{.connection = connection,
                                                                          .grpc = &service.grpc,
                                                                          .http = serves_http ? &service : nullptr,
                                                                          .http_options = options});
  };
  std::string script = is_http1 ? "" : "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
  script.append(reinterpret_cast<const char*>(data) + 1, size - 1);
  serve_script(thread, clock, {make_protocol, [&] { service.release_calls(); }}, script,
               split == 63 ? SIZE_MAX : split + 1);
  return 0;
}
