#include "config/go_values.h"

#include <algorithm>
#include <limits>
#include <map>
#include <optional>

#include "base/check.h"
#include "base/errors.h"
#include "base/quantities.h"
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

std::optional<absl::StatusOr<int64_t>> parse_in_unit(std::string_view text, std::string_view unit) {
  constexpr int64_t kMegabyte = 1 << 20;
  if (unit == "bytes" || unit == "MB") {
    const absl::StatusOr<int64_t> bytes = parse_size(text);
    return unit == "MB" && bytes.ok() && *bytes > 0 ? (*bytes - 1) / kMegabyte + 1 : bytes;
  }
  if (unit != "ms" && unit != "s" && unit != "seconds") return std::nullopt;
  const env::Duration step = std::chrono::milliseconds(unit == "ms" ? 1 : 1000);
  const absl::StatusOr<env::Duration> duration = parse_duration(text);
  if (!duration.ok()) return duration.status();
  if (*duration < env::Duration::zero() || *duration % step != env::Duration::zero())
    return invalid_argument(fmt::format("it must be a positive multiple of {}", go_duration(step)));
  return *duration / step;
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

// A plain number keeps the meaning that it has in Go.
template <class Int>
absl::Status set_number(Int& to, const absl::StatusOr<Int>& plain, std::string_view text, std::string_view unit) {
  const auto with_unit = absl::IsInvalidArgument(plain.status()) ? parse_in_unit(text, unit) : std::nullopt;
  return with_unit ? assign(to, *with_unit) : assign(to, plain);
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
      Overloaded{
          [&](bool& (*get)(ServerConfig&)) { return assign(get(config), parse_go_bool(text)); },
          [&](uint32_t& (*get)(ServerConfig&)) { return set_uint32(get(config), text); },
          [&](uint64_t& (*get)(ServerConfig&)) {
            return set_number(get(config), parse_go_uint(text, 64), text, flag.unit);
          },
          [&](int64_t& (*get)(ServerConfig&)) { return set_number(get(config), parse_go_int(text), text, flag.unit); },
          [&](std::string& (*get)(ServerConfig&)) {
            get(config) = text;
            return absl::OkStatus();
          },
          [&](env::Duration& (*get)(ServerConfig&)) { return assign(get(config), parse_duration(text)); },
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
          [&](const Choice& choice) { return set_choice(choice, ascii_lower(text), config); }},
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

std::string environment_name(std::string_view flag_name) {
  std::string name = "ETCD_";
  for (char c : flag_name) name.push_back(c == '-' ? '_' : c >= 'a' && c <= 'z' ? static_cast<char>(c - 32) : c);
  return name;
}

}  // namespace holdfast::config
