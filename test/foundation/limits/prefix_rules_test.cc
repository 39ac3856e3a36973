#include "limits/prefix_rules.h"

#include "gmock/gmock.h"

namespace holdfast::limits {
namespace {

TEST(PrefixRules, EachPrefixOfAKeyHasItsMostSpecificRule) {
  const auto rules = PrefixRules::parse(R"(
      /t/*/ limit=1kB  # each tenant
      /t/big/ limit=1.5MiB weight=0.5 warn
      /t/ weight=2
      /*/big/ weight=2
      /t/*/*/x weight=2
      /t/bi\x20 weight=2)");
  ASSERT_TRUE(rules.ok()) << rules.status();
  const auto matched = [&](std::string_view key) {
    std::string text;
    for (const auto [rule, bytes] : rules->match(key))
      text.append(key.substr(0, bytes)).append(std::to_string(rule) + " ");
    return text;
  };
  EXPECT_EQ(matched("/t"), "");
  EXPECT_EQ(matched("/t/big"), "/t/2 ");
  EXPECT_EQ(matched("/t//"), "/t/2 /t//0 ");
  EXPECT_EQ(matched("/t/big/a/xy"), "/t/2 /t/big/1 /t/big/a/x4 ");
  EXPECT_EQ(matched("/t/bi g/"), "/t/2 /t/bi 5 /t/bi g/0 ");
  EXPECT_EQ(matched("/u/big/"), "/u/big/3 ");
  EXPECT_EQ(rules->find("/t/big/")->limit_bytes, 3 << 19);
  EXPECT_EQ(rules->find("/t/big/a"), nullptr);
}

TEST(PrefixRules, AWrongRuleIsRefusedWithItsLine) {
  for (const std::string rule : {"preset k8s",      "/*/ reserved",          "/a/",
                                 "/a/ 1GB",         "/a/ limit=100",         "/a/ limit=-1MB",
                                 "/a/ limit=nanB",  "/a/ limit=1 warn",      "/a/ limit=9999999TB",
                                 "/a/ weight=0",    "/a/ weight=nan",        "/a/ weight=1x",
                                 "/a/ warn",        "/a/ limit=1B limit=2B", "/a/* limit=1B",
                                 "/a*/ limit=1B",   "limit=1B weight=1",     "'/a/' limit=1B",
                                 "/a\\x2 limit=1B", "/\\x6fk/ limit=1B"})
    EXPECT_THAT(PrefixRules::parse("/ok/ limit=1 G warn\n\n" + rule).status().ToString(),
                testing::HasSubstr("line 3: "))
        << rule;
}

TEST(PrefixRules, TheKubernetesPresetProtectsLeases) {
  const std::string text = "/registry/ limit=1GB\n/registry/leases/ limit=1MB\n";
  const auto with = PrefixRules::parse("preset kubernetes\n" + text);
  EXPECT_EQ(with->match("/registry/leases/kube-system/a").size(), 1u);
  EXPECT_EQ(with->match("/registry/leases/tenant/a").size(), 1u);  // the operator's rule replaces both of the preset
  EXPECT_EQ(PrefixRules::parse("preset kubernetes")->match("/registry/leases/tenant/a").size(), 2u);
  EXPECT_EQ(with->find("/registry/leases/")->limit_bytes, 1'000'000);
}

TEST(PrefixRules, ThePresetTakesThePrefixOfKubernetes) {
  const auto rules = PrefixRules::parse("preset kubernetes /shop/\npreset kubernetes /bank\n/ limit=1MB");
  for (const char* prefix : {"/shop/leases/kube-system/", "/bank/masterleases/"})
    EXPECT_TRUE(rules->find(prefix)->is_reserved);
  EXPECT_EQ(rules->find("/registry/leases/"), nullptr);
  for (const char* line : {"preset kubernetes /*/", "preset kubernetes shop", "preset kubernetes /a /b"})
    EXPECT_FALSE(PrefixRules::parse(line).ok()) << line;
}

TEST(PrefixRules, TheDigestFollowsTheMeaning) {
  const auto digest = [](std::string_view text) { return PrefixRules::parse(text)->digest(); };
  EXPECT_EQ(digest("a limit=1kB\nb weight=2"), digest("b weight=2.0 # c\na weight=1 limit=1000B"));
  EXPECT_EQ(digest("a limit=8 GiB warn"), digest("a limit=8192Mi warn"));
  EXPECT_NE(digest("a limit=1kB"), digest("a limit=1kB warn"));
  EXPECT_EQ(digest("# none"), "");
}

}  // namespace
}  // namespace holdfast::limits
