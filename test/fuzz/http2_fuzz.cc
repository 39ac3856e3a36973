// Passes arbitrary bytes to a server's HTTP/2 or HTTP/1.1 session, without a network. The first byte selects the
// protocol and how the rest is split. The HTTP/2 preface is added.
#include <boost/asio/io_context.hpp>
#include <boost/asio/ip/tcp.hpp>
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "base/check.h"
#include "grpc/http2_session.h"
#include "http/http1_session.h"
#include "net/connection.h"
#include "test/grpc/fixture.h"

namespace {

using namespace holdfast;

class StoppedClock final : public env::Clock {
 public:
  env::Instant now() const override { return {1'000'000'000}; }
  int64_t unix_nanoseconds() const override { return 1'700'000'000'000'000'000; }
};

struct Service {
  Service() : grpc({.max_receive_message_bytes = 4096}) {
    grpc.register_unary("/E/U", [](grpc::UnaryCallRef call) { call->finish(std::string(call->request())); });
    grpc.register_unary("/E/H", [this](grpc::UnaryCallRef call) { hanging.push_back(std::move(call)); });
    grpc.register_stream("/E/B", grpc::MethodKind::bidi_stream,
                         [](grpc::StreamCallRef call) { return std::make_unique<grpc::EchoSession>(std::move(call)); });
    grpc.register_stream("/E/S", grpc::MethodKind::server_stream,
                         [](grpc::StreamCallRef call) { return std::make_unique<grpc::EchoSession>(std::move(call)); });
  }
  grpc::GrpcServer grpc;
  grpc::EchoHttp http;
  std::vector<grpc::UnaryCallRef> hanging;
};

void feed(net::IoThread& thread, Service& service, uint8_t choice, std::string_view bytes) {
  net::TrafficCounters counters;
  auto connection = std::make_shared<net::Connection>(
      net::Connection::Parts{.thread = thread, .counters = counters, .on_gone = nullptr},
      boost::asio::ip::tcp::socket(thread.context()));
  http::HttpOptions options{.max_header_bytes = 4096, .max_body_bytes = 4096};
  std::unique_ptr<net::Protocol> protocol;
  if (choice & 1) {
    protocol = std::make_unique<http::Http1Session>(*connection, service.http, options);
  } else {
    protocol =
        std::make_unique<grpc::Http2Session>(grpc::Http2Session::Parts{.connection = *connection,
                                                                       .grpc = &service.grpc,
                                                                       .http = choice & 2 ? &service.http : nullptr,
                                                                       .http_options = options});
    protocol->on_input("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
  }
  size_t step = (choice >> 2) + 1;
  if (choice >> 2 == 63) step = SIZE_MAX;
  std::string out;
  while (!bytes.empty() && !protocol->finished() && protocol->wants_input()) {
    std::string_view piece = bytes.substr(0, step);
    bytes.remove_prefix(piece.size());
    protocol->on_input(piece);
    out.clear();
    protocol->produce(out, 65536);
  }
  for (auto& call : service.hanging) call->finish("late");
  service.hanging.clear();
  service.http.release_hanging();
  out.clear();
  protocol->produce(out, 65536);
  protocol->on_closed();
  CHECK(counters.calls_open == 0 && counters.request_bytes_held == 0 && counters.response_bytes_held == 0);
  protocol.reset();
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size == 0) return 0;
  StoppedClock clock;
  net::IoThread thread(clock, "fuzz");
  Service service;
  thread.post([&] {
    feed(thread, service, data[0], std::string_view(reinterpret_cast<const char*>(data) + 1, size - 1));
    thread.stop();
  });
  thread.run();
  return 0;
}
