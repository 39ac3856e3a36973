#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>

#include "auth/tokens.h"
#include "test/manual_executor.h"

namespace holdfast::auth {
namespace {

using testing::MatchesRegex;

struct SimpleTokensTest : testing::Test {
  ManualClock clock;
  SeededSecrets random;
  env::NullMetrics metrics;
  SimpleTokens tokens{clock, random, std::chrono::seconds(300), metrics};
  uint64_t entry = 10;

  std::string login(const std::string& user) { return tokens.assign(user, tokens.new_prefix(), ++entry); }
  std::string user_of(std::string_view token) {
    const auto caller = tokens.identify(token, 7);
    if (!caller) return "nobody";
    EXPECT_EQ(caller->revision, 7u);
    return caller->username;
  }
};

TEST_F(SimpleTokensTest, MatchEtcdFormat) {  // AUT-06
  EXPECT_THAT(tokens.new_prefix(), MatchesRegex("[a-zA-Z]{16}"));
  EXPECT_EQ(tokens.assign("ann", "abcdefghijklmnoZ", 12), "abcdefghijklmnoZ.11");
  EXPECT_EQ(user_of("abcdefghijklmnoZ.11"), "ann");
  EXPECT_EQ(user_of("abcdefghijklmnoZ.12"), "ann") << "as a member of etcd 3.4 writes it";
  EXPECT_EQ(tokens.entry_of("abcdefghijklmnoZ.11"), 12u);
  EXPECT_EQ(*tokens.complete("abcdefghijklmnoZ.11", {"ann", 7}), "abcdefghijklmnoZ.11");
}

TEST_F(SimpleTokensTest, AnotherTokenIsInvalid) {
  tokens.assign("ann", "abcdefghijklmnop", 12);
  for (const char* token : {"", ".", ".11", "11", "abcdefghijklmnop", "abcdefghijklmnop.", "abcdefghijklmnop.13",
                            "abcdefghijklmnop.10", "abcdefghijklmnop.011", "abcdefghijklmnop.+11",
                            "abcdefghijklmnop.11 ", "abcdefghijklmnop.11.", "abcdefghijklmno.11",
                            "abcdefghijklmnopq.11", "abcdefghijklmno1.11", "abcdefghijklmnop.99999999999999999999999"})
    EXPECT_EQ(user_of(token), "nobody") << token;
  // Each letter matters.
  for (int i = 0; i < 16; ++i) {
    std::string token = "abcdefghijklmnop.11";
    for (const char letter : {'a', 'A', 'z', 'Z', 'm'}) {
      const bool same = token[i] == letter;
      std::string changed = token;
      changed[i] = letter;
      EXPECT_EQ(user_of(changed), same ? "ann" : "nobody") << changed;
    }
  }
}

TEST_F(SimpleTokensTest, ATokenWithoutRandomPartIsNeverValid) {
  EXPECT_EQ(tokens.assign("root", "", 12), ".11");
  EXPECT_EQ(user_of(".11"), "nobody");
  EXPECT_EQ(tokens.size(), 0u);
}

TEST_F(SimpleTokensTest, ExpireWithoutUse) {
  const std::string used = login("ann"), unused = login("bob");
  for (int i = 0; i < 4; ++i) {
    clock.advance(std::chrono::seconds(200));
    EXPECT_EQ(user_of(used), "ann");
  }
  EXPECT_EQ(tokens.size(), 2u);
  EXPECT_EQ(user_of(unused), "nobody");
  EXPECT_EQ(tokens.size(), 1u);
}

TEST_F(SimpleTokensTest, ExpiredTokensAreRemovedInSteps) {
  for (int i = 0; i < 3000; ++i) login("user" + std::to_string(i % 70));
  const std::string kept = login("ann");
  clock.advance(std::chrono::seconds(299));
  EXPECT_EQ(user_of(kept), "ann");
  clock.advance(std::chrono::seconds(2));
  tokens.remove_expired();
  EXPECT_GT(tokens.size(), 2500u) << "one call visits only a part";
  for (int i = 0; i < 300 && tokens.size() > 1; ++i) tokens.remove_expired();
  EXPECT_EQ(tokens.size(), 1u);
  EXPECT_EQ(user_of(kept), "ann");
}

TEST_F(SimpleTokensTest, RemovingAUserRemovesItsTokens) {  // AUT-11, AUT-12
  const std::string ann1 = login("ann"), ann2 = login("ann"), bob = login("bob");
  tokens.remove_user("ann");
  tokens.remove_user("nobody");
  EXPECT_EQ(tokens.size(), 1u);
  const std::string after = login("ann");
  EXPECT_EQ(user_of(ann1), "nobody");
  EXPECT_EQ(user_of(ann2), "nobody");
  EXPECT_EQ(user_of(bob), "bob");
  EXPECT_EQ(user_of(after), "ann");
  tokens.clear();  // AUT-02
  EXPECT_EQ(user_of(bob), "nobody");
  EXPECT_EQ(tokens.size(), 0u);
}

TEST_F(SimpleTokensTest, SurviveARestart) {
  EXPECT_EQ(tokens.save(), "");
  const std::string ann = login("ann"), old = login("ann"), bob = login("bob"), gone = login("eve");
  clock.advance(std::chrono::seconds(250));
  EXPECT_EQ(user_of(ann) + user_of(bob) + user_of(gone), "annbobeve");
  tokens.remove_user("eve");
  const std::string saved = tokens.save();

  clock.advance(std::chrono::seconds(60));
  const auto user_in = [](SimpleTokens& restarted, const std::string& token) {
    const auto caller = restarted.identify(token, 7);
    return caller ? caller->username : "nobody";
  };
  SimpleTokens restarted(clock, random, std::chrono::seconds(300), metrics);
  restarted.restore(saved);
  EXPECT_EQ(restarted.size(), 2u);
  EXPECT_EQ(user_in(restarted, ann), "ann");
  EXPECT_EQ(user_in(restarted, old), "nobody") << "it expired meanwhile";
  EXPECT_EQ(user_in(restarted, gone), "nobody");
  clock.advance(std::chrono::seconds(241));
  EXPECT_EQ(user_in(restarted, ann), "ann");
  EXPECT_EQ(user_in(restarted, bob), "nobody") << "301 seconds without use";

  for (size_t size = 0; size < saved.size(); ++size) {
    SimpleTokens corrupted(clock, random, std::chrono::seconds(3000), metrics);
    corrupted.restore(std::string_view(saved).substr(0, size));
    EXPECT_LE(corrupted.size(), 2u);
  }
  clock.advance(std::chrono::seconds(1000));
  SimpleTokens much_later(clock, random, std::chrono::seconds(300), metrics);
  much_later.restore(saved);
  EXPECT_EQ(much_later.size(), 0u);
}

// Random logins, uses and removals, compared with a map.
TEST_F(SimpleTokensTest, BehavesAsAMap) {
  struct Known {
    std::string user;
    int64_t last_used;
  };
  std::map<std::string, Known> model;
  std::vector<std::string> all;
  Random choice(3);
  const auto seconds = [&] { return clock.now().nanoseconds / 1'000'000'000; };
  for (int step = 0; step < 20'000; ++step) {
    const std::string user = "user" + std::to_string(choice.below(20));
    const uint64_t action = choice.below(100);
    if (action < 40) {
      all.push_back(login(user));
      model[all.back()] = {user, seconds()};
    } else if (action < 95 && !all.empty()) {
      const std::string& token = all[all.size() - 1 - choice.below(std::min<size_t>(all.size(), 400))];
      const auto known = model.find(token);
      const bool valid = known != model.end() && seconds() - known->second.last_used <= 300;
      ASSERT_EQ(user_of(token), valid ? known->second.user : "nobody") << step;
      if (valid) known->second.last_used = seconds();
    } else if (action == 95) {
      tokens.remove_user(user);
      std::erase_if(model, [&](const auto& known) { return known.second.user == user; });
    } else {
      clock.advance(std::chrono::seconds(choice.below(20)));
      tokens.remove_expired();
    }
  }
  std::erase_if(model, [&](const auto& known) { return seconds() - known.second.last_used > 300; });
  for (int i = 0; i < 1000; ++i) tokens.remove_expired();
  EXPECT_EQ(tokens.size(), model.size());
}

TEST(TokenSettings, AreParsed) {  // AUT-07, AUT-08
  const auto settings = parse_token_settings("jwt,pub-key=/a,priv-key=/b,ttl=");
  ASSERT_TRUE(settings.ok());
  EXPECT_EQ(settings->type, "jwt");
  EXPECT_EQ(settings->options,
            (std::map<std::string, std::string>{{"priv-key", "/b"}, {"pub-key", "/a"}, {"ttl", ""}}));
  EXPECT_TRUE(parse_token_settings("simple")->options.empty());
  EXPECT_EQ(parse_token_settings("")->type, "");
  for (const char* text : {"other", "jwt,", "jwt,a", "jwt,a=b=c", "jwt,a=b,a=b", "simple ,a=b"})
    EXPECT_FALSE(parse_token_settings(text).ok()) << text;
}

}  // namespace
}  // namespace holdfast::auth
