// Tests requests that a member can't execute, or not in time: limits, deadlines and exact error texts.
#include "membership/cluster.h"
#include "raft/raftpb.h"
#include "rpc.pb.h"
#include "test/member/member/member_world.h"
#include "test/member/server/reply.h"

namespace holdfast::member {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

class MemberRequests : public testing::Test {
 protected:
  MemberRequests() {
    config().snapshot_count = 10'000;
    config().wal_segment_bytes = 64'000'000;
  }
  cluster::MemberConfig& config() { return world_.config; }
  // One of three members, whose others nobody hears of: it has no leader.
  void start_alone_of_three() {
    config().initial_cluster = {{"one", {"http://one"}}, {"two", {"http://two"}}, {"three", {"http://three"}}};
    world_.start();
  }
  struct EncodedResponse {
    std::string text;  // empty: none yet; "ok"
    env::Duration after{};
  };
  std::shared_ptr<EncodedResponse> propose(api::Command command, std::string bytes,
                                           env::Instant deadline = consensus::kNoDeadline) {
    auto response = std::make_shared<EncodedResponse>();
    consensus::CallContext context = world_.context();
    context.deadline = deadline;
    const env::Instant began = world_.clock.now();
    world_.member->proposer().propose(
        context, command, bytes, [this, response, began](std::unique_ptr<apply::Result> result) {
          *response = {result->status.ok() ? "ok" : std::string(message(result->status)), world_.clock.now() - began};
        });
    return response;
  }
  std::shared_ptr<EncodedResponse> put(size_t value_bytes = 1, env::Instant deadline = consensus::kNoDeadline) {
    etcdserverpb::PutRequest request;
    request.set_key("k");
    request.set_value(std::string(value_bytes, 'v'));
    return propose(api::Command::put, request.SerializeAsString(), deadline);
  }
  std::shared_ptr<EncodedResponse> read() {
    auto response = std::make_shared<EncodedResponse>();
    const env::Instant began = world_.clock.now();
    world_.member->proposer().wait_read(world_.context(), [this, response, began](absl::Status status) {
      *response = {status.ok() ? "ok" : std::string(message(status)), world_.clock.now() - began};
    });
    return response;
  }
  void wait_for(const EncodedResponse& response) {
    EXPECT_TRUE(world_.run_until([&] { return !response.text.empty(); }));
  }
  double metric(const std::string& name) { return world_.metrics.value(name + "{}").value_or(-1); }

  MemberWorld world_{1};
};

// PUT-24
TEST(MemberConfigDefaults, RaftLimitsMatchEtcd) {
  EXPECT_EQ(cluster::MemberConfig{}.raft_max_size_per_message, 1u << 20);
  EXPECT_EQ(cluster::MemberConfig{}.raft_max_inflight_messages, 512);
  EXPECT_TRUE(cluster::MemberConfig{}.pre_vote);
}

// OPS-09: nobody's silence is waited for, also before the first entries have said that there is nobody else.
TEST(MemberAlone, LeadsAtOnce) {
  for (uint64_t seed = 1; seed <= 10; ++seed) {
    MemberWorld world(seed);
    for (int start = 0; start < 2; ++start) {
      const env::Instant began = world.clock.now();
      world.boot();
      EXPECT_LT(world.clock.now() - began, world.config.heartbeat_interval) << "of virtual time; seed " << seed;
      world.crash();
    }
  }
}

// The entry is small enough only without these fields.
TEST_F(MemberRequests, RemovesFieldsThatOlderMembersCannotRead) {
  config().max_request_bytes = 1000;
  world_.boot();
  std::string bytes = "\x0a\x01k\x12\x01v";
  for (int i = 0; i < 1000; ++i) bytes += "\x08\x01\x7b\x7c";
  server::Reply<etcdserverpb::PutResponse> reply;
  world_.member->v3().put(world_.context(), *api::parse_put(bytes), reply.done());
  ASSERT_TRUE(world_.run_until([&] { return reply.arrived(); }));
  EXPECT_TRUE(reply.get().ok()) << reply.get().status();
}

// PUT-06, ERR-25
TEST_F(MemberRequests, TooLarge) {
  config().max_request_bytes = 1000;
  world_.boot();
  // The limit is that of the entry: the command, its tag, and the header.
  const auto fits = put(900);
  const auto too_large = put(1000);
  wait_for(*fits);
  wait_for(*too_large);
  EXPECT_EQ(fits->text, "ok");
  EXPECT_EQ(too_large->text, "etcdserver: request is too large");
}

// PUT-02, PUT-03, ERR-26, VD-17: what is committed runs away from what is applied, because the backend's disk is stuck.
TEST_F(MemberRequests, TooManyWhileApplyIsBehind) {
  config().backend_batch_limit = 1;
  config().priority_requests = true;
  world_.boot();
  world_.commit_time = std::chrono::hours(24);
  std::vector<std::shared_ptr<EncodedResponse>> taken;
  for (int i = 0; i < 7000; ++i) {
    taken.push_back(put());
    if (i % 100 == 0) world_.run_for(milliseconds(20));
  }
  world_.run_for(seconds(1));
  EXPECT_EQ(taken.back()->text, "") << "the lag was still short";
  const auto refused = put();
  const auto priority = propose(api::Command::lease_revoke, "\x08\x05");
  world_.run_for(milliseconds(100));
  EXPECT_EQ(refused->text, "etcdserver: too many requests");
  EXPECT_EQ(priority->text, "") << "taken, and waits as those before it";
}

// PUT-07, PUT-09, PUT-10, PUT-12, PUT-25, ERR-49: 5 s and two election timeouts, unless the client gives up before.
TEST_F(MemberRequests, TimeOutWithoutLeader) {
  start_alone_of_three();
  world_.run_for(seconds(1));
  const double before = metric("etcd_server_proposals_pending");  // the member's own
  const auto long_waiting = put();
  const auto hurried = put(1, world_.clock.now() + seconds(1));
  world_.run_for(milliseconds(100));
  EXPECT_EQ(metric("etcd_server_proposals_pending"), before + 2);
  wait_for(*hurried);
  EXPECT_EQ(hurried->text, "etcdserver: request timed out");
  EXPECT_GE(hurried->after, seconds(1));
  EXPECT_LT(hurried->after, seconds(2));
  EXPECT_EQ(long_waiting->text, "");
  wait_for(*long_waiting);
  EXPECT_EQ(long_waiting->text, "etcdserver: request timed out");
  EXPECT_GE(long_waiting->after, seconds(7));
  EXPECT_LT(long_waiting->after, seconds(8));
  EXPECT_LE(metric("etcd_server_proposals_pending"), 1) << "but for the member's own";
  EXPECT_GE(metric("etcd_server_proposals_failed_total"), 2);
  EXPECT_EQ(metric("etcd_server_has_leader"), 0);
}

// RD-05
TEST_F(MemberRequests, ReadsTimeOutWithoutLeader) {
  start_alone_of_three();
  world_.run_for(seconds(1));
  const auto response = read();
  wait_for(*response);
  EXPECT_NE(response->text, "ok");
  EXPECT_LT(response->after, seconds(8));
}

// PUT-11, ERR-48
TEST_F(MemberRequests, StopFailsPendingRequests) {
  start_alone_of_three();
  world_.run_for(seconds(1));
  const auto write = put();
  const auto linearizable = read();
  world_.run_for(milliseconds(100));
  world_.member->stop([] {});
  wait_for(*write);
  EXPECT_EQ(write->text, "etcdserver: server stopped");
  wait_for(*linearizable);
  EXPECT_EQ(linearizable->text, "etcdserver: server stopped");
  const auto late = put();
  wait_for(*late);
  EXPECT_EQ(late->text, "etcdserver: server stopped");
}

// RD-01, RD-06, PUT-18: a read sees what was acknowledged before it began, however many there are.
TEST_F(MemberRequests, ReadsWaitForWhatIsCommitted) {
  world_.boot();
  for (int round = 0; round < 20; ++round) {
    const auto write = put();
    wait_for(*write);
    const int64_t revision = world_.member->info().store()->current_revision().value;
    std::vector<std::shared_ptr<EncodedResponse>> reads;
    for (int i = 0; i < 5; ++i) reads.push_back(read());
    for (const auto& response : reads) {
      wait_for(*response);
      EXPECT_EQ(response->text, "ok");
    }
    EXPECT_EQ(world_.member->info().store()->current_revision().value, revision);
    EXPECT_EQ(revision, round + 2);
  }
}

// RD-01. A single member responds to each write after applying it, so its reads don't wait for raft. After a restart,
// it first applies all acknowledged writes. When another member joins, reads need confirmation again.
TEST_F(MemberRequests, MemberWithoutOthersReadsAtOnce) {
  const auto can_read_now = [this] { return world_.member->proposer().can_read_now(); };
  const auto revision = [this] { return world_.member->info().store()->current_revision().value; };
  world_.boot();
  for (int i = 0; i < 50; ++i) wait_for(*put());
  EXPECT_TRUE(can_read_now());
  const int64_t responded = revision();

  world_.crash();
  world_.start();
  EXPECT_LT(revision(), responded) << "the test needs writes that are only in the log";
  EXPECT_FALSE(can_read_now());
  EXPECT_TRUE(world_.run_until(can_read_now));
  EXPECT_GE(revision(), responded);

  const MemberId learner(7);
  raft::ConfChange change{.type = raft::ConfChangeType::add_learner_node, .node_id = learner};
  change.context = SharedBytes(membership::to_json({.id = learner, .peer_urls = {"http://two"}, .is_learner = true}));
  bool changed = false;
  world_.member->proposer().propose_conf_change(
      world_.context(), std::move(change),
      [&changed](std::unique_ptr<apply::Result> result) { changed = result->status.ok(); });
  EXPECT_TRUE(world_.run_until([&changed] { return changed; }));
  EXPECT_FALSE(can_read_now());
}

// LEA-05. Raft replaces a membership change by an empty entry if another one is still under way. Only the first empty
// entry of a term is the new leader's, after which leases start again.
TEST_F(MemberRequests, RejectedMembershipChangeExtendsNoLease) {
  world_.boot();
  etcdserverpb::LeaseGrantRequest lease;
  lease.set_id(5);
  lease.set_ttl(40);
  wait_for(*propose(api::Command::lease_grant, lease.SerializeAsString()));
  world_.run_for(seconds(20));
  const MemberId self = world_.member->info().member_id();
  const Index before = world_.member->info().applied();
  std::vector<raft::Entry> changes;
  for (int i = 0; i < 2; ++i) {
    raft::ConfChange change{.type = raft::ConfChangeType::update_node, .node_id = self};
    change.context = SharedBytes(membership::to_json({.id = self, .peer_urls = {"http://one"}}));
    changes.push_back({.type = raft::EntryType::conf_change, .data = SharedBytes(raft::encoded(change))});
  }
  raft::Message proposal;
  proposal.type = raft::MessageType::prop;
  proposal.from = MemberId(9);
  proposal.to = self;
  proposal.entries = raft::Entries(std::move(changes));
  world_.member->receive({std::move(proposal)}, [] {});
  world_.run_for(seconds(15));
  EXPECT_EQ(world_.member->info().applied(), before + 2);
  std::optional<int64_t> left;
  world_.member->leases().time_to_live(world_.context(), LeaseId(5), server::LeaseKeys::left_out, limits::kOwnRequest,
                                       [&left](const absl::StatusOr<server::LeaseInfo>& info) { left = info->ttl; });
  EXPECT_TRUE(world_.run_until([&] { return left.has_value(); }));
  EXPECT_LE(*left, 5);
}

TEST_F(MemberRequests, ApplyPausesInsideABatchWhileTheBackendIsBehind) {
  config().backend_batch_limit = 10;
  world_.boot();
  world_.commit_time = milliseconds(200);
  std::vector<std::shared_ptr<EncodedResponse>> responses;
  for (int i = 0; i < 150; ++i) responses.push_back(put());
  world_.run_for(milliseconds(100));
  EXPECT_EQ(responses.front()->text, "ok");
  EXPECT_EQ(responses.back()->text, "");
  wait_for(*responses.back());
  EXPECT_EQ(world_.member->info().store()->current_revision(), Revision(151));
}

TEST_F(MemberRequests, PutsThatCopyValuesWaitForTheirTurn) {
  world_.boot();
  wait_for(*put());
  etcdserverpb::PutRequest request;
  request.set_key("k");
  request.set_ignore_value(true);
  const std::string bytes = request.SerializeAsString();
  for (int round = 0; round < 2; ++round) {
    int late = 0, long_waiting = 0;
    world_.block_apply(seconds(3));
    for (int i = 0; i < 2100; ++i) {
      consensus::CallContext context = world_.context();
      context.deadline = world_.clock.now() + milliseconds(1);  // giving up frees no capacity
      world_.member->v3().put(context, *api::parse_put(bytes),
                              [&](const absl::StatusOr<api::EncodedResponse>& response) {
                                late += is(response.status(), EtcdError::timeout);
                              });
      world_.run_for(milliseconds(1));
    }
    world_.member->v3().put(
        world_.context(), *api::parse_put(bytes),
        [&](const absl::StatusOr<api::EncodedResponse>& response) { long_waiting += response.ok(); });
    world_.run_for(seconds(2));
    EXPECT_EQ(late, 2100 - 2048);
    EXPECT_EQ(long_waiting, 1);
  }
}

}  // namespace
}  // namespace holdfast::member
