// Tests a member whose two peers are played by the test: which messages it sends, and what happens without their
// responses.
#include <algorithm>
#include <deque>
#include <set>
#include <vector>

#include "api/failover.h"
#include "api/raft_request.h"
#include "datadir/bootstrap.h"
#include "membership/cluster.h"
#include "rpc.pb.h"
#include "test/member/member/member_world.h"
#include "wal/snap_file.h"
#include "wal/wal.h"

namespace holdfast::member {
namespace {

using raft::Message;
using raft::MessageType;
using std::chrono::milliseconds;

// Votes and acknowledges for both, unless told to be silent.
class Phantoms : public consensus::NoPeers {
 public:
  explicit Phantoms(MemberWorld& world) : world_(world) {}

  void send(std::vector<Message> messages) override {
    for (Message& m : messages) {
      if (on_send) on_send(m);
      respond(m);
      sent.push_back(std::move(m));
    }
  }
  void send_snapshot(consensus::OutgoingSnapshot snapshot) override { snapshots_to.push_back(snapshot.message.to); }
  env::Instant active_since(MemberId) const override { return {connected ? 1 : 0}; }

  size_t count(MessageType type) const {
    return static_cast<size_t>(
        std::count_if(sent.begin(), sent.end(), [&](const Message& m) { return m.type == type; }));
  }

  bool connected = false;  // they tell nobody their version: whoever is connected is waited for
  bool silent = false;
  bool acknowledge = true;
  std::set<MemberId> lagging;  // they acknowledge nothing
  std::vector<MemberId> snapshots_to;
  std::function<void(const Message&)> on_send;
  std::vector<Message> sent;

 private:
  void respond(const Message& m) {
    Message reply;
    switch (m.type) {
      case MessageType::pre_vote:
        reply.type = MessageType::pre_vote_resp;
        break;
      case MessageType::vote:
        reply.type = MessageType::vote_resp;
        break;
      case MessageType::heartbeat:
        reply.type = MessageType::heartbeat_resp;
        break;
      case MessageType::app:
        reply.type = MessageType::app_resp;
        break;
      default:
        return;
    }
    if (silent || (m.type == MessageType::app && (!acknowledge || (lagging.contains(m.to) && !m.entries.empty()))))
      return;
    reply.reject = m.type == MessageType::app && lagging.contains(m.to);
    reply.from = m.to;
    reply.to = m.from;
    reply.term = m.term;
    reply.context = m.context;
    if (m.type == MessageType::app) reply.index = m.index + m.entries.size();
    world_.member->receive({std::move(reply)}, [] {});
  }

  MemberWorld& world_;
};

class MemberPeers : public testing::Test {
 protected:
  void prepare(uint64_t seed) {
    world.emplace(seed);
    world->config.initial_cluster = {{"one", {"http://one"}}, {"two", {"http://two"}}, {"three", {"http://three"}}};
    phantoms.emplace(*world);
    world->peers = &*phantoms;
  }
  void lead() {
    prepare(1);
    world->boot();
    ASSERT_TRUE(leads());
  }
  bool leads() { return world->member->info().leader() == world->member->info().member_id(); }
  void put(size_t bytes) {
    etcdserverpb::PutRequest request;
    request.set_key("k");
    request.set_value(std::string(bytes, 'v'));
    world->member->proposer().propose(world->context(), api::Command::put, request.SerializeAsString(),
                                      [](std::unique_ptr<apply::Result>) {});
  }
  // Proposes a put, calls `meanwhile`, and returns the result.
  absl::Status result_of_put(const std::function<void()>& meanwhile = [] {}) {
    std::optional<absl::Status> status;
    world->member->proposer().propose(world->context(), api::Command::put, "\x0a\x01k",
                                      [&](std::unique_ptr<apply::Result> result) { status = result->status; });
    meanwhile();
    EXPECT_TRUE(world->run_until([&] { return status.has_value(); }));
    return status.value();
  }
  // Commits more entries than the log keeps, and tells raft that those for the lagging members were lost.
  void leave_lagging_behind() {
    for (int i = 0; i < 10; ++i) {
      for (const MemberId id : phantoms->lagging) world->member->report_unreachable(id);
      ASSERT_EQ(result_of_put(), absl::OkStatus());
    }
    world->run_for(milliseconds(500));
  }
  MemberId other_member() {
    const std::vector<MemberId> voters = world->member->info().cluster()->voters();
    return voters[voters[0] == world->member->info().member_id() ? 1 : 0];
  }
  // Lets another member act as the leader of term 10 for some time.
  void follow_for(env::Duration time) {
    for (env::Duration passed{}; passed < time; passed += milliseconds(100)) {
      world->member->receive({Message{.type = MessageType::heartbeat,
                                      .to = world->member->info().member_id(),
                                      .from = other_member(),
                                      .term = Term(10)}},
                             [] {});
      world->run_for(milliseconds(100));
    }
  }
  // In heartbeat intervals, from startup to the first vote request.
  int64_t ticks_to_campaign(uint64_t seed, bool advance, bool connected) {
    prepare(seed);
    phantoms->connected = connected;
    phantoms->silent = true;
    world->config.initial_election_tick_advance = advance;
    world->start();
    const env::Instant began = world->clock.now();
    EXPECT_TRUE(world->run_until([this] { return phantoms->count(MessageType::pre_vote) > 0; }));
    return (world->clock.now() - began) / world->config.heartbeat_interval;
  }

  std::optional<MemberWorld> world;
  std::optional<Phantoms> phantoms;
};

// A follower whose leader falls silent (docs/failover.md).
class MemberFailover : public MemberPeers {
 protected:
  using Outcome = std::optional<absl::Status>;

  MemberFailover() {
    prepare(1);
    phantoms->silent = true;
    world->start();
    follow_for(milliseconds(500));
  }
  consensus::CallContext context(env::Instant refuse_at) {
    consensus::CallContext context = world->context();
    context.client = &client_;
    context.refuse_at = refuse_at;
    return context;
  }
  const Outcome& write(env::Instant refuse_at) {
    Outcome& outcome = outcomes_.emplace_back();
    world->member->proposer().propose(context(refuse_at), api::Command::put, "\x0a\x01k",
                                      [&outcome](std::unique_ptr<apply::Result> result) { outcome = result->status; });
    return outcome;
  }
  const Outcome& read(env::Instant refuse_at) {
    Outcome& outcome = outcomes_.emplace_back();
    world->member->proposer().wait_read(context(refuse_at),
                                        [&outcome](absl::Status status) { outcome = std::move(status); });
    return outcome;
  }
  size_t forwarded_writes() const {
    size_t count = 0;
    for (const Message& message : phantoms->sent)
      for (const raft::Entry& entry : message.entries) count += api::begins_with(entry.data.view(), api::Command::put);
    return count;
  }
  env::Instant now() const { return world->clock.now(); }

 private:
  limits::OwnRequest client_;  // any object but kOwnRequest stands for a client
  std::deque<Outcome> outcomes_;
};

TEST_F(MemberFailover, RefusedWritesNeverReachALeader) {
  world->run_for(milliseconds(700));
  ASSERT_TRUE(world->member->info().leader()) << "the test needs a leader that is silent, but not yet forgotten";
  const Outcome &early_write = write(now()), &early_read = read(now());
  const Outcome &later_write = write(now() + std::chrono::seconds(5)), &patient_write = write(consensus::kNoDeadline);
  world->run_for(std::chrono::seconds(4));
  EXPECT_EQ(early_write, api::try_elsewhere());
  EXPECT_EQ(early_read, api::try_elsewhere());
  EXPECT_EQ(later_write, std::nullopt);
  world->run_for(std::chrono::seconds(2));
  EXPECT_EQ(later_write, api::try_elsewhere());
  EXPECT_EQ(patient_write, std::nullopt);
  world->run_for(std::chrono::seconds(2));
  EXPECT_EQ(patient_write, api::try_elsewhere());
  follow_for(std::chrono::seconds(1));
  EXPECT_FALSE(world->member->info().is_cut_off());
  EXPECT_EQ(forwarded_writes(), 0u);
}

TEST_F(MemberFailover, AWriteThatMayHaveArrivedTimesOut) {
  const Outcome& outcome = write(now());
  ASSERT_TRUE(world->run_until([&] { return outcome.has_value(); }));
  EXPECT_TRUE(world->member->info().is_cut_off());
  EXPECT_EQ(forwarded_writes(), 1u);
  EXPECT_EQ(outcome, error(EtcdError::timeout));
}

TEST_F(MemberFailover, AnOrdinaryElectionRefusesNothing) {
  world->run_for(milliseconds(700));
  const Outcome& outcome = write(now());
  phantoms->silent = false;
  ASSERT_TRUE(world->run_until([&] { return outcome.has_value(); }));
  EXPECT_EQ(outcome, absl::OkStatus());
}

// clientv3 gives up after 100 attempts. With one endpoint, it pauses for 25 ms before each.
TEST_F(MemberFailover, AClientWithOneEndpointKeepsTryingUntilItsDeadline) {
  world->run_for(std::chrono::seconds(1));
  for (const int seconds : {1, 5, 60}) {
    const env::Instant deadline = now() + std::chrono::seconds(seconds);
    int attempts = 0;
    for (; now() < deadline; world->run_for(milliseconds(25)), ++attempts) {
      const Outcome& outcome = write(api::refusal_time(now(), deadline));
      ASSERT_TRUE(world->run_until([&] { return outcome.has_value(); }));
      EXPECT_EQ(outcome, api::try_elsewhere());
    }
    EXPECT_LE(attempts, 100) << seconds;
  }
}

// It queries the others for their versions ten times a second.
TEST_F(MemberPeers, MemberThatStartsFirstLogsFewWarnings) {
  prepare(1);
  phantoms->silent = true;
  world->start();
  world->run_for(std::chrono::seconds(10));
  EXPECT_LE(world->log.lines().size(), 20u);
}

// RAFT-27: the leader of the two others hears of an entry only when a crash can't take it away any more.
TEST_F(MemberPeers, AcknowledgesWhatIsOnTheDisk) {
  for (uint64_t seed = 1; seed <= 10; ++seed) {
    prepare(seed);
    phantoms->silent = true;
    bool acknowledged = false;
    phantoms->on_send = [&](const Message& m) { acknowledged |= m.type == MessageType::app_resp && !m.reject; };
    world->start();
    const MemberId self = world->member->info().member_id();
    const auto voters = world->member->info().cluster()->voters();
    // What the bootstrap wrote: three conf changes of term 1.
    Message append;
    append.type = MessageType::app;
    append.from = voters[0] == self ? voters[1] : voters[0];
    append.to = self;
    append.term = Term(2);
    append.log_term = Term(1);
    append.index = Index(3);
    append.entries = {raft::Entry{.term = Term(2), .index = Index(4), .data = SharedBytes(std::string())}};
    world->member->receive({append}, [] {});
    ASSERT_TRUE(world->run_until([&] { return acknowledged; }));
    world->crash();
    sim::SimProcess reader(world->scheduler, world->clock, sim::SimProcess::Options{.seed = seed});
    const auto log = datadir::reopen_log({world->disk, world->clock, world->log, world->metrics}, world->config);
    ASSERT_TRUE(log.ok()) << log.status();
    EXPECT_EQ(log->contents.entries.back().index, Index(4)) << "seed " << seed;
  }
}

// RAFT-27: no vote is requested in a term that a crash could lose, because that term would then begin a second time.
TEST_F(MemberPeers, RequestsVotesAfterPersistingItsOwn) {
  for (uint64_t seed = 1; seed <= 10; ++seed) {
    prepare(seed);
    Term asked;
    phantoms->on_send = [&](const Message& m) {
      if (m.type == MessageType::vote) asked = std::max(asked, m.term);
    };
    world->start();
    ASSERT_TRUE(world->run_until([&] { return asked > Term(0); }));
    world->crash();
    sim::SimProcess reader(world->scheduler, world->clock, sim::SimProcess::Options{.seed = seed});
    const auto log = datadir::reopen_log({world->disk, world->clock, world->log, world->metrics}, world->config);
    ASSERT_TRUE(log.ok()) << log.status();
    EXPECT_GE(log->contents.hard_state.term, asked) << "seed " << seed;
  }
}

// RAFT-28
TEST_F(MemberPeers, ALateHeartbeatIsCounted) {
  lead();
  const auto late = [this] { return world->metrics.value("etcd_server_heartbeat_send_failures_total{}").value_or(-1); };
  world->run_for(10 * world->config.heartbeat_interval);
  EXPECT_EQ(late(), 0);
  world->process->pause();
  world->run_for(3 * world->config.heartbeat_interval);
  world->process->resume();
  world->run_for(3 * world->config.heartbeat_interval);
  EXPECT_EQ(late(), 1);
}

// RAFT-28: there is nobody to be late for.
TEST_F(MemberPeers, SingleMemberSendsNoHeartbeats) {
  world.emplace(1);
  world->boot();
  world->process->pause();
  world->run_for(3 * world->config.heartbeat_interval);
  world->process->resume();
  world->run_for(3 * world->config.heartbeat_interval);
  EXPECT_EQ(world->metrics.value("etcd_server_heartbeat_send_failures_total{}"), 0);
}

// OPS-09: with both peers connected all ticks but two of the election time-out are skipped, once.
TEST_F(MemberPeers, ConnectedMembersSkipElectionTicks) {
  std::set<int64_t> skipped, waited, cut_off;
  for (uint64_t seed = 1; seed <= 12; ++seed) {
    skipped.insert(ticks_to_campaign(seed, true, true));
    waited.insert(ticks_to_campaign(seed, false, true));
    cut_off.insert(ticks_to_campaign(seed, true, false));
  }
  const int64_t timeout = world->config.election_ticks;
  EXPECT_GE(*skipped.begin(), 1);
  EXPECT_LT(*skipped.begin(), timeout);
  EXPECT_GE(*waited.begin(), timeout - 1);
  EXPECT_GE(*cut_off.begin(), timeout - 1);
}

// OPS-10: elections use pre-vote, a leader that hears from no peer steps down, and the messages in flight to a follower
// are bounded in number and size.
TEST_F(MemberPeers, RaftIsSetUpAsInEtcd) {
  prepare(1);
  world->config.limits.proposed_bytes.value = 1 << 30;  // so that all writes reach Raft
  world->boot();
  ASSERT_TRUE(leads());
  EXPECT_GT(phantoms->count(MessageType::pre_vote), 0u);
  EXPECT_LT(phantoms->sent.front().term, Term(3));
  phantoms->acknowledge = false;
  phantoms->sent.clear();
  for (int i = 0; i < 5; ++i) put(900'000);
  for (int i = 0; i < 600; ++i) {
    put(1);
    world->run_for(std::chrono::microseconds(500));
  }
  for (const Message& m : phantoms->sent) {
    if (m.entries.size() < 2) continue;
    size_t bytes = 0;
    for (const raft::Entry& entry : m.entries) bytes += entry.data.size();
    EXPECT_LE(bytes, 1u << 20);
  }
  const auto voters = world->member->info().cluster()->voters();
  for (const MemberId id : voters) {
    const auto appends = std::count_if(phantoms->sent.begin(), phantoms->sent.end(), [&](const Message& m) {
      return m.type == MessageType::app && m.to == id && !m.entries.empty();
    });
    if (id != world->member->info().member_id()) {
      EXPECT_EQ(appends, 512);
    }
  }
  phantoms->silent = true;
  EXPECT_TRUE(world->run_until([this] { return world->member->info().leader() == raft::kNone; }));
}

// A follower proposes up to --limit-proposed-bytes at once, and never repeats a proposal within a term.
TEST_F(MemberPeers, LeaderWithAFullBacklogKeepsAFollowersProposals) {
  prepare(1);
  world->config.thresholds.catchup_window_bytes = 4096;
  world->boot();
  ASSERT_TRUE(leads());
  const Revision before = world->member->info().store()->current_revision();
  etcdserverpb::PutRequest request;
  request.set_key("k");
  request.set_value(std::string(50'000, 'v'));
  for (uint64_t id = 1; id <= 20; ++id) {
    const raft::Entry entry{.data = api::internal_raft_request(id, {}, api::Command::put, request.SerializeAsString())};
    world->member->receive({Message{.type = MessageType::prop,
                                    .to = world->member->info().member_id(),
                                    .from = other_member(),
                                    .entries = raft::Entries(std::vector{entry})}},
                           [] {});
    world->run_for(std::chrono::microseconds(50));
  }
  world->run_for(milliseconds(1000));
  EXPECT_EQ(world->member->info().store()->current_revision().value, before.value + 20);
}

// RD-01: its commit index is not synced with every entry, so an only voter may know less than its clients when it leads
// again.
TEST_F(MemberPeers, SoleVoterGivesLearnerAnUpToDateReadIndex) {
  prepare(1);
  world->config.initial_cluster = {{"one", {"http://one"}}};
  world->boot();
  for (int i = 0; i < 20; ++i) put(10);
  world->run_for(milliseconds(500));
  const Index acknowledged = world->member->info().committed();
  world->end();
  world->disk.crash(sim::Unsynced::gone);
  world->start();
  ASSERT_TRUE(world->run_until([this] { return leads(); }));
  ASSERT_LT(world->member->info().committed(), acknowledged);
  const auto ask = [this] {
    Message question;
    question.type = MessageType::read_index;
    question.from = MemberId(77);
    question.to = world->member->info().member_id();
    question.entries = {raft::Entry{.data = SharedBytes(std::string("question"))}};
    world->member->receive({std::move(question)}, [] {});
  };
  ask();
  world->run_for(milliseconds(500));
  ask();
  world->run_for(milliseconds(500));
  ASSERT_GE(phantoms->count(MessageType::read_index_resp), 1u);
  for (const Message& m : phantoms->sent)
    if (m.type == MessageType::read_index_resp) {
      EXPECT_GE(m.index, acknowledged);
    }
}

// VD-18: older members find the membership in the .snap file; we start from the backend without it.
TEST_F(MemberPeers, StartsWithoutSnapshotFiles) {
  world.emplace(1);
  world->boot();
  for (int i = 0; i < 400; ++i) put(10);
  const std::string directory = world->config.snap_dir();
  const auto snapshots = [&] {
    auto names = *world->disk.list(directory);
    std::erase_if(names, [](const std::string& name) { return !name.ends_with(".snap"); });
    return names;
  };
  ASSERT_TRUE(world->run_until([&] { return !snapshots().empty(); }));
  const auto decoded =
      wal::decode_snapshot_file(*env::read_file(world->disk, directory + "/" + snapshots().back(), 1 << 20));
  ASSERT_TRUE(decoded.ok());
  EXPECT_NE(decoded->data.view().find("/0/members/"), std::string_view::npos);
  world->stop();
  // WAL-15: the log notes each, so that a 3.6 can start from it.
  const auto noted =
      wal::valid_snapshot_entries({world->disk, world->clock, world->log, world->metrics}, world->config.wal_path());
  ASSERT_TRUE(noted.ok()) << noted.status();
  for (const std::string& name : snapshots()) {
    const auto file = wal::decode_snapshot_file(*env::read_file(world->disk, directory + "/" + name, 1 << 20));
    ASSERT_TRUE(file.ok());
    const wal::SnapshotRecord* record = nullptr;
    for (const wal::SnapshotRecord& r : *noted)
      if (r.index == file->metadata.index) record = &r;
    ASSERT_NE(record, nullptr) << name;
    EXPECT_EQ(record->term, file->metadata.term);
    ASSERT_TRUE(record->conf_state);
    EXPECT_EQ(record->conf_state->voters, file->metadata.conf_state.voters);
  }
  for (const std::string& name : snapshots()) ASSERT_TRUE(world->disk.remove(directory + "/" + name).ok());
  world->boot();
  EXPECT_EQ(world->member->info().cluster()->members().size(), 1u);
}

// TRP-60, VD-01
// PUT-10
TEST_F(MemberPeers, TimeoutNamesItsLikelyCause) {
  lead();
  world->run_for(std::chrono::seconds(3));
  phantoms->acknowledge = false;
  EXPECT_EQ(result_of_put(), error(EtcdError::timeout_due_to_connection_lost));
  phantoms->connected = true;
  EXPECT_EQ(result_of_put(), error(EtcdError::timeout));

  phantoms->silent = true;
  world->run_for(std::chrono::seconds(3));
  ASSERT_FALSE(leads());
  EXPECT_EQ(result_of_put([this] { phantoms->silent = false; }), error(EtcdError::timeout_due_to_leader_fail));
  ASSERT_TRUE(leads());

  const auto follow = [this] { follow_for(std::chrono::seconds(9)); };
  EXPECT_EQ(result_of_put(follow), error(EtcdError::timeout));
  phantoms->connected = false;
  EXPECT_EQ(result_of_put(follow), error(EtcdError::timeout_due_to_connection_lost));
}

TEST_F(MemberPeers, ConfChangesThatCannotBeAppliedAreSkipped) {
  prepare(1);
  phantoms->silent = true;
  world->start();
  follow_for(milliseconds(500));
  const auto members = world->member->info().cluster()->members();
  world->member->receive(
      {Message{.type = MessageType::app,
               .to = world->member->info().member_id(),
               .from = other_member(),
               .term = Term(10),
               .log_term = Term(1),
               .index = Index(3),
               .commit = Index(5),
               .entries = {raft::Entry{Term(10), Index(4), raft::EntryType::conf_change, false, SharedBytes("\xff")},
                           raft::Entry{Term(10), Index(5), raft::EntryType::conf_change_v2}}}},
      [] {});
  follow_for(milliseconds(500));
  EXPECT_EQ(world->member->info().applied(), Index(5));
  EXPECT_EQ(world->member->info().cluster()->members(), members);
}

TEST_F(MemberPeers, SnapshotAboveTheLimitWaitsForAnotherToEnd) {
  constexpr size_t kLimit = consensus::kSnapshotsInFlightMax;
  prepare(1);
  world->config.snapshot_count = world->config.snapshot_catchup_entries = 2;
  for (size_t i = 0; i < 2 * kLimit; ++i)
    world->config.initial_cluster[std::to_string(i)] = {"http://other" + std::to_string(i)};
  world->boot();
  for (const MemberId id : world->member->info().cluster()->voters())
    if (id != world->member->info().member_id() && phantoms->lagging.size() <= kLimit) phantoms->lagging.insert(id);
  leave_lagging_behind();
  ASSERT_EQ(phantoms->snapshots_to.size(), kLimit);
  world->member->report_snapshot(phantoms->snapshots_to.front(), raft::SnapshotStatus::failed);
  world->run_for(milliseconds(500));
  EXPECT_EQ(phantoms->snapshots_to.size(), kLimit + 1);
}

TEST_F(MemberPeers, DataOfANewerSchemaIsRefused) {
  world.emplace(1);
  world->boot();
  world->stop();
  auto& meta = world->image->state->buckets[static_cast<size_t>(backend::Bucket::meta)];
  meta["storageVersion"] = "3.8.0";
  world->start();
  EXPECT_EQ(message(world->refused), "version \"3.8.0\" is not supported");
  meta["storageVersion"] = "3.6.0";
  world->boot();
}

TEST_F(MemberPeers, LongApplyDelaysNoHeartbeatAndNoSerializableRead) {
  lead();
  world->block_apply(std::chrono::seconds(2));
  put(1);
  phantoms->sent.clear();
  world->run_for(std::chrono::seconds(1));
  ASSERT_LT(world->member->info().applied(), world->member->info().committed());
  EXPECT_GE(phantoms->count(MessageType::heartbeat), 2 * 9u);
  bool read = false;
  world->member->v3().range(world->context(), {.key = "k", .serializable = true}, limits::kOwnRequest,
                            [&](absl::StatusOr<api::EncodedResponse>&& result) { read = result.ok(); });
  EXPECT_TRUE(read);
}

}  // namespace
}  // namespace holdfast::member
