// Tests that one member's state or limits cause no needless refusal, and that they protect it.
#include "gtest/gtest.h"
#include "rpc.pb.h"
#include "test/sim/sim_cluster.h"

namespace holdfast::sim {
namespace {

using namespace std::chrono_literals;

// Returns the error, or an empty string.
std::string propose(SimCluster& cluster, Machine& machine, api::Command command,
                    const google::protobuf::Message& request) {
  std::optional<absl::Status> status;
  machine.rpc().post([&] {
    machine.member().proposer().propose(machine.root_context(), command, request.SerializeAsString(),
                                        [&](auto result) { status = result->status; });
  });
  while (!status) cluster.run(10ms);
  return std::string(status->message());
}

std::string put_through(SimCluster& cluster, Machine& machine, const std::string& key, size_t bytes) {
  etcdserverpb::PutRequest request;
  request.set_key(key);
  request.set_value(std::string(bytes, 'v'));
  return propose(cluster, machine, api::Command::put, request);
}

TEST(Admission, AReturningFollowerRaisesNoAlarm) {
  Knobs knobs = quiet_knobs(3, 3);
  knobs.config.quota_backend_bytes = 2'000'000;
  knobs.config.backend_batch_limit = knobs.config.compaction_batch_limit = 2;
  knobs.config.compaction_sleep_interval = 20ms;
  SimCluster cluster(knobs);
  cluster.start();
  Machine& leader = *cluster.leader();
  Machine& follower = *cluster.find([&](Machine& each) { return &each != &leader; });
  follower.crash(Machine::Loss::process);
  for (int round = 0; round < 12; ++round, cluster.run(1s)) {
    for (int i = 0; i < 10; ++i) ASSERT_EQ(put_through(cluster, leader, std::to_string(i), 50'000), "");
    etcdserverpb::CompactionRequest compaction;
    compaction.set_revision(leader.member().info().store()->current_revision().value);
    ASSERT_EQ(propose(cluster, leader, api::Command::compaction, compaction), "");
  }
  follower.start();
  int64_t peak = 0;
  for (int i = 0; i < 500; ++i) {
    ASSERT_EQ(put_through(cluster, leader, "probe", 1), "");
    if (follower.serving()) peak = std::max(peak, follower.member().info().quota_size());
  }
  cluster.run(1s);
  EXPECT_EQ(follower.member().info().applied(), leader.member().info().applied());
  EXPECT_LT(peak, 3'000'000);
}

TEST(Admission, AMemberThatOthersFillRaisesTheAlarm) {  // PUT-14
  SimCluster cluster(quiet_knobs(3, 3));
  cluster[2].next_config().quota_backend_bytes = 200'000;
  cluster.start();
  std::string error;
  for (int i = 0; i < 20 && error.empty(); ++i, cluster.run(1s)) error = put_through(cluster, cluster[0], "k", 50'000);
  EXPECT_EQ(error, "etcdserver: mvcc: database space exceeded");
  EXPECT_EQ(cluster[0].member().info().alarms(),
            (std::vector{apply::Alarm{cluster[2].id(), apply::AlarmType::nospace}}));
}

TEST(Admission, AMemberThatIsFarTooSmallBlocksNoWrites) {
  SimCluster cluster(quiet_knobs(3, 3));
  cluster.start();
  for (int i = 0; i < 100; ++i) ASSERT_EQ(put_through(cluster, cluster[0], std::to_string(i).append(1000, 'k'), 1), "");
  cluster[2].crash(Machine::Loss::process);
  cluster[2].next_config().limits.index_memory.value = 100'000;
  cluster[2].start();
  cluster.run(10s);
  EXPECT_EQ(cluster[0].member().info().peer_limits().index_memory, 100'000U);
  EXPECT_EQ(put_through(cluster, cluster[0], "new", 1), "");
}

TEST(Admission, TheSmallestIndexLimitAppliesEvenWhileItsMemberIsDown) {
  SimCluster cluster(quiet_knobs(3, 3));
  cluster[2].next_config().limits.index_memory.value = 100'000;
  cluster.start();
  cluster[2].crash(Machine::Loss::process);
  cluster.run(5s);
  std::string error;
  for (int i = 0; i < 100 && error.empty(); ++i)
    error = put_through(cluster, cluster[0], std::to_string(i).append(1000, 'k'), 1);
  EXPECT_TRUE(error.contains("--limit-index-memory")) << error;
}

TEST(Admission, TombstonesDontLiftTheSmallestIndexLimit) {
  SimCluster cluster(quiet_knobs(3, 3));
  cluster[2].next_config().limits.index_memory.value = 20'000;
  cluster.start();
  cluster.run(5s);
  for (int i = 0; i < 1000 && put_through(cluster, cluster[0], std::to_string(i), 1).empty();) ++i;
  etcdserverpb::DeleteRangeRequest all;
  all.set_key("0");
  all.set_range_end("a");
  ASSERT_EQ(propose(cluster, cluster[0], api::Command::delete_range, all), "");
  EXPECT_TRUE(put_through(cluster, cluster[0], "new", 1).contains("--limit-index-memory"));
}

}  // namespace
}  // namespace holdfast::sim
