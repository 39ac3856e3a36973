#include "json/reader.h"

#include <charconv>

#include "absl/strings/match.h"
#include "base/text.h"
#include "json/scanner.h"

namespace holdfast::json {

namespace {

// Maximum nesting depth of what is read, because callers recurse. The data that etcd writes has two levels.
constexpr int kDepthMax = 32;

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
  return absl::EqualsIgnoreCase({a.data(), a.size()}, {b.data(), b.size()});
}

// --- reading ---

JsonReader::JsonReader(std::string_view input) {
  const size_t length = Scanner::measure(input);
  cursor_ = Cursor(input.substr(0, length));
  after_ = input.substr(length);
  ok_ = length != 0;
}

bool JsonReader::at_end() { return ok_ && cursor_.peek() == 0 && after_.find_first_not_of(" \t\r\n") == after_.npos; }

bool JsonReader::take_null() { return ok_ && cursor_.peek() == 'n' && skip(); }

bool JsonReader::sequence(char begin, char end, absl::FunctionRef<bool()> read_one) {
  if (take_null()) return true;
  if (!ok_ || !cursor_.take(begin)) return fail();
  ++depth_;
  if (depth_ > kDepthMax) return fail();
  if (!cursor_.take(end)) {
    do {
      if (!read_one()) return fail();
    } while (cursor_.take(','));
    if (!cursor_.take(end)) return fail();
  }
  --depth_;
  return ok_;
}

bool JsonReader::object(absl::FunctionRef<bool(std::string_view, JsonReader&)> member) {
  return sequence('{', '}', [&] {
    std::string name;
    return string(name) && cursor_.take(':') && member(name, *this);
  });
}

bool JsonReader::array(absl::FunctionRef<bool(JsonReader&)> element) {
  return sequence('[', ']', [&] { return element(*this); });
}

bool JsonReader::strings(std::vector<std::string>& to) {
  to.clear();
  return sequence('[', ']', [&] { return string(to.emplace_back()); });
}

bool JsonReader::string(std::string& to) {
  if (take_null()) return true;
  if (!ok_ || cursor_.peek() != '"') return fail();
  to = unquote(cursor_.take_token(), BadUnicode::replaced).value_or("");
  return true;
}

bool JsonReader::boolean(bool& to) {
  if (take_null()) return true;
  const std::string_view token = cursor_.take_token();
  if (!ok_ || (token != "true" && token != "false")) return fail();
  to = token == "true";
  return true;
}

template <class Number>
bool JsonReader::parse_number(Number& to) {
  if (take_null()) return true;
  const std::string_view token = cursor_.take_token();
  Number number = 0;
  const auto [end, error] = std::from_chars(token.data(), token.data() + token.size(), number);
  if (!ok_ || error != std::errc() || end != token.data() + token.size()) return fail();
  to = number;
  return true;
}

bool JsonReader::number(int64_t& to) { return parse_number(to); }
bool JsonReader::unsigned_number(uint64_t& to) { return parse_number(to); }
bool JsonReader::real(double& to) { return parse_number(to); }

bool JsonReader::skip() { return (ok_ && !cursor_.take_value().empty()) || fail(); }

bool JsonReader::raw(std::string& to) {
  if (!ok_ || cursor_.peek() == 0) return fail();
  to = cursor_.take_value();
  return true;
}

}  // namespace holdfast::json
