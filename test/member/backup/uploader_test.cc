// Tests the uploader of whole members in virtual time: wrong clocks, restarts, clones, and stores that misbehave.
#include "backup/uploader.h"

#include "backup/cluster_restore.h"
#include "fmt/format.h"
#include "gmock/gmock.h"
#include "json/struct_codec.h"
#include "recovery/new_cluster.h"
#include "recovery/user_records.h"
#include "rpc.pb.h"
#include "sim/memory_store.h"
#include "sim/restoring_machine.h"
#include "test/member/cluster/fake_remote.h"
#include "test/member/member/member_world.h"

namespace holdfast::backup {
namespace {

using namespace std::chrono_literals;
using testing::HasSubstr;

// Leaves it to the test to respond to a status request.
struct SlowPeer : cluster::FakeRemote {
  void get_status(const Request& request, const std::vector<std::string>&, Done<cluster::MemberStatus> done) override {
    respond = [executor = request.reply_on, done = std::move(done)](const cluster::MemberStatus& status) mutable {
      executor->post([status, done = std::move(done)]() mutable { done(status); });
    };
  }
  UniqueFunction<void(const cluster::MemberStatus&)> respond;
};

// A cluster of one member.
struct BackedUpCluster : member::MemberWorld {
  BackedUpCluster(uint64_t seed, sim::MemoryStore::Objects& objects) : MemberWorld(seed), store(objects) {
    store.before_read = [this](const std::string& name) {
      ++requests;
      if (name == denied) return absl::FailedPreconditionError("denied");
      return is_cut_off ? absl::UnavailableError("down") : absl::OkStatus();
    };
    store.change = [this](const std::function<void()>& request) {
      if (!is_cut_off) request();
      return store.before_read("");
    };
    options.reload_keys = [this] { return options.keys; };
    before_start = [this] {
      uploader = std::make_unique<Uploader>(
          Uploader::Parts{.source = member->backup_source(),
                          .environment = {clock, process->random(), process->secrets(), disk, *process, metrics, log},
                          .config = config,
                          .member_files = disk,
                          .time = member->time_keeper(),
                          .remote = &peer,
                          .log = {process->add_executor("backup-log"), store},
                          .bulk = {process->add_executor("backup-bulk"), store},
                          .request_scrub = [this] { ++scrub_requests; }},
          options);
      uploader->start();
    };
  }
  ~BackedUpCluster() { kill(); }

  void kill() {
    if (process) process->kill();
    uploader.reset();
    crash();
  }
  void restart() {
    kill();
    boot();
    run_for(3s);
  }
  // Returns a time after the put.
  int64_t put(char value = 'v') {
    etcdserverpb::PutRequest request;
    request.set_key("k");
    request.set_value(std::string(1000, value));
    member->proposer().propose(context(), api::Command::put, request.SerializeAsString(), [](auto) {});
    run_for(50ms);
    const int64_t time = clock.unix_nanoseconds();
    run_for(50ms);
    return time;
  }
  // A request that adds a user is also one that deletes it.
  void change_user(api::Command command, const std::string& name) {
    etcdserverpb::AuthUserDeleteRequest request;
    request.set_name(name);
    member->proposer().propose(context(), command, request.SerializeAsString(), [](auto) {});
    run_for(3s);
  }
  std::string run(BackupAction action) {
    EXPECT_TRUE(uploader->request(action).ok());
    EXPECT_TRUE(run_until([this] { return !uploader->state().request.is_pending; }));
    return uploader->state().request.error;
  }
  void change_members(raft::ConfChangeType type, MemberId id) {
    raft::ConfChange change{.type = type, .node_id = id};
    change.context = SharedBytes(membership::to_json({.id = id, .peer_urls = {"http://two"}, .is_learner = true}));
    member->proposer().propose_conf_change(context(), std::move(change), [](auto) {});
    run_for(2s);
  }

  SlowPeer peer;
  sim::MemoryStore store;
  BackupOptions options{.interval = 1s, .retention = 1min, .keys = {"key"}, .audit_intervals = 5};
  std::unique_ptr<Uploader> uploader;
  bool is_cut_off = false;
  std::optional<std::string> denied;  // an object
  int requests = 0, scrub_requests = 0;
};

class Uploading : public testing::Test {
 protected:
  Repository repository() { return open_repository(store, w.options.keys).value(); }
  StoredTimeline latest() { return read_catalog(store, repository()).back(); }
  // Returns the revision, or the error.
  std::string restored(const RestoreTarget& target, const std::string& name = "") {
    w.run_for(10s);
    const Catalog catalog = read_catalog(store, repository());
    const auto timeline = choose_timeline(catalog, name, target);
    if (!timeline.ok()) return timeline.status().ToString();
    sim::RestoringMachine machine;
    const auto result = restore({store, repository().keys}, machine.place(), **timeline, target);
    return result.ok() ? std::to_string(result->restore_point.revision.value) : result.status().ToString();
  }
  // Returns the revision and the users of a cluster that is restored from the first timeline, or the error.
  std::string restored_users(const RestoreTarget& target, Users users = Users::latest) {
    const Catalog catalog = read_catalog(store, repository());
    sim::RestoringMachine machine;
    RestoreWorkspace place = machine.place();
    std::shared_ptr<backend::MemoryImage> image;
    place.open_engine = [&](const std::string& path) {
      if (machine.disk.open(path, env::OpenMode::create).ok()) image = std::make_shared<backend::MemoryImage>();
      return backend::make_memory_engine(image);
    };
    const auto result =
        restore_for_cluster({store, repository().keys}, place, {catalog, catalog.front(), target, users});
    if (!result.ok()) return result.status().ToString();
    return fmt::format("{}: {}", result->restore_point.revision.value,
                       recovery::read_users(*backend::make_memory_engine(image)).text());
  }
  void run_both(env::Duration time) {
    for (; time > 0s; time -= 1s) w.run_for(1s), other.run_for(1s);
  }
  // Makes `other` a clone, which rebuilds its database from the WAL.
  void copy_disk() {
    for (const std::string& directory : {w.config.member_dir(), w.config.wal_path(), w.config.snap_dir()}) {
      ASSERT_TRUE(other.disk.create_directories(directory).ok());
      for (const std::string& name : w.disk.list(directory).value_or(std::vector<std::string>()))
        if (const auto bytes = env::read_file(w.disk, fmt::format("{}/{}", directory, name), UINT32_MAX); bytes.ok()) {
          EXPECT_TRUE(env::replace_file(other.disk, fmt::format("{}/{}", directory, name), *bytes).ok());
        }
    }
    other.run_for(w.scheduler.now() - other.scheduler.now());
  }
  // Starts `other` as if it had been restored from the backup.
  void start_restored() {
    other.config.initial_cluster = {{"one", other.config.advertise_peer_urls = {"http://new", "http://one"}}};
    other.before_start = [this, start = other.before_start] {
      const RestoreOrigin origin{repository().manifest.id, latest().info.name, Revision(1), latest().info.name};
      EXPECT_TRUE(write_backup_record(other.disk, other.config.member_dir(), {.origin = origin}).ok());
      start();
    };
    other.boot();
  }

  sim::MemoryStore::Objects objects;
  sim::MemoryStore store{objects};
  BackedUpCluster w{1, objects}, other{2, objects};
};

TEST_F(Uploading, AClockThatWasAheadDeletesNothingAndRestoresNoWrongState) {
  w.restart();
  const int64_t early = w.put();
  w.run_for(7s);
  for (const env::Duration step : {1000h, 1000h, -2000h}) {
    w.clock.jump_wall(step);
    w.put();
    w.run_for(4s);
    EXPECT_EQ(w.run(BackupAction::snapshot), "");
  }
  const int64_t late = w.put();
  w.put();
  EXPECT_EQ(restored({.time = early}), "2");
  EXPECT_THAT(restored({.time = early + 10'000'000'000}), HasSubstr("no reliable clock"));
  EXPECT_THAT(restored({.time = late}), HasSubstr("several timelines"));
  EXPECT_EQ(restored({.time = late}, latest().info.name), "6");
  EXPECT_EQ(restored({}), "7");
  w.run_for(1min);
  EXPECT_EQ(repository().directories.size(), 1) << "the ended timeline expires";
}

TEST_F(Uploading, ARestoredClusterHasTheLatestUsersOrIsRefused) {
  w.options.retention = {};
  w.restart();
  w.change_user(api::Command::auth_user_add, "leaver");
  const int64_t time = w.put();
  w.put();
  w.change_user(api::Command::auth_user_add, "joiner");
  w.change_user(api::Command::auth_user_delete, "leaver");
  for (const RestoreTarget& target : {RestoreTarget{.time = time}, {.revision = Revision(2)}}) {
    EXPECT_EQ(restored_users(target), R"(2: Authentication is disabled. Users: "joiner".)");
    EXPECT_EQ(restored_users(target, Users::of_restore_point), R"(2: Authentication is disabled. Users: "leaver".)");
  }

  w.clock.jump_wall(-1h);  // begins a timeline
  w.run_for(10s);
  w.change_user(api::Command::auth_user_delete, "joiner");
  w.run_for(30s);
  ASSERT_EQ(repository().manifest.timelines.size(), 2);
  EXPECT_EQ(restored_users({}), "3: Authentication is disabled.");

  const auto newer = backend::make_memory_engine(std::make_shared<backend::MemoryImage>());
  const auto at = [](char revision) {
    return recovery::UserRecords{{{{backend::Bucket::auth, "authRevision"}, std::string(7, '\0') + revision}}};
  };
  ASSERT_TRUE(recovery::replace_users(*newer, at(5)).ok());
  EXPECT_THAT(message(recovery::replace_users(*newer, at(4)).status()), HasSubstr("are older"));

  for (const ObjectInfo& snapshot : latest().snapshots) ASSERT_TRUE(store.remove({snapshot.name}).ok());
  EXPECT_THAT(restored_users({.revision = Revision(2)}), HasSubstr("with --old-users"));
  EXPECT_EQ(restored_users({.revision = Revision(1)}), "1: Authentication is disabled.") << "nobody can be revived";
}

TEST_F(Uploading, UsersThatARestoreHasUndoneStayUndone) {
  w.options.retention = other.options.retention = {};
  w.restart();
  w.put();
  for (const char* name : {"intruder", "accomplice"}) w.change_user(api::Command::auth_user_add, name);
  w.run_for(10s);
  start_restored();
  other.run_for(50s);
  other.change_user(api::Command::auth_user_add, "app");
  other.run_for(10s);
  ASSERT_EQ(latest().info.cause, "restore");
  EXPECT_EQ(restored_users({.revision = Revision(1)}), R"(1: Authentication is disabled. Users: "app".)");
}

TEST_F(Uploading, AnotherLineageRevivesNoUser) {
  w.options.retention = other.options.retention = {};
  w.restart();
  w.change_user(api::Command::auth_user_add, "leaver");
  w.put();
  w.run_for(10s);
  w.clock.jump_wall(-1h);  // begins a timeline
  w.run_for(10s);
  w.change_user(api::Command::auth_user_add, "joiner");
  w.change_user(api::Command::auth_user_delete, "leaver");
  w.run_for(30s);
  other.boot();
  other.run_for(10s);
  ASSERT_EQ(other.run(BackupAction::adopt), "");
  ASSERT_EQ(repository().manifest.timelines.size(), 3);
  EXPECT_EQ(restored_users({.revision = Revision(2)}), R"(2: Authentication is disabled. Users: "joiner".)");

  other.change_user(api::Command::auth_user_add, "leaver");
  other.run_for(10s);
  EXPECT_THAT(restored_users({.revision = Revision(2)}), HasSubstr("began with other users"));
  for (const char* name : {"a", "b", "c"}) other.change_user(api::Command::auth_user_add, name);
  other.run_for(10s);
  EXPECT_THAT(restored_users({.revision = Revision(2)}), HasSubstr("began with other users")) << "more changes";
}

TEST_F(Uploading, ALineageThatBeginsWithTheSameUsersContinuesThem) {
  w.options.retention = other.options.retention = {};
  w.restart();
  w.put();
  w.run_for(10s);
  other.boot();
  other.put('o');
  other.run_for(10s);
  ASSERT_EQ(other.run(BackupAction::adopt), "");
  other.change_user(api::Command::auth_user_add, "app");
  ASSERT_EQ(other.run(BackupAction::snapshot), "");
  ASSERT_EQ(latest().info.parent, "");
  EXPECT_EQ(restored_users({.revision = Revision(2)}), R"(2: Authentication is disabled. Users: "app".)");
}

TEST_F(Uploading, ARestartDuringAnOutageKeepsTheLogButRefusesItsTimes) {
  w.options.retention = {};
  w.restart();
  w.is_cut_off = true;
  const int64_t time = w.put();
  for (int i = 0; i < 1000; ++i) w.put();
  EXPECT_FALSE(w.uploader->state().is_restorable);
  w.restart();
  w.run_for(2min);
  w.is_cut_off = false;
  EXPECT_EQ(restored({.revision = Revision(3)}), "3");
  EXPECT_EQ(restored({}), "1002");
  EXPECT_THAT(restored({.time = time}), HasSubstr("to revision 1002; choose one"));
}

TEST_F(Uploading, AnUnreadableWalCausesOneScrubAndAGap) {
  w.restart();
  w.is_cut_off = true;
  w.put();
  for (int i = 0; i < 100; ++i) w.put('w');  // into the next segment
  EXPECT_EQ(w.scrub_requests, 0);
  const std::string path = w.config.wal_path() + "/0000000000000000-0000000000000000.wal";
  const auto segment = w.disk.open(path, env::OpenMode::create_or_open);
  ASSERT_TRUE((*segment)->write_at(env::read_file(w.disk, path, UINT32_MAX)->find("vvvv"), "!").ok());
  w.is_cut_off = false;
  w.run_for(30s);
  EXPECT_EQ(w.scrub_requests, 1);
  EXPECT_EQ(latest().info.cause, "gap");
  EXPECT_TRUE(w.log.has("lost restore points"));
  EXPECT_EQ(restored({}), "102");
}

TEST_F(Uploading, EachLostObjectIsReplaced) {
  w.options.retention = {};
  w.restart();
  for (int fault = 0; fault < 4; ++fault) {
    if (fault > 0) w.run(BackupAction::snapshot);  // keeps the chain short
    w.run_for(20s);
    const StoredTimeline before = latest();
    const std::string name = fault < 2 ? before.snapshots.back().name : before.recent_logs.rbegin()[1].name;
    fault % 2 == 0 ? void(objects.erase(name)) : void(++objects[name].back());
    w.run_for(30s);
    EXPECT_GT(latest().snapshots.back().end.index, before.snapshots.back().end.index) << fault;
    EXPECT_EQ(restored({}), "1");
    EXPECT_TRUE(w.uploader->state().is_restorable);
  }
  EXPECT_THAT(w.uploader->state().warning, HasSubstr("earlier restore points are lost"));
}

TEST_F(Uploading, ARefusalIsNoLoss) {
  w.options.retention = {};
  w.restart();
  for (int i = 0; i < 3; ++i) w.put(), w.run_for(2s);
  const StoredTimeline before = latest();
  const RepositoryKeys keys = repository().keys;
  w.denied = before.recent_logs[1].name;
  const Verification found = verify({w.store, keys}, before).value();
  EXPECT_THAT(found.faults, testing::IsEmpty());
  EXPECT_THAT(found.ranges, testing::IsEmpty());
  EXPECT_EQ(message(found.refusal), "denied");
  EXPECT_EQ(found.objects, before.recent_logs.size()) << "the snapshot, and all other log objects";
  sim::RestoringMachine machine;
  EXPECT_EQ(message(restore({w.store, keys}, machine.place(), before, {}).status()), "denied");
  w.run_for(1min);
  EXPECT_EQ(latest().snapshots.size(), 2) << "the latest state no longer depends on that object";
  EXPECT_FALSE(w.log.has("lost restore points"));
}

TEST_F(Uploading, OneObjectThatKeepsFailingBlocksNoRestore) {
  w.options.retention = {};
  w.restart();
  w.put();
  ASSERT_EQ(w.run(BackupAction::snapshot), "");
  const Catalog catalog = read_catalog(store, repository());
  for (const std::string& failing : {std::string("manifest/"), catalog.back().snapshots.back().name}) {
    store.before_read = [failing](const std::string& name) {
      return name.starts_with(failing) ? absl::UnavailableError("HTTP 500") : absl::OkStatus();
    };
    EXPECT_EQ(restored({}), "2") << failing;
  }
  store.before_read = [](const std::string& name) {
    return name.empty() ? absl::OkStatus() : absl::UnavailableError("HTTP 500");
  };
  EXPECT_TRUE(absl::IsUnavailable(open_repository(store, w.options.keys).status()));
}

TEST_F(Uploading, AnUndeletableSnapshotNeitherStopsRetentionNorLooksLikeALoss) {
  w.restart();
  w.put(), w.run_for(5s);
  const std::string locked = latest().snapshots.front().name, log = latest().recent_logs.front().name;
  w.store.change = [&, bytes = objects[locked]](const std::function<void()>& request) {
    request();
    return objects.emplace(locked, bytes).second ? absl::FailedPreconditionError("locked") : absl::OkStatus();
  };
  w.run_for(200s);
  EXPECT_FALSE(objects.contains(log));
  EXPECT_THAT(w.uploader->state().warning, HasSubstr("can't be deleted: locked"));
  EXPECT_THAT(verify({store, repository().keys}, latest()).value().faults, testing::IsEmpty());
}

TEST_F(Uploading, ARestoredStoreCanCatchUpWithALaterCompaction) {
  w.restart();
  w.put(), w.put();
  etcdserverpb::CompactionRequest request;
  request.set_revision(3);
  w.member->proposer().propose(w.context(), api::Command::compaction, request.SerializeAsString(), [](auto) {});
  w.run_for(10s);
  sim::RestoringMachine machine;
  const auto result = restore({store, repository().keys}, machine.place(), latest(), {.revision = Revision(3)},
                              {.compact_to = Revision(3)});
  EXPECT_EQ(result.value().machine->store().hash_kv({}).value(), w.member->info().store()->hash_kv({}).value());
}

TEST_F(Uploading, AMemberRemembersAcrossARestartThatItCanContinueTheBackup) {
  const auto status = [this] {
    cluster::MemberStatus result;
    w.member->backup_source().describe(result);
    return result;
  };
  w.restart();
  w.put(), w.run_for(2s);
  w.is_cut_off = true;
  const Index end = latest().head()->end.index;
  w.put(), w.run_for(2s);
  EXPECT_EQ(status().backup_end, end);
  w.restart();
  EXPECT_THAT(status().backup_from, testing::AllOf(testing::Gt(Index(0)), testing::Le(end)));
  w.is_cut_off = false;
  other.restart();
  ASSERT_EQ(other.run(BackupAction::adopt), "");
  w.run_for(10s);
  EXPECT_EQ(status().backup_from, Index(0)) << "a cluster that has lost its repository holds up no removal";
}

TEST_F(Uploading, ALifecycleRuleThatIsShorterThanTheRetentionIsReported) {
  w.restart();
  w.put(), w.run(BackupAction::snapshot);
  objects.erase(latest().snapshots.front().name);
  w.run_for(10s);
  EXPECT_THAT(w.uploader->state().warning, HasSubstr("deleted before they expired"));
}

TEST_F(Uploading, NeitherAForgedClaimNorCorruptManifestsAreADeadEnd) {
  w.restart();
  const std::string forged = "manifest/999999999999-0000000000000000-claim-0000000000000000";
  objects[forged];
  w.options.keys = {"new"};
  EXPECT_EQ(restored({}), "1");
  objects.erase(forged);
  for (auto& [name, bytes] : objects) bytes = "garbage";
  EXPECT_EQ(w.run(BackupAction::adopt), "");
  EXPECT_EQ(restored({}), "1");
}

TEST_F(Uploading, ForgedSnapshotsAreReportedAndExpireNothing) {
  w.restart();
  for (int i = 0; i < 30; ++i) {
    w.run_for(10s);
    const std::string name = latest().recent_logs.back().name;
    objects[latest().info.name + "/snapshots" + name.substr(name.rfind('/'))] = objects[name];
  }
  EXPECT_EQ(restored({}), "1");
  EXPECT_THAT(w.uploader->state().warning, HasSubstr("no member has written"));
}

TEST_F(Uploading, AVanishedRepositoryIsReplacedOnlyOnCommand) {
  w.restart();
  objects.clear();
  w.restart();
  EXPECT_THAT(w.uploader->state().error, HasSubstr("is gone"));
  EXPECT_TRUE(objects.empty());
  EXPECT_EQ(w.run(BackupAction::adopt), "");
  EXPECT_EQ(restored({}), "1");
}

TEST_F(Uploading, TheKeyRotatesWithoutARestart) {
  w.restart();
  w.put();
  w.options.keys = {"new"};
  w.run_for(5s);
  w.put();
  EXPECT_EQ(restored({}), "3");
  EXPECT_FALSE(open_repository(store, {"key"}).ok());
}

TEST_F(Uploading, StagingWithTheSameIdWritesNothingUntilItAdopts) {
  w.restart();
  w.put(), w.run_for(2s);
  const auto before = objects;
  other.run_for(1s);  // or it would log the very same requests
  other.restart();
  other.run_for(1min);
  EXPECT_TRUE(objects == before);
  EXPECT_THAT(other.run(BackupAction::snapshot), HasSubstr("another cluster"));
  EXPECT_EQ(other.run(BackupAction::adopt), "");
  EXPECT_EQ(restored({}), "1");
  EXPECT_FALSE(w.uploader->state().is_restorable);
}

TEST_F(Uploading, AnOldCloneWritesNothing) {
  w.restart();
  copy_disk();
  w.run_for(10s);
  const auto before = objects;
  other.boot();
  other.put(), other.run_for(1min);
  EXPECT_THAT(other.uploader->state().error, HasSubstr("backup adopt"));
  EXPECT_TRUE(objects == before);
}

TEST_F(Uploading, AFreshCloneWritesNothingWhileItsOriginalIsDown) {
  w.restart();
  copy_disk();
  const auto before = objects;
  other.options.locate = [](const std::string&) { return "elsewhere"; };
  other.boot();
  other.put('o'), other.put('o'), other.run_for(5min);
  EXPECT_THAT(other.uploader->state().error, HasSubstr("may be a copy"));
  EXPECT_TRUE(objects == before);
  w.restart(), w.put();
  EXPECT_EQ(restored({}), "2");
}

TEST_F(Uploading, AMovedOrForcedClusterContinuesWithoutAGapOnceItAdopts) {
  w.options.locate = [](const std::string&) { return "here"; };
  w.restart(), w.put();
  const std::function<void(BackupRecord&)> changes[] = {[](BackupRecord& record) { record.location = "there"; },
                                                        [](BackupRecord& record) { record = {}; },
                                                        [](BackupRecord& record) { record.may_be_copy = true; }};
  for (const auto& change : changes) {
    w.run_for(20s);
    BackupRecord record = read_backup_record(w.disk, w.config.member_dir());
    change(record);
    ASSERT_TRUE(write_backup_record(w.disk, w.config.member_dir(), record).ok());
    w.restart(), w.restart(), w.put(), w.run_for(20s);
    EXPECT_THAT(w.uploader->state().error, HasSubstr("may be a copy"));
    EXPECT_EQ(w.run(BackupAction::adopt), "");
  }
  EXPECT_EQ(restored({}), "5");
  EXPECT_EQ(latest().info.cause, "first");
}

// --force-new-cluster drops the original's members while their status responses may be in flight.
TEST_F(Uploading, OnlyACurrentMemberVouchesForAPossibleCopy) {
  w.restart(), w.run_for(20s);
  const auto record = [this] { return read_backup_record(w.disk, w.config.member_dir()); };
  cluster::MemberStatus status{.cluster = w.member->info().cluster_id(),
                               .backup = json::write_record(PeerState{record()})};
  BackupRecord copied = record();
  copied.suspect_copy();
  ASSERT_TRUE(write_backup_record(w.disk, w.config.member_dir(), copied).ok());
  w.restart();
  for (const bool is_dropped : {true, false}) {
    ++status.id.value;
    w.change_members(raft::ConfChangeType::add_learner_node, status.id);
    ASSERT_TRUE(w.run_until([this] { return static_cast<bool>(w.peer.respond); }));
    if (is_dropped) w.change_members(raft::ConfChangeType::remove_node, status.id);
    std::exchange(w.peer.respond, {})(status);
    w.run_for(2s);
    EXPECT_EQ(record().may_be_copy, is_dropped);
  }
}

TEST_F(Uploading, AnOwnerThatReturnsDuringATakeoverKeepsItsTimeline) {
  w.restart();
  other.store.change = [this](const std::function<void()>& request) {
    w.put(), w.run_for(2s), request();
    return absl::OkStatus();
  };
  start_restored();
  other.run_for(20s);
  EXPECT_NE(restored({}), "1");
  EXPECT_EQ(repository().manifest.timelines.size(), 1);
}

TEST_F(Uploading, RestoresWithAStuckClockGetDifferentRevisions) {
  w.restart(), w.run_for(1min);
  const auto revision = [&](int64_t now, uint64_t random) {
    return revision_for_restore({latest()}, repository().manifest, now, random);
  };
  const int64_t now = w.clock.unix_nanoseconds();
  EXPECT_EQ(revision(now + 1'000'000'000, 1), revision(now, 2) + 1'000'000);
  EXPECT_EQ(revision(now, 2), recovery::revision_after_restore(Revision(1), now)) << "as for a snapshot";
  EXPECT_LE(revision(now - 20'000'000'000, UINT64_MAX), revision(now, 0)) << "a clock that is a little behind";
  EXPECT_EQ(revision(0, 1'000'000), revision(0, 0) + 1'000'000);
  EXPECT_GT(revision(0, 0), revision_after({latest()}, repository().manifest));
}

TEST_F(Uploading, TwinsMakeTheLatestAmbiguousUntilOneAdopts) {
  w.restart();
  copy_disk();
  other.boot();
  other.put('o'), other.put('o'), other.run_for(2s);
  w.put();
  run_both(30s);
  EXPECT_TRUE(w.uploader->state().is_contested);
  EXPECT_THAT(restored({}), HasSubstr("two clusters claim"));
  EXPECT_EQ(restored({}, w.uploader->state().timeline), "2");
  EXPECT_EQ(w.run(BackupAction::adopt), "");
  run_both(30s);
  EXPECT_EQ(restored({}), "2");
}

TEST_F(Uploading, ADrillDoesntTakeOverEvenIfTheOwnerDiesLater) {
  w.restart();
  start_restored();
  run_both(30s);
  other.run_for(1min);
  EXPECT_EQ(repository().manifest.timelines.size(), 1);
}

TEST_F(Uploading, AnOwnerThatWasTakenForDeadContests) {
  w.restart();
  other.options.retention = 5s;  // which doesn't apply to the owner's timeline
  start_restored();
  other.run_for(50s);
  EXPECT_EQ(latest().info.cause, "restore");
  w.restart();
  EXPECT_THAT(restored({}), HasSubstr("two clusters claim"));
}

TEST_F(Uploading, AnIntervalTakesAtMostThreeRequests) {
  w.options.audit_intervals = BackupOptions().audit_intervals;
  w.options.retention = 10min;
  w.restart();
  const StoredTimeline listed = latest();
  for (int i = 0; i < 2000; ++i) w.put(), w.run_for(900ms);
  EXPECT_LE(w.requests, 5600);
  EXPECT_GT(latest().shards.front(), 0);
  EXPECT_EQ(w.uploader->state().warning, "");
  EXPECT_THAT(verify({store, repository().keys}, listed)->faults, testing::IsEmpty()) << "expired meanwhile";
}

}  // namespace
}  // namespace holdfast::backup
