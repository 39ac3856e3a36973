// Tests what the operations on snapshot files and on the directories of stopped members accept and refuse.
#include "datadir/data_check.h"
#include "datadir/member_identity.h"
#include "recovery/new_cluster.h"
#include "recovery/quorum_recovery.h"
#include "test/member/recovery/tool_fixture.h"

namespace holdfast::recovery {
namespace {

using enum absl::StatusCode;
using testing::HasSubstr;
using SnapshotFile = ToolTest;

TEST_F(SnapshotFile, HasTheKeysAndHashOfItsDatabase) {
  const std::string path = make_snapshot();
  const SnapshotStatus status = snapshot_status(tool, path).value();
  EXPECT_EQ(status.revision, 4);
  EXPECT_EQ(status.total_keys, 3);
  const auto machine = make_database(root.file("twin"), {"/a/1", "/a/2", "/b/1"});
  for (const int64_t revision : {0, 3})
    EXPECT_EQ(hash_kv(tool, path, revision).value().hash, machine->store().hash_kv(Revision(revision)).value().hash);
  EXPECT_THAT(hash_kv(tool, path, 5), Fails(kOutOfRange, "future revision"));
}

TEST_F(SnapshotFile, AMissingDigestMayBeAcceptedButNotAWrongOne) {
  const std::string path = make_snapshot(), bytes = read(path);
  const std::string bare = root.write("bare", bytes.substr(0, bytes.size() - 32));
  EXPECT_EQ(check_digest(tool, bare, Digest::optional), absl::OkStatus());
  EXPECT_THAT(check_digest(tool, bare, Digest::required), Fails(kFailedPrecondition, "missing hash"));
  overwrite(path, bytes.size() - 8, "mismatch");
  EXPECT_THAT(snapshot_status(tool, path), Fails(kDataLoss, "expected sha256"));
}

struct StoppedMember : ToolTest {
  bool is_etcd() { return datadir::find_databases(files, dir.paths()).value().has_etcd_database; }
  void mark(datadir::Marker marker) { std::ofstream(datadir::marker_path(dir.paths(), marker)) << ""; }
  uint32_t hash() { return hash_kv(tool, dir.paths().backend_path(), 0).value().hash; }

  const DataDir dir = make_member("old");
  RecoverOptions options{.data_dir = root.file("new")};
};

TEST_F(StoppedMember, MigrationAndDefragmentationKeepTheKeys) {
  const uint32_t before = hash();
  EXPECT_EQ(defragment(tool, dir), absl::OkStatus());
  EXPECT_FALSE(is_etcd());
  EXPECT_EQ(migrate_to_etcd(tool, dir, {.target_version = "3.6"}), absl::OkStatus());
  EXPECT_EQ(defragment(tool, dir), absl::OkStatus());
  EXPECT_TRUE(is_etcd());
  EXPECT_EQ(hash(), before);
  EXPECT_EQ(snapshot_status(tool, dir.paths().backend_path()).value().version, "3.6.0");
}

TEST_F(StoppedMember, MigrationRefusesUnknownVersions) {
  for (const char* version : {"3", "3.6.1", "x.6", "3.4", "3.99"})
    EXPECT_THAT(migrate_to_etcd(tool, dir, {.target_version = version}), Fails(kInvalidArgument, "target version"))
        << version;
  EXPECT_FALSE(is_etcd());
}

TEST_F(StoppedMember, NotEvenForceMigratesAMemberThatMustNotVote) {
  mark(datadir::Marker::lacks_entries);
  EXPECT_THAT(migrate_to_etcd(tool, dir, {.force = true}), Fails(kFailedPrecondition, "etcd would let it vote"));
  EXPECT_FALSE(is_etcd());
}

TEST_F(StoppedMember, ALockedDatabaseIsAwaitedUntilTheTimeout) {
  auto running = open_engine(dir.paths().backend_path());
  EXPECT_THAT(defragment(tool, dir), Fails(kUnavailable, ""));
  EXPECT_EQ(env::Duration(clock.now_ns), tool.lock_timeout);
  dialog.on_pause = [&](env::Duration) { running.reset(); };
  EXPECT_EQ(defragment(tool, dir), absl::OkStatus());
  EXPECT_THAT(defragment(tool, {root.path()}), Fails(kNotFound, "isn't a data directory"));
}

TEST_F(StoppedMember, RecoveryRaisesTheRevision) {
  options.bump_revision = 100;
  ASSERT_EQ(recover(tool, options, {dir.path}), absl::OkStatus());
  EXPECT_THAT(dialog.printed, HasSubstr("3 keys as of revision 4"));
  EXPECT_THAT(dialog.printed, HasSubstr("That is a majority"));
  EXPECT_EQ(hash_kv(tool, root.file("new/member/snap/db"), 0).value().revision, 104);
  EXPECT_THAT(files.list(options.data_dir).value(), testing::ElementsAre("member"));
}

TEST(RevisionAfterRestore, ExceedsWhatEarlierRestoresCanHaveReached) {
  constexpr int64_t kSecond = 1'000'000'000, kNow = 1'800'000'000 * kSecond;
  const Revision first = revision_after_restore(Revision(4), kNow);
  const Revision second = revision_after_restore(first + 10, kNow + kSecond);
  EXPECT_EQ(second, first + 1'000'000);
  EXPECT_EQ(revision_after_restore(Revision(4), kNow + (2 * kSecond)), second + 1'000'000) << "an older snapshot";
  const Revision ahead = first + first.value;
  EXPECT_GT(revision_after_restore(ahead, kNow), ahead + 1'000'000'000);
  EXPECT_EQ(revision_after_restore(ahead, kNow + kSecond), revision_after_restore(ahead, kNow) + 1'000'000);
  EXPECT_EQ(revision_after_restore(Revision(4), 0), Revision(1'000'000'004)) << "a clock that isn't set";
}

TEST_F(StoppedMember, RecoveryLeavesNothingWithoutConfirmation) {
  dialog.agrees = false;
  EXPECT_THAT(recover(tool, options, {dir.path}), Fails(kCancelled, ""));
  options.dry_run = true;
  EXPECT_EQ(recover(tool, options, {dir.path}), absl::OkStatus());
  EXPECT_EQ(dialog.questions, 1);
  EXPECT_FALSE(files.exists(options.data_dir).value());
}

TEST_F(StoppedMember, OnlyAPersonMayConfirmADoubtfulRecovery) {
  mark(datadir::Marker::retired);
  options.yes = true;
  EXPECT_THAT(recover(tool, options, {dir.path}), Fails(kFailedPrecondition, "confirm without --yes"));
  options.yes = false;
  EXPECT_EQ(recover(tool, options, {dir.path}), absl::OkStatus());
}

TEST_F(StoppedMember, RecoveryRefusesLikelyMistakes) {
  EXPECT_THAT(recover(tool, options, {dir.path, dir.path + "/."}), Fails(kInvalidArgument, "the same directory"));
  EXPECT_THAT(recover(tool, options, {dir.path, root.file("typo")}), Fails(kFailedPrecondition, "Check the path"));
  EXPECT_THAT(recover(tool, {.data_dir = dir.path}, {dir.path}), Fails(kFailedPrecondition, "isn't empty"));
  ASSERT_TRUE(files.create_directories(dir.path + "/newer/member/snap").ok());
  EXPECT_THAT(recover(tool, options, {dir.path + "/"}),
              Fails(kFailedPrecondition, "directory, " + dir.path + "/newer,"));
}

}  // namespace
}  // namespace holdfast::recovery
