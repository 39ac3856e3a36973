#include "auth/auth_store.h"
#include "base/errors.h"
#include "gtest/gtest.h"

namespace holdfast::auth {
namespace {

using namespace std::string_literals;

constexpr std::string_view kOpen{"\0", 1};

class StoreTest : public testing::Test {
 protected:
  StoreTest() { EXPECT_TRUE(store.load({}).ok()); }

  void enable() {
    ASSERT_TRUE(store.add_user("root", "hash", false).ok());
    ASSERT_TRUE(store.grant_role("root", "root").ok());
    ASSERT_TRUE(store.enable().ok());
  }
  // Adds a user with a role of the same name.
  void add(const std::string& user, const std::vector<Permission>& permissions) {
    ASSERT_TRUE(store.add_user(user, "hash", false).ok());
    ASSERT_TRUE(store.add_role(user).ok());
    ASSERT_TRUE(store.grant_role(user, user).ok());
    for (const Permission& permission : permissions) ASSERT_TRUE(store.grant_permission(user, &permission).ok());
  }
  Caller caller(const std::string& name) const { return {.username = name, .revision = store.revision()}; }
  bool may_range(const std::string& user, std::string_view key, std::string_view end) const {
    return store.may_range(caller(user), key, end).ok();
  }

  AuthStore store;
};

#define EXPECT_ERROR(status, which) EXPECT_TRUE(is((status), EtcdError::which)) << (status)

TEST_F(StoreTest, AuthNeedsARootUserWithTheRootRole) {  // AUT-01, AUT-04
  EXPECT_EQ(store.revision(), 1u);
  EXPECT_ERROR(store.enable().status(), root_user_not_exist);
  ASSERT_TRUE(store.add_user("root", "hash", false).ok());
  EXPECT_ERROR(store.enable().status(), root_role_not_exist);
  ASSERT_TRUE(store.grant_role("root", "root").ok());
  EXPECT_EQ(store.revision(), 3u);
  EXPECT_EQ(store.enable()->size(), 1u);
  EXPECT_EQ(store.revision(), 3u);
  EXPECT_TRUE(store.enable()->empty());
}

TEST_F(StoreTest, DisablingRaisesTheRevisionOnce) {  // AUT-02
  EXPECT_TRUE(store.disable().empty());
  enable();
  const uint64_t revision = store.revision();
  EXPECT_EQ(store.disable().size(), 2u);
  EXPECT_EQ(store.revision(), revision + 1);
  EXPECT_TRUE(store.may_put({}, "a").ok());
}

TEST_F(StoreTest, RootIsProtectedWhileAuthIsOn) {  // AUT-11, AUT-13, AUT-14
  ASSERT_TRUE(store.add_role("root").ok());
  enable();
  EXPECT_ERROR(store.delete_user("root").status(), invalid_auth_mgmt);
  EXPECT_ERROR(store.delete_role("root").status(), invalid_auth_mgmt);
  EXPECT_ERROR(store.revoke_role("root", "root").status(), invalid_auth_mgmt);
  store.disable();
  EXPECT_TRUE(store.delete_role("root").ok());
  EXPECT_TRUE(store.delete_user("root").ok());
}

TEST_F(StoreTest, UsersAreCheckedInEtcdsOrder) {  // AUT-10, AUT-12
  EXPECT_ERROR(store.add_user("", std::nullopt, false).status(), user_empty);
  ASSERT_TRUE(store.add_user("a", "hash", false).ok());
  EXPECT_ERROR(store.add_user("a", std::nullopt, false).status(), user_already_exist);
  EXPECT_ERROR(store.add_user("b", std::nullopt, false).status(), no_password_user);
  EXPECT_ERROR(store.change_password("b", std::nullopt).status(), user_not_found);
  ASSERT_TRUE(store.add_user("b", std::nullopt, true).ok());
  ASSERT_TRUE(store.change_password("b", "hash").ok());
  EXPECT_EQ(store.state()->users.find("b")->user().password, "");
  EXPECT_ERROR(store.delete_user("c").status(), user_not_found);
}

TEST_F(StoreTest, RecordsEqualEtcds) {  // AUT-13, AUT-15
  auto changes = store.add_user("u", "h", false);
  ASSERT_EQ(changes->size(), 2u);
  EXPECT_EQ(changes->at(0).value, "\x0a\x01u\x12\x01h\x22\x00"s);
  EXPECT_EQ(changes->at(1).key, "authRevision");
  EXPECT_EQ(changes->at(1).value, "\0\0\0\0\0\0\0\x02"s);
  ASSERT_TRUE(store.add_role("z").ok());
  ASSERT_TRUE(store.add_role("b").ok());
  ASSERT_TRUE(store.grant_role("u", "z").ok());
  changes = store.grant_role("u", "b");
  EXPECT_EQ(changes->at(0).value, "\x0a\x01u\x12\x01h\x1a\x01"s + "b\x1a\x01z\x22\x00"s);
  EXPECT_TRUE(store.grant_role("u", "b")->empty());
  changes = store.add_user("n", std::nullopt, true);
  EXPECT_EQ(changes->at(0).value, "\x0a\x01n\x22\x02\x08\x01"s);
  const Permission permission{kReadWrite, "k", "l"};
  changes = store.grant_permission("b", &permission);
  EXPECT_EQ(changes->at(0).value, "\x0a\x01"s + "b\x12\x08\x08\x02\x12\x01k\x1a\x01l"s);
}

TEST_F(StoreTest, DeletingARoleRevokesItFromUsers) {  // AUT-14
  enable();
  add("u", {{kRead, "a", ""}});
  EXPECT_TRUE(may_range("u", "a", ""));
  const auto changes = store.delete_role("u");
  ASSERT_EQ(changes->size(), 3u);  // the role, its user, and the revision
  EXPECT_FALSE(may_range("u", "a", ""));
  EXPECT_TRUE(store.state()->users.find("u")->user().roles.empty());
  EXPECT_ERROR(store.delete_role("u").status(), role_not_found);
  // A new role of the same name doesn't come back to the user.
  ASSERT_TRUE(store.add_role("u").ok());
  const Permission permission{kRead, "a", ""};
  ASSERT_TRUE(store.grant_permission("u", &permission).ok());
  EXPECT_FALSE(may_range("u", "a", ""));
}

TEST_F(StoreTest, PermissionsNeedAValidRange) {  // AUT-15
  ASSERT_TRUE(store.add_role("r").ok());
  EXPECT_ERROR(store.grant_permission("r", nullptr).status(), permission_not_given);
  for (const Permission& wrong : {Permission{kRead, "", ""}, Permission{kRead, "", "\0"s}, Permission{kRead, "b", "b"},
                                  Permission{kRead, "b", "a"}})
    EXPECT_ERROR(store.grant_permission("r", &wrong).status(), invalid_auth_mgmt);
  const Permission open{kRead, "b", "\0"s};
  EXPECT_ERROR(store.grant_permission("x", &open).status(), role_not_found);
  EXPECT_TRUE(store.grant_permission("r", &open).ok());
  EXPECT_ERROR(store.revoke_permission("r", "b", "").status(), permission_not_granted);
  EXPECT_TRUE(store.revoke_permission("r", "b", kOpen).ok());
}

TEST_F(StoreTest, ARangeMustLieInTheUnionOfPermissions) {  // AUT-17
  enable();
  add("u", {{kRead, "a", "c"}, {kReadWrite, "c", "e"}, {kWrite, "e", "g"}, {kRead, "x", "\0"s}});
  EXPECT_TRUE(may_range("u", "a", "e"));
  EXPECT_FALSE(may_range("u", "a", "f"));
  EXPECT_FALSE(may_range("u", "e", ""));
  EXPECT_FALSE(may_range("u", "a", kOpen));
  EXPECT_TRUE(may_range("u", "x", kOpen));
  EXPECT_TRUE(may_range("u", "y", "z"));
  EXPECT_TRUE(store.may_delete(caller("u"), "c", "g").ok());
  EXPECT_FALSE(store.may_put(caller("u"), "a").ok());
  // One key ends at the next possible key.
  add("one", {{kRead, "a", ""}, {kRead, "a\0"s, ""}});
  EXPECT_TRUE(may_range("one", "a", "a\0"s));
  EXPECT_TRUE(may_range("one", "a", "a\0\0"s));
  EXPECT_FALSE(may_range("one", "a", "a\0\0\0"s));
  EXPECT_TRUE(may_range("root", "a", kOpen));
}

TEST_F(StoreTest, RolesCanTakeTurnsInCoveringARange) {  // AUT-17
  enable();
  add("u", {{kRead, "a", "b"}, {kRead, "c", "d"}, {kRead, "e", "f"}});
  add("other", {{kRead, "b", "c"}, {kRead, "d", "e"}, {kRead, "g", "h"}});
  ASSERT_TRUE(store.grant_role("u", "other").ok());
  EXPECT_TRUE(may_range("u", "a", "f"));
  EXPECT_TRUE(may_range("u", "g", ""));
  EXPECT_FALSE(may_range("u", "a", "h"));
  EXPECT_FALSE(may_range("u", "f", ""));
  EXPECT_EQ(store.permitted_until(Access::read, caller("u"), "b"), "f");
}

TEST_F(StoreTest, TokensEndBeforeANewPasswordIsPublished) {
  add("u", {});
  std::string steps;
  store.on_change([&](const auto&, const auto&) { steps += "published "; });
  const auto log_out = [&] { steps += "logged out, "; };
  EXPECT_FALSE(store.change_password("u", std::nullopt, log_out).ok());
  EXPECT_TRUE(store.change_password("u", "new", log_out).ok());
  EXPECT_EQ(steps, "logged out, published ");
}

TEST_F(StoreTest, OldRevisionsAndUnknownUsersAreRejected) {  // AUT-18
  enable();
  add("u", {{kReadWrite, "a", ""}});
  const Caller old = caller("u");
  EXPECT_TRUE(store.may_put(old, "a").ok());
  ASSERT_TRUE(store.add_role("r").ok());
  EXPECT_ERROR(store.may_put(old, "a"), auth_old_revision);
  EXPECT_ERROR(store.check_revision(old), auth_old_revision);
  EXPECT_ERROR(store.may_put({}, "a"), user_empty);
  EXPECT_ERROR(store.may_put(caller("x"), "a"), permission_denied);
  EXPECT_ERROR(store.require_user({}), user_empty);
  EXPECT_ERROR(store.require_admin({}), user_empty);
  EXPECT_ERROR(store.require_admin(caller("x")), user_not_found);
  EXPECT_ERROR(store.require_admin(old), permission_denied);
  EXPECT_TRUE(store.require_admin(caller("root")).ok());
}

TEST_F(StoreTest, InvalidChangesChangeNothing) {
  enable();
  const uint64_t revision = store.revision();
  EXPECT_ERROR(store.change_password("root", std::nullopt).status(), no_password_user);
  EXPECT_ERROR(store.add_role("").status(), role_empty);
  EXPECT_ERROR(store.revoke_permission("absent", "k", "").status(), role_not_found);
  EXPECT_EQ(store.revision(), revision);
}

TEST_F(StoreTest, CorruptRecordsAreRejected) {
  EXPECT_EQ(store.load({.users = {"\x22\x01\xff"}}).status().code(), absl::StatusCode::kDataLoss);
  EXPECT_EQ(store.load({.users = {"\x0a\x05u"}}).status().code(), absl::StatusCode::kDataLoss);
  EXPECT_EQ(store.load({.roles = {"\x12\x01\xff"}}).status().code(), absl::StatusCode::kDataLoss);
  EXPECT_EQ(store.load({.revision = "1"}).status().code(), absl::StatusCode::kDataLoss);
}

}  // namespace
}  // namespace holdfast::auth
