#include "base/quantities.h"

#include <algorithm>
#include <optional>
#include <span>
#include <string>

#include "absl/strings/ascii.h"
#include "absl/strings/str_replace.h"
#include "absl/time/time.h"
#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"

namespace holdfast {
namespace {

using Wide = unsigned __int128;
constexpr Wide kMagnitudeMax = Wide{1} << 63;

struct Decimal {
  Wide whole = 0, fraction = 0, scale = 1;

  Wide times(uint64_t factor) const { return whole * factor + fraction * factor / scale; }
};

// Text from a web page or a document often has no-break spaces.
std::string with_plain_spaces(std::string_view text) {
  return std::string(trim(absl::StrReplaceAll(std::string(text), {{"\u00a0", " "}, {"\u202f", " "}})));
}

// Removes a number such as "12.5" from the front. One that is too large stays above kMagnitudeMax.
std::optional<Decimal> take_decimal(std::string_view& text) {
  constexpr uint64_t kScaleMax = 1'000'000'000'000'000'000;  // finer than a byte or a nanosecond, for every unit
  Decimal number;
  bool has_digit = false, has_point = false;
  for (; !text.empty(); text.remove_prefix(1)) {
    if (text[0] == '.' && !has_point) {
      has_point = true;
      continue;
    }
    if (!absl::ascii_isdigit(text[0])) break;
    has_digit = true;
    const auto digit = static_cast<unsigned>(text[0] - '0');
    if (!has_point) {
      number.whole = std::min(number.whole * 10 + digit, kMagnitudeMax + 1);
    } else if (number.scale < kScaleMax) {
      number.fraction = number.fraction * 10 + digit;
      number.scale *= 10;
    }
  }
  return has_digit ? std::optional(number) : std::nullopt;
}

struct Unit {
  std::string_view names;  // in lower case, each between spaces
  uint64_t factor;
};

std::optional<uint64_t> factor_of(std::span<const Unit> units, std::string_view name) {
  const std::string word = fmt::format(" {} ", ascii_lower(name));
  const auto found = std::ranges::find_if(units, [&](const Unit& unit) { return unit.names.contains(word); });
  return found == units.end() || name.contains(' ') ? std::nullopt : std::optional(found->factor);
}

constexpr Unit kSizeUnits[] = {{" b byte bytes ", 1},           {" k kb ", 1'000},
                               {" m mb ", 1'000'000},           {" g gb ", 1'000'000'000},
                               {" t tb ", 1'000'000'000'000},   {" p pb ", 1'000'000'000'000'000},
                               {" ki kib ", uint64_t{1} << 10}, {" mi mib ", uint64_t{1} << 20},
                               {" gi gib ", uint64_t{1} << 30}, {" ti tib ", uint64_t{1} << 40},
                               {" pi pib ", uint64_t{1} << 50}};

constexpr Unit kDurationUnits[] = {{" ns nsec nanosecond nanoseconds ", 1},
                                   {" us \u00b5s \u03bcs usec microsecond microseconds ", 1'000},
                                   {" ms msec millisecond milliseconds ", 1'000'000},
                                   {" s sec secs second seconds ", 1'000'000'000},
                                   {" m min mins minute minutes ", 60'000'000'000},
                                   {" h hr hrs hour hours ", 3'600'000'000'000},
                                   {" d day days ", 86'400'000'000'000},
                                   {" w week weeks ", 604'800'000'000'000}};

absl::Status unknown_duration_unit(std::string_view unit, std::string_view text) {
  const std::string_view advice = unit == "M"   ? "write m for minutes, or days instead of months"
                                  : unit == "," ? "write a decimal point, and no thousands separator"
                                                : "use ns, us, ms, s, m, h, d or w";
  return invalid_argument(
      fmt::format("time: unknown unit {} in duration {}; {}", go_quote(unit), go_quote(text), advice));
}

// "{}" stands for the zone. A space matches any number of spaces, even none.
constexpr std::string_view kTimeFormats[] = {"%Y-%m-%d%ET%H:%M:%E*S {}",   "%Y-%m-%d %H:%M:%E*S {}",
                                             "%Y-%m-%d%ET%H:%M {}",        "%Y-%m-%d %H:%M {}",
                                             "%a %Y-%m-%d %H:%M:%S {}",  // systemd
                                             "%a %b %d %H:%M:%S {} %Y",  // date
                                             "%a %b %d %I:%M:%S %p {} %Y", "%a, %d %b %Y %H:%M:%S {}"};

std::optional<absl::Time> match_time(const std::string& text, std::string_view zone) {
  for (const std::string_view format : kTimeFormats)
    if (absl::Time time; absl::ParseTime(fmt::format(fmt::runtime(format), zone), text, &time, nullptr)) return time;
  return std::nullopt;
}

}  // namespace

absl::StatusOr<int64_t> parse_size(std::string_view text) {
  const auto refuse = [text](std::string_view why) {
    return invalid_argument(fmt::format("the size {} {}", go_quote(abbreviate(text, 50)), why));
  };
  const std::string plain = with_plain_spaces(text);
  std::string_view rest = plain;
  const std::optional<Decimal> number = take_decimal(rest);
  if (!number) return refuse("must be a positive number and a unit, such as 500MB or 2GiB");
  if (rest.contains(',')) return refuse("has a comma; write a decimal point, and no thousands separator");
  if (rest.empty()) return refuse("needs a unit, such as MB or GiB");
  const std::optional<uint64_t> factor = factor_of(kSizeUnits, trim(rest));
  if (!factor) return refuse("has an unknown unit; use B, kB, MB, GB, TB, KiB, MiB, GiB or TiB");
  const Wide bytes = (number->times(2 * *factor) + 1) / 2;
  if (bytes >= kMagnitudeMax) return refuse("is too large");
  return static_cast<int64_t>(bytes);
}

absl::StatusOr<std::chrono::nanoseconds> parse_duration(std::string_view text) {
  const auto refuse = [text](std::string_view what) {
    return invalid_argument(fmt::format("time: {} {}", what, go_quote(text)));
  };
  const std::string plain = with_plain_spaces(text);
  std::string_view rest = plain;
  const bool is_negative = rest.starts_with('-');
  if (is_negative || rest.starts_with('+')) rest.remove_prefix(1);
  if (rest == "0") return std::chrono::nanoseconds(0);
  if (rest.empty()) return refuse("invalid duration");
  Wide total = 0;
  while (!rest.empty()) {
    const std::optional<Decimal> number = take_decimal(rest);
    if (!number) return refuse("invalid duration");
    const std::string_view spaced = rest.substr(0, rest.find_first_of(".0123456789")), unit = trim(spaced);
    rest.remove_prefix(spaced.size());
    if (unit.empty()) return refuse("missing unit in duration");
    const std::optional<uint64_t> factor = factor_of(kDurationUnits, unit);
    if (!factor || unit == "M") return unknown_duration_unit(unit, text);
    total += number->times(*factor);
    if (total > kMagnitudeMax - (is_negative ? 0 : 1)) return refuse("invalid duration");
  }
  const auto magnitude = static_cast<uint64_t>(total);
  return std::chrono::nanoseconds(static_cast<int64_t>(is_negative ? -magnitude : magnitude));
}

absl::StatusOr<int64_t> parse_time(std::string_view text) {
  const auto refuse = [text](std::string_view why) {
    return invalid_argument(fmt::format("{} {}", go_quote(abbreviate(text, 50)), why));
  };
  const std::string plain =
      absl::StrReplaceAll(with_plain_spaces(text), {{"+0000 UTC", "Z"}, {"UTC", "Z"}, {"utc", "Z"}, {"GMT", "Z"}});
  if (plain.contains('\0')) return refuse("isn't a time");  // Abseil would stop there
  const std::optional<absl::Time> time = match_time(plain, "%Ez");
  if (!time && match_time(plain, "")) return refuse("has no time zone; add Z for UTC, or an offset such as +01:00");
  if (!time && match_time(plain, "%Z"))
    return refuse("has an ambiguous time zone; write Z for UTC, or an offset such as +01:00");
  if (!time) return refuse("isn't a valid date and time with a time zone, such as 2026-12-25T10:00:00Z");
  if (*time < absl::UnixEpoch() || *time >= absl::FromUnixNanos(INT64_MAX))
    return refuse("isn't between 1970 and 2262; write the year first, with four digits");
  return absl::ToUnixNanos(*time);
}

absl::StatusOr<int64_t> parse_time_or_age(std::string_view text, int64_t now) {
  text = trim(text);
  if (text.find_first_of(":-/") != std::string_view::npos) return parse_time(text);
  if (text.ends_with(" ago")) text.remove_suffix(4);
  ASSIGN_OR_RETURN(const std::chrono::nanoseconds age, parse_duration(text));
  if (age.count() == 0 || age.count() > now)
    return invalid_argument(fmt::format("the age {} must be above 0, and not reach before 1970", go_quote(text)));
  return now - age.count();
}

}  // namespace holdfast
