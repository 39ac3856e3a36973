#include "auth/password.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>

#include "base/errors.h"
#include "test/limits/fake_requester.h"
#include "test/manual_executor.h"

namespace holdfast::auth {
namespace {

using testing::MatchesRegex;

// Written by golang.org/x/crypto/bcrypt 0.52.
TEST(Password, AcceptsTheHashesOfGo) {
  const std::pair<std::string, std::string> hashes[] = {
      {"secret", "$2a$04$EtdK7GDp6U8pHsYmvq.68er0h7D31j3mBA5QgYC71a57.OHGaqxZS"},
      {"secret", "$2a$10$9fSaABz8cHBDtxIXJYdxZ.DEeEHUzHvq64gTP8GSlkjy3aCYkRaOG"},
      {"", "$2a$04$NgTT9ap.QSj9RC33ZHs7yuDX9SFG2FMaCp7E7g5hvDWi8ooYG9Er2"},
      {"pässwörd", "$2a$04$mVplRi3/5EOGF0MENvahm.Utq4v6BTfLIpdeGUoqE0bnUCAqicLkK"},
      // Nettle's own "$2a$" may give another result for such bytes.
      {"\xff\xa3"
       "45",
       "$2a$04$6kdPWBiAQM9rTFQ7FXVLvOpVlLUrlxXWx5b6RHzUniZZsN6KGU0be"},
      {std::string("a\0b", 3), "$2a$04$CHvbAA3zPe6anxTkPyVKmuVDbfUjE2OeNS0iXiLza0kylthsp6yUy"},
      {"ends in 72 bytes: 123456789 123456789 123456789 123456789 123456789 1234",
       "$2a$04$/9BbvVerOh7ukYki8MJAG.l2ccY9cpsYTNawUDh7XRjB2ck.3GQjG"}};
  for (const auto& [password, hash] : hashes) {
    EXPECT_TRUE(check_password(password, hash)) << password;
    EXPECT_FALSE(check_password(password + "x", hash) && password.size() < 72) << password;
    EXPECT_FALSE(check_password("other", hash)) << password;
  }
}

TEST(Password, HashesAreSaltedAndVerifiable) {
  SeededSecrets random;
  const auto hash = hash_password("secret", 4, random);
  ASSERT_TRUE(hash.ok());
  EXPECT_THAT(*hash, MatchesRegex(R"(\$2a\$04\$[./A-Za-z0-9]{53})"));
  EXPECT_NE(*hash, *hash_password("secret", 4, random)) << "each hash has its own salt";
  EXPECT_TRUE(check_password("secret", *hash));
  EXPECT_FALSE(check_password("Secret", *hash));
}

TEST(Password, BadInputIsRejected) {
  SeededSecrets random;
  EXPECT_EQ(message(hash_password(std::string(73, 'x'), 4, random).status()),
            "bcrypt: password length exceeds 72 bytes");
  const std::string hash = *hash_password("a", 4, random);
  EXPECT_FALSE(check_password(std::string_view("a\0b", 3), hash));
  EXPECT_FALSE(check_password("a", ""));
  EXPECT_FALSE(check_password("a", "a"));
  EXPECT_FALSE(check_password("a", hash.substr(0, 59)));
  EXPECT_FALSE(check_password("a", "$2a$99" + hash.substr(6)));
  EXPECT_FALSE(check_password("a", std::string(60, '$')));
}

struct PasswordsTest : testing::Test {
  ManualClock clock;
  ManualExecutor caller{clock}, first{clock}, second{clock};
  SeededSecrets random;
  Passwords passwords{{&first, &second}, random, 4, {.waiting = {3}, .remembered = 2}};

  std::string hash_of(std::string_view password) { return *hash_password(password, 4, random); }
  void start(const std::string& user, const std::string& hash, const std::string& password,
             std::optional<absl::StatusOr<bool>>& answer) {
    passwords.check(user, hash, password, limits::kOwnRequest, caller,
                    [&answer](const absl::StatusOr<bool>& correct) { answer = correct; });
  }
  bool check(const std::string& user, const std::string& hash, const std::string& password) {
    std::optional<absl::StatusOr<bool>> answer;
    start(user, hash, password, answer);
    while (first.run_one() || second.run_one() || caller.run_one()) {
    }
    return answer.value().value();
  }
};

TEST_F(PasswordsTest, HashesOnAWorker) {
  std::optional<absl::StatusOr<std::string>> hash;
  passwords.hash("secret", caller, [&](absl::StatusOr<std::string> made) { hash = std::move(made); });
  caller.run();
  EXPECT_FALSE(hash);
  first.run();
  second.run();
  EXPECT_FALSE(hash);
  caller.run();
  EXPECT_TRUE(check_password("secret", hash.value().value()));
}

TEST_F(PasswordsTest, ARepeatedLoginNeedsNoWorker) {
  const std::string hash = hash_of("secret");
  EXPECT_FALSE(check("ann", hash, "wrong"));
  EXPECT_FALSE(passwords.remembers("ann", hash, "wrong"));
  EXPECT_FALSE(passwords.remembers("ann", hash, "secret"));
  EXPECT_TRUE(check("ann", hash, "secret"));
  EXPECT_TRUE(passwords.remembers("ann", hash, "secret"));

  std::optional<absl::StatusOr<bool>> answer;
  start("ann", hash, "secret", answer);
  EXPECT_FALSE(answer) << "never inside the call";
  EXPECT_EQ(first.waiting() + second.waiting(), 0u);
  caller.run();
  EXPECT_TRUE(answer.value().value());
  EXPECT_FALSE(check("ann", hash, "wrong")) << "the right password doesn't open the door for another one";
}

TEST_F(PasswordsTest, PasswordChangeTakesEffectImmediately) {
  const std::string before = hash_of("before"), after = hash_of("after");
  EXPECT_TRUE(check("ann", before, "before"));
  EXPECT_FALSE(check("ann", after, "before"));
  EXPECT_TRUE(check("ann", after, "after"));
  EXPECT_FALSE(passwords.remembers("ann", before, "before"));
  passwords.forget("ann");
  EXPECT_FALSE(passwords.remembers("ann", after, "after"));
}

TEST_F(PasswordsTest, OneHostCannotOccupyTheWorkers) {
  Passwords limited({&first}, random, 4, {.waiting = {4}});
  const std::string hash = hash_of("secret");
  std::string answers;
  limits::FakeRequester a("10.0.0.1"), gone("10.0.0.1"), b("10.0.0.2");
  gone.leave();
  for (const std::string guess : {"a1", "a2", "a3", "a4", "b1"})
    limited.check("ann", hash, guess,
                  guess == "a2"   ? gone
                  : guess == "b1" ? b
                                  : a,
                  caller,
                  [&, guess](absl::StatusOr<bool> correct) { answers += guess + (correct.ok() ? " " : "-dropped "); });
  first.run();
  caller.run();
  EXPECT_EQ(answers, "a4-dropped a1 b1 a2-dropped a3 ");
}

TEST_F(PasswordsTest, EqualChecksShareOneRun) {
  const std::string hash = hash_of("secret");
  std::optional<absl::StatusOr<bool>> answers[3];
  for (auto& answer : answers) start("ann", hash, "secret", answer);
  EXPECT_EQ(first.waiting() + second.waiting(), 1u);
  first.run();
  second.run();
  caller.run();
  for (auto& answer : answers) EXPECT_TRUE(answer.value().value());
}

TEST_F(PasswordsTest, TooManyWaitingChecksAreRejected) {
  const std::string hash = hash_of("secret");
  std::optional<absl::StatusOr<bool>> answers[4];
  for (int i = 0; i < 4; ++i) start("ann", hash, "wrong" + std::to_string(i), answers[i]);
  caller.run();
  EXPECT_TRUE(is(answers[3].value().status(), EtcdError::too_many_requests));
  EXPECT_FALSE(answers[0]);
  absl::Status hashed;
  passwords.hash("new", caller, [&](absl::StatusOr<std::string> result) { hashed = result.status(); });
  while (first.run_one() || second.run_one() || caller.run_one()) {
  }
  EXPECT_TRUE(is(hashed, EtcdError::too_many_requests));
  for (int i = 0; i < 3; ++i) EXPECT_FALSE(answers[i].value().value());
  EXPECT_TRUE(check("ann", hash, "secret")) << "there is room again";
}

TEST_F(PasswordsTest, HashesOfACostAbove15AreTooCostly) {
  const std::string rest = hash_of("secret").substr(6);
  EXPECT_FALSE(passwords.is_too_costly("$2a$15" + rest));
  EXPECT_TRUE(passwords.is_too_costly("$2a$16" + rest));
  EXPECT_FALSE(passwords.is_too_costly("$2a$16"));
}

TEST_F(PasswordsTest, RemembersALimitedNumberOfUsers) {
  const std::string hash = hash_of("secret");
  int remembered = 0;
  for (const char* user : {"ann", "bob", "cid"}) EXPECT_TRUE(check(user, hash, "secret"));
  for (const char* user : {"ann", "bob", "cid"}) remembered += passwords.remembers(user, hash, "secret");
  EXPECT_EQ(remembered, 2);
}

}  // namespace
}  // namespace holdfast::auth
