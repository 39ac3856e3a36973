#include "jobs/stall_monitor.h"

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/text.h"
#include "consensus/published_raft_state.h"
#include "membership/cluster.h"

namespace holdfast::jobs {

namespace {

// In multiples of Options::stall_timeout: how long a disk counts as slow, and the pause after a transfer.
constexpr int kCooldownTimeouts = 5;

}  // namespace

bool StallMonitor::is_stalled() {
  const env::Instant now = parts_.executor.now();
  const Index applied = parts_.member.applied();
  const bool unchanged = leads() && applied < parts_.member.committed() && applied == applied_;
  if (unchanged && now - since_ < options_.stall_timeout) return false;
  const env::Duration cpu_time = parts_.apply_cpu_time();
  constexpr int kBusyPart = 10;  // busy if it has used a tenth of the time
  const bool busy = cpu_time - cpu_time_ > (now - since_) / kBusyPart;
  applied_ = applied;
  since_ = now;
  cpu_time_ = cpu_time;
  return unchanged && !busy;
}

env::Duration StallMonitor::probe_disks() {
  const env::Instant now = parts_.executor.now();
  if (unanswered_ > 0) return now - probed_;
  probed_ = now;
  unanswered_ = parts_.disk_writers.size();
  for (env::Executor* writer : parts_.disk_writers)
    if (writer->is_idle())
      --unanswered_;
    else
      writer->post([this] { --unanswered_; });
  return {};
}

void StallMonitor::run() {
  const env::Instant now = parts_.executor.now();
  // A member without peers can't transfer leadership, so it needn't wake as often.
  if (parts_.member.cluster()->members().size() == 1)
    run_in_about(consensus::kSingleMemberTickIntervals * options_.interval);
  const env::Duration disk_wait = probe_disks();
  const bool is_apply_stalled = is_stalled();
  // Half the leader's stall timeout, so that a follower on the same slow storage knows it by the time it is queried.
  if (is_apply_stalled || disk_wait >= options_.stall_timeout / 2)
    slow_until_ = now + kCooldownTimeouts * options_.stall_timeout;
  parts_.publish_slow_disk(now < slow_until_);

  if (!is_apply_stalled && disk_wait < options_.stall_timeout) return;
  if (!leads() || parts_.member.cluster()->voters().size() <= 1 || trying_ || now < next_try_) return;
  step_down();
}

void StallMonitor::step_down() {
  coverage_probe<"jobs.stalled_leader_steps_down">();
  parts_.log.warn("entries aren't saved or applied, likely because a disk hangs; looking for a healthier leader",
                  {{"local-member-id", parts_.member.member_id()},
                   {"applied-index", applied_},
                   {"committed-index", parts_.member.committed()},
                   {"waited", go_duration(options_.stall_timeout)}});
  trying_ = true;
  parts_.step_down(cluster::StepDownReason::slow_disk, [this](const absl::Status& status) {
    const bool lacks_successor = is(status, EtcdError::unhealthy);
    if (!status.ok())
      parts_.log.warn("leadership transfer failed",
                      {{"error", lacks_successor ? "no other member is healthier" : message(status)}});
    trying_ = false;
    next_try_ = parts_.executor.now() + (lacks_successor ? 1 : kCooldownTimeouts) * options_.stall_timeout;
  });
}

}  // namespace holdfast::jobs
