// Tests that search_history() accounts for every revision, and how the members' clocks are combined.
#include "history/key_history.h"

#include "history/cluster_past.h"
#include "test/operations/history/fake_cluster.h"

namespace holdfast::history {
namespace {

using testing::ElementsAre;

struct History : PastTest {
  History() {
    for (const char* key : {"/a/1", "/b", "/a/1"}) cluster.write(key, "v");
    cluster.write("/a/1", std::nullopt);
  }
  absl::StatusOr<std::vector<SearchedRange>> search() {
    found.clear();
    return search_history(sources, query, {[] {}, [&](const KeyChange& change) { found.push_back(change.revision); }});
  }

  HistoryQuery query{"/a/", "/a0"};
  std::vector<int64_t> found;
};

TEST_F(History, TheQuerySelectsTheChanges) {
  EXPECT_THAT(search().value(), ElementsAre(SearchedRange{2, 5, "cluster"}));
  EXPECT_THAT(found, ElementsAre(2, 4, 5));
  query.since.revision = Revision(3);
  EXPECT_THAT(search().value(), ElementsAre(SearchedRange{3, 5, "cluster"}));
  EXPECT_THAT(found, ElementsAre(4, 5));
  query.only_deleted = true;
  EXPECT_TRUE(search().ok());
  EXPECT_THAT(found, ElementsAre(5));
}

TEST_F(History, CompactedRevisionsAreSearchedInTheBackupUpToTheBranch) {
  cluster.compacted = 4;
  EXPECT_THAT(search().value(),
              ElementsAre(SearchedRange{2, 4, "", "compacted; add --backup-url"}, SearchedRange{5, 5, "cluster"}));
  add_backup();
  stored.restore = [&](const auto&, const backup::ReplayOptions& replay) {
    backup::Restored restored{make_database(root.file("db"), {"/a/1", "/b"})};
    for (const int64_t revision : {2, 3}) replay.on_revision(restored.machine->store(), {0, Revision(revision)});
    return restored;
  };
  EXPECT_THAT(search().value(),
              ElementsAre(SearchedRange{2, 3, "backup 1-0000000a"},
                          SearchedRange{4, 4, "", "compacted, and not in the backup"}, SearchedRange{5, 5, "cluster"}));
  EXPECT_THAT(found, ElementsAre(2, 5));
}

TEST_F(History, AnUnreadableBackupIsAGapButAnInterruptionIsAnError) {
  cluster.compacted = 3;
  add_backup();
  stored.restore = [](const auto&, const auto&) { return absl::DataLossError("corrupt"); };
  EXPECT_EQ(search().value().front().gap, "compacted, and the backup couldn't be read");
  EXPECT_EQ(dialog.noted, "warning: backup 1-0000000a: corrupt\n");
  stored.restore = [](const auto&, const auto&) { return absl::CancelledError("interrupted"); };
  EXPECT_THAT(search(), Fails(absl::StatusCode::kCancelled, "interrupted"));
  cluster.clocks["m1"].set_backup_timeline("3-0000000c");
  EXPECT_THAT(search(), Fails(absl::StatusCode::kNotFound, "--timeline"));
}

TEST_F(History, TheBackupIsNotSearchedThroughAProxy) {
  cluster.compacted = 4;
  add_backup();
  sources.endpoint = "proxy";
  sources.timeline = "1-0000000a";
  EXPECT_THAT(search(), Fails(absl::StatusCode::kFailedPrecondition, "can't be used through proxy"));
  EXPECT_THAT(found, ElementsAre());
}

TEST_F(History, ASilentWatchFails) {
  cluster.is_silent = true;
  EXPECT_THAT(search(), Fails(absl::StatusCode::kDeadlineExceeded, "silence"));
}

TEST_F(History, TheClocksOfTheClustersOwnMembersAreMerged) {
  for (const auto& [url, revision, time] : {std::tuple("m1", 3, 20), {"m2", 4, 10}, {"stranger", 9, 5}}) {
    cluster.clocks[url].set_revision(revision);
    cluster.clocks[url].add_unix_times_ns(time);
    pb::Member& member = *cluster.member_list.add_members();
    member.set_id(static_cast<uint64_t>(revision));
    member.add_clienturls(url);
  }
  EXPECT_EQ(MemberClocks(sources).query(1).revision(), 3);
  sources.asks_all_members = true;
  sources.endpoints.emplace_back("down");
  MemberClocks clocks(sources);
  EXPECT_EQ(clocks.query(1).revision(), 4);
  EXPECT_THAT(clocks.query(0, {2}).unix_times_ns(), ElementsAre(10));
  EXPECT_EQ(dialog.noted, "warning: down: down\n");
}

TEST_F(History, TheWaitForTheBackupIsBounded) {
  add_backup();
  EXPECT_TRUE(wait_for_backup(sources, "2-0000000b", {.revision = Revision(200)}).ok());
  EXPECT_EQ(dialog.pauses, 0);
  EXPECT_TRUE(wait_for_backup(sources, "2-0000000b", {.revision = Revision(201)}).ok());
  EXPECT_EQ(dialog.pauses, 30);
}

}  // namespace
}  // namespace holdfast::history
