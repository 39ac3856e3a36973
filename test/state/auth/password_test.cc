#include "auth/password.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>

#include "base/errors.h"
#include "test/foundation/limits/fake_requester.h"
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
  Passwords passwords{{&first, &second}, random, 4, {.remembered = 2}};

  std::string hash_of(std::string_view password) { return *hash_password(password, 4, random); }
  void start(const std::string& user, const std::string& hash, const std::string& password,
             std::optional<absl::StatusOr<bool>>& response) {
    passwords.check(user, hash, password, limits::kOwnRequest, caller,
                    [&response](const absl::StatusOr<bool>& correct) { response = correct; });
  }
  bool check(const std::string& user, const std::string& hash, const std::string& password) {
    std::optional<absl::StatusOr<bool>> response;
    start(user, hash, password, response);
    while (first.run_one() || second.run_one() || caller.run_one()) {
    }
    return response.value().value();
  }
};

TEST_F(PasswordsTest, HashesOnAWorker) {
  std::optional<absl::StatusOr<std::string>> hash;
  passwords.hash("secret", limits::kOwnRequest, caller,
                 [&](absl::StatusOr<std::string> made) { hash = std::move(made); });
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
  EXPECT_TRUE(check("ann", hash, "secret"));

  std::optional<absl::StatusOr<bool>> response;
  start("ann", hash, "secret", response);
  EXPECT_FALSE(response) << "never inside the call";
  EXPECT_EQ(first.waiting() + second.waiting(), 0u);
  caller.run();
  EXPECT_TRUE(response.value().value());
  EXPECT_FALSE(check("ann", hash, "wrong")) << "the right password doesn't open the door for another one";
}

TEST_F(PasswordsTest, PasswordChangeTakesEffectImmediately) {
  const std::string before = hash_of("before"), after = hash_of("after");
  EXPECT_TRUE(check("ann", before, "before"));
  EXPECT_FALSE(check("ann", after, "before"));
  EXPECT_TRUE(check("ann", after, "after"));
}

// One worker, whose runs of bcrypt the test counts. `responses` lists the calls by name as they complete.
struct OneWorkerTest : PasswordsTest {
  void log_in(const std::string& name, const std::string& user, const std::string& password,
              const limits::Requester& client) {
    one.check(user, user == "nobody" ? "" : hash, password, client, caller, [this, name](absl::StatusOr<bool> correct) {
      responses += name + (!correct.ok() ? "-dropped " : *correct ? "-in " : " ");
    });
    caller.run();
  }
  int finish() {
    int runs = 0;
    for (; first.run_one(); ++runs) caller.run();
    return runs;
  }

  Passwords one{{&first}, random, 4, {.waiting = {8 * (Passwords::kJobBytes + 10)}}};
  const std::string hash = hash_of("secret");
  limits::FakeRequester a{"10.0.0.1"}, b{"10.0.0.2"};
  std::string responses;
};

TEST_F(OneWorkerTest, HostsAndTheirUsersTakeTurns) {
  limits::FakeRequester proxied("10.0.0.1", 9);
  for (const char* name : {"a1", "a2", "a3", "a4"}) log_in(name, "root", name, a);
  log_in("ann", "ann", "secret", proxied);
  log_in("b1", "root", "secret", b);
  EXPECT_EQ(finish(), 6);
  EXPECT_EQ(responses, "a1 a2 b1-in ann-in a3 a4 ");
}

TEST_F(OneWorkerTest, AGuesserWhoDoesNotWaitLearnsNothing) {
  log_in("first", "ann", "secret", b);
  finish();
  log_in("wrong", "ann", "wrong", a);
  log_in("right", "ann", "secret", a);
  log_in("elsewhere", "ann", "secret", b);
  EXPECT_EQ(responses, "first-in ") << "the remembered password waits for the wrong one's run";
  a.leave();
  EXPECT_EQ(finish(), 1);
  EXPECT_EQ(responses, "first-in wrong right-dropped elsewhere-in ") << "the guess is reported without its client";
}

TEST_F(OneWorkerTest, UnknownUsersCostARunAndShareOneTurn) {
  for (const char* name : {"n1", "n2", "n3"}) log_in(name, "nobody", "secret", a);
  log_in("ann", "ann", "secret", a);
  EXPECT_EQ(finish(), 4);
  EXPECT_EQ(responses, "n1 n2 ann-in n3 ");
}

TEST_F(OneWorkerTest, RememberedPasswordsDoNotEndTheTurn) {
  for (const char* name : {"b1", "b2", "b3", "b4"}) log_in(name, "ann", "secret", b);
  for (const char* name : {"a1", "a2"}) log_in(name, "root", name, a);
  EXPECT_EQ(finish(), 3);
  EXPECT_EQ(responses, "b1-in b2-in b3-in b4-in a1 a2 ");
}

TEST_F(OneWorkerTest, AFloodLosesItsOwnLoginsAndDelaysANewPasswordByOneRun) {
  for (int i = 0; i < 9; ++i) log_in("flood", "root", "wrong", a);
  log_in("ann", "ann", "secret", a);
  log_in("root", "root", "secret", b);
  EXPECT_EQ(responses, "flood-dropped flood-dropped ");
  responses.clear();
  one.hash("new", a, caller,
           [&](const absl::StatusOr<std::string>& made) { responses += made.ok() ? "hashed " : "refused "; });
  finish();
  EXPECT_EQ(responses, "flood hashed flood root-in ann-in flood flood flood flood flood ");
}

TEST_F(OneWorkerTest, ALargeRequestCountsByItsSize) {
  log_in("running", "root", "wrong", b);
  for (int i = 0; i < 3; ++i) log_in("small", "ann", "secret", b);
  a.bytes = 3 * Passwords::kJobBytes;
  log_in("large", "root", "wrong", a);
  EXPECT_EQ(responses, "large-dropped ");
}

TEST_F(PasswordsTest, HashesOfACostAbove15AreTooCostly) {
  const std::string rest = hash_of("secret").substr(6);
  EXPECT_FALSE(passwords.is_too_costly("$2a$15" + rest));
  EXPECT_TRUE(passwords.is_too_costly("$2a$16" + rest));
  EXPECT_FALSE(passwords.is_too_costly("$2a$16"));
}

TEST_F(PasswordsTest, RemembersALimitedNumberOfUsers) {
  const std::string hash = hash_of("secret");
  for (const char* user : {"ann", "bob", "cid"}) EXPECT_TRUE(check(user, hash, "secret"));
  std::optional<absl::StatusOr<bool>> responses[3];
  for (int i = 0; i < 3; ++i) start(std::array{"ann", "bob", "cid"}[i], hash, "secret", responses[i]);
  EXPECT_EQ(first.waiting() + second.waiting(), 1u);
}

}  // namespace
}  // namespace holdfast::auth
