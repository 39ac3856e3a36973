#include "server/leader_transfer.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/errors.h"
#include "base/text.h"
#include "membership/cluster.h"

namespace holdfast::server {

namespace {
// How long the new leader may be disconnected. A connection that broke for another reason than its exit is back by
// then.
constexpr env::Duration kGoneMax = std::chrono::milliseconds(500);
}  // namespace

struct LeaderTransfer::Transfer {
  env::Executor& executor;
  env::Instant started;
  env::Instant deadline;
  MemberId to;
  Wait wait;
  env::Instant seen;  // when `to` was last connected
  Done done;
};

struct LeaderTransfer::Selection {
  env::Executor& executor;
  cluster::StepDownReason reason;
  Index applied;
  env::Instant deadline;  // for a candidate to acknowledge `applied`
  std::vector<cluster::SuccessorCandidate> candidates;
  Done done;
};

void LeaderTransfer::move(const consensus::CallContext& context, MemberId to, Done done) {
  if (absl::Status status = parts_.permissions.require_admin(context.caller); !status.ok())
    return done(std::move(status));
  if (!leads()) return done(error(EtcdError::not_leader));
  if (const auto voters = parts_.member.cluster()->voters();
      parts_.auditor != nullptr && std::ranges::count(voters, to) > 0)
    parts_.auditor->on_allowed({.method = "/etcdserverpb.Maintenance/MoveLeader",
                                .user = context.caller.username,
                                .client = context.client,
                                .member = to});
  const env::Instant deadline = std::min(context.deadline, context.reply_on->now() + options_.request_timeout);
  begin(*context.reply_on, deadline, to, Wait::until_deadline, std::move(done));
}

void LeaderTransfer::begin(env::Executor& executor, env::Instant deadline, MemberId to, Wait wait, Done done) {
  const auto cluster = parts_.member.cluster();
  const membership::MemberRecord* member = cluster->find(to);
  if (member == nullptr || member->is_learner) return done(error(EtcdError::bad_leader_transferee));
  const MemberId self = parts_.member.member_id();
  parts_.log.info("leadership transfer starting",
                  {{"local-member-id", self}, {"current-leader-member-id", self}, {"transferee-member-id", to}});
  parts_.raft.begin_transfer(to);
  poll({executor, executor.now(), deadline, to, wait, executor.now(), std::move(done)});
}

void LeaderTransfer::poll(Transfer transfer) {
  const env::Instant now = transfer.executor.now();
  const MemberId leader = parts_.member.leader();
  // For a member that steps down, any other leader will do.
  if (leader == transfer.to ||
      (transfer.wait == Wait::while_connected && leader && leader != parts_.member.member_id())) {
    parts_.log.info("leadership transfer finished", {{"local-member-id", parts_.member.member_id()},
                                                     {"old-leader-member-id", parts_.member.member_id()},
                                                     {"new-leader-member-id", leader},
                                                     {"took-seconds", env::in_seconds(now - transfer.started)}});
    return transfer.done(absl::OkStatus());
  }
  if (now >= transfer.deadline) return transfer.done(error(EtcdError::leader_transfer_timeout));
  if (parts_.peers.active_since(transfer.to) != env::Instant{}) transfer.seen = now;
  if (transfer.wait == Wait::while_connected && now - transfer.seen >= kGoneMax)
    return transfer.done(error(EtcdError::unhealthy));
  env::Executor& executor = transfer.executor;
  const env::Instant next = std::min(now + options_.heartbeat_interval, transfer.deadline);
  executor.post_at(next, [this, transfer = std::move(transfer)]() mutable { poll(std::move(transfer)); });
}

// Returns the voters with the oldest connection first, which is etcd's choice.
std::vector<membership::MemberRecord> LeaderTransfer::connected_voters() const {
  std::multimap<env::Instant, membership::MemberRecord> by_age;
  for (membership::MemberRecord& member : parts_.member.cluster()->members_except(parts_.member.member_id()))
    if (const env::Instant since = parts_.peers.active_since(member.id); !member.is_learner && since != env::Instant{})
      by_age.emplace(since, std::move(member));
  std::vector<membership::MemberRecord> voters;
  for (auto& [since, member] : by_age) voters.push_back(std::move(member));
  return voters;
}

std::set<MemberId> LeaderTransfer::failed_successors() const {
  const MutexLock lock(mutex_);
  return failures_term_ == parts_.member.term() ? failures_ : std::set<MemberId>();
}

void LeaderTransfer::step_down(env::Executor& executor, cluster::StepDownReason reason, Done done) {
  const MemberId self = parts_.member.member_id();
  const MemberId leader = parts_.member.leader();
  if (leader != self) {
    parts_.log.info("skipped leadership transfer; local server is not leader",
                    {{"local-member-id", self}, {"current-leader-member-id", leader}});
    return done(absl::OkStatus());
  }
  const auto cluster = parts_.member.cluster();
  if (cluster->find(self) == nullptr) return done(absl::OkStatus());  // this member was removed
  if (cluster->voters().size() <= 1) {
    parts_.log.info("skipped leadership transfer for single voting member cluster",
                    {{"local-member-id", self}, {"current-leader-member-id", leader}});
    return done(absl::OkStatus());
  }
  const std::vector<membership::MemberRecord> voters = connected_voters();
  if (voters.empty()) return done(error(EtcdError::unhealthy));
  const bool is_urgent = reason == cluster::StepDownReason::shutdown || reason == cluster::StepDownReason::slow_disk;
  const cluster::StatusSurvey survey{executor, parts_.remote, options_.election_timeout / (is_urgent ? 2 : 1)};
  Selection selection{.executor = executor,
                      .reason = reason,
                      .applied = parts_.member.applied(),
                      .deadline = executor.now() + options_.election_timeout / 2,
                      .candidates = {},
                      .done = std::move(done)};
  survey.query_members(
      voters, [this, voters, selection = std::move(selection)](const cluster::MemberStatuses& statuses) mutable {
        for (const membership::MemberRecord& voter : voters)
          selection.candidates.push_back({voter.id, statuses.at(voter.id), failed_successors().contains(voter.id)});
        select(std::move(selection));
      });
}

// A member whose disk has just begun to hang still reports good health, but no longer acknowledges entries. So the best
// candidate must first acknowledge what the leader had applied. If it doesn't in time, the choice is repeated.
void LeaderTransfer::select(Selection selection) {
  if (!leads()) return selection.done(absl::OkStatus());
  const MemberId to = cluster::choose_successor(selection.reason, selection.applied, selection.candidates);
  if (!to) return selection.done(error(EtcdError::unhealthy));
  env::Executor& executor = selection.executor;
  parts_.raft.query_match_index(
      to, executor, [this, to, &executor, selection = std::move(selection)](const auto& match) mutable {
        auto& candidate = *std::ranges::find(selection.candidates, to, &cluster::SuccessorCandidate::id);
        if (!match.ok() || match->member >= selection.applied || candidate.is_behind)
          return try_candidate(to, std::move(selection));
        candidate.is_behind = executor.now() >= selection.deadline;
        executor.post_after(options_.heartbeat_interval / 10,
                            [this, selection = std::move(selection)]() mutable { select(std::move(selection)); });
      });
}

// Raft abandons a transfer after an election timeout. A leader that is stopping has no later chance to try another voter.
void LeaderTransfer::try_candidate(MemberId to, Selection selection) {
  env::Executor& executor = selection.executor;
  parts_.log.audited(Audited::leadership, LogLevel::info, "giving up leadership",
                     {{"reason", name(selection.reason)}, {"transferee-member-id", to}});
  std::erase_if(selection.candidates, [to](const auto& candidate) { return candidate.id == to; });
  if (selection.reason != cluster::StepDownReason::shutdown ||
      !cluster::choose_successor(selection.reason, selection.applied, selection.candidates))
    return transfer_to(executor, to, std::move(selection.done));
  begin(executor, executor.now() + options_.election_timeout + options_.heartbeat_interval, to, Wait::while_connected,
        [this, selection = std::move(selection)](const absl::Status& status) mutable {
          status.ok() ? selection.done(status) : select(std::move(selection));
        });
}

void LeaderTransfer::transfer_to(env::Executor& executor, MemberId to, Done done) {
  CHECK(to != parts_.member.member_id());
  auto note_failure = [this, to, term = parts_.member.term(), done = std::move(done)](absl::Status status) mutable {
    if (!status.ok()) {
      const MutexLock lock(mutex_);
      // A second failure of the same member means that all were tried, so the next round begins.
      if (failures_term_ != term || failures_.contains(to)) failures_.clear();
      failures_term_ = term;
      failures_.insert(to);
    }
    done(std::move(status));
  };
  begin(executor, executor.now() + options_.request_timeout, to, Wait::while_connected, std::move(note_failure));
}

}  // namespace holdfast::server
