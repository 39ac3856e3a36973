// Tests that lineages tell two histories apart, and never two views of one history.
#include "membership/lineage.h"

#include "base/random.h"
#include "gtest/gtest.h"

namespace holdfast::membership {
namespace {

// Each character is an entry: a digit begins that term, and a letter is a request.
Lineage lineage_of(std::string_view log) {
  Lineage lineage;
  raft::EntryId id;
  for (const char& each : log) {
    const bool begins_term = each >= '0' && each <= '9';
    id = {begins_term ? Term(static_cast<uint64_t>(each - '0')) : id.term, id.index + 1};
    lineage.add(id, {&each, begins_term ? 0u : 1u});
  }
  return lineage;
}

TEST(Lineage, DivergesWhereverARollbackHasCutTheLog) {
  const Lineage survivor = lineage_of("1a2bc3def");
  for (const char* log : {"1a2bc3de4xxxxx", "1a2bc3xyzxyz", "1a2bc4xxxxx", "1a2b3defg", "1a2xy3def", "1a2bcxxxxxx"}) {
    EXPECT_TRUE(lineage_of(log).diverges_from(survivor)) << log;
    EXPECT_TRUE(survivor.diverges_from(lineage_of(log))) << log;
    EXPECT_FALSE(lineage_of(log).contains(survivor)) << log;
  }
  EXPECT_TRUE(lineage_of("1a2bc3def5g").contains(survivor));
  EXPECT_FALSE(lineage_of("1a2bc3de").contains(survivor));
}

TEST(Lineage, KnowsOnlyTheLastEntryAfterEtcdHasAppliedSome) {
  const Lineage own = lineage_of("1a2bc"), leader = lineage_of("1a2bcd3e");
  EXPECT_TRUE(Lineage::of_state(leader.encode(), leader.end()).contains(own));
  const Lineage outdated = Lineage::of_state(own.encode(), leader.end());
  EXPECT_EQ(outdated.end(), leader.end());
  EXPECT_FALSE(outdated.contains(own));
  EXPECT_FALSE(outdated.diverges_from(own));
}

// The members begin at different entries, restart, skip entries, and drop old terms.
TEST(Lineage, ViewsOfOneLogNeverDiverge) {
  for (uint64_t seed = 1; seed <= 30; ++seed) {
    Random random(seed);
    std::vector<Lineage> members(3), views;
    raft::EntryId id{Term(1), Index(0)};
    while (id.index < Index(600)) {
      const bool begins_term = random.chance(1, 3);
      id = {id.term + (begins_term ? 1 + random.below(2) : 0), id.index + 1};
      for (Lineage& member : members) {
        if (random.chance(1, 20 * seed)) continue;
        member.add(id, begins_term ? "" : std::to_string(id.index.value));
        if (random.chance(1, 20)) member = Lineage::of_state(member.encode(), id);
        if (random.chance(1, 60)) views.push_back(member);
      }
    }
    for (const Lineage& one : views)
      for (const Lineage& other : views) ASSERT_FALSE(one.diverges_from(other)) << seed;
  }
}

TEST(Lineage, MalformedBytesProveNothing) {
  const std::string bytes = lineage_of("1a2bc3def").encode();
  EXPECT_EQ(Lineage::decode(bytes).encode(), bytes);
  for (const std::string& malformed :
       {bytes.substr(0, bytes.size() - 1), bytes + bytes, std::string("CampaignTransfer")})
    EXPECT_TRUE(Lineage::decode(malformed).empty());
}

}  // namespace
}  // namespace holdfast::membership
