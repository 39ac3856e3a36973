#include "json/reader.h"

#include <charconv>

#include "absl/strings/ascii.h"
#include "base/text.h"
#include "fmt/format.h"

namespace holdfast::json {

namespace {

// Maximum nesting depth. The data that etcd writes has two levels.
constexpr int kDepthMax = 32;
constexpr std::string_view kReplacement = "\xEF\xBF\xBD";

}  // namespace

void append_string(std::string& out, std::string_view text) { append_json_string(out, text, Html::escaped); }

void append_strings(std::string& out, const std::vector<std::string>& texts) {
  out += '[';
  for (size_t i = 0; i < texts.size(); ++i) {
    if (i > 0) out += ',';
    append_string(out, texts[i]);
  }
  out += ']';
}

bool same_name(std::string_view a, std::string_view b) {
  if (a.size() != b.size()) return false;
  const auto lower = [](char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c + 32) : c; };
  for (size_t i = 0; i < a.size(); ++i)
    if (lower(a[i]) != lower(b[i])) return false;
  return true;
}

// --- reading ---

void JsonReader::skip_space() {
  const size_t at = rest_.find_first_not_of(" \t\r\n");
  rest_.remove_prefix(at == std::string_view::npos ? rest_.size() : at);
}

bool JsonReader::take(char c) {
  skip_space();
  if (!ok_ || rest_.empty() || rest_.front() != c) return false;
  rest_.remove_prefix(1);
  return true;
}

bool JsonReader::take_word(std::string_view word) {
  skip_space();
  if (!ok_ || !rest_.starts_with(word)) return false;
  rest_.remove_prefix(word.size());
  return true;
}

bool JsonReader::at_end() {
  skip_space();
  return ok_ && rest_.empty();
}

bool JsonReader::object(absl::FunctionRef<bool(std::string_view, JsonReader&)> member) {
  if (take_null()) return true;
  if (!take('{') || ++depth_ > kDepthMax) return fail();
  if (!take('}')) {
    std::string name;
    do {
      skip_space();
      name.clear();
      if (!quoted(name) || !take(':') || !member(name, *this)) return fail();
    } while (take(','));
    if (!take('}')) return fail();
  }
  --depth_;
  return ok_;
}

bool JsonReader::list(absl::FunctionRef<bool()> element) {
  if (!take('[') || ++depth_ > kDepthMax) return fail();
  if (!take(']')) {
    do {
      if (!element()) return fail();
    } while (take(','));
    if (!take(']')) return fail();
  }
  --depth_;
  return ok_;
}

bool JsonReader::array(absl::FunctionRef<bool(JsonReader&)> element) {
  if (take_null()) return true;
  return list([&] { return element(*this); });
}

bool JsonReader::strings(std::vector<std::string>& to) {
  to.clear();
  if (take_null()) return true;
  return list([&] { return string(to.emplace_back()); });
}

bool JsonReader::string(std::string& to) {
  if (take_null()) return true;
  std::string text;
  skip_space();
  if (!quoted(text)) return fail();
  to = std::move(text);
  return true;
}

bool JsonReader::boolean(bool& to) {
  if (take_null()) return true;
  if (take_word("true")) {
    to = true;
    return true;
  }
  if (!take_word("false")) return fail();
  to = false;
  return true;
}

template <class Number>
bool JsonReader::parse_number(Number& to) {
  if (take_null()) return true;
  const std::string_view before = rest_;
  if (!skip_number()) return fail();
  const std::string_view digits = before.substr(0, before.size() - rest_.size());
  Number number = 0;
  const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), number);
  if (error != std::errc() || end != digits.data() + digits.size()) return fail();
  to = number;
  return true;
}

bool JsonReader::number(int64_t& to) { return parse_number(to); }
bool JsonReader::unsigned_number(uint64_t& to) { return parse_number(to); }
bool JsonReader::real(double& to) { return parse_number(to); }

// -? (0 | [1-9][0-9]*) (. [0-9]+)? ([eE] [+-]? [0-9]+)?
bool JsonReader::skip_number() {
  const auto digits = [&] {
    size_t count = 0;
    while (count < rest_.size() && absl::ascii_isdigit(rest_[count])) ++count;
    rest_.remove_prefix(count);
    return count > 0;
  };
  const auto next_is = [&](std::string_view any) {
    if (rest_.empty() || any.find(rest_.front()) == std::string_view::npos) return false;
    rest_.remove_prefix(1);
    return true;
  };
  next_is("-");
  if (!next_is("0") && !digits()) return fail();
  if (next_is(".") && !digits()) return fail();
  if (next_is("eE")) {
    next_is("+-");
    if (!digits()) return fail();
  }
  return ok_;
}

bool JsonReader::skip() {
  skip_space();
  if (!ok_ || rest_.empty()) return fail();
  switch (rest_.front()) {
    case '{':
      return object([](std::string_view, JsonReader& value) { return value.skip(); });
    case '[':
      return list([this] { return skip(); });
    case '"': {
      std::string ignored;
      return quoted(ignored) || fail();
    }
    case 't':
      return take_word("true") || fail();
    case 'f':
      return take_word("false") || fail();
    case 'n':
      return take_null() || fail();
    default:
      return skip_number();
  }
}

bool JsonReader::raw(std::string& to) {
  skip_space();
  const std::string_view before = rest_;
  if (!skip()) return false;
  to = before.substr(0, before.size() - rest_.size());
  return true;
}

bool JsonReader::quoted(std::string& to) {
  if (!ok_ || rest_.empty() || rest_.front() != '"') return false;
  rest_.remove_prefix(1);
  while (!rest_.empty()) {
    const char c = rest_.front();
    if (c == '"') {
      rest_.remove_prefix(1);
      return true;
    }
    if (static_cast<unsigned char>(c) < 0x20) return false;
    if (c == '\\') {
      rest_.remove_prefix(1);
      if (!escape(to)) return false;
      continue;
    }
    const size_t length = utf8_length(rest_);
    to += length == 0 ? kReplacement : rest_.substr(0, length);
    rest_.remove_prefix(std::max<size_t>(length, 1));
  }
  return false;
}

bool JsonReader::hex4(uint32_t& to) {
  if (rest_.size() < 4) return false;
  to = 0;
  for (int i = 0; i < 4; ++i) {
    const char c = rest_[i];
    if (absl::ascii_isdigit(c))
      to = to << 4 | static_cast<uint32_t>(c - '0');
    else if (c >= 'a' && c <= 'f')
      to = to << 4 | static_cast<uint32_t>(c - 'a' + 10);
    else if (c >= 'A' && c <= 'F')
      to = to << 4 | static_cast<uint32_t>(c - 'A' + 10);
    else
      return false;
  }
  rest_.remove_prefix(4);
  return true;
}

// Reads the part of an escape sequence after the backslash.
bool JsonReader::escape(std::string& to) {
  if (rest_.empty()) return false;
  const char c = rest_.front();
  rest_.remove_prefix(1);
  constexpr std::string_view kNames = "\"\\/bfnrt";
  constexpr std::string_view kMeanings = "\"\\/\b\f\n\r\t";
  if (const size_t at = kNames.find(c); at != std::string_view::npos) {
    to += kMeanings[at];
    return true;
  }
  uint32_t code = 0;
  if (c != 'u' || !hex4(code)) return false;
  if (code >= 0xD800 && code <= 0xDFFF) {
    // A surrogate without its other half becomes U+FFFD.
    const std::string_view before = rest_;
    uint32_t low = 0;
    if (code <= 0xDBFF && rest_.starts_with("\\u")) {
      rest_.remove_prefix(2);
      if (!hex4(low)) return false;
    }
    if (low >= 0xDC00 && low <= 0xDFFF) {
      code = 0x10000 + ((code - 0xD800) << 10) + (low - 0xDC00);
    } else {
      rest_ = before;
      code = 0xFFFD;
    }
  }
  append_utf8(to, code);
  return true;
}

}  // namespace holdfast::json
