// Reads and writes websocket frames on the server's side (RFC 6455). No I/O. Supports what gorilla/websocket serves by
// default: no extensions and no subprotocol. Two helpers check the handshake's headers and compute
// Sec-WebSocket-Accept.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace holdfast::http {

enum class WsOpcode : uint8_t { continuation = 0, text = 1, binary = 2, close = 8, ping = 9, pong = 10 };

// Close codes (RFC 6455 7.4.1).
inline constexpr uint16_t kWsNormalClosure = 1000;
inline constexpr uint16_t kWsProtocolError = 1002;
inline constexpr uint16_t kWsMessageTooBig = 1009;

// Parses a client's frames from a byte stream.
class WsReader {
 public:
  explicit WsReader(size_t max_message_bytes) : max_message_bytes_(max_message_bytes) {}

  enum class Event : uint8_t { need_more, message, ping, pong, close, failed };
  // Consumes bytes from the front of `bytes`. Returns whole messages, even if they were fragmented.
  Event consume(std::string_view& bytes);

  // The payload of the last message, ping, pong or close. Valid until the next consume().
  const std::string& payload() const { return payload_; }
  // After `failed`: the code to close the connection with.
  uint16_t failure() const { return failure_; }
  size_t buffered_bytes() const { return message_.size() + frame_.size(); }

 private:
  static constexpr size_t kControlBytesMax = 125;

  Event fail(uint16_t code) {
    failure_ = code;
    return Event::failed;
  }
  Event read_head();
  Event end_of_frame();

  const size_t max_message_bytes_;
  std::string head_;  // of the current frame, until it is complete
  bool in_frame_ = false;
  bool final_ = false;
  WsOpcode opcode_ = WsOpcode::text;
  uint64_t left_ = 0;  // remaining bytes of the frame's payload
  char mask_[4] = {};
  size_t mask_at_ = 0;
  std::string frame_;    // a control frame's payload
  std::string message_;  // payload of the message's frames so far
  bool in_message_ = false;
  std::string payload_;
  uint16_t failure_ = 0;
};

// Appends a complete frame of a server, unmasked. WsFinal::no: its message continues in the next data frame.
enum class WsFinal : uint8_t { no, yes };
void append_ws_frame(std::string& out, WsOpcode opcode, std::string_view payload, WsFinal final = WsFinal::yes);
void append_ws_close(std::string& out, uint16_t code);

// Returns the value for Sec-WebSocket-Accept, or nothing if `key` isn't the base64 of sixteen bytes.
std::optional<std::string> ws_accept(std::string_view key);

// True if a comma-separated field contains `token`, compared without case.
bool has_token(std::string_view field, std::string_view token);

}  // namespace holdfast::http
