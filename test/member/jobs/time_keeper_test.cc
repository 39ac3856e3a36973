// Tests that a member with a slow clock doesn't date writes before the time of a majority.
#include "jobs/time_keeper.h"

#include "gtest/gtest.h"

namespace holdfast::jobs {
namespace {

// The member's own clock has the offset 0. A peer without one is an etcd member.
int64_t deficit_among(const std::vector<std::optional<int64_t>>& offsets, size_t silent_peers = 0) {
  std::vector<MemberId> voters = {MemberId(1)};
  std::map<MemberId, PeerCache::Peer> peers;
  for (const std::optional<int64_t> offset : offsets)
    peers[voters.emplace_back(voters.size() + 1)] = {.clock_offset = offset};
  for (; silent_peers > 0; --silent_peers) voters.emplace_back(voters.size() + 1);
  return clock_deficit(0, MemberId(1), voters, peers);
}

TEST(TimeKeeper, OnlyAClockBehindTheMajorityIsCorrected) {
  EXPECT_EQ(deficit_among({}), 0);
  EXPECT_EQ(deficit_among({900, 800}), 800);
  EXPECT_EQ(deficit_among({900, 0}), 0);
  EXPECT_EQ(deficit_among({-900, -800}), 0);
  EXPECT_EQ(deficit_among({900, 800, 0, -5'000'000'000}), 0);
  EXPECT_EQ(deficit_among({std::nullopt, std::nullopt}), 0);
  EXPECT_EQ(deficit_among({900}, 1), 900) << "either of the two clocks may be the right one";
}

}  // namespace
}  // namespace holdfast::jobs
