// Tests that only committed entries are read from the files of a log that is being written.
#include "wal/committed_entries.h"

#include "wal_on_disk.h"

namespace holdfast::wal {
namespace {

class CommittedEntriesTest : public WalTest {
 protected:
  // Returns the terms of all entries that `reader` has now.
  static std::string terms(CommittedEntries& reader, uint64_t known_index = 0, uint64_t known_term = 0) {
    std::string all;
    while (true) {
      const auto piece = reader.next(500, Index(known_index), Term(known_term));
      if (!piece.ok()) return all + "!";
      if (piece->entries.empty()) return all;
      EXPECT_EQ(piece->entries.front().index, piece->previous_index + 1);
      for (const raft::Entry& each : piece->entries) all += std::to_string(each.term.value);
    }
  }
};

TEST_F(CommittedEntriesTest, FollowsTheLogAcrossSegments) {
  const auto wal = create();
  save(*wal, 1, 40, 1, 500);
  CommittedEntries reader(disk_, kDir, Index(10));
  EXPECT_EQ(terms(reader), std::string(29, '1'));  // the hard state doesn't cover the last one
  EXPECT_EQ(terms(reader, 40, 1), "1");
  save(*wal, 41, 60, 2, 500);
  EXPECT_EQ(terms(reader, 60, 2), std::string(20, '2'));
}

TEST_F(CommittedEntriesTest, SkipsOverwrittenEntries) {
  const auto wal = create();
  save(*wal, 1, 3);
  for (uint64_t i = 4; i < 20; ++i) {
    const raft::Entry lost = entry(i, 1, std::string(500, 'v'));
    ASSERT_TRUE(wal->save(state(1, 1, 3), {&lost, 1}).ok());
  }
  CommittedEntries early(disk_, kDir, Index(1));
  EXPECT_EQ(terms(early), "11");
  save(*wal, 4, 7, 2);
  EXPECT_EQ(terms(early, 7, 2), "2222");
  CommittedEntries late(disk_, kDir, Index(1));
  EXPECT_EQ(terms(late, 7, 2), "112222");
}

TEST_F(CommittedEntriesTest, DoesNotBridgeAReceivedSnapshot) {
  const auto wal = create();
  save(*wal, 1, 5);
  ASSERT_TRUE(wal->save_snapshot({Index(20), Term(2), raft::ConfState{.voters = {MemberId(1)}}}).ok());
  save(*wal, 21, 23, 2);
  CommittedEntries before(disk_, kDir, Index(4)), behind(disk_, kDir, Index(20));
  EXPECT_EQ(terms(before, 23, 2), "!");
  EXPECT_EQ(terms(behind, 23, 2), "222");
}

TEST_F(CommittedEntriesTest, ReturnsNoCorruptEntry) {
  const auto wal = create();
  save(*wal, 1, 40, 1, 500);
  disk_.flip_bit(std::string(kDir) + "/0000000000000000-0000000000000000.wal", 2000, 1);
  CommittedEntries reader(disk_, kDir, Index(1));
  const std::string found = terms(reader, 40, 1);
  EXPECT_TRUE(found.ends_with("!") && found.size() < 4) << found;
}

}  // namespace
}  // namespace holdfast::wal
