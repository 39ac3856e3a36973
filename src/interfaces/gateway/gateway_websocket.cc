// Serves the gateway's streams over websockets (GW-10; grpc-websocket-proxy). Each message of the client is part of the
// request's body, followed by a line break. Each line of the response becomes a message.
#include <utility>

#include "base/errors.h"
#include "fmt/format.h"
#include "gateway/gateway_calls.h"
#include "gateway/gateway_metadata.h"
#include "http/websocket.h"

namespace holdfast::gateway {

namespace {

// Rejects an invalid handshake like gorilla/websocket's upgrader.
void refuse(http::HttpExchange& exchange, http::HttpFields common, int status, std::string_view text) {
  http::HttpFields fields = {{"Content-Type", "text/plain; charset=utf-8"},
                             {"Sec-Websocket-Version", "13"},
                             {"X-Content-Type-Options", "nosniff"}};
  fields.insert(fields.end(), common.begin(), common.end());
  exchange.respond(status, std::move(fields), fmt::format("{}\n", text));
}

// The request that the proxy derives from the handshake. It only keeps the headers that name the origin.
http::HttpRequest proxied(const http::HttpRequest& request) {
  http::HttpRequest out;
  out.method = "POST";
  out.target = request.target;
  for (const char* name : {"origin", "referer"})
    if (const auto value = request.field(name)) out.fields.emplace_back(name, *value);
  return out;
}

// One connection, shared by the exchange's tunnel and the stream's output.
struct Socket {
  http::HttpExchangeRef exchange;
  bool closed = false;
  size_t frame_bytes = 0;   // kept of an incomplete message
  size_t stream_bytes = 0;  // kept by the stream

  void report_held() { exchange->report_held(frame_bytes + stream_bytes); }

  void send(http::WsOpcode opcode, std::string_view payload, http::WsFinal final = http::WsFinal::yes) {
    if (closed) return;
    std::string frame;
    http::append_ws_frame(frame, opcode, payload, final);
    exchange->write(std::move(frame));
  }
  void close(uint16_t code) {
    if (std::exchange(closed, true)) return;
    std::string frame;
    http::append_ws_close(frame, code);
    exchange->write(std::move(frame));
    exchange->end();
  }
};

class WebSocketOut : public GatewayOut {
 public:
  explicit WebSocketOut(std::shared_ptr<Socket> socket) : socket_(std::move(socket)) {}
  void start(http::HttpFields) override {}
  void write_part(std::string json) override {
    socket_->send(std::exchange(opcode_, http::WsOpcode::continuation), json, http::WsFinal::no);
  }
  void write(std::string json) override { socket_->send(std::exchange(opcode_, http::WsOpcode::text), json); }
  void fail(const absl::Status& status) override {
    write(status_json(status, false));
    end();
  }
  void end_with(const absl::Status& status) override {
    write(fmt::format("{{\"error\":{}}}", status_json(status, true)));
    end();
  }
  void end() override { socket_->close(http::kWsNormalClosure); }
  size_t outbox_bytes() const override { return socket_->exchange->outbox_bytes(); }
  void on_drained(Task task) override { socket_->exchange->on_drained(std::move(task)); }
  void on_gone(Task gone) override { gone_ = std::move(gone); }
  const http::HttpExchange& exchange() const override { return *socket_->exchange; }
  void report_held(size_t bytes) override {
    socket_->stream_bytes = bytes;
    socket_->report_held();
  }
  void pause_input() override { socket_->exchange->pause_body(); }
  void resume_input() override { socket_->exchange->resume_body(); }

  // The client has closed the websocket or disconnected.
  void client_left() {
    if (Task gone = std::exchange(gone_, {})) gone();
  }

 private:
  const std::shared_ptr<Socket> socket_;
  http::WsOpcode opcode_ = http::WsOpcode::text;  // of the next data frame
  Task gone_;
};

class Tunnel : public http::HttpBodySink {
 public:
  Tunnel(std::shared_ptr<Socket> socket, size_t max_message_bytes)
      : socket_(std::move(socket)), reader_(max_message_bytes) {}

  // Must be called before the first on_piece().
  void connect(std::shared_ptr<GatewayStream> stream, WebSocketOut* out) {
    stream_ = std::move(stream);
    out_ = out;
  }

  void on_piece(std::string_view bytes) override {
    while (!socket_->closed) {
      switch (reader_.consume(bytes)) {
        case http::WsReader::Event::need_more:
          socket_->frame_bytes = reader_.buffered_bytes();
          return socket_->report_held();
        case http::WsReader::Event::message:
          stream_->feed(reader_.payload());
          stream_->feed("\n");
          break;
        case http::WsReader::Event::ping:
          socket_->send(http::WsOpcode::pong, reader_.payload());
          break;
        case http::WsReader::Event::pong:
          break;
        case http::WsReader::Event::close:
          return leave(http::kWsNormalClosure);
        case http::WsReader::Event::failed:
          return leave(reader_.failure());
      }
    }
  }
  void on_end() override {}
  void on_abort() override {}

 private:
  void leave(uint16_t code) {
    // Cancel the stream first. Otherwise the closed socket would look like the stream's own end.
    out_->client_left();
    socket_->close(code);
  }

  const std::shared_ptr<Socket> socket_;
  http::WsReader reader_;
  std::shared_ptr<GatewayStream> stream_;  // keeps `out_`
  WebSocketOut* out_ = nullptr;
};

}  // namespace

void open_websocket(const GatewayTarget& target, http::HttpExchangeRef exchange, http::HttpFields common, Logger& log) {
  const http::HttpRequest& request = exchange->request();
  const auto bad = [&](std::string_view why) {
    log.warn("error upgrading websocket", {{"error", why}, {"remote", exchange->peer().address}});
    refuse(*exchange, std::move(common), 400, "Bad Request");
  };
  if (request.method != "GET") return refuse(*exchange, std::move(common), 405, "Method Not Allowed");
  if (!http::has_token(request.field("sec-websocket-version").value_or(""), "13"))
    return bad("unsupported version: 13 not found in 'Sec-Websocket-Version' header");
  const auto accept = http::ws_accept(request.field("sec-websocket-key").value_or(""));
  if (!accept) return bad("'Sec-WebSocket-Key' header must be Base64 encoded value of 16-byte in length");
  http::HttpFields fields = {{"Upgrade", "websocket"}, {"Connection", "Upgrade"}, {"Sec-WebSocket-Accept", *accept}};
  if (request.field("sec-websocket-protocol").value_or("").starts_with("Bearer"))
    fields.emplace_back("Sec-WebSocket-Protocol", "Bearer");
  auto socket = std::make_shared<Socket>(Socket{exchange});
  auto tunnel = std::make_unique<Tunnel>(socket, target.max_json_bytes);
  Tunnel& opened = *tunnel;
  if (!exchange->upgrade(std::move(fields), std::move(tunnel))) return bad("the connection can't be upgraded");
  if (target.route == nullptr) {
    socket->send(http::WsOpcode::text, status_json(make_status(absl::StatusCode::kNotFound, "Not Found"), false));
    return socket->close(http::kWsNormalClosure);
  }
  auto out = std::make_unique<WebSocketOut>(socket);
  WebSocketOut* output = out.get();
  const auto token = websocket_token(request);
  auto stream = open_stream(target, exchange->executor(), proxied(request), exchange->peer(),
                            token ? std::optional<std::string_view>(*token) : std::nullopt, std::move(out));
  exchange->on_cancel([socket, stream, output] {
    socket->closed = true;
    output->client_left();
  });
  if (!socket->closed) opened.connect(std::move(stream), output);
}

}  // namespace holdfast::gateway
