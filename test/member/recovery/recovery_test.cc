// Recovers clusters from the disks of a minority of simulated members, and compares the new cluster with the report and
// with what the old cluster really did.
#include <map>

#include "fmt/format.h"
#include "gtest/gtest.h"
#include "recovery/new_cluster.h"
#include "recovery/salvage.h"
#include "sim/cluster_run.h"
#include "sim/workload.h"
#include "test/manual_executor.h"
#include "test/sim/sim_cluster.h"
#include "test/throwing_process.h"

namespace holdfast::sim {
namespace {

using KeySpace = std::map<std::string, std::pair<int64_t, size_t>>;  // revision and hash of the value, by key

std::optional<KeySpace> keys_at(mvcc::Store& store, Revision revision) {
  constexpr std::string_view kAll("\0", 1);
  KeySpace keys;
  const auto read = store.read().visit(kAll, kAll, {.revision = revision}, [&](const mvcc::KeyValueView& pair) {
    keys[std::string(pair.key)] = {pair.mod_revision.value, std::hash<std::string_view>()(pair.value)};
  });
  return read.ok() ? std::optional(keys) : std::nullopt;
}

// Copies of the data directories that survived.
struct Wreck {
  struct Directory {
    cluster::MemberConfig paths;
    Revision served;  // the newest revision that the member had shown to clients; 0 if it was down or still writing
  };
  void add(Machine& machine, Revision served, Random& random) {
    const cluster::MemberConfig paths{.data_dir = "/" + machine.name()};
    if (!wal::exists(machine.disk(), "/data/member/wal").value()) return;
    for (const std::string dir : {"/member/wal", "/member/snap"}) {
      ASSERT_TRUE(disk.create_directories(paths.data_dir + dir).ok());
      const auto names = machine.disk().list("/data" + dir);
      for (const std::string& name : *names) {
        const auto bytes = env::read_file(machine.disk(), "/data" + dir + "/" + name, 1 << 30);
        const auto copy = disk.open(paths.data_dir + dir + "/" + name, env::OpenMode::create);
        if (absl::IsDataLoss(bytes.status())) {  // a bad sector leaves an empty copy
          served = {};
          continue;
        }
        ASSERT_TRUE(bytes.ok() && (*copy)->write_at(0, *bytes).ok());
      }
    }
    if (random.chance(1, 6)) disk.remove(paths.backend_path()).IgnoreError();
    if (random.chance(1, 6)) {
      flip_any_bit(disk, paths.wal_path(), random);
      served = {};  // corruption in the last records looks like a torn tail
    }
    directories.push_back({paths, served});
  }
  absl::StatusOr<std::unique_ptr<backend::Engine>> open_on(SimDisk& files, const std::string& path) {
    return backend::open_lmdb_engine({.path = path, .map_bytes = 1 << 30, .reserve_bytes = 64 << 10}, files, process,
                                     log);
  }
  wal::WalEnvironment world_on(SimDisk& files) { return {files, clock, log, metrics}; }

  SimDisk disk{1};
  std::vector<Directory> directories;
  const cluster::OpenEngine open = [this](const std::string& path) { return open_on(disk, path); };
  const cluster::OpenBackendFile read = [this](const std::string& path) {
    return backend::open_database_file(disk, path);
  };
  ThrowingProcess process;
  ManualClock clock;
  NullLogger log;
  env::NullMetrics metrics;
};

Knobs wreck_knobs(Random& random, const SimOptions&) {
  const auto members = static_cast<int>(random.between(3, 5));
  Knobs knobs = draw_knobs(random, members, std::chrono::milliseconds(random.between(1'000, 6'000)));
  knobs.between_faults = std::chrono::milliseconds(700);
  knobs.clients.think_max = std::chrono::milliseconds(200);
  knobs.clients.big_value_ppm = 0;
  knobs.config.wal_segment_bytes = std::min<uint64_t>(knobs.config.wal_segment_bytes, 65'536);
  return knobs;
}

// At the end of the faults, cuts the power of at most half of the members and copies their disks. Then the cluster
// continues, so that there are writes to lose, and so that it shows which entries were committed.
class WreckRun final : public ClusterRun {
 public:
  explicit WreckRun(uint64_t seed) : ClusterRun({.seed = seed}, wreck_knobs) { add_nemesis(); }

  Wreck wreck;
  std::map<Revision, KeySpace> history = {{Revision(1), {}}};

 private:
  void start_clients() override { workload_.start(); }
  void stop_clients() override { workload_.stop(); }
  std::string converge() override { return ""; }
  void judge() override {}
  void report_clients(SimReport&) override {}

  void look() override {
    Random random(options_.seed);
    const std::vector<size_t> members = part_of_cluster();
    const size_t first = random.below(members.size());
    for (size_t i = 0; i < members.size() / 2; ++i) {
      Machine& machine = *machines_[members[(first + i) % members.size()]];
      // A member may apply entries that only the others have saved.
      const bool saved = machine.serving() &&
                         machine.member().info().applied() < machine.member().node().raft().log().unstable().offset();
      const Revision served = saved ? machine.member().info().store()->current_revision() : Revision(0);
      machine.crash(Machine::Loss::power);
      machine.disk().set_faults({});
      machine.disk().set_hook(nullptr);
      wreck.add(machine, served, random);
    }
  }

  void on_task(Machine& machine) override {
    if (!machine.serving()) return;
    const auto store = machine.member().info().store();
    for (Revision next = history.rbegin()->first + 1; next <= store->current_revision(); next = next + 1)
      if (const auto keys = keys_at(*store, next)) history[next] = *keys;
  }

  Workload workload_{scheduler_, machines_, knobs_.clients};
};

// Starts a member from the salvaged database, and returns the keys that it starts with.
std::optional<KeySpace> keys_of_new_cluster(Wreck& wreck, const std::string& database, Revision first) {
  SimCluster cluster(quiet_knobs(1, 1));
  const cluster::MemberConfig config = config_of(cluster.knobs, 0);
  SimDisk& disk = cluster[0].disk();
  EXPECT_TRUE(disk.create_directories(config.snap_dir()).ok());
  const auto copy = disk.open(config.backend_path(), env::OpenMode::create);
  EXPECT_TRUE((*copy)->write_at(0, *env::read_file(wreck.disk, database, 1 << 30)).ok());
  EXPECT_EQ(recovery::create_cluster(wreck.world_on(disk), config, **wreck.open_on(disk, config.backend_path()), first),
            absl::OkStatus());
  cluster.start();
  EXPECT_EQ(cluster.ended, std::vector<std::string>());
  if (cluster.leader() == nullptr) return std::nullopt;
  mvcc::Store& store = *cluster[0].member().info().store();
  EXPECT_EQ(store.compacted_revision(), first);
  return keys_at(store, first);
}

struct WreckCounts {
  int recovered = 0, corrupted = 0;
  int rescued = 0;  // wrecks with committed writes that no survivor knew to be committed
};

void recover_wreck(uint64_t seed, WreckCounts& counts) {
  WreckRun run(seed);
  ASSERT_EQ(run.run().violation, "");
  Wreck& wreck = run.wreck;
  std::vector<recovery::Survivor> survivors;
  Revision served;
  bool corrupted = false;
  for (const Wreck::Directory& directory : wreck.directories) {
    auto survivor = recovery::examine(wreck.world_on(wreck.disk), directory.paths, wreck.read);
    ASSERT_EQ(survivor.status(), absl::OkStatus());
    if (survivor->data.can_start()) served = std::max(served, directory.served);
    corrupted = corrupted || !survivor->data.can_start();
    if (survivor->data.identity.cluster_id) survivors.push_back(*std::move(survivor));
  }
  ASSERT_EQ(recovery::merge_logs(wreck.world_on(wreck.disk), survivors), absl::OkStatus());
  const auto plan = recovery::make_plan(survivors);
  if (absl::IsDataLoss(plan.status()) && served <= Revision(1)) return;
  ASSERT_EQ(plan.status(), absl::OkStatus());
  ThrowingProcess process;
  const auto report = recovery::salvage(wreck.world_on(wreck.disk), process, wreck.open, *plan, "/new");
  ASSERT_EQ(report.status(), absl::OkStatus());
  EXPECT_GE(report->revision, served);

  auto found = keys_of_new_cluster(wreck, "/new", report->revision + 1'000);
  ASSERT_TRUE(found && run.history.contains(report->confirmed));
  EXPECT_EQ(report->keys, std::ssize(*found));
  // The old cluster's keys at the confirmed revision, the listed changes, and nothing else.
  KeySpace promised = run.history[report->confirmed];
  for (const recovery::Salvage::Change& change : report->unconfirmed) {
    promised[change.key] = {change.revision.value, found->contains(change.key) ? found->at(change.key).second : 0};
    if (change.deleted) promised.erase(change.key);
  }
  EXPECT_EQ(*found, promised);
  if (report->revision == served) {
    EXPECT_EQ(*found, run.history[served]);
  }
  ++counts.recovered;
  counts.corrupted += corrupted;
  counts.rescued += !report->unconfirmed.empty() && *found == run.history[report->revision];
}

TEST(Recovery, ExactlyWhatTheReportSaysIsLostOf100Wrecks) {
  WreckCounts counts;
  for (uint64_t seed = 1; counts.recovered < 100 && seed <= 150 && !HasFailure(); ++seed) {
    SCOPED_TRACE(seed);
    recover_wreck(seed, counts);
  }
  fmt::print("{} wrecks, {} with damage, {} with rescued writes\n", counts.recovered, counts.corrupted, counts.rescued);
  EXPECT_EQ(counts.recovered, 100);
  EXPECT_GE(counts.corrupted, 5);
  EXPECT_GE(counts.rescued, 5);
}

// A member whose database ends with a snapshot of term 1, followed by log entries of these terms.
recovery::Survivor survivor_with(uint64_t snapshot, std::vector<uint64_t> terms, uint64_t commit = 0) {
  recovery::Survivor survivor;
  datadir::DataCheck& data = survivor.data;
  data.identity.cluster_id = ClusterId(7);
  data.snapshot = data.applied = data.last = Index(snapshot);
  data.snapshot_term = data.applied_term = Term(1);
  data.state.commit = Index(commit);
  for (const uint64_t term : terms) {
    data.last = data.last + 1;
    data.entries.push_back({.term = Term(term), .index = data.last, .data = SharedBytes(std::string("request"))});
  }
  return survivor;
}

TEST(Recovery, ALaterTermBeatsALongerLog) {
  const std::vector survivors = {survivor_with(10, {1, 1, 1}), survivor_with(10, {1, 2})};
  const auto plan = recovery::make_plan(survivors);
  EXPECT_EQ(plan->best, &survivors[1]);
  ASSERT_EQ(plan->dropped.size(), 2u);
  EXPECT_EQ(plan->dropped[0].entry.index, Index(12));
}

// Raft, figure 3.7: a leader of term 4 has committed the entry of term 2.
TEST(Recovery, ACommittedEntryBeatsALaterTerm) {
  const std::vector survivors = {survivor_with(10, {3}), survivor_with(10, {2}, 11)};
  EXPECT_EQ(recovery::make_plan(survivors)->best, &survivors[1]);
}

TEST(Recovery, RefusesLogsThatHaveCommittedDifferentTerms) {
  const std::vector survivors = {survivor_with(10, {3}, 11), survivor_with(10, {2}, 11)};
  EXPECT_TRUE(absl::IsInvalidArgument(recovery::make_plan(survivors).status()));
}

TEST(Recovery, ALogContinuesTheDatabaseOfAnotherMemberUnlessThereIsAGap) {
  std::vector survivors = {survivor_with(11, {}), survivor_with(10, {1, 1, 1}), survivor_with(20, {1}, 21)};
  survivors[1].data.database = survivors[2].data.database = absl::DataLossError("damaged");
  const auto plan = recovery::make_plan(survivors);
  EXPECT_EQ(plan->best, &survivors[1]);
  EXPECT_EQ(plan->database, &survivors[0]);
  EXPECT_EQ(plan->entries.size(), 2u);
  ASSERT_EQ(plan->dropped.size(), 1u);
  EXPECT_EQ(plan->dropped[0].found_in, &survivors[2]);
}

}  // namespace
}  // namespace holdfast::sim
