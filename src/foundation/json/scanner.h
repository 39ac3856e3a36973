// Scanner checks the syntax of JSON, and splits a byte stream into values.
// Grammar and error texts are those of Go's encoding/json (json.Decoder),
// because the texts reach clients (GW-08). No I/O. The caller must limit how much it feeds.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

namespace holdfast::json {

// Returns the length of a prefix of `text` that a JSON string contains literally: printable ASCII without quotes and
// backslashes. It looks at eight bytes at a time, so up to seven more may follow.
size_t plain_prefix(std::string_view text);

class Scanner {
 public:
  enum class Event : uint8_t {
    need_more,  // all bytes are consumed, and the value is incomplete
    value,      // value() is complete; the bytes after it are left
    failed      // error() has the reason; all later calls fail, too
  };
  // Returns the length of the value at the front of `text`, with the white space before it, or 0 if it isn't valid.
  static size_t measure(std::string_view text);

  // Consumes bytes from the front of `bytes`.
  Event consume(std::string_view& bytes);
  // Marks the end of the stream. Completes a number; any other incomplete value fails with "unexpected EOF". Returns
  // need_more if there was only white space.
  Event finish();

  // The last complete value, without surrounding white space. Valid until the next consume().
  const std::string& value() const { return value_; }
  const std::string& error() const { return error_; }
  // Bytes buffered for an incomplete value.
  size_t buffered_bytes() const { return complete_ ? 0 : value_.size(); }

 private:
  enum class State : uint8_t {
    begin_value,
    begin_value_or_empty,
    begin_key_or_empty,
    begin_key,
    end_value,
    in_string,
    in_string_escape,
    in_string_u,
    after_minus,
    after_zero,
    in_integer,
    after_dot,
    in_fraction,
    after_e,
    after_e_sign,
    in_exponent,
    in_literal
  };
  enum class Inside : uint8_t { object_key, object_value, array_value };

  // Consumes one byte. Returns false if the byte isn't part of the value, which has ended before it or is invalid.
  bool step(char c);
  bool begin_value(char c);
  bool begin_literal(std::string_view literal);
  bool end_value(char c);
  bool end_of_scalar(char c);
  bool push(Inside inside);
  bool close();
  bool fail(char c, std::string_view context);

  State state_ = State::begin_value;
  std::vector<Inside> stack_;
  std::string_view literal_;  // the true, false or null that is being read
  size_t matched_ = 0;        // characters of the literal, or hexadecimal digits
  bool done_ = false;         // the value ends with the last byte
  bool complete_ = false;
  std::string value_;
  std::string error_;
};

}  // namespace holdfast::json
