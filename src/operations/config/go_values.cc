#include "config/go_values.h"

#include <algorithm>
#include <limits>
#include <map>
#include <optional>

#include "absl/strings/ascii.h"
#include "base/check.h"
#include "base/text.h"
#include "config/flag_table.h"
#include "fmt/format.h"

namespace holdfast::config {

namespace {

absl::Status parse_error() { return absl::InvalidArgumentError("parse error"); }
absl::Status range_error() { return absl::OutOfRangeError("value out of range"); }

// Removes the base prefix of `text` and returns the base. A leading 0 alone means octal.
int take_base(std::string_view& text) {
  if (text.size() < 2 || text[0] != '0') return 10;
  switch (text[1] | 0x20) {
    case 'x':
      text.remove_prefix(2);
      return 16;
    case 'o':
      text.remove_prefix(2);
      return 8;
    case 'b':
      text.remove_prefix(2);
      return 2;
    default:
      text.remove_prefix(1);
      return 8;
  }
}

int digit_value(char c) {
  if (c >= '0' && c <= '9') return c - '0';
  const char lower = static_cast<char>(c | 0x20);
  return lower >= 'a' && lower <= 'f' ? lower - 'a' + 10 : 99;
}

struct DurationUnit {
  std::string_view name;
  uint64_t nanoseconds;
};
constexpr DurationUnit kDurationUnits[] = {
    {"ns", 1},         {"us", 1'000},        {"\xC2\xB5s", 1'000},  {"\xCE\xBCs", 1'000},
    {"ms", 1'000'000}, {"s", 1'000'000'000}, {"m", 60'000'000'000}, {"h", 3'600'000'000'000}};

std::optional<uint64_t> unit_nanoseconds(std::string_view name) {
  for (const DurationUnit& unit : kDurationUnits)
    if (unit.name == name) return unit.nanoseconds;
  return std::nullopt;
}

absl::Status bad_duration(std::string_view what, std::string_view text) {
  return absl::InvalidArgumentError(fmt::format("time: {} {}", what, go_quote(text)));
}

// Parses and removes one part such as "12.5h" at the front of `rest`. Returns nanoseconds.
absl::StatusOr<unsigned __int128> take_duration_part(std::string_view& rest, std::string_view all) {
  constexpr unsigned __int128 kLimit = static_cast<unsigned __int128>(1) << 63;
  unsigned __int128 whole = 0;
  size_t i = 0;
  for (; i < rest.size() && absl::ascii_isdigit(rest[i]); ++i) {
    whole = whole * 10 + static_cast<unsigned>(rest[i] - '0');
    if (whole > kLimit) return bad_duration("invalid duration", all);
  }
  bool any_digit = i > 0;
  unsigned __int128 fraction = 0;
  unsigned __int128 scale = 1;
  if (i < rest.size() && rest[i] == '.') {
    const size_t begin = ++i;
    for (; i < rest.size() && absl::ascii_isdigit(rest[i]); ++i) {
      if (i - begin >= 18) continue;  // below a nanosecond for every unit
      fraction = fraction * 10 + static_cast<unsigned>(rest[i] - '0');
      scale *= 10;
    }
    any_digit = any_digit || i > begin;
  }
  if (!any_digit) return bad_duration("invalid duration", all);
  rest.remove_prefix(i);
  size_t length = 0;
  while (length < rest.size() && rest[length] != '.' && !absl::ascii_isdigit(rest[length])) ++length;
  if (length == 0) return bad_duration("missing unit in duration", all);
  const auto unit = unit_nanoseconds(rest.substr(0, length));
  if (!unit)
    return absl::InvalidArgumentError(
        fmt::format("time: unknown unit {} in duration {}", go_quote(rest.substr(0, length)), go_quote(all)));
  rest.remove_prefix(length);
  const unsigned __int128 value = whole * *unit + fraction * *unit / scale;
  if (value > kLimit) return bad_duration("invalid duration", all);
  return value;
}

}  // namespace

absl::StatusOr<bool> parse_go_bool(std::string_view text) {
  for (std::string_view word : {"1", "t", "T", "TRUE", "true", "True"})
    if (text == word) return true;
  for (std::string_view word : {"0", "f", "F", "FALSE", "false", "False"})
    if (text == word) return false;
  return parse_error();
}

absl::StatusOr<uint64_t> parse_go_uint(std::string_view text, int bits) {
  if (text.empty()) return parse_error();
  const std::string_view all = text;
  const int base = take_base(text);
  const uint64_t limit = bits == 64 ? std::numeric_limits<uint64_t>::max() : (uint64_t{1} << bits) - 1;
  bool after_digit = base != 10 || all == "0";  // '_' may follow a base prefix
  bool overflow = false;
  uint64_t value = 0;
  if (text.empty()) return parse_error();
  for (char c : text) {
    if (c == '_') {
      if (!after_digit) return parse_error();
      after_digit = false;
      continue;
    }
    const int digit = digit_value(c);
    if (digit >= base) return parse_error();
    after_digit = true;
    overflow = overflow || value > (limit - static_cast<uint64_t>(digit)) / base;
    value = value * base + digit;
  }
  if (!after_digit) return parse_error();
  if (overflow) return range_error();
  return value;
}

absl::StatusOr<int64_t> parse_go_int(std::string_view text) {
  const bool negative = !text.empty() && text[0] == '-';
  if (!text.empty() && (text[0] == '-' || text[0] == '+')) text.remove_prefix(1);
  const auto magnitude = parse_go_uint(text, 64);
  if (!magnitude.ok()) return magnitude.status();
  const uint64_t limit = uint64_t{1} << 63;
  if (*magnitude > limit || (!negative && *magnitude == limit)) return range_error();
  return negative ? static_cast<int64_t>(-*magnitude) : static_cast<int64_t>(*magnitude);
}

absl::StatusOr<env::Duration> parse_go_duration(std::string_view text) {
  std::string_view rest = text;
  const bool negative = !rest.empty() && rest[0] == '-';
  if (!rest.empty() && (rest[0] == '-' || rest[0] == '+')) rest.remove_prefix(1);
  if (rest == "0") return env::Duration(0);
  if (rest.empty()) return bad_duration("invalid duration", text);
  constexpr unsigned __int128 kLimit = static_cast<unsigned __int128>(1) << 63;
  unsigned __int128 total = 0;
  while (!rest.empty()) {
    const auto part = take_duration_part(rest, text);
    if (!part.ok()) return part.status();
    total += *part;
    if (total > kLimit) return bad_duration("invalid duration", text);
  }
  if (total == kLimit && !negative) return bad_duration("invalid duration", text);
  const uint64_t magnitude = static_cast<uint64_t>(total);
  return env::Duration(static_cast<int64_t>(negative ? -magnitude : magnitude));
}

// Parses and prints the values of each kind of flag.

namespace {

std::vector<std::string> split(std::string_view text, char separator) {
  std::vector<std::string> parts;
  while (true) {
    const size_t at = text.find(separator);
    parts.emplace_back(text.substr(0, at));
    if (at == std::string_view::npos) return parts;
    text.remove_prefix(at + 1);
  }
}

void sort_and_deduplicate(std::vector<std::string>& texts) {
  std::sort(texts.begin(), texts.end());
  texts.erase(std::unique(texts.begin(), texts.end()), texts.end());
}

template <class To, class From>
absl::Status assign(To& to, absl::StatusOr<From> from) {
  if (!from.ok()) return from.status();
  to = static_cast<To>(*std::move(from));
  return absl::OkStatus();
}

// etcd's uint32 flag returns the error of Go's strconv unchanged.
absl::Status set_uint32(uint32_t& to, std::string_view text) {
  const auto value = parse_go_uint(text, 32);
  if (!value.ok())
    return absl::InvalidArgumentError(
        fmt::format("strconv.ParseUint: parsing {}: {}", go_quote(text),
                    absl::IsOutOfRange(value.status()) ? "value out of range" : "invalid syntax"));
  to = static_cast<uint32_t>(*value);
  return absl::OkStatus();
}

absl::Status set_duration(env::Duration& to, std::string_view text) {
  const auto value = parse_go_duration(text);
  if (!value.ok()) return absl::InvalidArgumentError("parse error");
  to = *value;
  return absl::OkStatus();
}

// An empty text keeps the default, as in etcd.
absl::Status set_urls(std::vector<Url>& to, std::string_view text) {
  if (text.empty()) return absl::OkStatus();
  return assign(to, parse_urls(text));
}

absl::Status set_origins(std::vector<std::string>& to, std::string_view text) {
  if (text == "*") {
    to = {"*"};
    return absl::OkStatus();
  }
  auto urls = parse_urls(text);
  if (!urls.ok()) return urls.status();
  to = url_texts(*urls);
  return absl::OkStatus();
}

absl::Status set_choice(const Choice& choice, std::string_view text, ServerConfig& config) {
  const auto words = split(choice.words, '|');
  const auto is_word = [&words](std::string_view word) {
    return std::find(words.begin(), words.end(), word) != words.end();
  };
  if (choice.several) {
    for (const std::string& word : split(text, ','))
      if (!is_word(word)) return absl::InvalidArgumentError("invalid value " + go_quote(word));
  } else if (!is_word(text)) {
    return absl::InvalidArgumentError("invalid value");
  }
  choice.get(config) = text;
  return absl::OkStatus();
}

}  // namespace

const ServerFlag* find_flag(std::string_view name) {
  // The table is small and searched only at the start of the process.
  for (const ServerFlag& flag : flag_table())
    if (flag.name == name) return &flag;
  return nullptr;
}

absl::Status set_from_text(const ServerFlag& flag, std::string_view text, ServerConfig& config) {
  if (flag.name == "listen-peer-urls" && text == "none") {
    config.listen_peer_urls.clear();
    return absl::OkStatus();
  }
  return std::visit(
      Overloaded{[&](bool& (*get)(ServerConfig&)) { return assign(get(config), parse_go_bool(text)); },
                 [&](uint32_t& (*get)(ServerConfig&)) { return set_uint32(get(config), text); },
                 [&](uint64_t& (*get)(ServerConfig&)) { return assign(get(config), parse_go_uint(text, 64)); },
                 [&](int64_t& (*get)(ServerConfig&)) { return assign(get(config), parse_go_int(text)); },
                 [&](std::string& (*get)(ServerConfig&)) {
                   get(config) = text;
                   return absl::OkStatus();
                 },
                 [&](env::Duration& (*get)(ServerConfig&)) { return set_duration(get(config), text); },
                 [&](std::vector<Url>& (*get)(ServerConfig&)) { return set_urls(get(config), text); },
                 [&](FeatureGates& (*get)(ServerConfig&)) { return get(config).set(text); },
                 [&](const SortedTexts& field) {
                   auto& texts = field.get(config) = split(text, ',');
                   sort_and_deduplicate(texts);
                   return absl::OkStatus();
                 },
                 [&](const OrderedTexts& field) {
                   field.get(config) = split(text, ',');
                   return absl::OkStatus();
                 },
                 [&](const Origins& field) { return set_origins(field.get(config), text); },
                 [&](const Choice& choice) { return set_choice(choice, text, config); }},
      flag.field);
}

std::string value_text(const ServerFlag& flag, const ServerConfig& config) {
  if (flag.name == "listen-peer-urls" && config.listen_peer_urls.empty()) return "none";
  ServerConfig& c =
      const_cast<ServerConfig&>(config);  // the accessors need a non-const ServerConfig; nothing is written
  return std::visit(
      Overloaded{[&](env::Duration& (*get)(ServerConfig&)) { return go_duration(get(c)); },
                 [&](std::string& (*get)(ServerConfig&)) { return get(c); },
                 [&](std::vector<Url>& (*get)(ServerConfig&)) { return join_urls(get(c)); },
                 [&](FeatureGates& (*get)(ServerConfig&)) { return get(c).text(); },
                 [&](const SortedTexts& field) { return fmt::format("{}", fmt::join(field.get(c), ",")); },
                 [&](const OrderedTexts& field) { return fmt::format("{}", fmt::join(field.get(c), ",")); },
                 [&](const Origins& field) { return fmt::format("{}", fmt::join(field.get(c), ",")); },
                 [&](const Choice& choice) { return choice.get(c); },
                 [&](auto get) { return fmt::format("{}", get(c)); }},
      flag.field);
}

bool is_bool(const ServerFlag& flag) { return std::holds_alternative<bool& (*)(ServerConfig&)>(flag.field); }

ServerConfig default_config() {
  ServerConfig config;
  for (const ServerFlag& flag : flag_table()) {
    const bool is_list =
        std::holds_alternative<SortedTexts>(flag.field) || std::holds_alternative<OrderedTexts>(flag.field);
    if (is_list && flag.default_text.empty()) continue;  // an empty text would give a list with one empty element
    const absl::Status status = set_from_text(flag, flag.default_text, config);
    CHECK(status.ok(), "default of --{}: {}", flag.name, std::string(status.message()));
  }
  return config;
}

std::string without_password(std::string_view flag_name, std::string_view value) {
  constexpr std::string_view kHidden = "(secret)";
  if (flag_name == "discovery-password" && !value.empty()) return std::string(kHidden);
  std::string text(value);
  if (const size_t colon = text.find(':'); flag_name == "discovery-user" && colon != std::string::npos)
    return text.replace(colon + 1, std::string::npos, kHidden);
  for (size_t at = 0; (at = text.find("://", at)) != std::string::npos;) {
    at += 3;
    // A password may contain '/' and ',' unescaped. The URL is invalid then, but is logged before it is parsed.
    const size_t end = std::string_view(text).substr(at, text.find("://", at) - at).rfind('@');
    if (end != std::string_view::npos) text.replace(at, end, kHidden);
  }
  return text;
}

std::string environment_name(std::string_view flag_name) {
  std::string name = "ETCD_";
  for (char c : flag_name) name.push_back(c == '-' ? '_' : c >= 'a' && c <= 'z' ? static_cast<char>(c - 32) : c);
  return name;
}

}  // namespace holdfast::config
