#include "cli/flags.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "base/errors.h"
#include "cli/table.h"

namespace holdfast::cli {
namespace {

using testing::ElementsAre;

class FlagsTest : public testing::Test {
 protected:
  // Returns the other arguments, or the error alone.
  std::vector<std::string> parse(const std::vector<std::string>& arguments, Separator separator = Separator::removed) {
    const auto words = parse_flags(flags(), arguments, separator);
    return words.ok() ? *words : std::vector<std::string>{std::string(message(words.status()))};
  }
  Flags flags() {
    Flags pointers;
    for (Flag& flag : flags_) pointers.push_back(&flag);
    return pointers;
  }

  std::string format_ = "simple";
  bool prefix_ = false, interactive_ = false;
  int64_t limit_ = 0;
  env::Duration timeout_ = std::chrono::seconds(5);
  std::vector<std::string> endpoints_ = {"127.0.0.1:2379"};
  std::vector<Flag> flags_ = {
      {"write-out", &format_, "the format", 'w'}, {"prefix", &prefix_, "all keys"},
      {"interactive", &interactive_, "ask", 'i'}, {"limit", &limit_, "at most `N` keys"},
      {"timeout", &timeout_, "time to wait"},     {"endpoints", &endpoints_, "where to connect"}};
};

TEST_F(FlagsTest, HaveValuesInAllForms) {  // CTL-01
  for (const auto& arguments : std::vector<std::vector<std::string>>{
           {"--write-out", "json"}, {"--write-out=json"}, {"-w", "json"}, {"-w=json"}, {"-wjson"}, {"-iw", "json"}}) {
    format_ = "simple";
    EXPECT_THAT(parse(arguments), ElementsAre()) << arguments[0];
    EXPECT_EQ(format_, "json") << arguments[0];
  }
  EXPECT_TRUE(interactive_);
}

TEST_F(FlagsTest, MayFollowArguments) {
  EXPECT_THAT(parse({"get", "--limit", "0x10", "key", "--prefix", "-"}), ElementsAre("get", "key", "-"));
  EXPECT_EQ(limit_, 16);
  EXPECT_TRUE(prefix_);
  EXPECT_THAT(parse({"--prefix=false", "false"}), ElementsAre("false"));
  EXPECT_FALSE(prefix_);
}

TEST_F(FlagsTest, EndAtTwoDashes) {
  EXPECT_THAT(parse({"a", "--", "--prefix", "--"}), ElementsAre("a", "--prefix", "--"));
  EXPECT_THAT(parse({"a", "--", "-x"}, Separator::kept), ElementsAre("a", "--", "-x"));
  EXPECT_FALSE(prefix_);
}

TEST_F(FlagsTest, CollectLists) {
  parse({"--endpoints=a,b", "--endpoints", "c"});
  EXPECT_THAT(endpoints_, ElementsAre("a", "b", "c"));
}

TEST_F(FlagsTest, HaveTheErrorsOfGo) {
  EXPECT_THAT(parse({"--prefx"}), ElementsAre("unknown flag: --prefx"));
  EXPECT_THAT(parse({"-x"}), ElementsAre("unknown shorthand flag: 'x' in -x"));
  EXPECT_THAT(parse({"-ix"}), ElementsAre("unknown shorthand flag: 'x' in -x"));
  EXPECT_THAT(parse({"---prefix"}), ElementsAre("bad flag syntax: ---prefix"));
  EXPECT_THAT(parse({"--limit"}), ElementsAre("flag needs an argument: --limit"));
  EXPECT_THAT(parse({"-w"}), ElementsAre("flag needs an argument: 'w' in -w"));
  EXPECT_THAT(
      parse({"--limit=ten"}),
      ElementsAre(R"(invalid argument "ten" for "--limit" flag: strconv.ParseInt: parsing "ten": invalid syntax)"));
  EXPECT_THAT(
      parse({"--prefix=maybe"}),
      ElementsAre(
          R"(invalid argument "maybe" for "--prefix" flag: strconv.ParseBool: parsing "maybe": invalid syntax)"));
  EXPECT_THAT(parse({"--timeout=5"}),
              ElementsAre(R"(invalid argument "5" for "--timeout" flag: time: missing unit in duration "5")"));
  EXPECT_THAT(parse({"--timeout=-5s"}),
              ElementsAre(R"(invalid argument "-5s" for "--timeout" flag: must not be negative)"));
}

TEST_F(FlagsTest, AreDescribedInAlignedColumns) {
  flags_[2].hidden = true;
  EXPECT_EQ(describe_flags(flags()),
            "      --endpoints strings   where to connect (default [127.0.0.1:2379])\n"
            "      --limit N             at most N keys\n"
            "      --prefix              all keys\n"
            "      --timeout duration    time to wait (default 5s)\n"
            "  -w, --write-out string    the format (default \"simple\")\n");
}

TEST(Numbers, HaveTheErrorsOfGo) {
  EXPECT_EQ(*parse_int("7fffffffffffffff", 16), INT64_MAX);
  EXPECT_EQ(*parse_int("-12", 10), -12);
  EXPECT_EQ(message(parse_int("8000000000000000", 16).status()),
            R"(strconv.ParseInt: parsing "8000000000000000": value out of range)");
  EXPECT_EQ(message(parse_uint("xyz", 16).status()), R"(strconv.ParseUint: parsing "xyz": invalid syntax)");
  EXPECT_EQ(message(parse_int("", 10).status()), R"(strconv.ParseInt: parsing "": invalid syntax)");
}

TEST(Table, AlignsCells) {
  EXPECT_EQ(table({"ID", "Peer_Addrs"}, {{"8e9e05c52164694d", "a"}, {"1", "http://b"}}),
            "┌──────────────────┬────────────┐\n"
            "│        ID        │ PEER ADDRS │\n"
            "├──────────────────┼────────────┤\n"
            "│ 8e9e05c52164694d │          a │\n"
            "│                1 │   http://b │\n"
            "└──────────────────┴────────────┘\n");
}

TEST_F(FlagsTest, TakeUnits) {
  uint64_t bytes = 0;
  flags_.emplace_back("size", &bytes, "size in `BYTES`");
  flags_.emplace_back("ttl", &limit_, "`SECONDS` to live");
  EXPECT_THAT(parse({"--size=2Ki", "--ttl=2m", "--timeout=1d"}), ElementsAre());
  EXPECT_EQ(bytes, 2048u);
  EXPECT_EQ(limit_, 120);
  EXPECT_EQ(timeout_, std::chrono::hours(24));
  EXPECT_THAT(parse({"--limit=2k"}), ElementsAre(testing::HasSubstr("invalid syntax")));
}

TEST_F(FlagsTest, RepeatNoSecrets) {
  parse({"--endpoints=https://ann:pw@h:1,unix:///a@b"});
  EXPECT_THAT(endpoints_, ElementsAre("https://(secret)@h:1", "unix:///a@b"));
  EXPECT_THAT(parse({"-password=pw"}), ElementsAre("unknown shorthand flag: 'p' in -password=(secret)"));
}

}  // namespace
}  // namespace holdfast::cli
