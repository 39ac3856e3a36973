#include "json/cursor.h"

#include <algorithm>
#include <charconv>

#include "base/text.h"
#include "json/scanner.h"

namespace holdfast::json {
namespace {

constexpr std::string_view kMarks = "{}[]:,";
constexpr uint32_t kHighSurrogates = 0xd800, kLowSurrogates = 0xdc00, kAfterSurrogates = 0xe000;

// Returns the UTF-16 code unit of an escape \uXXXX at the front of `text`, or 0 if there is none.
uint32_t code_unit(std::string_view text) {
  uint32_t unit = 0;
  if (text.starts_with("\\u")) std::from_chars(text.data() + 2, text.data() + 6, unit, 16);
  return unit;
}

// Moves the character at the front of `text` to `out`. Returns false, and only skips it, if it isn't valid Unicode.
bool move_character(std::string_view& text, std::string& out) {
  if (text.front() != '\\') {
    const size_t size = utf8_length(text);
    out.append(text.substr(0, size));
    text.remove_prefix(std::max<size_t>(size, 1));
    return size != 0;
  }
  if (text[1] != 'u') {
    constexpr std::string_view kCodes = "bfnrt", kMeanings = "\b\f\n\r\t";
    const size_t code = kCodes.find(text[1]);
    out += code == std::string_view::npos ? text[1] : kMeanings[code];
    text.remove_prefix(2);
    return true;
  }
  uint32_t character = code_unit(text);
  text.remove_prefix(6);
  if (character >= kHighSurrogates && character < kAfterSurrogates) {
    const uint32_t low = code_unit(text);
    if (character >= kLowSurrogates || low < kLowSurrogates || low >= kAfterSurrogates) return false;
    character = 0x10000 + ((character - kHighSurrogates) << 10 | (low - kLowSurrogates));
    text.remove_prefix(6);
  }
  append_utf8(out, character);
  return true;
}

}  // namespace

char Cursor::peek() {
  at_ = std::min(json_.find_first_not_of(" \t\r\n", at_), json_.size());
  return at_ < json_.size() ? json_[at_] : '\0';
}

bool Cursor::take(char mark) {
  if (peek() != mark) return false;
  ++at_;
  return true;
}

std::string_view Cursor::take_token() {
  const char first = peek();
  const size_t from = at_;
  if (first == '"') {
    for (at_ += 1 + plain_prefix(json_.substr(at_ + 1)); json_[at_] != '"'; ++at_)
      if (json_[at_] == '\\') ++at_;
    ++at_;
  } else if (kMarks.contains(first)) {
    ++at_;
  } else {
    at_ = std::min(json_.find_first_of(" \t\r\n,]}", at_), json_.size());
  }
  return json_.substr(from, at_ - from);
}

// Not recursive, because a value may be nested as deeply as the scanner allows.
std::string_view Cursor::take_value() {
  const size_t from = offset();
  size_t depth = 0;
  do {
    const std::string_view token = take_token();
    if (token == "{" || token == "[") ++depth;
    if (token == "}" || token == "]") --depth;
  } while (depth != 0 && at_ < json_.size());
  return json_.substr(from, at_ - from);
}

std::optional<std::string> unquote(std::string_view token, BadUnicode bad) {
  std::string out;
  out.reserve(token.size());
  for (std::string_view text = token.substr(1, token.size() - 2); !text.empty();) {
    const size_t plain = plain_prefix(text);
    out.append(text.substr(0, plain));
    text.remove_prefix(plain);
    if (text.empty() || move_character(text, out)) continue;
    if (bad == BadUnicode::refused) return std::nullopt;
    append_utf8(out, 0xfffd);
  }
  return out;
}

}  // namespace holdfast::json
