// Tests the admission policy for writes.
#include "limits/write_room.h"

#include <algorithm>
#include <string>

#include "gtest/gtest.h"

namespace holdfast::limits {
namespace {

using namespace std::string_literals;

WriteKind kind_of(const Put& put) {
  return classify(put, [](std::string_view key) { return key == "/shop/namespaces/kube-system"; });
}

TEST(Admission, RecognizesTerminatingObjects) {
  const std::string terminating = "k8s\0\n\0\x12\x06\n\x04\x4a\x02\x08\x01"s;
  EXPECT_EQ(kind_of({"k", terminating, 400, 2000}), WriteKind::deletion);
  EXPECT_EQ(kind_of({"k", terminating, 400, 9000}), WriteKind::growth);
  EXPECT_EQ(kind_of({"k", R"({"deletionTimestamp":null})", 400, 400}), WriteKind::update);
  EXPECT_EQ(kind_of({"k", terminating, 0, 100}), WriteKind::growth);
  EXPECT_EQ(kind_of({"k", "k8s\0\n\x11"s + "deletionTimestamp", 400, 400}), WriteKind::update);
  EXPECT_EQ(kind_of({"k", "k8s:enc:", 400, 450}), WriteKind::deletion);
  EXPECT_EQ(kind_of({"k", "k8s:enc:", 400, 2000}), WriteKind::likely_deletion);
}

TEST(Admission, RecognizesTheControlPlaneUnderAnyPrefix) {
  for (const char* key : {"compact_rev_key", "/registry/masterleases/a", "/shop/leases/kube-system/a"}) {
    EXPECT_EQ(kind_of({key, "", 0, 500}), WriteKind::vital) << key;
    EXPECT_EQ(kind_of({key, "", 0, 5000}), WriteKind::growth) << key;
  }
  for (const char* key : {"/other/leases/kube-system/a", "/shop/configmaps/ranges/a", "/shop/leases/tenant/a"})
    EXPECT_EQ(kind_of({key, "", 0, 500}), WriteKind::growth) << key;
  EXPECT_EQ(kind_of({"/shop/leases/tenant/a", "", 500, 510}), WriteKind::vital);
}

TEST(Admission, WaitsForWhateverCanMakeRoom) {
  const Room room = prefix_room(1000, {.used = 900, .live = 600});
  const auto verdict = [&](int64_t need, int64_t in_flight, Compaction compaction) {
    return judge(room, WriteKind::growth, need, in_flight, compaction);
  };
  EXPECT_EQ(verdict(100, 0, Compaction::none), Verdict::fits);
  EXPECT_EQ(verdict(0, 5000, Compaction::none), Verdict::fits);
  EXPECT_EQ(verdict(100, 1, Compaction::none), Verdict::waits_for_writes);
  EXPECT_EQ(verdict(400, 0, Compaction::none), Verdict::exceeds);
  EXPECT_EQ(verdict(400, 0, Compaction::pending), Verdict::waits_for_compaction);
  EXPECT_EQ(verdict(400, 0, Compaction::needs_revision), Verdict::fits);
  EXPECT_EQ(verdict(401, 0, Compaction::pending), Verdict::exceeds);
}

TEST(Admission, AnIndexFullOfHistoryLetsKubernetesDelete) {
  const Room room = index_room({.limit = 16'000, .used = 16'000, .live = 100});
  EXPECT_EQ(room.bytes, (std::array<int64_t, 5>{0, 0, 1000, 1000, 2000}));
}

TEST(Admission, NoKindHasLessRoomThanTheOneBefore) {
  const IndexUsage index{.limit = 1000, .used = 950, .live = 900, .fragmented = 300};
  for (const Room& room : {database_room(1000, 900, false), disk_room(1000), live_data_room(1 << 30, 950 << 20),
                           live_index_room(index), index_room(index), prefix_room(1000, {2000, 1500, 2000, 1500})})
    EXPECT_TRUE(std::ranges::is_sorted(room.bytes));
  EXPECT_EQ(database_room(-1, int64_t{1} << 50, false).of(WriteKind::growth), kUnlimited);
}

}  // namespace
}  // namespace holdfast::limits
