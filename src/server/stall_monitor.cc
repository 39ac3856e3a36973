#include "server/stall_monitor.h"

#include "base/errors.h"
#include "base/text.h"
#include "consensus/published_raft_state.h"
#include "membership/cluster.h"

namespace holdfast::server {

namespace {

// In multiples of Options::patience: how long a disk counts as slow, and the pause after a transfer.
constexpr int kPatiencesRemembered = 5;

// Returns the voter with fast disks that has applied most, or 0.
MemberId healthiest(const consensus::MemberInfo& self, const startup::MemberVersions& members) {
  MemberId best;
  Index most;
  for (const MemberId voter : self.cluster()->voters()) {
    const auto found = members.find(voter);
    if (voter == self.member_id() || found == members.end()) continue;
    const auto& answer = found->second;
    if (!answer || answer->has_slow_disk || (best && answer->applied <= most)) continue;
    best = voter;
    most = answer->applied;
  }
  return best;
}

}  // namespace

bool StallMonitor::is_stalled() {
  const env::Instant now = parts_.executor.now();
  const Index applied = parts_.member.applied();
  const bool unchanged = leads() && applied < parts_.member.committed() && applied == applied_;
  if (unchanged && now - since_ < options_.patience) return false;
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
  // A member without peers can't hand over, so it needn't wake as often.
  if (parts_.member.cluster()->members().size() == 1) run_in_about(consensus::kLoneTickIntervals * options_.interval);
  const env::Duration disk_wait = probe_disks();
  // Half the leader's patience, so that a follower on the same slow storage knows it by the time it is asked.
  if (disk_wait >= options_.patience / 2) slow_until_ = now + kPatiencesRemembered * options_.patience;
  parts_.publish_slow_disk(now < slow_until_);

  if (!is_stalled() && disk_wait < options_.patience) return;
  if (!leads() || parts_.member.cluster()->voters().size() <= 1 || trying_ || now < next_try_) return;
  trying_ = true;
  parts_.ask_members([this](const startup::MemberVersions& members) { hand_over(members); });
}

void StallMonitor::hand_over(const startup::MemberVersions& members) {
  const MemberId to = healthiest(parts_.member, members);
  const bool wanted = leads() && !stopped();
  if (wanted)
    parts_.log.warn(to ? "entries aren't saved or applied, likely because a disk hangs; handing leadership over"
                       : "entries aren't saved or applied, likely because a disk hangs; no other member is healthier",
                    {{"local-member-id", parts_.member.member_id()},
                     {"applied-index", applied_},
                     {"committed-index", parts_.member.committed()},
                     {"waited", go_duration(options_.patience)}});
  if (!wanted || !to) {
    trying_ = false;
    next_try_ = parts_.executor.now() + options_.patience;
    return;
  }
  parts_.hand_over(to, [this](const absl::Status& status) {
    if (!status.ok()) parts_.log.warn("leadership transfer failed", {{"error", message(status)}});
    trying_ = false;
    next_try_ = parts_.executor.now() + kPatiencesRemembered * options_.patience;
  });
}

}  // namespace holdfast::server
