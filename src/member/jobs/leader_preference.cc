#include "jobs/leader_preference.h"

#include <algorithm>
#include <utility>

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "jobs/awaitables.h"

namespace holdfast::jobs {

namespace {

// In election timeouts.
constexpr int kBackoffMin = 3, kBackoffMax = 300;

uint64_t priority_of(const absl::StatusOr<cluster::MemberStatus>& status) {
  if (cluster::runs_etcd(status)) return cluster::kDefaultLeaderPriority;
  return status.ok() && status->is_running() ? status->leader_priority : 0;
}

// A member that only the leader reaches would be cut off by a takeover.
bool reaches_as_many(const cluster::MemberStatus& self, const cluster::MemberStatus& leader) {
  return std::ranges::all_of(self.members, [&](const membership::MemberRecord& member) {
    return member.id == self.id || self.connected.contains(member.id) || !leader.connected.contains(member.id);
  });
}

}  // namespace

LeaderPreference::LeaderPreference(Parts parts, Options options)
    : PeriodicJob(parts.executor, options.heartbeat_interval, FirstRun::at_start),
      parts_(std::move(parts)),
      options_(options),
      backoff_(kBackoffMin * options.election_timeout) {}

void LeaderPreference::run() {
  if (is_busy()) return;
  const cluster::MemberStatus self = parts_.own_status();
  if (std::exchange(term_, self.term) != self.term) pause(options_.priority == 0 ? env::Duration() : backoff_);
  if (!self.leader || parts_.executor.now() < next_attempt_) return;
  const bool has_other_voters = std::ranges::count(self.members, false, &membership::MemberRecord::is_learner) > 1;
  if (options_.priority == 0 && self.leads() && has_other_voters) spawn(step_down());
  if (self.leader_priority > cluster::kDefaultLeaderPriority && !self.leads()) spawn(take_over(self));
}

env::Async<> LeaderPreference::step_down() {
  const auto status = co_await env::call<absl::Status>(parts_.step_down, cluster::StepDownReason::zero_priority);
  if (is(status, EtcdError::unhealthy)) co_return pause(options_.election_timeout);  // no successor yet
  coverage_probe<"jobs.priority_zero_steps_down">();
  if (!status.ok()) parts_.log.warn("leadership transfer failed", {{"error", message(status)}});
  pause(backoff_);
}

env::Async<> LeaderPreference::take_over(cluster::MemberStatus before) {
  std::vector<std::vector<std::string>> leader_urls;
  size_t voters = 0, connected = 0;
  bool votes = false;
  for (const membership::MemberRecord& member : before.members) {
    if (member.is_learner) continue;
    ++voters;
    connected += member.id == before.id || before.connected.contains(member.id) ? 1 : 0;
    votes = votes || member.id == before.id;
    if (member.id == before.leader) leader_urls.push_back(member.peer_urls);
  }
  if (leader_urls.empty() || !votes || connected <= voters / 2) co_return pause(backoff_);
  const cluster::StatusSurvey::Responses responses =
      co_await query_machines({parts_.executor, &parts_.remote, options_.election_timeout}, std::move(leader_urls));
  const absl::StatusOr<cluster::MemberStatus>& leader = responses.front();
  const cluster::MemberStatus self = parts_.own_status();
  const bool is_preferred =
      leader.ok() ? self.applied + cluster::kSuccessorLagMax >= leader->applied && reaches_as_many(self, *leader)
                  : cluster::runs_etcd(leader);
  if (!is_preferred || priority_of(leader) >= self.leader_priority || self.term != before.term)
    co_return pause(backoff_);
  const env::Instant now = parts_.executor.now();
  const env::Duration least = kBackoffMin * options_.election_timeout;
  const bool is_again = last_request_ != env::Instant{} && now - last_request_ < backoff_ + (4 * least);
  backoff_ = is_again ? std::min(2 * backoff_, kBackoffMax * options_.election_timeout) : least;
  last_request_ = now;
  coverage_probe<"jobs.preferred_member_takes_over">();
  parts_.log.audited(Audited::leadership, LogLevel::info,
                     "asking for leadership, because of a higher --leader-priority",
                     {{"current-leader-member-id", self.leader}});
  parts_.request_leadership();
  pause(backoff_);
}

}  // namespace holdfast::jobs
