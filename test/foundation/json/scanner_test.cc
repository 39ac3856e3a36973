// Tests that json::Scanner splits a stream into values, and reports errors with Go's texts. GW-08
#include "json/scanner.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace holdfast::json {
namespace {

using Event = Scanner::Event;

// All values of `text`, fed in pieces of `step` bytes; the error, if any, at the end.
std::vector<std::string> scan(std::string_view text, size_t step) {
  Scanner scanner;
  std::vector<std::string> out;
  while (!text.empty()) {
    std::string_view piece = text.substr(0, step);
    text.remove_prefix(piece.size());
    while (!piece.empty()) {
      const Event event = scanner.consume(piece);
      if (event == Event::value) out.push_back(scanner.value());
      if (event == Event::failed) {
        out.push_back("! " + scanner.error());
        return out;
      }
    }
  }
  const Event event = scanner.finish();
  if (event == Event::value) out.push_back(scanner.value());
  if (event == Event::failed) out.push_back("! " + scanner.error());
  return out;
}

TEST(JsonScanner, SplitsValuesAndReportsErrorsLikeGo) {
  const struct {
    const char* text;
    std::vector<std::string> values;
  } cases[] = {
      {"", {}},
      {" \n\t ", {}},
      {"{}", {"{}"}},
      {" {\"a\" : [1, -2.5e+3,true , null]} {}\n[]", {"{\"a\" : [1, -2.5e+3,true , null]}", "{}", "[]"}},
      {"\"\\u00e9\\\"\"12", {"\"\\u00e9\\\"\"", "12"}},
      {"0", {"0"}},
      {"truefalse", {"true", "false"}},
      {"x", {"! invalid character 'x' looking for beginning of value"}},
      {"{}'", {"{}", "! invalid character '\\'' looking for beginning of value"}},
      {"{a", {"! invalid character 'a' looking for beginning of object key string"}},
      {"{\"a\"}", {"! invalid character '}' after object key"}},
      {"{\"a\":1,}", {"! invalid character '}' looking for beginning of object key string"}},
      {"{\"a\":1]", {"! invalid character ']' after object key:value pair"}},
      {"[1,]", {"! invalid character ']' looking for beginning of value"}},
      {"[1}", {"! invalid character '}' after array element"}},
      {"{\"a", {"! unexpected EOF"}},
      {"[1", {"! unexpected EOF"}},
      {"-", {"! unexpected EOF"}},
      {"-x", {"! invalid character 'x' in numeric literal"}},
      {"1.x", {"! invalid character 'x' after decimal point in numeric literal"}},
      {"1ex", {"! invalid character 'x' in exponent of numeric literal"}},
      {"01", {"0", "1"}},
      {"trux", {"! invalid character 'x' in literal true (expecting 'e')"}},
      {"\"\n", {"! invalid character '\\n' in string literal"}},
      {"\"\\x", {"! invalid character 'x' in string escape code"}},
      {"\"\\u12g", {"! invalid character 'g' in \\u hexadecimal character escape"}},
      {"\xe9", {"! invalid character '\xc3\xa9' looking for beginning of value"}},
  };
  for (const auto& c : cases)
    for (const size_t step : {size_t{1}, size_t{2}, size_t{100}})
      EXPECT_EQ(scan(c.text, step), c.values) << c.text << " by " << step;
}

TEST(JsonScanner, DepthIsBounded) {
  EXPECT_EQ(scan(std::string(10'000, '[') + std::string(10'000, ']'), 64).size(), 1u);
  EXPECT_THAT(scan(std::string(10'001, '['), 64), testing::ElementsAre("! invalid character '[' exceeded max depth"));
}

}  // namespace
}  // namespace holdfast::json
