// Tests the restore of snapshots, the verdicts on data directories, and the choices that the backup commands make.
#include "auth/auth_store.h"
#include "base/wire.h"
#include "datadir/cluster_identity.h"
#include "offline/backup_checks.h"
#include "offline/directory_check.h"
#include "offline/file_usage.h"
#include "offline/point_in_time.h"
#include "recovery/user_records.h"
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
  // Returns the revision and the cluster ID.
  std::pair<int64_t, ClusterId> restore_as(const std::string& directory, RestoreOptions given) {
    given.dir.path = root.file(directory);
    EXPECT_EQ(restore_snapshot(tool, names, given), absl::OkStatus());
    return {recovery::hash_kv(tool, given.dir.paths().backend_path(), 0).value().revision,
            datadir::read_cluster_identity(environment, given.dir.paths()).value().cluster};
  }
  // Returns a snapshot like options.file, after a change of its records.
  std::string changed_snapshot(const std::string& name, absl::FunctionRef<void(backend::Engine::Writer&)> change) {
    make_database(root.file(name + ".db"), {"/a/1", "/a/2", "/b/1"});
    const auto engine = open_engine(root.file(name + ".db"));
    EXPECT_EQ(engine->commit(change), absl::OkStatus());
    EXPECT_EQ(recovery::write_snapshot(tool, *engine, root.file(name)), absl::OkStatus());
    return root.file(name);
  }
  std::string snapshot_with_users(const std::string& name, bool is_enabled, const std::vector<auth::User>& users) {
    return changed_snapshot(name, [&](backend::Engine::Writer& writer) {
      writer.put(backend::Bucket::auth, auth::kEnabledKey, std::string(1, static_cast<char>(is_enabled)));
      for (const auth::User& user : users) writer.put(backend::Bucket::auth_users, user.name, auth::encode(user));
    });
  }
  recovery::UserRecords users_in(const std::string& path) {
    return recovery::read_users(*backend::open_database_file(files, path).value()).value();
  }

  NoNames names;
  FakeBackup source;
  RestoreOptions options{.file = make_snapshot(), .dir = {root.file("new")}};
};

TEST_F(Offline, ARestoredMemberCanStart) {
  options.bump_revision = 100;
  options.mark_compacted = false;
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
}

TEST_F(Offline, AllMembersGetTheSameDataAndANewClusterId) {
  options.initial_cluster = "a=http://localhost:1,b=http://localhost:2";
  const auto member = [&](const std::string& name, const std::string& directory, RestoreOptions given) {
    given.name = name;
    given.advertise_peer_urls = name == "a" ? "http://localhost:1" : "http://localhost:2";
    return restore_as(directory, given);
  };
  const auto first = member("a", "a", options);
  EXPECT_EQ(first.first, 4) << "the members choose a revision when they start";
  clock.now_ns += 1'000'000'000'000;
  EXPECT_EQ(member("b", "b", options), first);

  RestoreOptions as_etcd = RestoreOptions::for_program("etcdutl");
  as_etcd.file = options.file;
  as_etcd.initial_cluster = options.initial_cluster;
  const ClusterId original = membership::bootstrap_cluster_id(
      membership::bootstrap_members(membership::parse_initial_cluster(options.initial_cluster).value(), options.token)
          .value());
  EXPECT_EQ(member("a", "etcd", as_etcd), std::pair(int64_t{4}, original));
  EXPECT_TRUE(log.has("--bump-revision"));
  EXPECT_NE(first.second, original);

  options.file = snapshot_with_users("other", false, {{.name = "app"}});
  EXPECT_NE(member("a", "other.etcd", options).second, first.second) << "members with other data must not join";
  options.bump_revision = 0;
  EXPECT_EQ(member("a", "kept", options).first, 4);
}

TEST_F(Offline, ARestoredClusterIsRestoredAboveItsOwnRevision) {
  options.bump_revision = 1'000'000'000;
  const ClusterId first = restore_as("first", options).second;
  options.file = root.file("again");
  ASSERT_EQ(recovery::write_snapshot(tool, *open_engine(root.file("first/member/snap/db")), options.file),
            absl::OkStatus());
  const auto [revision, cluster] = restore_as("second", options);
  EXPECT_EQ(revision, 2'000'000'004);
  EXPECT_NE(cluster, first);

  options.file = changed_snapshot("compacted", [](backend::Engine::Writer& writer) {
    writer.put(backend::Bucket::meta, backend::kScheduledCompactKey,
               backend::RevisionKeyBytes(backend::RevisionPair{90, 0}));
  });
  EXPECT_EQ(restore_as("third", options).first, 1'000'000'090) << "no record has the last revision";
  EXPECT_TRUE(recovery::has_reached(*backend::open_database_file(files, options.file).value(), Revision(90)).value());
}

TEST_F(Offline, ASnapshotHasReachedOnlyItsOwnRevisions) {
  const auto file = backend::open_database_file(files, options.file).value();
  for (const int64_t revision : {0, 1, 2, 4, 5})
    EXPECT_EQ(recovery::has_reached(*file, Revision(revision)).value(), revision <= 4) << revision;
}

TEST_F(Offline, NewerUsersReplaceTheSnapshotsButNeverDisableAuthentication) {
  const auth::User old_root{"root", "old", {"root"}}, new_root{"root", "new", {"root"}};
  options.file = snapshot_with_users("old", true, {old_root, {.name = "leaver"}});
  restore_as("own", options);
  EXPECT_THAT(dialog.noted, HasSubstr(R"(those of the snapshot. Authentication is enabled. Users: "leaver", "root".)"));

  options.users_file = snapshot_with_users("newer", true, {new_root, {.name = "joiner"}});
  restore_as("updated", options);
  EXPECT_EQ(users_in(root.file("updated/member/snap/db")).values, users_in(options.users_file).values);
  EXPECT_THAT(dialog.noted, HasSubstr(R"(Deleted since then: user "leaver". Changed since then: user "root". Added)"));

  options.users_file = snapshot_with_users("disabled", false, {new_root});
  restore_as("protected", options);
  EXPECT_TRUE(users_in(root.file("protected/member/snap/db")).is_enabled());
  options.users_file = snapshot_with_users("empty", false, {});
  EXPECT_THAT(restore_snapshot(tool, names, options), Fails(kFailedPrecondition, "don't include a root user"));
  EXPECT_FALSE(files.exists(options.dir.paths().member_dir()).value());
}

TEST_F(Offline, UsersFromAreTakenIfTheyHaveSeenMoreChangesOrALaterRestore) {
  const auto at = [&](const std::string& name, uint64_t revision) {
    return changed_snapshot(name, [&](backend::Engine::Writer& writer) {
      std::string value;
      wire::append_be64(value, revision);
      writer.put(backend::Bucket::auth, auth::kRevisionKey, value);
    });
  };
  const std::string original = at("original", 15), restored = at("restored", auth::revision_in_next_epoch(11, 1));
  std::tie(options.file, options.users_file) = std::tie(original, restored);
  restore_as("later-restore", options);
  std::swap(options.file, options.users_file);
  restore_as("more-changes", options);
  options.users_file = at("older", 10);
  EXPECT_THAT(restore_snapshot(tool, names, options), Fails(kFailedPrecondition, "are older"));
  options.is_like_etcd = true;
  EXPECT_THAT(restore_snapshot(tool, names, options), Fails(kInvalidArgument, "needs holdfastutl"));
}

TEST_F(Offline, OnlyEtcdutlKeepsTheAuthRevisionWhenItBumpsTheRevision) {
  options.bump_revision = 100;
  for (const bool is_like_etcd : {false, true}) {
    options.is_like_etcd = is_like_etcd;
    const std::string name = is_like_etcd ? "etcd" : "own";
    EXPECT_EQ(restore_as(name, options).first, 104);
    EXPECT_EQ(auth::epoch_of(users_in(root.file(name + "/member/snap/db")).revision()), is_like_etcd ? 0U : 1U);
  }
}

TEST_F(Offline, EtcdGetsNoDirectoryThatStillLacksItsRevision) {
  restore_as("new", options);
  EXPECT_THAT(recovery::migrate_to_etcd(tool, options.dir, {.force = true}), Fails(kFailedPrecondition, "first start"));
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
  const Revision unused = backup::revision_after(catalog, {});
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
}

}  // namespace
}  // namespace holdfast::offline
