// Tests the restore of snapshots, the verdicts on data directories, and the choices that the backup commands make.
#include "offline/backup_checks.h"
#include "offline/directory_check.h"
#include "offline/file_usage.h"
#include "offline/point_in_time.h"
#include "test/member/recovery/tool_fixture.h"
#include "test/operations/offline/fake_backup.h"

namespace holdfast::offline {
namespace {

using enum absl::StatusCode;
using testing::HasSubstr;

struct NoNames final : env::NameResolver {
  absl::StatusOr<std::vector<std::string>> addresses(const std::string& host) override { return std::vector{host}; }
  absl::StatusOr<std::vector<Service>> services(const std::string& name) override { return absl::NotFoundError(name); }
};

struct Offline : recovery::ToolTest {
  NoNames names;
  FakeBackup source;
  RestoreOptions options{.file = make_snapshot(), .dir = {root.file("new")}};
};

TEST_F(Offline, ARestoredMemberCanStart) {
  options.bump_revision = 100;
  EXPECT_THAT(restore_snapshot(tool, names, options), Fails(kInvalidArgument, "--mark-compacted"));
  options.mark_compacted = true;
  ASSERT_TRUE(files.create_directories(root.file("new/lost+found")).ok());
  ASSERT_EQ(restore_snapshot(tool, names, options), absl::OkStatus());
  EXPECT_EQ(check_directory(tool, options.dir), absl::OkStatus());
  EXPECT_THAT(dialog.printed, HasSubstr("A start would succeed"));
  EXPECT_THAT(recovery::hash_kv(tool, options.dir.paths().backend_path(), 103), Fails(kOutOfRange, "compacted"));
  EXPECT_THAT(restore_snapshot(tool, names, options), Fails(kFailedPrecondition, "not empty"));
  EXPECT_EQ(check_directory(tool, options.dir), absl::OkStatus());
}

TEST_F(Offline, OnlySkipHashCheckRestoresASnapshotWithAWrongHash) {
  overwrite(options.file, read(options.file).size() - 8, "mismatch");
  EXPECT_THAT(restore_snapshot(tool, names, options), Fails(kDataLoss, "expected sha256"));
  options.skip_hash_check = true;
  EXPECT_EQ(restore_snapshot(tool, names, options), absl::OkStatus());
  EXPECT_TRUE(log.has("--bump-revision"));
}

TEST_F(Offline, AFailedRestoreRemovesItsFiles) {
  source.catalog = {timeline_of("1-a", 2, 9)};
  EXPECT_THAT(restore_backup(tool, names, source, {.member = options}), Fails(kUnavailable, "no workspace"));
  EXPECT_FALSE(files.exists(options.dir.paths().member_dir()).value());
  EXPECT_THAT(restore_backup(tool, names, source, {.output = options.file}), Fails(kAlreadyExists, "exists already"));
}

TEST_F(Offline, ACorruptDatabaseFailsTheCheck) {
  const recovery::DataDir dir = make_member("old");
  overwrite(dir.paths().backend_path(), 0, std::string(64 << 10, 'x'));
  EXPECT_THAT(check_directory(tool, dir), Fails(kFailedPrecondition, "a start would fail"));
  EXPECT_THAT(dialog.printed, HasSubstr("Database: can't be used"));
}

TEST_F(Offline, UsageCountsOnlyThePrefix) {
  holdfastpb::UsageRequest request;
  request.set_prefix("/a/");
  request.set_depth(1);
  EXPECT_EQ(usage_in_file(tool, options.file, request).value().total().keys(), 2);
}

TEST_F(Offline, SeveralMembersMustBeGivenAnUnusedRevision) {
  const backup::Catalog catalog = {timeline_of("1-a", 2, 9)};
  const Revision unused = backup::revision_after(catalog);
  const auto choose = [&](const PointInTimeOptions& given) { return choose_revision(tool, given, catalog, {}); };
  EXPECT_GE(choose({}).value(), unused);
  options.initial_cluster = "a=http://a:1,b=http://b:1";
  EXPECT_THAT(choose({.member = options}), Fails(kInvalidArgument, "give each --new-revision"));
  EXPECT_THAT(choose({.member = options, .new_revision = 9}), Fails(kInvalidArgument, "unused revision"));
  EXPECT_EQ(choose({.member = options, .new_revision = static_cast<uint64_t>(unused.value)}).value(), unused);
  EXPECT_EQ(choose({.member = options, .keeps_revision = true}).value(), Revision(0));
  EXPECT_THAT(choose({.new_revision = 9, .keeps_revision = true}), Fails(kInvalidArgument, "either"));
}

TEST_F(Offline, VerifyNeedsATimeline) {
  EXPECT_THAT(verify_backup(tool, source, "", Trial::no), Fails(kNotFound, "no backup"));
  source.catalog = {timeline_of("1-a", 2, 9)};
  EXPECT_THAT(verify_backup(tool, source, "2-b", Trial::no), Fails(kNotFound, "no timeline 2-b"));
}

TEST_F(Offline, TheBackupIsComparedOnceItHasTheClustersRevision) {
  int restores = 0;
  source.restore = [&](const auto&, const auto&) {
    return backup::Restored{make_database(root.file(std::to_string(++restores)), {"/a/1", "/a/2", "/b/1"})};
  };
  source.catalog = {timeline_of("1-a", 2, 3)};
  const uint32_t hash = recovery::hash_kv(tool, options.file, 0).value().hash;
  const auto compare = [&](uint64_t cluster, int64_t compacted, uint32_t live) {
    return compare_with_cluster(dialog, source, "", {ClusterId(cluster), Revision(4), compacted, live});
  };
  EXPECT_THAT(compare(2, -1, hash), Fails(kFailedPrecondition, "another cluster"));
  EXPECT_THAT(compare(1, -1, hash), Fails(kFailedPrecondition, "the backup ends with revision 3"));
  dialog.on_pause = [&](env::Duration) { source.catalog = {timeline_of("1-a", 2, 4)}; };
  EXPECT_EQ(compare(1, -1, hash), absl::OkStatus());
  EXPECT_THAT(compare(1, -1, hash + 1), Fails(kDataLoss, "but the cluster has"));
  EXPECT_THAT(compare(1, 4, hash + 1), Fails(kFailedPrecondition, "a compaction came after"));
}

}  // namespace
}  // namespace holdfast::offline
