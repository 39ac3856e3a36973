// Tests the table of etcd's rules, and that no replicated field is newer than the table knows.
#include "api/etcd_rules.h"

#include <set>

#include "google/protobuf/descriptor.h"
#include "gtest/gtest.h"
#include "membership/version.h"
#include "raft_internal.pb.h"

namespace holdfast::api {
namespace {

TEST(EtcdRules, EachSeriesHasItsOwnFirstRelease) {  // VD-38
  for (const char* version : {"3.5.0", "3.5.32", "3.6.13", "3.7.0", "3.4.40"})
    EXPECT_FALSE(has(*parse_release(version), Rule::nested_puts_have_a_cost)) << version;
  for (const char* version : {"3.5.33", "3.6.14", "3.7.1", "3.8.0-alpha.0", "4.0.0"})
    EXPECT_TRUE(has(*parse_release(version), Rule::nested_puts_have_a_cost)) << version;
  EXPECT_FALSE(has(*parse_release("3.5.99999"), Rule::all_alarms_hold));
  EXPECT_EQ(parse_release("3.5"), std::nullopt);
}

TEST(EtcdRules, NoHoldfastReleaseCountsAsAnOlderEtcd) {
  EXPECT_EQ(parse_release(membership::kEtcdVersion), kOwnRelease);
  EXPECT_EQ(parse_release("3.7.4"), kOwnRelease);  // Holdfast 0.1.0
  EXPECT_EQ(membership::own_version().minor, kOwnRelease.minor);
}

TEST(EtcdRules, SafeReleases) {
  EXPECT_EQ(safe_releases(), "3.5.36, 3.6.14 or 3.7.1");
  EXPECT_FALSE(is_safe_in_mixed_clusters({6, 13}));
  EXPECT_TRUE(is_safe_in_mixed_clusters({5, 36}));
}

int count_fields(const google::protobuf::Descriptor& message, std::set<const void*>& seen) {
  if (!seen.insert(&message).second) return 0;
  int count = message.field_count();
  for (int i = 0; i < message.field_count(); ++i)
    if (const auto* inner = message.field(i)->message_type()) count += count_fields(*inner, seen);
  return count;
}

// etcd 3.5.0 knows all of them but DowngradeVersionTest, and first_revision, which only the members of a restored
// cluster apply. Give a new one a Rule before you change the number.
TEST(EtcdRules, NoReplicatedFieldIsNew) {
  std::set<const void*> seen;
  EXPECT_EQ(count_fields(*etcdserverpb::InternalRaftRequest::descriptor(), seen), 121);
}

}  // namespace
}  // namespace holdfast::api
