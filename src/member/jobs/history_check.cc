#include "jobs/history_check.h"

#include <utility>

#include "base/errors.h"
#include "cluster/desired_members.h"
#include "cluster/identity_rules.h"
#include "datadir/member_identity.h"
#include "fmt/format.h"
#include "jobs/awaitables.h"

namespace holdfast::jobs {

namespace {
constexpr env::Duration kHistoryInterval = std::chrono::milliseconds(500);
// Listed members may not exist yet, so their silence delays the first election only by this many election timeouts.
constexpr int kSilentTimeoutsMax = 10;
}  // namespace

HistoryCheck::HistoryCheck(Parts parts)
    : PeriodicJob(parts.raft.executor(), kHistoryInterval, FirstRun::at_start),
      parts_(std::move(parts)),
      began_(parts_.raft.executor().now()) {
  parts_.raft.executor().post([&raft = parts_.raft] { raft.set_sole_voter_check(State::unchecked); });
}

bool HistoryCheck::is_overdue() const {
  return state_ == State::unchecked &&
         parts_.raft.executor().now() - began_ >= kSilentTimeoutsMax * parts_.config.election_timeout();
}

void HistoryCheck::run() {
  const consensus::GuardedNode& node = parts_.raft.guarded_node();
  if (is_busy()) return;
  if (!node.pending_learners_of_sole_voter()) {
    // A rolled-back member may still be replaying its log.
    if (node.applied() >= node.committed() || node.has_leader()) return allow_leading();
    if (state_ == State::unchecked) run_after(kHistoryInterval / 10);
    return;
  }
  membership::InitialCluster listed = parts_.own_status().wanted;
  if (listed.empty()) listed = parts_.config.initial_cluster;  // --members-file, as it was at startup
  if (listed.empty() && !is_overdue()) return;                 // DesiredMembers logs why
  std::vector<std::vector<std::string>> others;
  for (const auto& [name, urls] : listed)
    if (name != parts_.config.name) others.push_back(urls);
  if (others.empty()) return allow_leading();
  spawn(compare_with(std::move(others)));
}

env::Async<> HistoryCheck::compare_with(std::vector<std::vector<std::string>> others) {
  const cluster::StatusSurvey::Responses responses = co_await query_machines(
      {parts_.raft.executor(), &parts_.remote, 2 * parts_.config.election_timeout()}, std::move(others));
  const auto pending = parts_.raft.guarded_node().pending_learners_of_sole_voter();
  if (!pending) co_return;
  const cluster::MemberStatus self = parts_.own_status();
  const Index last = parts_.raft.node().raft().log().last_index();
  bool all_agree = true;
  for (const absl::StatusOr<cluster::MemberStatus>& other : responses) {
    const std::string evidence = other.ok() ? cluster::find_contradiction(self, last, *pending, *other) : "";
    if (!evidence.empty()) fence(self, *other, evidence);
    const bool is_known = other.ok() && (other->is_running() || other->state == cluster::MemberStatus::State::empty);
    const bool has_responded = other.ok() || cluster::runs_etcd(other);
    all_agree = all_agree && evidence.empty() && (state_ == State::contradicted ? is_known : has_responded);
  }
  if (all_agree || is_overdue()) co_return allow_leading();
  if (state_ == State::may_lead || parts_.raft.executor().now() < next_message_) co_return;
  next_message_ = parts_.raft.executor().now() + std::chrono::minutes(1);
  parts_.environment.log.warn(
      "this member is the only voter; waiting for the other listed members before it leads alone",
      {{"listed-members", membership::to_string(self.wanted)}, {"was-contradicted", state_ == State::contradicted}});
}

void HistoryCheck::allow_leading() {
  if (state_ == State::may_lead) return;
  state_ = State::may_lead;
  parts_.raft.set_sole_voter_check(state_);
  if (parts_.raft.guarded_node().pending_learners_of_sole_voter()) parts_.raft.campaign();
}

void HistoryCheck::fence(const cluster::MemberStatus& self, const cluster::MemberStatus& other,
                         const std::string& evidence) {
  parts_.raft.set_sole_voter_check(State::contradicted);
  if (const env::Instant now = parts_.raft.executor().now(); state_ != State::contradicted || now >= next_message_) {
    next_message_ = now + std::chrono::minutes(1);
    parts_.environment.log.error(
        "this member doesn't serve, because a listed member has a later history of its cluster. It rejoins when the "
        "others have a leader. To continue with this member's data instead, start the others with empty directories, "
        "and restart this one",
        {{"evidence", evidence}});
  }
  state_ = State::contradicted;
  // A leader has a quorum without this member, and both lists say that the two belong together.
  if (stopped() || !other.leads() || other.token != self.token ||
      !cluster::lists_any(other.wanted, parts_.config.advertise_peer_urls))
    return;
  finish();
  parts_.bulk.post([&config = parts_.config, &environment = parts_.environment, evidence] {
    datadir::give_up_id(environment, config, datadir::Marker::contradicted, "the leader " + evidence);
  });
}

}  // namespace holdfast::jobs
