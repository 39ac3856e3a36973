// Tests keep-alive, time-to-live and list on the leader and on other members. LEA-05 LEA-06 LEA-07 LEA-08 LEA-09 LEA-10
// LEA-11 LEA-12
#include "server/lease_requests.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "api/failover.h"
#include "jobs/lease_jobs.h"
#include "test/member/server/lease_world.h"

namespace holdfast::server {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;
using testing::ElementsAre;

constexpr lease::LessorOptions kLeases{.ttl_min = 2, .checkpoints = true, .checkpoint_interval = seconds(300)};

struct LeaseRequestsTest : testing::Test {
  explicit LeaseRequestsTest(LeaseRequests::Options options = {})
      : l(w.world.owner, w.proposer, w.reader, w.member, w.metrics, options, kLeases) {}

  void grant(int64_t id, int64_t ttl) { ASSERT_TRUE(l.lessor.grant(LeaseId(id), ttl, w.world.clock.now()).ok()); }
  void pass(env::Duration time) {
    // A quorum confirms the leader all the while.
    for (env::Duration left = time; left.count() > 0; left -= milliseconds(100)) {
      w.world.pass(std::min<env::Duration>(left, milliseconds(100)));
      l.raft_state.set_confirmed_at(w.world.clock.now());
    }
  }
  struct Pending {
    std::optional<absl::StatusOr<int64_t>> response;
  };
  std::shared_ptr<Pending> renew(int64_t id) {
    auto pending = std::make_shared<Pending>();
    l.requests.renew(w.context(), LeaseId(id),
                     [pending](absl::StatusOr<int64_t> ttl) { pending->response = std::move(ttl); });
    w.world.run_ready();
    return pending;
  }
  struct PendingInfo {
    std::optional<absl::StatusOr<LeaseInfo>> response;
  };
  std::shared_ptr<PendingInfo> look_up(int64_t id, LeaseKeys keys = LeaseKeys::left_out) {
    auto pending = std::make_shared<PendingInfo>();
    l.requests.time_to_live(w.context(), LeaseId(id), keys, limits::kOwnRequest,
                            [pending](absl::StatusOr<LeaseInfo> info) { pending->response = std::move(info); });
    w.world.run_ready();
    return pending;
  }
  static bool failed(const std::shared_ptr<Pending>& pending, EtcdError with) {
    return pending->response && is(pending->response->status(), with);
  }

  V3World w;
  LeaseWorld l;
};

struct SlowLeaseRequestsTest : LeaseRequestsTest {
  SlowLeaseRequestsTest() : LeaseRequestsTest({.fast_keep_alive = false}) {}
};

TEST_F(LeaseRequestsTest, TheLeaderRenewsAtOnce) {
  grant(7, 10);
  pass(seconds(6));
  ASSERT_TRUE(l.requests.renew_at_once(w.context(), LeaseId(7)));
  EXPECT_EQ(renew(7)->response->value(), 10);
  EXPECT_EQ(look_up(7)->response->value().ttl, 10);
  EXPECT_EQ(w.metrics.value("etcd_debugging_lease_renewed_total{}"), 2);
}

// FG-08: a missing lease may just not be applied yet, so the response waits for the committed entries.
TEST_F(LeaseRequestsTest, WaitsForApplyIfLeaseIsMissing) {
  EXPECT_FALSE(l.requests.renew_at_once(w.context(), LeaseId(7)));
  std::optional<absl::StatusOr<int64_t>> response;
  l.requests.renew(w.context(), LeaseId(7), [&](absl::StatusOr<int64_t> ttl) { response = std::move(ttl); });
  EXPECT_FALSE(response);
  grant(7, 10);
  w.world.run_ready();
  EXPECT_EQ(response, absl::StatusOr<int64_t>(10));
}

TEST_F(LeaseRequestsTest, OnlyAQuorumCanDenyALease) {
  w.reader.set(error(EtcdError::timeout));
  EXPECT_TRUE(failed(renew(7), EtcdError::timeout));
  EXPECT_EQ(look_up(7)->response->status(), error(EtcdError::timeout));
}

// Its lessor may still be the primary of an earlier term, and have a lease that another leader has revoked.
TEST_F(LeaseRequestsTest, ALeaderRenewsNothingBeforeItHasAppliedItsFirstEntry) {
  grant(7, 10);
  l.raft_state.set_term(Term(3));
  EXPECT_FALSE(l.requests.renew_at_once(w.context(), LeaseId(7)));
  const auto renewal = renew(7);
  pass(seconds(1));
  EXPECT_FALSE(renewal->response);
  l.lessor.revoke(LeaseId(7));
  l.raft_state.set_begun_term(Term(3));
  pass(seconds(1));
  EXPECT_TRUE(failed(renewal, EtcdError::lease_not_found));
}

TEST_F(LeaseRequestsTest, AnUnknownLeaseIsNotFound) {
  EXPECT_TRUE(failed(renew(7), EtcdError::lease_not_found));
  EXPECT_TRUE(is(look_up(7)->response->status(), EtcdError::lease_not_found));
}

// VD-17
TEST_F(SlowLeaseRequestsTest, WithoutTheGateEveryRenewalWaits) {
  grant(7, 10);
  EXPECT_FALSE(l.requests.renew_at_once(w.context(), LeaseId(7)));
  EXPECT_EQ(renew(7)->response->value(), 10);
  EXPECT_EQ(w.reader.reads, 1);
}

// TRP-27: an expired lease does not come back to life.
TEST_F(LeaseRequestsTest, AnExpiredLeaseWaitsForItsRevocation) {
  grant(7, 2);
  grant(8, 2);
  pass(seconds(3));
  const auto seven = renew(7);
  const auto eight = renew(8);
  EXPECT_FALSE(seven->response);
  l.lessor.revoke(LeaseId(7));
  w.world.run_ready();
  EXPECT_TRUE(failed(seven, EtcdError::lease_not_found));
  EXPECT_FALSE(eight->response);
  // The leader changes before it is revoked: the request goes to the new leader.
  l.leader.ttls.push_back(2);
  w.member.leader_id = 0xfff;
  l.follow(MemberId(0xfff));
  w.world.run_ready();
  ASSERT_TRUE(eight->response);
  EXPECT_EQ(eight->response->value(), 2);
  EXPECT_EQ(l.leader.asked.size(), 1u);
}

TEST_F(LeaseRequestsTest, AConfirmationLastsHalfAnElectionTimeout) {
  grant(7, 10);
  w.world.pass(milliseconds(499));
  EXPECT_TRUE(l.requests.renew_at_once(w.context(), LeaseId(7)));
  w.world.pass(milliseconds(1));
  EXPECT_FALSE(l.requests.renew_at_once(w.context(), LeaseId(7)));
  EXPECT_EQ(renew(7)->response->value(), 10);
  EXPECT_EQ(w.reader.reads, 1);
  w.reader.set(error(EtcdError::timeout));
  EXPECT_TRUE(failed(renew(7), EtcdError::timeout));
  w.reader.set(error(EtcdError::leader_changed));
  w.member.leader_id = 0xfff;
  l.leader.ttls = {9};
  EXPECT_EQ(renew(7)->response->value(), 9);
}

// The renewal's thread has read the clock before the expirer's.
TEST_F(LeaseRequestsTest, ALeaseThatWasChosenForRevocationIsNotRenewed) {
  grant(7, 2);
  const env::Instant now = w.world.clock.now();
  EXPECT_THAT(l.lessor.with([&](lease::Lessor& lessor) { return lessor.expired(now + seconds(2), 1); }),
              ElementsAre(LeaseId(7)));
  EXPECT_EQ(l.lessor.renew(LeaseId(7), now + seconds(1)).outcome, lease::Lessor::RenewOutcome::expired);
}

TEST_F(LeaseRequestsTest, FollowersForwardToTheLeader) {
  l.follow(MemberId(0xfff));
  w.member.leader_id = 0xfff;
  l.leader.ttls = {absl::StatusOr<int64_t>(error(EtcdError::timeout)), 30};
  const auto pending = renew(7);
  EXPECT_FALSE(pending->response);  // the pause after a round
  pass(milliseconds(50));
  ASSERT_TRUE(pending->response);
  EXPECT_EQ(pending->response->value(), 30);
  EXPECT_EQ(l.leader.asked[0].question.url, "http://p2");
  EXPECT_EQ(l.leader.asked[0].question.id, LeaseId(7));
  l.leader.infos = {LeaseInfo{20, 30, {"k"}}};
  const auto info = look_up(7, LeaseKeys::included);
  EXPECT_EQ(info->response->value().ttl, 20);
  EXPECT_EQ(info->response->value().granted_ttl, 30);
  EXPECT_THAT(info->response->value().keys, ElementsAre("k"));
  l.leader.ttls = {absl::StatusOr<int64_t>(error(EtcdError::lease_not_found))};
  EXPECT_TRUE(failed(renew(7), EtcdError::lease_not_found));
}

TEST_F(LeaseRequestsTest, ForwardingStopsAtTheRequestTimeout) {
  l.follow(MemberId(0xfff));
  w.member.leader_id = 0xfff;
  const auto renewal = renew(7);
  const auto lookup = look_up(7);
  pass(seconds(7) - milliseconds(100));
  EXPECT_FALSE(renewal->response);
  EXPECT_FALSE(lookup->response);
  pass(milliseconds(200));
  EXPECT_TRUE(failed(renewal, EtcdError::timeout));
  EXPECT_TRUE(is(lookup->response->status(), EtcdError::timeout));
}

TEST_F(LeaseRequestsTest, AMemberThatIsCutOffSendsRenewalsElsewhere) {
  l.follow(MemberId(0));
  w.member.leader_id = 0;
  consensus::CallContext context = w.context();
  context.refuse_at = context.reply_on->now();
  std::optional<absl::Status> status;
  l.requests.renew(context, LeaseId(7), [&](const absl::StatusOr<int64_t>& ttl) { status = ttl.status(); });
  pass(seconds(2));
  EXPECT_EQ(status, std::nullopt);
  w.member.cut_off = true;
  pass(seconds(2));
  EXPECT_EQ(status, api::try_elsewhere());
}

TEST_F(LeaseRequestsTest, WaitsForElectionWithoutALeader) {
  l.follow(MemberId(0));
  w.member.leader_id = 0;
  const auto first = renew(7);
  pass(seconds(2));
  EXPECT_FALSE(first->response);
  l.leader.ttls.push_back(9);
  w.member.leader_id = 0xfff;
  pass(seconds(1));
  EXPECT_EQ(first->response->value(), 9);
  w.member.leader_id = 0;
  const auto second = renew(7);
  pass(seconds(8));
  EXPECT_TRUE(failed(second, EtcdError::no_leader));
}

TEST_F(LeaseRequestsTest, MemberElectedWhileWaitingRespondsLocally) {
  grant(7, 10);
  l.follow(MemberId(0));
  w.member.leader_id = 0;
  const auto pending = renew(7);
  w.member.leader_id = 0xabc;
  l.lead(w.world.clock.now());
  pass(seconds(1));
  EXPECT_EQ(pending->response->value(), 10);
  EXPECT_TRUE(l.leader.asked.empty());
}

// LEA-11: nobody may be told the time of a lessor that has none.
TEST_F(LeaseRequestsTest, DemotedLessorDoesNotReturnTtl) {
  grant(7, 10);
  l.lessor.demote();
  EXPECT_TRUE(is(look_up(7)->response->status(), EtcdError::leader_changed));
  absl::Status for_peer;
  l.requests.time_to_live_for_peer(w.world.owner, LeaseId(7), LeaseKeys::left_out,
                                   [&](absl::StatusOr<LeaseInfo> info) { for_peer = info.status(); });
  w.world.run_ready();
  EXPECT_TRUE(is(for_peer, EtcdError::not_primary_lessor));
}

TEST_F(LeaseRequestsTest, PeerRequestsAreNotForwarded) {
  grant(7, 10);
  std::vector<absl::StatusOr<int64_t>> responses;
  const auto ask = [&](int64_t id) {
    l.requests.renew_for_peer(w.world.owner, LeaseId(id),
                              [&](absl::StatusOr<int64_t> ttl) { responses.push_back(std::move(ttl)); });
    w.world.run_ready();
  };
  ask(7);
  ask(8);
  l.follow(MemberId(0xfff));
  ask(7);
  ASSERT_EQ(responses.size(), 3u);
  EXPECT_EQ(responses[0].value(), 10);
  EXPECT_TRUE(is(responses[1].status(), EtcdError::lease_not_found));
  EXPECT_TRUE(is(responses[2].status(), EtcdError::not_primary_lessor));
  EXPECT_TRUE(l.leader.asked.empty());
}

// LEA-15, LEA-08: a renewal takes a checkpoint back through the log first.
TEST_F(LeaseRequestsTest, ACheckpointIsResetBeforeARenewal) {
  grant(7, 1000);
  l.lessor.with([&](lease::Lessor& lessor) { lessor.checkpoint(LeaseId(7), 600, w.world.clock.now()); });
  w.proposer.next = std::make_unique<apply::Result>(apply::Result{error(EtcdError::timeout)});
  EXPECT_TRUE(failed(renew(7), EtcdError::timeout));
  w.proposer.next = std::make_unique<apply::Result>();
  std::optional<absl::StatusOr<int64_t>> response;
  l.requests.renew(w.context(), LeaseId(7), [&](absl::StatusOr<int64_t> ttl) { response = std::move(ttl); });
  l.lessor.with([&](lease::Lessor& lessor) { lessor.checkpoint(LeaseId(7), 0, w.world.clock.now()); });
  w.world.run_ready();
  EXPECT_EQ(response, absl::StatusOr<int64_t>(1000));
  ASSERT_EQ(w.proposer.seen().size(), 2u);
  EXPECT_EQ(w.proposer.seen()[0].command, api::Command::lease_checkpoint);
  EXPECT_EQ(w.proposer.seen()[0].request, std::string("\x0a\x02\x08\x07", 4));
}

// VD-10: revoked between a renewal's first look and its last, the lease isn't told to live.
TEST_F(LeaseRequestsTest, ALeaseRevokedDuringItsRenewalIsNotFound) {
  grant(7, 1000);
  l.lessor.with([&](lease::Lessor& lessor) { lessor.checkpoint(LeaseId(7), 600, w.world.clock.now()); });
  w.proposer.next = std::make_unique<apply::Result>();
  std::optional<absl::StatusOr<int64_t>> response;
  l.requests.renew(w.context(), LeaseId(7), [&](absl::StatusOr<int64_t> ttl) { response = std::move(ttl); });
  while (w.proposer.seen().empty() && w.world.owner.run_one()) {
  }
  ASSERT_EQ(w.proposer.seen().size(), 1u) << "the checkpoint is on its way";
  ASSERT_FALSE(response);
  ASSERT_TRUE(l.lessor.revoke(LeaseId(7)));
  w.world.run_ready();
  ASSERT_TRUE(response);
  EXPECT_TRUE(is(response->status(), EtcdError::lease_not_found));
  EXPECT_FALSE(l.lessor.contains(LeaseId(7)));
}

TEST_F(LeaseRequestsTest, ListIsSortedByExpiry) {
  grant(1, 300);
  grant(2, 100);
  grant(3, 200);
  EXPECT_THAT(*l.requests.list(w.context()), ElementsAre(LeaseId(2), LeaseId(3), LeaseId(1)));
}

// LEA-09, LEA-11, LEA-12.
TEST_F(LeaseRequestsTest, LeaseAccessRequiresPermissionOnItsKeys) {
  grant(1, 300);
  grant(2, 300);
  l.lessor.attach(LeaseId(2), "secret");
  l.access.admin = error(EtcdError::permission_denied);
  l.access.forbidden = "secret";
  EXPECT_EQ(renew(1)->response->value(), 300);
  EXPECT_TRUE(failed(renew(2), EtcdError::permission_denied));
  EXPECT_TRUE(look_up(2)->response->ok());
  EXPECT_TRUE(is(look_up(2, LeaseKeys::included)->response->status(), EtcdError::permission_denied));
  EXPECT_TRUE(is(l.requests.list(w.context()).status(), EtcdError::permission_denied));
  l.access.user = error(EtcdError::user_empty);
  EXPECT_TRUE(failed(renew(1), EtcdError::user_empty));
  EXPECT_TRUE(is(look_up(1)->response->status(), EtcdError::user_empty));
}

TEST_F(LeaseRequestsTest, TheLeadersKeysNeedPermissionsToo) {
  l.follow(MemberId(0xfff));
  w.member.leader_id = 0xfff;
  l.access.admin = error(EtcdError::permission_denied);
  l.access.forbidden = "secret";
  l.leader.infos = {LeaseInfo{20, 30, {"z", "secret", "a"}}, LeaseInfo{20, 30, {"z", "a"}}};
  EXPECT_EQ(look_up(7, LeaseKeys::included)->response->status(), error(EtcdError::permission_denied));
  EXPECT_THAT(look_up(7, LeaseKeys::included)->response->value().keys, ElementsAre("a", "z"));
}

TEST_F(LeaseRequestsTest, ASnapshotsLeasesAppearWithTheirKeys) {
  l.access.admin = error(EtcdError::permission_denied);
  l.access.forbidden = "secret";
  l.lessor.begin_restore({{.id = LeaseId(2), .ttl = 300}});
  EXPECT_TRUE(l.requests.list(w.context())->empty());
  l.lessor.attach(LeaseId(2), "secret");
  l.lessor.finish_restore();
  EXPECT_EQ(l.requests.list(w.context()).status(), error(EtcdError::permission_denied));
  EXPECT_TRUE(l.lessor.with([](const lease::Lessor& lessor) { return lessor.is_consistent(); }));
}

// --- chores ---

TEST_F(LeaseRequestsTest, ASuspendedExpirerIsPromotedLaterIfItStillLeads) {
  const auth::AuthStore auth;
  const auto is_primary = [&] {
    return l.lessor.with([](const lease::Lessor& lessor) { return lessor.is_primary(); });
  };
  for (const bool is_deposed : {false, true}) {
    l.lessor.demote();
    jobs::LeaseExpirer expirer(w.world.owner, l.lessor, auth, l.leadership, w.proposer, w.log, w.metrics, seconds(1));
    expirer.suspend();
    expirer.on_first_commit_in_term(true);
    EXPECT_FALSE(is_primary());
    if (is_deposed) expirer.on_leadership(MemberId(), raft::StateType::follower);
    expirer.resume();
    w.world.run_ready();
    EXPECT_EQ(is_primary(), !is_deposed);
  }
}

// LEA-14: sixteen at a time, and none while leadership is unsure.
TEST_F(LeaseRequestsTest, ExpiredLeasesAreRevokedByTheLeaderOnly) {
  const auth::AuthStore auth;
  jobs::LeaseExpirer expirer(w.world.owner, l.lessor, auth, l.leadership, w.proposer, w.log, w.metrics, seconds(1));
  for (int64_t id = 1; id <= 40; ++id) grant(id, 2);
  expirer.start();
  pass(seconds(1));
  EXPECT_TRUE(w.proposer.seen().empty());
  w.reader.set(error(EtcdError::timeout));
  w.world.pass(seconds(2));  // no confirmation
  EXPECT_TRUE(w.proposer.seen().empty());
  EXPECT_GT(w.reader.reads, 0);
  w.reader.set(absl::OkStatus());
  pass(seconds(4));
  size_t revokes = 0;
  // The next leader may have renewed them: what this one found expired is not for it to carry out.
  for (const auto& proposal : w.proposer.seen())
    revokes += proposal.command == api::Command::lease_revoke && proposal.only_as_leader;
  EXPECT_EQ(revokes, 40u);
  expirer.stop();
  w.world.run_ready();
  EXPECT_FALSE(l.lessor.with([](const lease::Lessor& lessor) { return lessor.is_primary(); }));
}

TEST_F(LeaseRequestsTest, LongLeasesAreCheckpointed) {
  jobs::LeaseCheckpointer checkpointer({.executor = w.world.owner,
                                        .leases = l.lessor,
                                        .leadership = l.leadership,
                                        .proposer = w.proposer,
                                        .log = w.log});
  grant(7, 1000);
  grant(8, 100);  // too short to be worth it
  checkpointer.start();
  pass(seconds(299));
  EXPECT_TRUE(w.proposer.seen().empty());
  pass(seconds(2));
  ASSERT_EQ(w.proposer.seen().size(), 1u);
  EXPECT_EQ(w.proposer.seen()[0].command, api::Command::lease_checkpoint);
  EXPECT_TRUE(w.proposer.seen()[0].only_as_leader);
  // {ID: 7, remaining_TTL: 700}
  EXPECT_EQ(w.proposer.seen()[0].request, std::string("\x0a\x05\x08\x07\x10\xbc\x05", 7));
  EXPECT_FALSE(l.requests.renew_at_once(w.context(), LeaseId(7))) << "the checkpoint would take the renewal back";
  checkpointer.stop();
  w.world.run_ready();
}

}  // namespace
}  // namespace holdfast::server
