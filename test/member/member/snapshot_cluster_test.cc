// Tests members on simulated disks. One of them lags so far behind that the log no longer has its entries, and catches
// up with a snapshot. The power may fail at every step (SNP-03, SNP-04, BKT-16, RAFT-17, RAFT-18, DIR-06).
#include <cstdio>
#include <cstdlib>
#include <memory>
#include <set>
#include <string>

#include "backend/memory_engine.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "gtest/gtest.h"
#include "member/member.h"
#include "mvcc/store.h"
#include "rpc.pb.h"
#include "sim/scheduler.h"
#include "sim/sim_disk.h"
#include "sim/sim_process.h"

namespace holdfast::member {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

class Cluster;

// A machine with a disk, and the member that runs on it, if it does.
class Machine : public consensus::Peers {
 public:
  Machine(Cluster& cluster, std::string name);
  ~Machine() override { end(); }

  void start();
  // What was not synced is lost in part.
  void crash() {
    end();
    disk.set_hook(nullptr);
    disk.crash();
  }
  void crash_at_operation(uint64_t nth) {
    left_ = nth;
    disk.set_hook([this](const sim::DiskOperation&) {
      if (process_ != nullptr && --left_ == 0) process_->die("power cut");
      return absl::OkStatus();
    });
  }
  Member* member() { return member_.get(); }
  env::Executor& client() { return *client_; }
  uint32_t hash() { return member_->info().store()->hash_kv(Revision(0))->hash; }
  Revision revision() { return member_->info().store()->current_revision(); }

  void send(std::vector<raft::Message> messages) override;
  void send_snapshot(consensus::OutgoingSnapshot snapshot) override;
  void add(MemberId, const std::vector<std::string>&) override {}
  void remove(MemberId) override {}
  void update(MemberId, const std::vector<std::string>&) override {}
  void remove_all() override {}
  env::Instant active_since(MemberId) const override { return {1}; }

  const std::string name;
  sim::SimDisk disk;
  std::string died;
  int snapshots_received = 0;
  bool connected = true;
  bool hold_snapshots = false;  // they aren't delivered
  std::vector<consensus::OutgoingSnapshot> held;
  MemberId id;

 private:
  void open();
  void end();
  absl::Status take_snapshot(consensus::OutgoingSnapshot& snapshot, Machine& to);

  Cluster& cluster_;
  sim::SimClock clock_;
  std::shared_ptr<backend::MemoryImage> image_ = std::make_shared<backend::MemoryImage>();
  env::NullMetrics metrics_;
  // To see what happens in a failing run: SHOW_LOG=1.
  struct PrintLogger : Logger {
    bool enabled(LogLevel) const override { return std::getenv("SHOW_LOG") != nullptr; }
    void write(LogLevel, std::string_view text, const std::vector<LogField>& fields, const char*, int) override {
      std::string line = fmt::format("{}: {}", who, text);
      for (const LogField& f : fields) line += fmt::format(" {}={}", f.name, f.json);
      std::fprintf(stderr, "%s\n", line.c_str());
    }
    std::string who;
  } log_;
  uint64_t left_ = 0;
  std::unique_ptr<sim::SimProcess> process_;
  sim::SimExecutor* client_ = nullptr;
  sim::SimExecutor* apply_ = nullptr;
  std::unique_ptr<Member::Executors> executors_;
  std::unique_ptr<Member> member_;
};

class Cluster {
 public:
  explicit Cluster(uint64_t seed) : scheduler(seed) {
    for (const char* name : {"a", "b", "c"}) machines.push_back(std::make_unique<Machine>(*this, name));
    for (auto& m : machines) m->start();
    run(seconds(5));
  }
  void run(env::Duration time) { scheduler.run_until(scheduler.now() + time); }
  Machine& operator[](size_t i) { return *machines[i]; }
  Machine* leader() {
    for (auto& m : machines)
      if (m->member() != nullptr && m->connected && m->member()->info().leader() == m->id) return m.get();
    return nullptr;
  }
  Machine* find(MemberId id) {
    for (auto& m : machines)
      if (m->id == id) return m.get();
    return nullptr;
  }
  Machine& follower() {
    for (auto& m : machines)
      if (m.get() != leader()) return *m;
    return *machines[0];
  }
  // Until all have a response.
  void put(int from, int to) {
    int responded = 0;
    for (int i = from; i < to; ++i) {
      etcdserverpb::PutRequest request;
      request.set_key(fmt::format("key {}", i % 50));
      request.set_value(fmt::format("value {} {}", i, std::string(300, 'v')));
      Machine& at = *leader();
      at.client().post([&responded, &at, bytes = request.SerializeAsString()] {
        at.member()->proposer().propose({.reply_on = &at.client()}, api::Command::put, bytes,
                                        [&responded](std::unique_ptr<apply::Result> result) {
                                          EXPECT_TRUE(result->status.ok()) << result->status;
                                          ++responded;
                                        });
      });
      if (i % 20 == 0) run(milliseconds(100));
    }
    for (int i = 0; i < 100 && responded < to - from; ++i) run(milliseconds(100));
    EXPECT_EQ(responded, to - from);
  }
  bool converged() {
    std::set<int64_t> revisions;
    std::set<uint32_t> hashes;
    for (auto& m : machines) {
      if (m->member() == nullptr) return false;
      revisions.insert(m->revision().value);
      hashes.insert(m->hash());
    }
    return revisions.size() == 1 && hashes.size() == 1;
  }
  void run_until_converged() {
    for (int i = 0; i < 300 && !converged(); ++i) run(milliseconds(100));
    EXPECT_TRUE(converged());
  }

  sim::SimScheduler scheduler;
  std::vector<std::unique_ptr<Machine>> machines;
};

Machine::Machine(Cluster& cluster, std::string n)
    : name(std::move(n)), disk(7 + cluster.machines.size()), cluster_(cluster), clock_(cluster.scheduler) {
  log_.who = name;
  EXPECT_TRUE(disk.create_directories("/data/member/snap").ok());
  for (const char* path : {"/", "/data", "/data/member"}) EXPECT_TRUE(disk.sync_directory(path).ok());
}

void Machine::start() {
  died.clear();
  process_ = std::make_unique<sim::SimProcess>(cluster_.scheduler, clock_,
                                               sim::SimProcess::Options{cluster_.scheduler.random().next()});
  process_->on_death([this](std::string why) {
    died = std::move(why);
    cluster_.scheduler.after(env::Duration(0), [this] { crash(); });
  });
  auto& raft = process_->add_executor("raft");
  apply_ = &process_->add_executor("apply");
  auto& backend = process_->add_executor("backend");
  auto& background = process_->add_executor("background");
  client_ = &process_->add_executor("client");
  executors_ =
      std::make_unique<Member::Executors>(Member::Executors{raft, raft, *apply_, backend, background, background});
  apply_->post([this] { open(); });
}

void Machine::open() {
  cluster::MemberConfig config;
  config.name = name;
  config.data_dir = "/data";
  for (const char* other : {"a", "b", "c"}) config.initial_cluster[other] = {fmt::format("http://{}:2380", other)};
  config.advertise_peer_urls = config.initial_cluster[name];
  config.advertise_client_urls = {fmt::format("http://{}:2379", name)};
  config.snapshot_count = 100;
  config.snapshot_catchup_entries = 50;
  auto opened = Member::open(config, {clock_, process_->random(), process_->secrets(), disk, *process_, metrics_, log_},
                             *executors_,
                             [this](const std::string& path) -> absl::StatusOr<std::unique_ptr<backend::Engine>> {
                               auto file = disk.open(path, env::OpenMode::create_or_open);
                               if (!file.ok()) return file.status();
                               if (absl::Status s = disk.sync_directory("/data/member/snap"); !s.ok()) return s;
                               return backend::make_memory_engine(image_);
                             },
                             {*this});
  if (!opened.ok()) process_->die(message(opened.status()));
  member_ = *std::move(opened);
  id = member_->info().member_id();
  member_->start({.ready = [] {}, .removed = [] {}});
}

void Machine::end() {
  if (process_ == nullptr) return;
  process_->kill();
  member_.reset();
  executors_.reset();
  process_.reset();
}

void Machine::send(std::vector<raft::Message> messages) {
  for (raft::Message& m : messages)
    cluster_.scheduler.after(milliseconds(1), [this, m = std::move(m)]() mutable {
      Machine* to = cluster_.find(m.to);
      if (to != nullptr && to->member() != nullptr && connected && to->connected)
        to->member()->receive({std::move(m)}, [] {});
    });
}

absl::Status Machine::take_snapshot(consensus::OutgoingSnapshot& snapshot, Machine& to) {
  const std::string path = "/data/member/snap/tmp" + std::to_string(++to.snapshots_received);
  {
    auto file = to.disk.open(path, env::OpenMode::create_or_open);
    if (!file.ok()) return file.status();
    uint64_t bytes = 0;
    std::string buffer(5000, '\0');
    while (true) {
      auto n = snapshot.body->read(buffer);
      if (!n.ok()) return n.status();
      if (*n == 0) break;
      if (absl::Status s = (*file)->write_at(bytes, std::string_view(buffer).substr(0, *n)); !s.ok()) return s;
      bytes += *n;
    }
    EXPECT_EQ(bytes, snapshot.body_bytes);
    if (absl::Status s = (*file)->sync(); !s.ok()) return s;
  }
  return to.member()->receive_snapshot(std::move(snapshot.message), path);
}

void Machine::send_snapshot(consensus::OutgoingSnapshot snapshot) {
  if (hold_snapshots) return held.push_back(std::move(snapshot));
  const MemberId to_id = snapshot.message.to;
  // Shared by the two ends of the connection.
  struct Transfer {
    consensus::OutgoingSnapshot snapshot;
    bool reported = false;
  };
  auto transfer = std::make_shared<Transfer>(Transfer{std::move(snapshot)});
  auto report = [this, transfer, to_id](raft::SnapshotStatus status) {
    transfer->snapshot.body.reset();
    if (std::exchange(transfer->reported, true) || member_ == nullptr) return;
    member_->report_snapshot(to_id, status);
  };
  // The connection breaks, or nobody responds.
  cluster_.scheduler.after(seconds(2), [report] { report(raft::SnapshotStatus::failed); });
  cluster_.scheduler.after(milliseconds(20), [this, transfer, to_id, report] {
    Machine* to = cluster_.find(to_id);
    if (to == nullptr || to->member() == nullptr || !connected || !to->connected) return;
    // In a task of the receiver's, so that a power cut in it is one of its process.
    to->client().post([this, transfer, to, report] {
      if (transfer->reported) return;
      const bool taken = take_snapshot(transfer->snapshot, *to).ok();
      report(taken ? raft::SnapshotStatus::finished : raft::SnapshotStatus::failed);
    });
  });
}

std::set<std::string> databases(Machine& machine) {
  std::set<std::string> found;
  for (const std::string& path : machine.disk.files_under("/data/member/snap"))
    if (path.ends_with(".snap.db") || path.find("/tmp") != std::string::npos) found.insert(path);
  return found;
}

TEST(SnapshotCluster, AMemberFarBehindCatchesUp) {
  Cluster cluster(1);
  ASSERT_NE(cluster.leader(), nullptr);
  cluster.put(0, 60);
  Machine& late = cluster.follower();
  late.connected = false;
  cluster.put(60, 500);
  late.connected = true;
  cluster.run_until_converged();
  EXPECT_GE(late.snapshots_received, 1);
  EXPECT_EQ(late.died, "");
  // And continues as before: entries, restarts.
  cluster.put(500, 550);
  cluster.run_until_converged();
  EXPECT_EQ(databases(late), std::set<std::string>{});
  late.crash();
  late.start();
  cluster.run(seconds(1));
  cluster.run_until_converged();
  EXPECT_EQ(late.died, "");
  EXPECT_EQ(databases(late), std::set<std::string>{});
}

TEST(SnapshotCluster, TwiceInARow) {
  Cluster cluster(2);
  ASSERT_NE(cluster.leader(), nullptr);
  Machine& late = cluster.follower();
  for (int round = 0; round < 3; ++round) {
    late.connected = false;
    cluster.put(1000 * round, 1000 * round + 300);
    late.connected = true;
    cluster.run_until_converged();
    EXPECT_GE(late.snapshots_received, round + 1);
    // The log is let go of as soon as the late one follows: long before the 30 s that etcd waits (RAFT-18).
    cluster.run(seconds(3));
  }
  EXPECT_EQ(late.died, "");
}

// A follower that misses the log's beginning. What the leader sends it is held back, in leader.held.
Machine& fall_behind(Cluster& cluster, Machine& leader) {
  Machine& late = cluster.follower();
  late.connected = false;
  cluster.put(0, 300);
  leader.hold_snapshots = true;
  late.connected = true;
  cluster.run(seconds(1));
  return late;
}

// RAFT-18: what follows a snapshot comes from the log's files, however long its transfer has taken.
TEST(SnapshotCluster, OneSnapshotIsEnough) {
  Cluster cluster(4);
  Machine& leader = *cluster.leader();
  Machine& late = fall_behind(cluster, leader);
  ASSERT_EQ(leader.held.size(), 1u);
  cluster.put(300, 1500);
  leader.hold_snapshots = false;
  leader.send_snapshot(std::move(leader.held[0]));
  leader.held.clear();
  cluster.run_until_converged();
  EXPECT_EQ(late.died, "");
  EXPECT_EQ(late.snapshots_received, 1);
}

TEST(SnapshotCluster, SurvivesPowerLossAtAnyPoint) {
  int cuts = 0;
  for (uint64_t nth = 1; nth < 400; nth += 1 + nth / 40) {
    Cluster cluster(100 + nth);
    ASSERT_NE(cluster.leader(), nullptr);
    cluster.put(0, 40);
    Machine& late = cluster.follower();
    late.connected = false;
    cluster.put(40, 300);
    late.connected = true;
    late.crash_at_operation(nth);
    for (int i = 0; i < 100 && late.died.empty() && !cluster.converged(); ++i) cluster.run(milliseconds(100));
    cluster.run(milliseconds(100));
    if (late.died.empty() && late.member() != nullptr) {  // beyond the last operation
      late.crash_at_operation(UINT64_MAX);
      break;
    }
    ++cuts;
    ASSERT_EQ(late.died, "power cut") << nth;
    late.start();
    cluster.run(seconds(1));
    cluster.run_until_converged();
    ASSERT_EQ(late.died, "") << nth;
    cluster.put(300, 320);
    cluster.run_until_converged();
    ASSERT_EQ(late.died, "") << nth;
  }
  EXPECT_GT(cuts, 20);
}

// The reader of a snapshot is slower than the member stops: what it holds must not keep the backend.
TEST(SnapshotCluster, StopAbortsOutgoingSnapshots) {
  Cluster cluster(3);
  Machine& leader = *cluster.leader();
  fall_behind(cluster, leader);
  ASSERT_EQ(leader.held.size(), 1u);
  std::string buffer(100, '\0');
  EXPECT_EQ(*leader.held[0].body->read(buffer), 100u);
  bool stopped = false;
  leader.client().post([&] { leader.member()->stop([&] { stopped = true; }); });
  cluster.run(seconds(10));  // it may first try to hand leadership over to the member that is behind
  EXPECT_TRUE(stopped);
  EXPECT_EQ(leader.died, "");
  EXPECT_TRUE(is(leader.held[0].body->read(buffer).status(), EtcdError::stopped));
  leader.held.clear();
}

}  // namespace
}  // namespace holdfast::member
