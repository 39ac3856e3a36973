// Encodes and parses the header values and message frames of gRPC over HTTP/2 (grpc/doc/PROTOCOL-HTTP2.md). No I/O.
// Deviations follow grpc-go. MessageReader splits a byte stream into messages and decompresses them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "env/clock.h"

namespace holdfast::grpc {

// Parses grpc-timeout: one to eight digits and a unit (H, M, S, m, u or n). Errors have the text that grpc-go writes
// after "malformed grpc-timeout: ". Values beyond the range of Duration become its maximum.
absl::StatusOr<env::Duration> parse_grpc_timeout(std::string_view text);
// Returns the shortest text that isn't less than `timeout`. Zero and negative values give "0n".
std::string format_grpc_timeout(env::Duration timeout);

// Encodes grpc-message: '%' and bytes outside ' '..'~' become %XX; invalid UTF-8 becomes U+FFFD.
std::string percent_encode(std::string_view text);

// Accepts "application/grpc", alone or followed by '+' or ';' and any text.
bool is_grpc_content_type(std::string_view value);

// Parses grpc-status. Unknown codes become kUnknown.
absl::StatusCode grpc_code(std::string_view decimal);

// The only compression for messages, as in grpc-go.
inline constexpr std::string_view kGrpcGzip = "gzip";

// Splits a byte stream into length-prefixed messages, and decompresses them. Input may be fed in pieces of any size.
// Memory grows with the bytes that arrive, not with the announced length.
class MessageReader {
 public:
  static constexpr size_t kPrefixBytes = 5;

  // Why consume() returned.
  enum class Event : uint8_t { need_more, message, failed };

  // `encoding` is the request's grpc-encoding ("" if absent). Its characters must outlive the reader's use of them.
  void reset(size_t max_message_bytes, std::string_view encoding);

  // Consumes bytes from the front of `input`, up to the end of one message. After Event::message, message() is valid
  // until the next call. After Event::failed, error() has the reason, and the reader must not be used until reset().
  Event consume(std::string_view& input);

  std::string_view message() const { return message_; }
  // Frees the message's memory before the next call of consume(), which may never come.
  void release_message();
  // Moves the message into `replacement` and reuses the latter's memory for the next message. Only after
  // Event::message.
  void take_message(std::string& replacement);
  const absl::Status& error() const { return error_; }
  // True in the middle of a message or prefix. If the stream ends here, the error is "unexpected EOF".
  bool inside_message() const { return prefix_size_ != 0; }
  // Buffered bytes of an incomplete message.
  size_t buffered_bytes() const { return buffer_.size(); }
  // Bytes that must still arrive to complete the current message; 0 between messages and inside a prefix.
  size_t missing_bytes() const { return prefix_size_ == kPrefixBytes ? length_ - buffer_.size() : 0; }

 private:
  bool read_prefix(std::string_view& input);
  Event end_message();
  bool fail(absl::Status error);

  size_t max_message_bytes_ = 0;
  std::string_view encoding_;
  char prefix_[kPrefixBytes];
  size_t prefix_size_ = 0;
  size_t length_ = 0;
  bool compressed_ = false;
  std::string buffer_;
  std::string_view message_;
  bool message_is_buffer_ = false;
  absl::Status error_;
};

// Writes the 5-byte prefix of a message.
void write_message_prefix(char* to, size_t length);

}  // namespace holdfast::grpc
