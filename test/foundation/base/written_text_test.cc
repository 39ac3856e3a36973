// Tests the readers of what people write: text, sizes, durations and times.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cmath>

#include "base/decode_text.h"
#include "base/errors.h"
#include "base/quantities.h"
#include "base/random.h"
#include "base/text.h"
#include "fmt/format.h"

namespace holdfast {
namespace {

using namespace std::chrono_literals;
using namespace std::string_literals;
using testing::HasSubstr;

constexpr int kRounds = 1000;

TEST(DecodeText, AnyWayOfSavingGivesTheCleanText) {
  const std::pair<std::string_view, std::u16string_view> words[] = {
      {"a", u"a"}, {"# b c", u"# b c"}, {"\u00e4\u0a0d", u"\u00e4\u0a0d"}, {" \U0001f600", u" \U0001f600"}, {"", u""}};
  const std::string_view ends[] = {"\n", "\r\n", "\r"}, blanks[] = {"", " ", "\t "};
  Random random(1);
  for (int round = 0; round < kRounds; ++round) {
    const std::string_view end = ends[random.below(3)];
    std::string clean, utf8;
    std::u16string utf16 = u"\ufeff";
    for (uint64_t lines = random.below(6); lines > 0; --lines) {
      const auto& [word, wide] = words[random.below(std::size(words))];
      const std::string rest = fmt::format("{}{}", blanks[random.below(3)], end);
      const bool is_joint = random.chance(1, 3);
      clean.append(word) += '\n';
      utf8.append(is_joint ? "\ufeff" : "").append(word).append(rest);
      utf16.append(is_joint ? u"\ufeff" : u"").append(wide).append(rest.begin(), rest.end());
    }
    std::string little, big;
    for (const char16_t unit : utf16) {
      little += {static_cast<char>(unit), static_cast<char>(unit >> 8)};
      big += {static_cast<char>(unit >> 8), static_cast<char>(unit)};
    }
    for (const std::string& saved : {clean, utf8, little, big}) ASSERT_EQ(decode_text(saved).value(), clean) << saved;
  }
}

TEST(DecodeText, GuessesNothing) {
  EXPECT_EQ(decode_text("a\ufeffb\ufeff\nc").value(), "a\nb\nc");
  for (const std::string& kept : {"caf\xe9"s, "a\0b\0"s, "a\u00a0"s}) EXPECT_EQ(decode_text(kept).value(), kept);
  for (const std::string& bad : {"\xff\xfez"s, "\xff\xfe\0\xd8"s, "\xfe\xff\xdc\0\0z"s, "a\n\xff\xfez\0"s})
    EXPECT_THAT(message(decode_text(bad).status()), HasSubstr("UTF-16")) << bad;
  EXPECT_THAT(message(decode_text("\xff\xfe\0\0z\0\0\0"s).status()), HasSubstr("UTF-32"));
}

TEST(Quantities, Sizes) {
  for (const char* text : {"8GB", "8G", "8 gb", " 8000 MB\r", "8\u00a0GB", "8000000000 bytes", ".008TB"})
    EXPECT_EQ(parse_size(text).value(), 8'000'000'000) << text;
  for (const char* text : {"8GiB", "8Gi", "8 GiB", "8192Mi"}) EXPECT_EQ(parse_size(text).value(), int64_t{8} << 30);
  EXPECT_EQ(parse_size("9223372036854775807B").value(), INT64_MAX);
  for (const auto& [text, cause] : {std::pair("8", "needs a unit"),
                                    {"1,5GB", "comma"},
                                    {"1.000.000B", "unknown unit"},
                                    {"8 k kb", "unknown unit"},
                                    {"-1MB", "positive"},
                                    {"8192PiB", "too large"}})
    EXPECT_THAT(message(parse_size(text).status()), HasSubstr(cause)) << text;
}

TEST(Quantities, DurationsOfGoKeepTheirMeaning) {
  EXPECT_EQ(parse_duration("1h2m3.5s").value(), 1h + 2min + 3500ms);
  EXPECT_EQ(parse_duration("0").value(), 0s);
  EXPECT_EQ(parse_duration("-1.5ms").value(), -1500us);
  EXPECT_EQ(parse_duration(".5us").value(), 500ns);
  EXPECT_EQ(parse_duration("+1.s").value(), 1s);
  EXPECT_EQ(parse_duration("3\u00b5s4\u03bcs").value(), 7us);
  EXPECT_EQ(parse_duration("9223372036854775807ns").value().count(), INT64_MAX);
  EXPECT_EQ(parse_duration("-9223372036854775808ns").value().count(), INT64_MIN);
  EXPECT_EQ(message(parse_duration("10").status()), "time: missing unit in duration \"10\"");
  for (const char* bad : {"", "s", ".s", "-", "9223372036854775808ns", "3000000h"})
    EXPECT_EQ(message(parse_duration(bad).status()), "time: invalid duration " + go_quote(bad));
}

TEST(Quantities, OtherDurations) {
  for (const char* text : {"1.5d", "1d12h", "1 day 12 hours", "36H", "2160 min"})
    EXPECT_EQ(parse_duration(text).value(), 36h) << text;
  EXPECT_EQ(parse_duration("2w").value(), 336h);
  for (const auto& [text, cause] : {std::pair("1M", "months"),
                                    {"1y", "unknown unit"},
                                    {"1,5h", "decimal point"},
                                    {"1h30", "missing unit"},
                                    {"1 000s", "missing unit"}})
    EXPECT_THAT(message(parse_duration(text).status()), HasSubstr(cause)) << text;
}

TEST(Quantities, Times) {
  constexpr int64_t kTime = 1'798'896'240'000'000'000, kHour = 3'600'000'000'000;
  for (const char* text :
       {"2027-01-02T13:24:00Z", "2027-01-02t13:24z", "2027-01-02 13:24:00 UTC", "2027-01-02 14:24:00 +0100",
        "2027-01-02 08:24-05", "2027-01-02T14:24:00.000+01:00", "2027-01-02 13:24:00 +0000 UTC",
        "Sat Jan  2 13:24:00 UTC 2027", "Sat Jan  2 01:24:00 PM UTC 2027", "Sat, 02 Jan 2027 13:24:00 GMT",
        "Sat 2027-01-02 13:24:00 UTC"})
    EXPECT_EQ(parse_time_or_age(text, 0).value_or(0), kTime) << text;
  for (const char* text : {"1d", "24 hours ago"}) EXPECT_EQ(parse_time_or_age(text, kTime).value(), kTime - 24 * kHour);
  for (const auto& [text, cause] : {std::pair("2027-01-02 13:24:00", "no time zone"),
                                    {"2027-01-02T13:24", "no time zone"},
                                    {"2027-01-02 13:24 CST", "ambiguous"},
                                    {"2027-02-30T13:24Z", "valid date"},
                                    {"01/02/2027 13:24Z", "valid date"},
                                    {"02-01-27 13:24Z", "year first"},
                                    {"infinite-future", "between"},
                                    {"15", "missing unit"},
                                    {"0s", "above 0"}})
    EXPECT_THAT(message(parse_time_or_age(text, kTime).status()), HasSubstr(cause)) << text;
}

TEST(Quantities, WhatIsPrintedIsAccepted) {
  Random random(2);
  for (int round = 0; round < kRounds; ++round) {
    const auto number = static_cast<int64_t>(random.next() >> (2 + random.below(62)));
    const std::chrono::nanoseconds duration(random.chance(1, 2) ? number : -number);
    ASSERT_EQ(parse_duration(go_duration(duration)).value(), duration);
    ASSERT_EQ(parse_time(utc_text(number)).value(), number / 1000 * 1000);
    ASSERT_EQ(parse_size(fmt::format("{}B", number)).value(), number);
    ASSERT_LE(std::abs(parse_size(human_bytes(number)).value() - number), number / 19) << number;
  }
}

}  // namespace
}  // namespace holdfast
