// Tests the correction of member records as old releases of etcd leave them (VD-36).
#include "datadir/member_records.h"

#include "gtest/gtest.h"
#include "membership/v2_store.h"
#include "test/state/membership/v2_put.h"
#include "test/storage/backend/bbolt_fixture.h"

namespace holdfast::datadir {
namespace {

using membership::MemberRecord;
using raft::ConfChangeType;

MemberRecord voter(uint64_t id) { return {.id = MemberId(id), .peer_urls = {"http://" + std::to_string(id)}}; }
MemberRecord learner(uint64_t id) { return {.id = MemberId(id), .peer_urls = voter(id).peer_urls, .is_learner = true}; }

struct MemberRecords : testing::Test {
  using Members = std::vector<MemberRecord>;

  void store(const Members& members) {
    for (const MemberRecord& member : members)
      contents[{"members", membership::member_key(member.id)}] = to_json(member);
  }
  void take_snapshot(const Members& members) {
    membership::RaftCluster cluster;
    membership::RecordChanges ignored;
    for (const MemberRecord& member : members) cluster.add(member, ignored);
    snapshot = {.data = SharedBytes(to_v2_store_json(cluster)), .metadata = {cluster.conf_state(), Index(9), Term(2)}};
  }
  void log(ConfChangeType type, const MemberRecord& member, bool is_promote = false) {
    const raft::ConfChange change{.type = type,
                                  .node_id = member.id,
                                  .context = SharedBytes(to_json(membership::ConfChangeContext{member, is_promote}))};
    entries.push_back({.type = raft::EntryType::conf_change, .data = SharedBytes(raft::encoded(change))});
  }
  absl::StatusOr<bool> correct(UnknownMember unknown = UnknownMember::refused) {
    engine = backend::make_memory_engine(backend::image_of(contents));
    return correct_members(*engine, snapshot, entries, unknown);
  }
  Members stored() const {
    Members members;
    const auto reader = engine->make_reader();
    reader->begin();
    reader->scan(backend::Bucket::members, {}, {}, [&](std::string_view, std::string_view value) {
      members.push_back(*membership::parse_member(value));
      return true;
    });
    reader->end();
    return members;
  }

  backend::Contents contents;
  raft::Snapshot snapshot;
  std::vector<raft::Entry> entries;
  std::unique_ptr<backend::Engine> engine;
};

TEST_F(MemberRecords, ComeWholeFromTheSnapshot) {
  const MemberRecord moved{
      .id = MemberId(2), .peer_urls = {"http://new"}, .name = "two", .client_urls = {"http://client"}};
  store({voter(1), learner(2), learner(3), voter(7)});
  take_snapshot({voter(1), moved, learner(3)});
  EXPECT_TRUE(*correct());
  EXPECT_EQ(stored(), (Members{voter(1), moved, learner(3)}));
  EXPECT_FALSE(*correct_members(*engine, snapshot, {}, UnknownMember::refused));
}

TEST_F(MemberRecords, ComeFromTheLogWithoutASnapshot) {
  const MemberRecord moved{.id = MemberId(2), .peer_urls = {"http://new"}, .name = "two"};
  store({voter(1), learner(2)});
  log(ConfChangeType::add_node, voter(1));
  log(ConfChangeType::add_learner_node, learner(2));
  log(ConfChangeType::add_learner_node, learner(3));  // one too many
  log(ConfChangeType::add_node, voter(2), true);
  log(ConfChangeType::update_node, moved);
  entries.push_back({.data = SharedBytes(membership::to_v2_put(1, "/0/members/2/attributes", R"({"name":"two"})"))});
  EXPECT_TRUE(*correct());
  EXPECT_EQ(stored(), (Members{voter(1), moved}));
}

TEST_F(MemberRecords, FollowRaftWithoutTheSnapFile) {
  store({voter(1), learner(2), learner(3)});
  take_snapshot({voter(1), voter(2), learner(3)});
  snapshot.data = {};
  log(ConfChangeType::add_node, voter(3), true);
  // A ClusterMemberAttrSetRequest: member 3 has the name "c".
  entries.push_back({.data = SharedBytes(std::string("\xaa\x51\x07\x08\x03\x12\x03\x0a\x01") + "c")});
  EXPECT_TRUE(*correct());
  EXPECT_EQ(stored(), (Members{voter(1), voter(2), {.id = MemberId(3), .peer_urls = {"http://3"}, .name = "c"}}));
}

// VD-45
TEST_F(MemberRecords, KeepALearnerWhosePromotionEtcdHasRefused) {
  store({voter(1), voter(2)});
  contents[{"meta", "confState"}] = R"({"voters":[1],"learners":[2]})";
  take_snapshot({voter(1), learner(2)});
  log(ConfChangeType::update_node, voter(2));
  log(ConfChangeType::add_node, voter(2), true);
  EXPECT_TRUE(*correct());
  EXPECT_EQ(stored(), (Members{voter(1), learner(2)}));
}

TEST_F(MemberRecords, IgnoreAnOlderStoredConfiguration) {
  store({voter(1), learner(2)});
  contents[{"meta", "confState"}] = R"({"voters":[1],"learners":[2]})";
  take_snapshot({voter(1), learner(2)});
  log(ConfChangeType::add_node, voter(2), true);
  EXPECT_TRUE(*correct());
  EXPECT_EQ(stored(), (Members{voter(1), voter(2)}));
}

TEST_F(MemberRecords, NeverLackAVoter) {
  store({voter(1)});
  snapshot.metadata = {{.voters = {MemberId(1), MemberId(2)}}, Index(9), Term(2)};
  EXPECT_TRUE(absl::IsFailedPrecondition(correct().status()));
  EXPECT_TRUE(*correct(UnknownMember::added_without_urls));
  EXPECT_EQ(stored(), (Members{voter(1), {.id = MemberId(2)}}));
}

TEST_F(MemberRecords, AreCorrectedByTheStoredConfiguration) {
  store({voter(1), learner(2), learner(3)});
  contents[{"meta", "confState"}] = R"({"voters":[2],"learners":[1,3],"auto_leave":false})";
  engine = backend::make_memory_engine(backend::image_of(contents));
  EXPECT_TRUE(*correct_learners(*engine));
  EXPECT_EQ(stored(), (Members{voter(1), voter(2), learner(3)}));
}

}  // namespace
}  // namespace holdfast::datadir
