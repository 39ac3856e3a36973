// Compares the store with a reference that computes every result from plain lists.
#include <map>
#include <set>

#include "auth/auth_store.h"
#include "auth/etcd_order.h"
#include "base/errors.h"
#include "base/random.h"
#include "gtest/gtest.h"

namespace holdfast::auth {
namespace {

const std::string kOpenEnd(1, '\0');

class Reference {
 public:
  std::map<std::string, std::set<std::string>> users;  // with their roles
  std::map<std::string, std::vector<Permission>> roles;

  // [begin, end) with "\xff" for "no end", which is above all keys of this test.
  struct Range {
    std::string begin, end;
    bool contains(const std::string& key) const { return begin <= key && key < end; }
  };
  static Range range_of(const std::string& key, const std::string& end) {
    if (end.empty()) return {key, key + kOpenEnd};
    return {key, end == kOpenEnd ? "\xff" : end};
  }

  bool may(const std::string& user, int32_t type, const std::string& key, const std::string& end) const {
    if (!users.contains(user)) return false;
    if (users.at(user).contains("root")) return true;
    std::vector<Range> permitted;
    for (const std::string& role : users.at(user))
      if (roles.contains(role))
        for (const Permission& permission : roles.at(role))
          if (permission.type == type || permission.type == kReadWrite)
            permitted.push_back(range_of(permission.key, permission.range_end));
    // Permissions change only where a range begins or ends. So it is enough to check these keys.
    const Range request = range_of(key, end);
    std::set<std::string> keys = {key};
    for (const Range& range : permitted)
      for (const std::string& edge : {range.begin, range.end})
        if (request.contains(edge)) keys.insert(edge);
    for (const std::string& checked : keys) {
      bool found = false;
      for (const Range& range : permitted) found = found || range.contains(checked);
      if (!found) return false;
    }
    return true;
  }
};

std::string random_key(Random& random) {
  std::string key(random.chance(1, 3) ? 7 : 0, 'b');  // some keys differ only after eight bytes
  for (uint64_t i = 0, length = 1 + random.below(3); i < length; ++i)
    key.push_back(random.chance(1, 6) ? '\0' : static_cast<char>('a' + random.below(3)));
  return key;
}

std::string random_end(Random& random) {
  if (random.chance(1, 3)) return "";
  return random.chance(1, 6) ? kOpenEnd : random_key(random);
}

// The records in the backend.
using Records = std::map<std::pair<RecordBucket, std::string>, std::string>;

AuthRecords stored(const Records& records) {
  AuthRecords result;
  for (const auto& [place, value] : records) {
    if (place.first == RecordBucket::users) result.users.push_back(value);
    if (place.first == RecordBucket::roles) result.roles.push_back(value);
    if (place.second == kEnabledKey && place.first == RecordBucket::auth) result.enabled = value;
    if (place.second == kRevisionKey && place.first == RecordBucket::auth) result.revision = value;
  }
  return result;
}

void run(uint64_t seed) {
  Random random(seed);
  Reference reference;
  Records records;
  auto store = std::make_unique<AuthStore>();
  // Stores the records of a change. Returns true if there was one.
  const auto save = [&](const absl::StatusOr<RecordChanges>& changes) {
    if (!changes.ok()) return false;
    for (const AuthRecordChange& change : *changes) {
      const std::pair place(change.bucket, change.key);
      if (change.value)
        records[place] = *change.value;
      else
        records.erase(place);
    }
    return !changes->empty();
  };
  save(store->load({}));
  save(store->add_user("root", "hash", false));
  save(store->grant_role("root", "root"));
  save(store->enable());
  reference.users["root"] = {"root"};

  for (int step = 0; step < 3000; ++step) {
    const std::string user = "u" + std::to_string(random.below(6));
    const std::string role = "r" + std::to_string(random.below(6));
    const std::string key = random_key(random);
    const std::string end = random_end(random);
    const uint64_t revision = store->revision();
    bool changed = false;
    switch (random.below(12)) {
      case 0:
        changed = save(store->add_user(user, "hash", false));
        ASSERT_EQ(changed, reference.users.try_emplace(user).second);
        break;
      case 1:
        if (random.chance(2, 3)) break;
        changed = save(store->delete_user(user));
        ASSERT_EQ(changed, reference.users.erase(user) == 1);
        break;
      case 2:
        changed = save(store->add_role(role));
        ASSERT_EQ(changed, reference.roles.try_emplace(role).second);
        break;
      case 3:
        if (random.chance(2, 3)) break;
        changed = save(store->delete_role(role));
        ASSERT_EQ(changed, reference.roles.erase(role) == 1);
        for (auto& [name, roles] : reference.users) roles.erase(role);
        break;
      case 4:
      case 5: {
        const bool expected = reference.users.contains(user) && reference.roles.contains(role) &&
                              reference.users.at(user).insert(role).second;
        changed = save(store->grant_role(user, role));
        ASSERT_EQ(changed, expected);
        break;
      }
      case 6: {
        const bool expected = reference.users.contains(user) && reference.users.at(user).erase(role) == 1;
        changed = save(store->revoke_role(user, role));
        ASSERT_EQ(changed, expected);
        break;
      }
      case 7:
      case 8:
      case 9: {
        const Permission permission{static_cast<int32_t>(random.below(3)), key, end};
        changed = save(store->grant_permission(role, &permission));
        const bool valid = end.empty() || end == kOpenEnd || key < end;
        ASSERT_EQ(changed, valid && reference.roles.contains(role));
        if (!changed) break;
        // The type is replaced only if the permission is the first one with its key.
        auto& permissions = reference.roles.at(role);
        const auto same_key =
            std::find_if(permissions.begin(), permissions.end(), [&](const Permission& p) { return p.key == key; });
        if (same_key != permissions.end() && same_key->range_end == end)
          same_key->type = permission.type;
        else
          insert_like_go(permissions, permission);  // test/e2e/auth_test.py compares this order with etcd's
        break;
      }
      case 10: {
        if (!reference.roles.contains(role) || reference.roles.at(role).empty()) break;
        auto& permissions = reference.roles.at(role);
        const Permission revoked = permissions[random.below(permissions.size())];
        changed = save(store->revoke_permission(role, revoked.key, revoked.range_end));
        ASSERT_TRUE(changed);
        std::erase_if(permissions,
                      [&](const Permission& p) { return p.key == revoked.key && p.range_end == revoked.range_end; });
        break;
      }
      case 11: {  // a restart
        auto restarted = std::make_unique<AuthStore>();
        ASSERT_FALSE(save(restarted->load(stored(records))));
        store = std::move(restarted);
        break;
      }
    }
    ASSERT_EQ(store->revision(), revision + (changed ? 1 : 0));

    for (int request = 0; request < 10; ++request) {
      const std::string who = random.chance(1, 20) ? "root" : "u" + std::to_string(random.below(6));
      const Caller caller{who, store->revision()};
      const std::string from = random_key(random);
      std::string to = random_end(random);
      if (!to.empty() && to != kOpenEnd && to <= from) to.clear();
      ASSERT_EQ(store->may_range(caller, from, to).ok(), reference.may(who, kRead, from, to)) << seed << ' ' << step;
      ASSERT_EQ(store->may_delete(caller, from, to).ok(), reference.may(who, kWrite, from, to)) << seed << ' ' << step;
      ASSERT_EQ(store->may_put(caller, from).ok(), reference.may(who, kWrite, from, "")) << seed << ' ' << step;
    }
  }
}

TEST(AuthModel, RandomChangesAndRequests) {
  for (uint64_t seed = 1; seed <= 10; ++seed) {
    run(seed);
    if (HasFatalFailure()) return;
  }
}

TEST(AuthRevision, ARestoreBeginsAnEpochAndKeepsTheCountOfChanges) {
  constexpr int64_t kFirst = 32'000'000'000'000, kTwoSeconds = 2'000'000;
  const uint64_t restored = revision_in_next_epoch(7, kFirst);
  EXPECT_EQ(changes_of(restored), 7U);
  EXPECT_GT(epoch_of(revision_in_next_epoch(7, kFirst + kTwoSeconds)), epoch_of(restored)) << "the same file again";
  EXPECT_EQ(epoch_of(revision_in_next_epoch(restored, 1)), epoch_of(restored) + 1);
  EXPECT_LT(revision_in_next_epoch(7, INT64_MAX), uint64_t{1} << 53);
}

}  // namespace
}  // namespace holdfast::auth
