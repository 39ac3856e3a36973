#include "jobs/auto_membership.h"

#include <algorithm>
#include <utility>

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "cluster/identity_rules.h"
#include "datadir/member_identity.h"
#include "fmt/format.h"
#include "fmt/ranges.h"
#include "jobs/awaitables.h"
#include "mvcc/store.h"

namespace holdfast::jobs {

namespace {

constexpr env::Duration kRoundInterval = std::chrono::milliseconds(500);
constexpr env::Duration kResponseTimeoutMin = std::chrono::seconds(2);
// A learner that is unresponsive for this long gives its place to a waiting machine.
constexpr env::Duration kLearnerSilenceMax = std::chrono::seconds(15);
// An unlisted member that the backup may need gets this long to restart. Meanwhile, it counts as a failed voter.
constexpr env::Duration kRestartMax = std::chrono::minutes(1);
constexpr env::Duration kTakeoverPause = std::chrono::seconds(10);
constexpr int kRoundsOfAProbe = 5;  // how long a probe stays valid, if each round waits for a timeout

raft::ConfChange conf_change_for(const cluster::MembershipStep& step) {
  using enum cluster::MembershipStep::Action;
  const MemberId id = step.member.id;
  if (step.action == remove) return {.type = raft::ConfChangeType::remove_node, .node_id = id};
  if (step.action == add_learner || step.action == update || step.action == probe)
    return {
        .type = step.action == add_learner ? raft::ConfChangeType::add_learner_node : raft::ConfChangeType::update_node,
        .node_id = id,
        .context = SharedBytes(membership::to_json(step.member))};
  return {.type = raft::ConfChangeType::add_node,
          .node_id = id,
          .context = SharedBytes(membership::to_json(membership::ConfChangeContext{{.id = id}, /*is_promote=*/true}))};
}

std::string_view log_text(cluster::MembershipStep::Action action) {
  using enum cluster::MembershipStep::Action;
  return action == add_learner ? "adding a learner"
         : action == promote   ? "promoting a learner"
         : action == remove    ? "removing a member"
         : action == update    ? "updating a member"
         : action == probe     ? "checking that the voters can write"
                               : "handing leadership over";
}

// --force-new-cluster keeps only one of the former members. So a cluster that keeps two has really removed this member.
bool is_removal_confirmed(const cluster::PlanInput& input) {
  const auto is_known = [&](const membership::MemberRecord& member) {
    return std::ranges::count(input.self.members, member.id, &membership::MemberRecord::id) != 0;
  };
  return std::ranges::any_of(input.participants, [&](const cluster::Participant& each) {
    return each.status.ok() && each.status->removed.contains(input.self.id) &&
           std::ranges::count_if(each.status->members, is_known) > 1;
  });
}

std::string describe_move(const cluster::MemberStatus& self, const std::vector<std::string>& advertised) {
  const auto own = std::ranges::find(self.members, self.id, &membership::MemberRecord::id);
  if (own == self.members.end() || cluster::overlap(own->peer_urls, advertised)) return "";
  return fmt::format("it has moved from {}, and there is no leader to store that", fmt::join(own->peer_urls, ","));
}

}  // namespace

AutoMembership::AutoMembership(Parts parts)
    : PeriodicJob(parts.executor, kRoundInterval, FirstRun::at_start),
      parts_(std::move(parts)),
      wanted_(parts_.config, parts_.environment.log),
      in_contact_(parts_.executor.now()) {
  const absl::StatusOr<bool> is_marked =
      datadir::has_marker(parts_.environment.files, parts_.config, datadir::Marker::wrongly_removed);
  if (!is_marked.ok()) parts_.environment.process.die(message(is_marked.status()));
  is_wrongly_removed_ = *is_marked;
}

void AutoMembership::describe(cluster::MemberStatus& status) const {
  status.is_auto = true;
  status.token = cluster::token_digest(parts_.config.initial_cluster_token);
  status.wanted = wanted_.list();
  if (parts_.config.read_members_file && !status.wanted.empty() && !status.wanted.contains(status.name))
    status.leader_priority = 0;
  const absl::Status file = wanted_.file_error();
  const MutexLock lock(mutex_);
  status.waits_for = file.ok() ? waits_for_ : std::string(message(file));
}

void AutoMembership::on_removed_by_peers() {
  parts_.executor.post([this] { retire_unless_needed("a peer rejects it as removed"); });
}

env::Async<> AutoMembership::reload() {
  co_await env::run_on(parts_.bulk, parts_.executor, [this] { wanted_.reload(); });
}

bool AutoMembership::is_as_wanted(const cluster::MemberStatus& self) const {
  const auto is_there = [&](MemberId id) { return id == self.id || self.connected.contains(id); };
  if (!is_there(self.leader) || self.removed.contains(self.id)) return false;
  return std::ranges::all_of(
      cluster::list_participants(self.wanted, self.members), [&](const cluster::Participant& each) {
        if (!each.is_wanted) return !parts_.config.read_members_file;
        const auto member = std::ranges::find(self.members, each.member, &membership::MemberRecord::id);
        return is_there(each.member) && !member->is_learner && member->name == each.name;
      });
}

void AutoMembership::run() {
  if (parts_.config.read_members_file && !reloading_.is_running()) reloading_.start(reload());
  if (is_busy() || is_retiring_) return;
  const cluster::MemberStatus self = parts_.own_status();
  if (!self.leads()) down_since_.clear();
  if (is_as_wanted(self)) {
    down_since_.clear();
    probe_.reset();
    set_wrongly_removed(false);
    return publish("");
  }
  spawn(reconcile(self));
}

env::Async<> AutoMembership::reconcile(cluster::MemberStatus self) {
  bool is_current_leader = false;
  if (self.leads()) {
    follow_probe(self);
    // A new leader may not have applied all changes yet.
    const absl::Status read = co_await wait_read(parts_.reader, {.reply_on = &parts_.executor});
    is_current_leader = read.ok() && parts_.member.term() == self.term;
  }
  const cluster::MembershipStep step = conclude(co_await query(), is_current_leader);
  if (step.action != cluster::MembershipStep::Action::none) co_await take(step);
}

// A response that comes after this round counts in the next one.
void AutoMembership::follow_probe(const cluster::MemberStatus& self) {
  if (probe_ && parts_.executor.now() > probe_->expires) probe_.reset();
  if (!probe_) return;
  for (const membership::MemberRecord& member : self.members)
    parts_.raft.query_match_index(member.id, parts_.executor, [this, id = member.id](const auto& match) {
      if (probe_ && match.ok() && match->member >= probe_->entry) probe_->acknowledged.insert(id);
    });
}

env::Async<cluster::PlanInput> AutoMembership::query() {
  cluster::PlanInput input{.self = parts_.own_status(),
                           .removes_unwanted = static_cast<bool>(parts_.config.read_members_file),
                           .max_learners = parts_.config.max_learners,
                           .advertised = parts_.config.advertise_peer_urls};
  for (const auto& [id, peer] : parts_.peers.peers()) input.former_mount_points[id] = peer.mount_points;
  input.failed_successors = parts_.transfer.failed_successors();
  input.participants = cluster::list_participants(input.self.wanted, input.self.members);
  std::vector<std::vector<std::string>> urls;
  urls.reserve(input.participants.size());
  for (const cluster::Participant& each : input.participants)
    urls.push_back(each.member == input.self.id && each.name == input.self.name ? std::vector<std::string>()
                                                                                : each.urls);
  const cluster::StatusSurvey survey{parts_.executor, &parts_.remote,
                                     std::max(kResponseTimeoutMin, parts_.config.election_timeout()),
                                     parts_.config.advertise_peer_urls};
  cluster::StatusSurvey::Responses responses = co_await query_machines(survey, std::move(urls));
  for (size_t i = 0; i < responses.size(); ++i) input.participants[i].status = std::move(responses[i]);
  co_return input;
}

// Returns the evidence that this member no longer belongs to the cluster, or an empty string.
// An initial member's cluster never gets a leader if the others have bootstrapped another one, because a disk was
// replaced meanwhile. One that was restored from a snapshot looks the same, but has revisions.
std::string AutoMembership::find_removal(const cluster::PlanInput& input) const {
  const cluster::MemberStatus& self = input.self;
  const bool is_unborn =
      !self.leader && parts_.member.store()->current_revision() == Revision(1) &&
      self.applied.value == self.members.size() && parts_.member.committed() == self.applied &&
      membership::bootstrap_cluster_id(self.members) == self.cluster &&
      std::ranges::all_of(self.members, [](const auto& member) { return member.client_urls.empty(); });
  for (const cluster::Participant& each : input.participants) {
    if (!each.status.ok() || !each.status->is_running() || each.status->id == self.id) continue;
    const bool is_same_cluster = each.status->cluster == self.cluster;
    if (is_same_cluster && each.status->removed.contains(self.id)) return each.name + " lists it as removed";
    if (!is_same_cluster && is_unborn && each.status->leads() && each.status->token == self.token &&
        cluster::lists_any(each.status->wanted, parts_.config.advertise_peer_urls))
      return fmt::format("its cluster has never had a leader, while {} leads one that lists it", each.name);
  }
  return "";
}

// A learner that was removed before it got any entry knows no members. If its list has only itself, nobody can tell it.
bool AutoMembership::is_forgotten(const cluster::PlanInput& input) {
  const bool has_no_peer_to_query = input.self.members.empty() && input.participants.size() <= 1;
  if (!has_no_peer_to_query || input.self.leader || parts_.member.committed() != Index(0))
    in_contact_ = parts_.executor.now();
  return parts_.executor.now() - in_contact_ > kLearnerSilenceMax;
}

// Returns the step to take now, which may be none.
cluster::MembershipStep AutoMembership::conclude(cluster::PlanInput input, bool is_current_leader) {
  rival_.clear();
  for (const cluster::Participant& each : input.participants)
    if (each.status.ok() && cluster::has_superseded(*each.status, input.self, input.advertised)) rival_ = each.name;
  if (is_wrongly_removed_ && is_removal_confirmed(input)) set_wrongly_removed(false);
  std::string evidence = find_removal(input);
  if (evidence.empty() && is_forgotten(input)) evidence = "it has no entries and knows no other member";
  if (!evidence.empty()) {
    retire_unless_needed(evidence);
    return {};
  }
  // The responses say nothing about members that were added since, or about another term.
  const cluster::MemberStatus now = parts_.own_status();
  if (now.term != input.self.term || now.leader != input.self.leader || now.members != input.self.members ||
      now.wanted != input.self.wanted)
    return {};
  if (!now.leads()) {
    publish(now.leader ? "" : describe_move(now, parts_.config.advertise_peer_urls));
    take_over_if_needed(std::move(input));
    return {};
  }
  if (!is_current_leader) return {};
  if (probe_) input.probe_acks = probe_->acknowledged;
  measure_learners(input);
  find_gone_members(input);
  cluster::MembershipStep step = cluster::plan_next_step(std::move(input));
  if (step.action != cluster::MembershipStep::Action::probe)
    publish(step.action == cluster::MembershipStep::Action::none ? step.reason : "");
  return step;
}

// A learner has caught up when it needs little time for the entries that were committed since its last round (Raft
// paper 4.2.1).
void AutoMembership::measure_learners(cluster::PlanInput& input) {
  const env::Instant now = parts_.executor.now();
  // A round takes as long as the timeout while a machine is silent.
  const env::Duration round_max =
      2 * std::max(kResponseTimeoutMin, parts_.config.election_timeout()) + 2 * kRoundInterval;
  std::map<MemberId, Learner> learners;
  for (const membership::MemberRecord& member : input.self.members) {
    if (!member.is_learner) continue;
    const Learner next{parts_.member.committed(), now, now};
    Learner& learner = learners[member.id] = learners_.try_emplace(member.id, next).first->second;
    for (const cluster::Participant& each : input.participants) {
      if (!each.status.ok() || each.status->id != member.id) continue;
      learner.heard = now;
      if (each.status->applied < learner.goal) continue;
      if (now - learner.since <= round_max) input.caught_up.insert(member.id);
      learner = next;
    }
    if (input.self.connected.contains(member.id)) learner.heard = now;
    if (now - learner.heard > kLearnerSilenceMax) input.abandoned.insert(member.id);
  }
  learners_ = std::move(learners);
}

void AutoMembership::find_gone_members(cluster::PlanInput& input) {
  const env::Instant now = parts_.executor.now();
  std::map<MemberId, env::Instant> before = std::exchange(down_since_, {});
  for (const cluster::Participant& each : input.participants) {
    if (each.status.ok() && each.status->is_running() && each.status->id == each.member) continue;
    const env::Instant since = down_since_[each.member] = before.try_emplace(each.member, now).first->second;
    if (now - since > kRestartMax) input.gone.insert(each.member);
  }
}

// A leader that runs etcd, or lacks --initial-cluster-state=auto, doesn't change the membership by itself.
void AutoMembership::take_over_if_needed(cluster::PlanInput input) {
  const cluster::MemberStatus self = input.self;
  const auto leader = std::ranges::find(input.participants, self.leader, &cluster::Participant::member);
  if (!self.leader || leader == input.participants.end() || parts_.member.is_learner() || self.leader_priority == 0 ||
      parts_.executor.now() < next_takeover_)
    return;
  if (leader->status.ok() ? leader->status->is_auto : !absl::IsUnimplemented(leader->status.status())) return;
  measure_learners(input);
  const cluster::MembershipStep step = cluster::plan_next_step(std::move(input));
  if (step.action == cluster::MembershipStep::Action::none) return;
  parts_.environment.log.audited(Audited::leadership, LogLevel::info, "asking for leadership, to change the members",
                                 {{"reason", step.reason}});
  next_takeover_ = parts_.executor.now() + kTakeoverPause;
  parts_.request_leadership();
}

env::Async<> AutoMembership::take(cluster::MembershipStep step) {
  probe_.reset();
  parts_.environment.log.audited(
      Audited::membership, LogLevel::info, log_text(step.action),
      {{"member-id", step.member.id}, {"peer-urls", step.member.peer_urls}, {"reason", step.reason}});
  env::Pending<absl::Status> outcome;
  if (step.action == cluster::MembershipStep::Action::transfer_leadership) {
    coverage_probe<"jobs.unwanted_leader_hands_over">();
    parts_.transfer.transfer_to(parts_.executor, step.member.id, outcome.callback());
  } else {
    parts_.proposer.propose_conf_change({.reply_on = &parts_.executor, .only_as_leader = true}, conf_change_for(step),
                                        status_only(outcome));
  }
  const absl::Status status = co_await outcome;
  if (status.ok() && step.action == cluster::MembershipStep::Action::probe) {
    const env::Duration round = std::max(kResponseTimeoutMin, parts_.config.election_timeout());
    probe_ = Probe{parts_.member.committed(), parts_.executor.now() + (kRoundsOfAProbe * round)};
    co_return run_after(kRoundInterval);  // so that all voters can save it
  }
  if (status.ok() || is(status, EtcdError::leader_changed)) co_return run_after({});
  parts_.environment.log.warn("failed to change the members", {{"error", message(status)}});
}

void AutoMembership::publish(std::string reason) {
  const MutexLock lock(mutex_);
  if (reason != waits_for_ && !reason.empty())
    parts_.environment.log.info("the members differ from the desired member list", {{"reason", reason}});
  waits_for_ = std::move(reason);
}

// A member that was started with --force-new-cluster says that all others are removed. If they have had a quorum since,
// they may have writes that it lacks. A read shows that: after it, a member has applied its removal if there is one.
void AutoMembership::retire_unless_needed(const std::string& evidence) {
  constexpr int kGraceTimeouts = 3;
  const auto is_removed = [this] { return parts_.member.cluster()->is_removed(parts_.member.member_id()); };
  if (is_removed()) return retire("the cluster has removed it");
  if (is_wrongly_removed_) return on_disputed_removal();
  if (stopped() || is_in_doubt_) return;
  is_in_doubt_ = true;
  const uint64_t doubt = ++doubts_;
  parts_.executor.post_after(kGraceTimeouts * parts_.config.election_timeout(), [this, doubt, evidence] {
    if (is_in_doubt_ && doubts_ == doubt) retire(evidence + ", and it reaches no quorum");
  });
  parts_.reader.wait_read({.reply_on = &parts_.executor}, [this, is_removed](const absl::Status& status) {
    if (!status.ok() && !is(status, EtcdError::leader_changed)) return;
    is_in_doubt_ = false;
    if (!status.ok() || is_removed()) return;
    set_wrongly_removed(true);
    on_disputed_removal();
  });
}

void AutoMembership::set_wrongly_removed(bool value) {
  if (stopped() || is_wrongly_removed_ == value) return;
  is_wrongly_removed_ = value;
  datadir::set_marker_later(parts_.bulk, parts_.environment, parts_.config, datadir::Marker::wrongly_removed, value);
}

// Both sides may have acknowledged writes, so only the operator can choose.
void AutoMembership::on_disputed_removal() {
  if (!rival_.empty() && !has_fenced_) {
    has_fenced_ = true;
    parts_.impose_fence(consensus::Fence::other_history);
    parts_.environment.log.error(
        "this member stops serving until it is restarted, because its cluster has removed it and moved on. It may run "
        "on an old disk snapshot. Copy the data directories of both sides before you choose one (docs/volumes.md)",
        {{"removed-by", rival_}});
  }
  if (parts_.executor.now() < next_warning_) return;
  next_warning_ = parts_.executor.now() + std::chrono::minutes(1);
  parts_.environment.log.error(
      "another member says that this one was removed, but it has had a quorum since, and keeps its data. If that "
      "member "
      "was started with --force-new-cluster, stop it, and run `holdfastctl doctor`");
}

void AutoMembership::retire(const std::string& evidence) {
  if (stopped() || is_retiring_) return;
  is_retiring_ = true;
  coverage_probe<"jobs.member_retires">();
  parts_.bulk.post([&config = parts_.config, &environment = parts_.environment, evidence] {
    datadir::give_up_id(environment, config, datadir::Marker::retired, evidence);
  });
}

}  // namespace holdfast::jobs
