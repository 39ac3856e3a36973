// Tests the parsers for Go's formats of values, for URLs and for feature gates.
#include <gtest/gtest.h>

#include "base/text.h"
#include "config/feature_gates.h"
#include "config/go_values.h"

namespace holdfast::config {
namespace {

std::string text_of(const absl::Status& status) { return std::string(status.message()); }

TEST(GoValues, Bools) {
  for (const char* yes : {"1", "t", "T", "TRUE", "true", "True"}) EXPECT_EQ(parse_go_bool(yes).value(), true) << yes;
  for (const char* no : {"0", "f", "F", "FALSE", "false", "False"}) EXPECT_EQ(parse_go_bool(no).value(), false) << no;
  for (const char* bad : {"", "yes", "tRUE", "2", "true "})
    EXPECT_EQ(text_of(parse_go_bool(bad).status()), "parse error") << bad;
}

TEST(GoValues, Integers) {
  EXPECT_EQ(parse_go_uint("0", 64).value(), 0u);
  EXPECT_EQ(parse_go_uint("18446744073709551615", 64).value(), UINT64_MAX);
  EXPECT_EQ(parse_go_uint("0x1F", 64).value(), 31u);
  EXPECT_EQ(parse_go_uint("0b101", 64).value(), 5u);
  EXPECT_EQ(parse_go_uint("0o17", 64).value(), 15u);
  EXPECT_EQ(parse_go_uint("017", 64).value(), 15u);
  EXPECT_EQ(parse_go_uint("1_000_000", 64).value(), 1'000'000u);
  EXPECT_EQ(parse_go_uint("4294967295", 32).value(), UINT32_MAX);
  for (const char* bad : {"", "-1", "+1", "abc", "1__0", "1_", "_1", "0x", "08", "1.5", " 1", "0b2"})
    EXPECT_EQ(text_of(parse_go_uint(bad, 64).status()), "parse error") << bad;
  EXPECT_EQ(text_of(parse_go_uint("18446744073709551616", 64).status()), "value out of range");
  EXPECT_EQ(text_of(parse_go_uint("4294967296", 32).status()), "value out of range");
  EXPECT_EQ(parse_go_int("-9223372036854775808").value(), INT64_MIN);
  EXPECT_EQ(parse_go_int("+7").value(), 7);
  EXPECT_EQ(text_of(parse_go_int("9223372036854775808").status()), "value out of range");
  EXPECT_EQ(text_of(parse_go_int("--1").status()), "parse error");
}

TEST(GoValues, DurationText) {
  using namespace std::chrono_literals;
  EXPECT_EQ(go_duration(0s), "0s");
  EXPECT_EQ(go_duration(1min), "1m0s");
  EXPECT_EQ(go_duration(2h), "2h0m0s");
  EXPECT_EQ(go_duration(300ms), "300ms");
  EXPECT_EQ(go_duration(1500us), "1.5ms");
  EXPECT_EQ(go_duration(17ns), "17ns");
  EXPECT_EQ(go_duration(-3500ms), "-3.5s");
  EXPECT_EQ(go_duration(1h + 1ns), "1h0m0.000000001s");
  EXPECT_EQ(go_duration(env::Duration(INT64_MIN)), "-2562047h47m16.854775808s");
}

// FG-01..FG-09
TEST(FeatureGates, Defaults) {  // VD-02, FG-02, FG-05, FG-06
  const FeatureGates gates;
  for (const FeatureSpec& spec : feature_specs())
    EXPECT_EQ(gates.enabled(spec.feature), spec.stage == FeatureStage::beta) << spec.name;
  EXPECT_EQ(gates.text(), "");
}

TEST(FeatureGates, ExplicitWinsOverItsGroup) {
  FeatureGates gates;
  ASSERT_TRUE(gates.set("AllAlpha=true, LeaseCheckpoint = false ,AllBeta=false").ok());
  EXPECT_TRUE(gates.enabled(Feature::priority_request));
  EXPECT_FALSE(gates.enabled(Feature::lease_checkpoint));
  EXPECT_FALSE(gates.enabled(Feature::fast_lease_keep_alive));
  for (const FeatureGates::Shown& feature : gates.shown())
    EXPECT_EQ(feature.enabled, feature.stage == FeatureStage::alpha && feature.name != "LeaseCheckpoint")
        << feature.name;
  EXPECT_NE(gates.text().find("AllAlpha=true,AllBeta=false,CompactHashCheck=true"), std::string::npos);
}

// FG-10
TEST(FeatureGates, Errors) {
  FeatureGates gates;
  EXPECT_EQ(text_of(gates.set("Nope=true")), "unrecognized feature gate: Nope");
  EXPECT_EQ(text_of(gates.set("LeaseCheckpoint")), "missing bool value for LeaseCheckpoint");
  EXPECT_EQ(text_of(gates.set("LeaseCheckpoint=maybe")),
            "invalid value of LeaseCheckpoint=maybe, err: strconv.ParseBool: parsing \"maybe\": "
            "invalid syntax");
  EXPECT_EQ(gates, FeatureGates());
}

}  // namespace
}  // namespace holdfast::config
