// A Cursor walks over the tokens of a JSON value whose syntax a Scanner has checked. unquote() decodes a string token.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace holdfast::json {

// All methods skip the white space before the next token.
class Cursor {
 public:
  explicit Cursor(std::string_view valid_json) : json_(valid_json) {}

  // Returns the next token's first character, or 0 at the end.
  char peek();
  // Returns the next token's position in the text.
  size_t offset() {
    peek();
    return at_;
  }
  // Consumes the next token if it is this punctuation mark: one of {}[]:,
  bool take(char mark);
  // Consumes a punctuation mark, string, number or literal and returns its text.
  std::string_view take_token();
  // Consumes a whole value and returns its text.
  std::string_view take_value();

 private:
  std::string_view json_;
  size_t at_ = 0;
};

// What becomes of bytes that aren't UTF-8, and of half a surrogate pair: encoding/json replaces them with U+FFFD, and
// protojson refuses them.
enum class BadUnicode : uint8_t { replaced, refused };
// Removes the quotes of a string token and decodes its escapes. Returns nothing if it has invalid Unicode and `bad` is
// `refused`.
std::optional<std::string> unquote(std::string_view token, BadUnicode bad);

}  // namespace holdfast::json
