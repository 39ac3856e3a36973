// Tests a complete member with an error in each operation of its disk and its backend in turn. It must refuse to start,
// end its process or carry on, and a start with a healthy disk must find everything that it has acknowledged.
#include "consensus/received_snapshots.h"
#include "gmock/gmock.h"
#include "membership/initial_cluster.h"
#include "raft_internal.pb.h"
#include "test/member/member/member_world.h"
#include "test/storage/backend/bbolt_fixture.h"
#include "test/storage/backend/failing_engine.h"
#include "wal/snap_file.h"

namespace holdfast::member {
namespace {

// A member whose disk and backend fail when the Failure says so.
struct FailingMember : MemberWorld {
  explicit FailingMember(Failure& f) : MemberWorld(1), failure(f) {
    config.snapshot_count = 4;
    config.wal_segment_bytes = 4096;
    files = &failing;
    make_engine = [this](std::shared_ptr<backend::MemoryImage> of) {
      return std::make_unique<backend::FailingEngine>(backend::make_memory_engine(std::move(of)), failure);
    };
    on_death = [this](const std::string& message) { death = message; };
  }
  ~FailingMember() { end(); }  // closes the files while `failing` exists

  bool runs() const { return member != nullptr && death.empty(); }
  // Returns false if the process has exited first.
  template <class Done>
  bool wait_until(Done done) {
    EXPECT_TRUE(run_until([&] { return !runs() || done(); })) << "the member hangs";
    return runs() && done();
  }
  // Returns null if the process has exited first.
  std::unique_ptr<apply::Result> propose(api::Command command, const google::protobuf::Message& request) {
    const auto result = std::make_shared<std::unique_ptr<apply::Result>>();
    if (runs())
      member->proposer().propose(context(), command, request.SerializeAsString(),
                                 [result](std::unique_ptr<apply::Result> r) { *result = std::move(r); });
    if (!wait_until([&] { return *result != nullptr; })) return nullptr;
    EXPECT_EQ((*result)->status, absl::OkStatus());
    return std::move(*result);
  }
  // Returns the number of acknowledged puts.
  int put(int count) {
    etcdserverpb::PutRequest request;
    request.set_key("k");
    request.set_value(std::string(1000, 'v'));
    int acknowledged = 0;
    while (acknowledged < count && propose(api::Command::put, request) != nullptr) ++acknowledged;
    return acknowledged;
  }
  void stop_unless_it_ends() {
    const auto stopped = std::make_shared<bool>();
    if (runs()) member->stop([stopped] { *stopped = true; });
    wait_until([&] { return *stopped; });
  }
  // Checks that only the injected error has ended the member, and starts it again with a healthy disk.
  enum class End { power_cut, exit };
  void restart(End how = End::power_cut) {
    EXPECT_TRUE(refused.ok() || is_injected(refused)) << refused;
    EXPECT_TRUE(death.empty() || Failure::is_named_in(death)) << death;
    failure.end();
    death.clear();
    end();
    how == End::power_cut ? disk.crash() : disk.end_process();
    start();
    EXPECT_EQ(refused, absl::OkStatus());
  }
  int64_t revision() { return member->info().store()->current_revision().value; }

  Failure& failure;
  FailingFileSystem failing{disk, failure};
  std::string death;  // the message with which the process has exited
};

bool log_sync_failed(const Failure& failure) {
  return std::ranges::any_of(
      failure.failed(), [](const std::string& operation) { return operation.starts_with("sync /data/member/wal"); });
}

// The puts fill a segment of the log and cause snapshots.
TEST(MemberErrors, FromTheFirstStartToTheStop) {
  for_each_failure([](Failure& failure) {
    FailingMember world(failure);
    failure.begin();
    world.start();
    world.wait_until([&] { return world.ready; });
    const int acknowledged = world.put(5);
    world.stop_unless_it_ends();
    EXPECT_FALSE(log_sync_failed(failure) && world.runs());
    EXPECT_TRUE(!failure.failed().empty() || acknowledged == 5);

    world.restart();
    ASSERT_TRUE(world.runs());
    ASSERT_TRUE(world.wait_until([&] { return world.ready; }));
    EXPECT_GE(world.revision(), 1 + acknowledged);
    EXPECT_EQ(world.put(1), 1);
  });
}

// MEM-14
TEST(MemberErrors, DuringAForcedNewCluster) {
  for_each_failure([](Failure& failure) {
    FailingMember world(failure);
    world.config.initial_cluster["two"] = {"http://two"};
    world.start();
    world.run_for(std::chrono::seconds(1));
    world.stop();
    world.config.force_new_cluster = true;
    failure.begin();
    world.start();
    world.restart();
    ASSERT_TRUE(world.wait_until([&] { return world.ready; }));
    EXPECT_EQ(world.member->info().cluster()->members().size(), 1u);
  });
}

// Gives the member a snapshot at index 100 and revision 50, as its peer port does.
absl::Status send_snapshot(FailingMember& world) {
  raft::Message message{.type = raft::MessageType::snap, .to = world.member->info().member_id(), .term = Term(2)};
  raft::Snapshot snapshot{.metadata = {{}, Index(100), Term(2)}};
  backend::Contents contents = {{{"key", std::string(backend::RevisionKeyBytes(backend::RevisionPair{50, 0}))},
                                 "\x0a\x01k\x10\x32\x18\x32\x20\x01"}};
  const auto members = membership::bootstrap_members(world.config.initial_cluster, world.config.initial_cluster_token);
  for (const membership::MemberRecord& member : *members) {
    contents[{"members", membership::member_key(member.id)}] = membership::to_json(member);
    snapshot.metadata.conf_state.voters.push_back(member.id);
    if (member.id != message.to) message.from = member.id;
  }
  message.snapshot = std::make_shared<raft::Snapshot>(std::move(snapshot));
  consensus::SnapshotDownload download{.path = world.config.snap_dir() + "/tmp1"};
  download.write(*world.files, backend::write_bbolt(contents));
  if (absl::Status s = download.complete(*world.files); !s.ok()) return s;
  return world.member->receive_snapshot(std::move(message), download.path);
}

// SNP-03, SNP-04
TEST(MemberErrors, WhileASnapshotIsReceivedAndInstalled) {
  for_each_failure([](Failure& failure) {
    FailingMember world(failure);
    world.config.initial_cluster["two"] = {"http://two"};
    world.start();
    world.run_for(std::chrono::seconds(1));
    const auto is_installed = [&] { return world.revision() == 50; };
    failure.begin();
    const absl::Status received = send_snapshot(world);
    EXPECT_TRUE(received.ok() || is_injected(received)) << received;
    const bool installed = received.ok() && world.wait_until(is_installed);
    world.run_for(std::chrono::seconds(1));
    EXPECT_FALSE(log_sync_failed(failure) && world.runs());

    world.restart();
    ASSERT_TRUE(world.runs());
    if (!installed && !is_installed()) {
      EXPECT_EQ(send_snapshot(world), absl::OkStatus());
      world.wait_until(is_installed);
    }
    EXPECT_TRUE(is_installed());
    world.run_for(std::chrono::seconds(1));
    for (const std::string& path : world.disk.files_under(world.config.snap_dir()))
      EXPECT_FALSE(path.ends_with(".snap.db") || path.ends_with("tmp1")) << path;
  });
}

// The member is stopped after each number of tasks in turn.
TEST(MemberErrors, StopDuringAnInstallationLeavesItToTheNextStart) {
  bool installed = false;
  int postponed = 0;
  for (int tasks = 0; !installed && !HasFailure(); ++tasks) {
    Failure none(0, 0);
    FailingMember world(none);
    world.config.initial_cluster["two"] = {"http://two"};
    world.start();
    world.run_for(std::chrono::seconds(1));
    ASSERT_EQ(send_snapshot(world), absl::OkStatus());
    for (int i = 0; i < tasks; ++i) world.scheduler.run_one();
    installed = world.revision() == 50;
    world.stop_unless_it_ends();
    const wal::WalEnvironment log{world.disk, world.clock, world.log, world.metrics};
    const bool is_logged = wal::newest_snapshot_entry(log, world.config.wal_path()).value().index == Index(100);
    postponed += is_logged && world.revision() != 50;
    world.restart();
    ASSERT_TRUE(world.runs());
    EXPECT_EQ(world.revision(), is_logged ? 50 : 1) << tasks;
  }
  EXPECT_GT(postponed, 0);
}

// AUT-06
TEST(MemberErrors, TokensThatCannotBeSavedOnlyCostALogin) {
  for_each_failure([](Failure& failure) {
    FailingMember world(failure);
    world.boot();
    etcdserverpb::AuthUserAddRequest user;
    user.set_name("root");
    user.set_hashedpassword("aGFzaA==");
    world.propose(api::Command::auth_user_add, user);
    etcdserverpb::AuthUserGrantRoleRequest grant;
    grant.set_user("root");
    grant.set_role("root");
    world.propose(api::Command::auth_user_grant_role, grant);
    world.propose(api::Command::auth_enable, etcdserverpb::AuthEnableRequest());
    etcdserverpb::InternalAuthenticateRequest login;
    login.set_name("root");
    login.set_simple_token("abcdefghijklmnop");
    const std::string token =
        world.propose(api::Command::authenticate, login)->as<etcdserverpb::AuthenticateResponse>().token();
    world.run_for(std::chrono::seconds(1));

    const size_t warnings = world.log.lines().size();
    failure.begin();
    world.stop_unless_it_ends();
    const bool lost = !world.runs() || world.log.lines().size() > warnings;
    EXPECT_TRUE(!lost || !failure.failed().empty());
    world.restart(FailingMember::End::exit);
    ASSERT_TRUE(world.wait_until([&] { return world.ready; }));
    EXPECT_EQ(world.member->authenticator().identify({.token = token}).status(),
              lost ? error(EtcdError::invalid_auth_token) : absl::OkStatus());
  });
}

// A snapshot only allows the log to be shortened, so the member can do without.
TEST(MemberErrors, FullDiskOnlyPostponesASnapshot) {
  Failure none(0, 0);
  FailingMember world(none);
  int refusals = 0;
  world.disk.set_hook([&](const sim::DiskOperation& operation) {
    if (operation.action != sim::DiskAction::write || !operation.path.ends_with(".snap")) return absl::OkStatus();
    ++refusals;
    return absl::ResourceExhaustedError("no space left on device");
  });
  world.boot();
  EXPECT_EQ(world.put(10), 10);
  EXPECT_GT(refusals, 0);
  world.disk.set_hook({});
  EXPECT_EQ(wal::newest_snapshot_file(world.disk, world.config.snap_dir()), Index(0));
  EXPECT_EQ(world.put(10), 10);
  world.stop();
  EXPECT_GT(wal::newest_snapshot_file(world.disk, world.config.snap_dir()), Index(0));
}

TEST(MemberErrors, CorruptBackendOrUnusableKeyIsRefusedAtTheStart) {
  MemberWorld world(1);
  world.boot();
  world.stop();
  const auto refusal_with = [&](backend::Bucket bucket, const std::string& key, const std::string& value) {
    const backend::MemoryImage::State healthy = *world.image->state;
    world.image->state->buckets[static_cast<size_t>(bucket)][key] = value;
    world.start();
    *world.image->state = healthy;
    return std::string(message(world.refused));
  };
  EXPECT_EQ(refusal_with(backend::Bucket::lease, "1", "\xff"), "a lease record is corrupt");
  EXPECT_THAT(refusal_with(backend::Bucket::meta, "consistent_index", std::string(8, '\1')),
              testing::HasSubstr("entries that were fsynced are lost"));
  world.config.auth_token_type = "jwt";
  world.config.jwt = {.sign_method = "RS256", .public_key = "no key"};
  world.start();
  EXPECT_TRUE(absl::IsInvalidArgument(world.refused)) << world.refused;
  world.config.auth_token_type = "simple";
  world.boot();
}

// MNT-08
TEST(MemberErrors, StopEndsBackups) {
  MemberWorld world(1);
  world.boot();
  const auto open_snapshot = [&] {
    std::optional<absl::StatusOr<consensus::MemberOperations::ReadSnapshot>> opened;
    world.member->operations().open_snapshot(*world.io, [&](auto result) { opened = std::move(result); });
    EXPECT_TRUE(world.run_until([&] { return opened.has_value(); }));
    return opened.value();
  };
  const std::unique_ptr<consensus::SnapshotPieces> pieces = open_snapshot().value()();
  const auto next_piece = [&] {
    std::optional<absl::Status> read;
    pieces->next(100, *world.io, [&](absl::StatusOr<std::string> piece) { read = piece.status(); });
    EXPECT_TRUE(world.run_until([&] { return read.has_value(); }));
    return read.value();
  };
  EXPECT_EQ(next_piece(), absl::OkStatus());
  bool stopped = false;
  world.member->stop([&] { stopped = true; });
  ASSERT_TRUE(world.run_until([&] { return stopped; }));
  EXPECT_EQ(next_piece(), error(EtcdError::stopped));
  EXPECT_EQ(open_snapshot().status(), error(EtcdError::stopped));
}

}  // namespace
}  // namespace holdfast::member
