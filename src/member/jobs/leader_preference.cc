#include "jobs/leader_preference.h"

#include <algorithm>
#include <utility>

#include "base/coverage_probe.h"
#include "base/errors.h"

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

void LeaderPreference::pause(env::Duration time) {
  is_busy_ = false;
  next_attempt_ = parts_.executor.now() + time;
}

void LeaderPreference::run() {
  if (is_busy_) return;
  const cluster::MemberStatus self = parts_.own_status();
  if (std::exchange(term_, self.term) != self.term) pause(options_.priority == 0 ? env::Duration() : backoff_);
  if (!self.leader || parts_.executor.now() < next_attempt_) return;
  const bool has_other_voters = std::ranges::count(self.members, false, &membership::MemberRecord::is_learner) > 1;
  if (options_.priority == 0 && self.leads() && has_other_voters) step_down();
  if (self.leader_priority > cluster::kDefaultLeaderPriority && !self.leads()) take_over(self);
}

void LeaderPreference::step_down() {
  is_busy_ = true;
  parts_.step_down(cluster::StepDownReason::zero_priority, [this](const absl::Status& status) {
    if (is(status, EtcdError::unhealthy)) return pause(options_.election_timeout);  // no successor yet
    coverage_probe<"jobs.priority_zero_steps_down">();
    if (!status.ok()) parts_.log.warn("leadership transfer failed", {{"error", message(status)}});
    pause(backoff_);
  });
}

void LeaderPreference::take_over(const cluster::MemberStatus& self) {
  const membership::MemberRecord* leader = nullptr;
  size_t voters = 0, connected = 0;
  bool votes = false;
  for (const membership::MemberRecord& member : self.members) {
    if (member.is_learner) continue;
    ++voters;
    connected += member.id == self.id || self.connected.contains(member.id) ? 1 : 0;
    votes = votes || member.id == self.id;
    if (member.id == self.leader) leader = &member;
  }
  if (leader == nullptr || !votes || connected <= voters / 2) return pause(backoff_);
  is_busy_ = true;
  const cluster::StatusSurvey survey{parts_.executor, &parts_.remote, options_.election_timeout};
  survey.query({leader->peer_urls}, [this, term = self.term](const cluster::StatusSurvey::Responses& responses) {
    const absl::StatusOr<cluster::MemberStatus>& leader = responses.front();
    const cluster::MemberStatus self = parts_.own_status();
    const bool is_preferred =
        leader.ok() ? self.applied + cluster::kSuccessorLagMax >= leader->applied && reaches_as_many(self, *leader)
                    : cluster::runs_etcd(leader);
    if (!is_preferred || priority_of(leader) >= self.leader_priority || self.term != term || stopped())
      return pause(backoff_);
    const env::Instant now = parts_.executor.now();
    const env::Duration least = kBackoffMin * options_.election_timeout;
    const bool is_again = last_request_ != env::Instant{} && now - last_request_ < backoff_ + 4 * least;
    backoff_ = is_again ? std::min(2 * backoff_, kBackoffMax * options_.election_timeout) : least;
    last_request_ = now;
    coverage_probe<"jobs.preferred_member_takes_over">();
    parts_.log.audited(Audited::leadership, LogLevel::info,
                       "asking for leadership, because of a higher --leader-priority",
                       {{"current-leader-member-id", self.leader}});
    parts_.request_leadership();
    pause(backoff_);
  });
}

}  // namespace holdfast::jobs
