// Tests how commands of the Auth service are applied. test/state/auth tests the rules of auth themselves.
#include "api/checks.h"
#include "auth/password.h"
#include "test/state/apply/apply_world.h"

namespace holdfast::apply {
namespace {

class AuthCommands : public ApplyTest {
 protected:
  // Applies a command of a user who was identified at the current auth revision.
  std::string say_as(const std::string& user, const std::string& request) {
    etcdserverpb::InternalRaftRequest message = parse(request);
    message.mutable_header()->set_username(user);
    message.mutable_header()->set_auth_revision(users.revision());
    return text(submit(std::move(message)).get());
  }
  void enable() {
    say("auth_user_add { name: 'root' hashedPassword: 'aGFzaA==' }");
    say("auth_user_grant_role { user: 'root' role: 'root' }");
    say("auth_enable {}");
    ASSERT_TRUE(users.enabled());
  }
  static constexpr char kOk[] = "header { revision: 1 }";
};

TEST_F(AuthCommands, NeedTheRootRole) {  // AUT-16, AUT-19
  enable();
  EXPECT_EQ(say("auth_role_add { name: 'r' }"), holdfast::text(EtcdError::user_empty));
  EXPECT_EQ(say_as("root", "auth_role_add { name: 'r' }"), kOk);
  EXPECT_EQ(say_as("root", "auth_user_add { name: 'u' options { no_password: true } }"), kOk);
  EXPECT_EQ(say_as("root", "auth_user_grant_role { user: 'u' role: 'r' }"), kOk);
  EXPECT_EQ(say_as("root", "auth_role_grant_permission { name: 'r' perm { key: 'a' range_end: 'b' } }"), kOk);
  EXPECT_EQ(say_as("u", "auth_user_list {}"), holdfast::text(EtcdError::permission_denied));
  EXPECT_EQ(say_as("u", "auth_user_get { name: 'root' }"), holdfast::text(EtcdError::permission_denied));
  EXPECT_EQ(say_as("u", "auth_user_get { name: 'u' }"), "header { revision: 1 } roles: \"r\"");
  EXPECT_EQ(say_as("u", "auth_role_get { role: 'r' }"), "header { revision: 1 } perm { key: \"a\" range_end: \"b\" }");
  EXPECT_EQ(say_as("root", "auth_user_list {}"), "header { revision: 1 } users: \"root\" users: \"u\"");
  EXPECT_EQ(say_as("root", "auth_role_list {}"), "header { revision: 1 } roles: \"r\"");
  EXPECT_EQ(say("auth_status {}"), "header { revision: 1 } enabled: true authRevision: 7");  // AUT-03
}

TEST_F(AuthCommands, PermissionsDecideWhoMayWrite) {  // AUT-18, TXN-14
  enable();
  say_as("root", "auth_user_add { name: 'u' hashedPassword: 'aGFzaA==' }");
  say_as("root", "auth_role_add { name: 'r' }");
  say_as("root", "auth_user_grant_role { user: 'u' role: 'r' }");
  say_as("root", "auth_role_grant_permission { name: 'r' perm { permType: WRITE key: 'a' } }");
  const std::string denied(holdfast::text(EtcdError::permission_denied));
  EXPECT_EQ(say("put { key: 'a' }"), holdfast::text(EtcdError::user_empty));
  EXPECT_EQ(say_as("u", "put { key: 'a' }"), "header { revision: 2 }");
  EXPECT_EQ(say_as("u", "put { key: 'a' prev_kv: true }"), denied);
  EXPECT_EQ(say_as("u", "put { key: 'b' }"), denied);
  // The branch that isn't taken counts, too, and so do nested transactions.
  const std::string put = "request_put { key: 'b' }";
  EXPECT_EQ(say_as("u", "txn { failure { " + put + " } }"), denied);
  EXPECT_EQ(say_as("u", "txn { success { request_txn { failure { " + put + " } } } }"), denied);
  // A lease with a key that the user can't write.
  say_as("root", "lease_grant { ID: 5 TTL: 100 }");
  say_as("root", "put { key: 'b' lease: 5 }");
  EXPECT_EQ(say_as("u", "put { key: 'a' lease: 5 }"), denied);
  EXPECT_EQ(say_as("u", "lease_revoke { ID: 5 }"), denied);

  etcdserverpb::InternalRaftRequest old = parse("put { key: 'a' }");
  old.mutable_header()->set_username("u");
  old.mutable_header()->set_auth_revision(users.revision() - 1);
  EXPECT_EQ(text(submit(old).get()), holdfast::text(EtcdError::auth_old_revision));
}

TEST_F(AuthCommands, SurviveARestart) {  // BKT-06, BKT-16
  enable();
  const uint64_t revision = users.revision();
  commit();
  close();
  ASSERT_TRUE(users.load({}).ok());
  open();
  EXPECT_TRUE(users.enabled());
  EXPECT_EQ(users.revision(), revision);
  EXPECT_EQ(users.state()->users.find("root")->user().password, "hash");
}

TEST_F(AuthCommands, AHashMustBeValidBase64) {
  const std::string refused(holdfast::text(EtcdError::no_password_user));
  for (const char* wrong : {"a", "aGFzaA", "aGFz aA==", "aGF$aA=="})
    EXPECT_EQ(say("auth_user_add { name: 'u' hashedPassword: '" + std::string(wrong) + "' }"), refused) << wrong;
  EXPECT_EQ(say("auth_user_add { name: 'u' hashedPassword: 'aGFz\\naA==' }"), kOk);
  EXPECT_EQ(users.state()->users.find("u")->user().password, "hash");
}

TEST_F(AuthCommands, AuthenticateGivesATokenUntilThePasswordChanges) {  // AUT-05, AUT-06, AUT-12
  const std::string login = "authenticate { name: 'root' simple_token: 'abcdefghijklmnop' }";
  EXPECT_EQ(say(login), holdfast::text(EtcdError::auth_not_enabled));
  enable();
  EXPECT_EQ(say("authenticate { name: 'u' simple_token: 'abcdefghijklmnop' }"), holdfast::text(EtcdError::auth_failed));
  const auto result = submit(parse(login), /*has_waiter=*/true);
  const std::string token = result->as<etcdserverpb::AuthenticateResponse>().token();
  EXPECT_EQ(tokens.identify(token, users.revision())->username, "root");
  EXPECT_EQ(say_as("root", "auth_user_change_password { name: 'root' hashedPassword: 'aGFzaA==' }"), kOk);
  EXPECT_FALSE(tokens.identify(token, users.revision()));
}

TEST_F(AuthCommands, MembersBeforeVersion35LogThePassword) {
  EXPECT_EQ(say("auth_user_add { name: 'u' password: 'secret' }"), kOk);
  EXPECT_TRUE(auth::check_password("secret", users.state()->users.find("u")->user().password));
}

TEST_F(AuthCommands, LeaseCheckSkipsPermittedRanges) {  // LEA-04
  say("auth_user_add { name: 'u' hashedPassword: 'aGFzaA==' }");
  say("auth_role_add { name: 'r' }");
  say("auth_user_grant_role { user: 'u' role: 'r' }");
  for (const std::string range : {"key: 'a' range_end: 'b'", "key: 'c'", R"(key: 'x' range_end: '\0')"})
    say("auth_role_grant_permission { name: 'r' perm { permType: WRITE " + range + " } }");
  say("lease_grant { ID: 5 TTL: 100 }");
  for (const std::string key : {"a", "a1", "a2", "a3", "c", "x", "y", "z"}) say("put { key: '" + key + "' lease: 5 }");
  enable();
  int lookups = 0;
  const auto counted = [&](LeaseId id, std::string_view from) {
    ++lookups;
    return machine->leases().key_finder()(id, from);
  };
  const auth::Caller user{"u", users.revision()};
  EXPECT_TRUE(api::check_lease_keys(users, counted, user, LeaseId(5)).ok());
  EXPECT_EQ(lookups, 3);
  EXPECT_FALSE(api::check_lease_keys(users, counted, user, LeaseId(5), auth::Access::read).ok());
  for (const std::string key : {"A", "b", R"(c\0)", "w"}) {
    say_as("root", "put { key: '" + key + "' lease: 5 }");
    EXPECT_FALSE(api::check_lease_keys(users, counted, user, LeaseId(5)).ok()) << key;
    say_as("root", "put { key: '" + key + "' }");
  }
}

}  // namespace
}  // namespace holdfast::apply
