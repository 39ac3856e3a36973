#include "server/authenticator.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "auth/tokens.h"
#include "raft_internal.pb.h"
#include "test/member/server/v3_world.h"

namespace holdfast::server {
namespace {

namespace pb = etcdserverpb;
using std::chrono::seconds;

// Applies Authenticate entries at once, as apply does.
class LoginProposer : public consensus::Proposer {
 public:
  explicit LoginProposer(auth::TokenProvider& tokens) : tokens_(tokens) {}
  void propose(const consensus::CallContext& context, api::Command command, std::string_view request,
               consensus::ProposalDone done) override {
    EXPECT_EQ(command, api::Command::authenticate);
    EXPECT_EQ(context.caller.username, "") << "PUT-05";
    pb::InternalAuthenticateRequest login;
    EXPECT_TRUE(login.ParseFromString(std::string(request)));
    EXPECT_EQ(login.password(), "");
    if (before_apply) std::exchange(before_apply, nullptr)();
    auto result = std::make_unique<apply::Result>();
    result->as<pb::AuthenticateResponse>().set_token(tokens_.assign(login.name(), login.simple_token(), ++entries));
    context.reply_on->post([result = std::move(result), done = std::move(done)]() mutable { done(std::move(result)); });
  }
  Task before_apply;
  uint64_t entries = 10;

 private:
  auth::TokenProvider& tokens_;
};

struct AuthenticatorTest : testing::Test {
  V3World w;
  auth::AuthStore users;
  auth::SimpleTokens tokens{w.world.clock, w.secrets, seconds(300), w.metrics};
  LoginProposer proposer{tokens};
  Authenticator authenticator{{.proposer = proposer,
                               .reader = w.reader,
                               .member = w.member,
                               .users = users,
                               .passwords = w.passwords,
                               .tokens = tokens,
                               .signer = w.world.background,
                               .metrics = w.metrics,
                               .log = w.log}};

  std::string hash(const std::string& password) { return *auth::hash_password(password, 4, w.secrets); }
  void enable() {
    EXPECT_TRUE(users.add_user("root", hash("root-pw"), false).ok());
    EXPECT_TRUE(users.add_role("root").ok());
    EXPECT_TRUE(users.grant_role("root", "root").ok());
    EXPECT_TRUE(users.add_user("ann", hash("ann-pw"), false).ok());
    EXPECT_TRUE(users.add_user("bare", std::nullopt, true).ok());
    EXPECT_TRUE(users.enable().ok());
  }
  absl::StatusOr<std::string> log_in(const std::string& user, const std::string& password) {
    response.reset();
    authenticator.log_in(w.context(), {user, password},
                         [this](absl::StatusOr<std::string> token) { response = std::move(token); });
    w.world.run_ready();
    return response.value();
  }
  std::optional<absl::StatusOr<std::string>> response;
};

TEST_F(AuthenticatorTest, LogsIn) {  // AUT-05, AUT-06, AUT-09
  EXPECT_TRUE(is(log_in("ann", "ann-pw").status(), EtcdError::auth_not_enabled));
  EXPECT_EQ(authenticator.identify({.token = "any", .certificate = {}})->username, "") << "auth is off";
  enable();
  const auto token = log_in("ann", "ann-pw");
  ASSERT_TRUE(token.ok()) << token.status();
  const auto caller = authenticator.identify({.token = *token, .certificate = "bob"});
  EXPECT_EQ(caller->username, "ann") << "the token wins";
  EXPECT_EQ(caller->revision, users.revision());
  EXPECT_EQ(authenticator.identify({.token = {}, .certificate = "bob"})->username, "bob");
  EXPECT_EQ(authenticator.identify({.token = {}, .certificate = {}})->username, "");
  EXPECT_TRUE(is(authenticator.identify({.token = "", .certificate = "bob"}).status(), EtcdError::invalid_auth_token));
}

TEST_F(AuthenticatorTest, FailedLoginsAreCounted) {
  enable();
  EXPECT_TRUE(is(log_in("ann", "wrong").status(), EtcdError::auth_failed));
  EXPECT_TRUE(is(log_in("nobody", "wrong").status(), EtcdError::auth_failed));
  EXPECT_TRUE(is(log_in("bare", "wrong").status(), EtcdError::no_password_user));
  EXPECT_EQ(w.metrics.value("holdfast_auth_failed_logins_total{}"), 3);
}

TEST_F(AuthenticatorTest, StartsAgainIfThePasswordChangedMeanwhile) {  // AUT-05
  enable();
  proposer.before_apply = [&] { EXPECT_TRUE(users.change_password("ann", hash("new")).ok()); };
  EXPECT_TRUE(is(log_in("ann", "ann-pw").status(), EtcdError::auth_failed));
  proposer.before_apply = [&] { EXPECT_TRUE(users.add_role("r").ok()); };
  const uint64_t before = proposer.entries;
  EXPECT_TRUE(log_in("ann", "new").ok());
  EXPECT_EQ(proposer.entries, before + 2);
}

TEST_F(AuthenticatorTest, ATokenMayBeTooNewForThisMember) {  // TRP-29
  EXPECT_FALSE(authenticator.is_early("abcdefghijklmnop.1"));
  EXPECT_TRUE(authenticator.is_early("abcdefghijklmnop." + std::to_string(w.member.applied().value)));
  EXPECT_FALSE(authenticator.is_early("no token"));
}

}  // namespace
}  // namespace holdfast::server
