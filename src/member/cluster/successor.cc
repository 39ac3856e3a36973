#include "cluster/successor.h"

#include <optional>
#include <tuple>

namespace holdfast::cluster {

namespace {

// From worst to best.
enum class Health : uint8_t { cannot_lead, no_response, slow_disk, full_disk, corrupt, healthy };

Health health_of(const SuccessorCandidate& candidate) {
  if (runs_etcd(candidate.status)) return Health::healthy;
  if (!candidate.status.ok()) return Health::no_response;
  const MemberStatus& status = *candidate.status;
  if (!status.is_running() || status.id != candidate.id || status.is_stopping || !status.can_vote())
    return Health::cannot_lead;
  if (status.has_slow_disk) return Health::slow_disk;
  if (status.has_full_disk) return Health::full_disk;
  return status.has_corruption ? Health::corrupt : Health::healthy;
}

Health worst_acceptable(StepDownReason reason) {
  switch (reason) {
    case StepDownReason::shutdown:
      return Health::no_response;
    case StepDownReason::slow_disk:
      return Health::full_disk;
    case StepDownReason::full_disk:
      return Health::corrupt;
    default:
      return Health::healthy;
  }
}

// Higher is better. What can make the transfer itself fail comes first.
using Rank = std::tuple<bool, bool, bool, bool, Health, uint64_t, bool, Index>;

// Returns nullopt for a candidate that isn't acceptable.
std::optional<Rank> rank_of(const SuccessorCandidate& candidate, StepDownReason reason, Index applied) {
  const Health health = health_of(candidate);
  const MemberStatus status = candidate.status.value_or(MemberStatus{.applied = applied});
  const bool lags = status.applied + kSuccessorLagMax < applied;
  if (health < worst_acceptable(reason)) return std::nullopt;
  if (reason == StepDownReason::zero_priority && (lags || candidate.is_behind || status.leader_priority == 0))
    return std::nullopt;
  if (reason == StepDownReason::removal && !status.is_auto) return std::nullopt;  // it wouldn't remove this member
  return Rank(health > Health::slow_disk, !candidate.has_failed, !candidate.is_behind, !lags, health,
              status.leader_priority, candidate.status.ok(), status.applied);
}

}  // namespace

std::string_view name(StepDownReason reason) {
  constexpr std::string_view kNames[] = {"shutdown", "slow disk", "full disk", "corruption", "priority 0", "removal"};
  return kNames[static_cast<size_t>(reason)];
}

MemberId choose_successor(StepDownReason reason, Index applied, std::span<const SuccessorCandidate> candidates) {
  MemberId best;
  std::optional<Rank> best_rank;
  for (const SuccessorCandidate& candidate : candidates) {
    const std::optional<Rank> rank = rank_of(candidate, reason, applied);
    if (!rank || (best_rank && *rank <= *best_rank)) continue;
    best = candidate.id;
    best_rank = rank;
  }
  return best;
}

}  // namespace holdfast::cluster
