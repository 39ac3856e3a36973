#include "cluster/membership_plan.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "base/errors.h"
#include "base/mutant.h"
#include "cluster/desired_members.h"
#include "cluster/identity_rules.h"
#include "cluster/successor.h"
#include "fmt/format.h"

namespace holdfast::cluster {

namespace {

using membership::MemberRecord;
using Action = MembershipStep::Action;

Participant unwanted(const MemberRecord& member) {
  return {.name = member.is_started() ? member.name : hex_id(member.id.value),
          .urls = member.peer_urls,
          .member = member.id};
}

class Planner {
 public:
  explicit Planner(PlanInput input) : input_(std::move(input)), self_(input_.self) { match_by_responses(); }

  MembershipStep plan() {
    for (const auto find : {&Planner::relocation, &Planner::promotion, &Planner::replacement, &Planner::addition})
      for (const Participant& each : input_.participants)
        if (auto step = each.is_wanted ? (this->*find)(each) : std::nullopt) return *std::move(step);
    if (auto step = input_.removes_unwanted ? removal() : std::nullopt) return *std::move(step);
    return {.reason = fmt::format("{}", fmt::join(obstacles_, "; "))};
  }

 private:
  using Step = std::optional<MembershipStep>;

  // The identity reported at a listed URL takes precedence over the stored URLs. The list may spell them differently,
  // or the member may have moved, even to the former URL of another.
  void match_by_responses() {
    auto& all = input_.participants;
    for (size_t i = 0; i < all.size() && all[i].is_wanted; ++i) {
      if (!all[i].status.ok() || all[i].status->name != all[i].name || all[i].status->id == all[i].member) continue;
      const MemberId id = all[i].status->id;
      auto former = std::ranges::find(all, id, &Participant::member);
      if (former == all.end() && !all[i].member)  // it has lost its data
        former = std::ranges::find_if(all, [&](const Participant& other) {
          return !other.is_wanted && other.status.ok() && other.status->id == id;
        });
      // A desired member that responds under this ID as well is the original, and this one is a copy.
      if (former == all.end() || (former->is_wanted && (runs_as_member(*former) || former->name == self_.name)))
        continue;
      const bool has_left = id == self_.id
                                ? !overlap(former->urls, input_.advertised) && overlap(all[i].urls, input_.advertised)
                                : !runs_as_member(*former);
      if (former->member == id && has_left) moved_.insert(id);
      const MemberId displaced = std::exchange(all[i].member, std::exchange(former->member, MemberId()));
      if (!former->is_wanted) all.erase(former);  // the unwanted ones come last
      if (displaced) all.push_back(unwanted(*record(displaced)));
    }
  }

  const MemberRecord* record(MemberId id) const {
    const auto found = std::ranges::find(self_.members, id, &MemberRecord::id);
    return found == self_.members.end() ? nullptr : &*found;
  }
  bool votes(const Participant& each) const { return each.member && !record(each.member)->is_learner; }
  bool runs_as_member(const Participant& each) const {
    return each.status.ok() && each.status->is_running() && each.status->id == each.member;
  }
  bool is_healthy(const Participant& each) const {
    if (each.member == self_.id) return true;
    // A member that has moved follows its leader over the connections that it opens itself.
    if (!self_.connected.contains(each.member) && !moved_.contains(each.member)) return false;
    if (runs_etcd(each.status)) return true;
    return runs_as_member(each) && each.status->leader == self_.leader && each.status->can_vote();
  }
  std::nullopt_t blocked(const Participant& each, std::string_view why) {
    obstacles_.push_back(fmt::format("{} {}", each.name, why));
    return std::nullopt;
  }

  // Returns why the machine can't be added, or an empty string.
  std::string rejection_reason(const Participant& each) const {
    if (runs_etcd(each.status)) return "isn't a member, and its URL is a client port or that of etcd";
    if (!each.status.ok()) return fmt::format("doesn't respond ({})", message(each.status.status()));
    const MemberStatus& status = *each.status;
    if (status.is_running() && status.cluster != self_.cluster) return "belongs to another cluster";
    if (status.name != each.name) return fmt::format("has the URL of {}", status.name);
    if (status.is_running() && record(status.id) != nullptr)
      return fmt::format("runs under the ID of {}", unwanted(*record(status.id)).name);
    if (!status.is_waiting() || self_.removed.contains(status.id) || record(status.id) != nullptr) return "is starting";
    if (status.token != self_.token) return "has a different --initial-cluster-token";
    if (status.wanted.empty()) return fmt::format("isn't ready ({})", status.waits_for);
    const auto is_listed = [&](const MemberRecord& member) { return lists_any(status.wanted, member.peer_urls); };
    const bool is_ours =
        std::ranges::includes(self_.wanted, status.wanted) || std::ranges::any_of(self_.members, is_listed);
    return is_ours ? "" : "lists no member of this cluster";
  }

  std::string objection_to_urls(const Participant& each) const {
    for (const MemberRecord& member : self_.members)
      if (member.id != each.member && overlap(member.peer_urls, each.urls))
        return fmt::format("is at a URL that is still stored for {}", unwanted(member).name);
    return "";
  }

  // The member responds at its listed URLs, which are those of its own list, and no longer at the stored ones.
  Step relocation(const Participant& each) {
    if (!moved_.contains(each.member) || !runs_as_member(each) || each.status->cluster != self_.cluster)
      return std::nullopt;
    // --initial-cluster is often out of date, and would undo `member update`.
    if (!input_.removes_unwanted)
      return blocked(each, "has a stored URL that differs from the list; see `member update`");
    if (const std::string objection = objection_to_urls(each); !objection.empty()) return blocked(each, objection);
    const auto own = each.status->wanted.find(each.name);
    if (own == each.status->wanted.end() || own->second != each.urls)
      return blocked(each, "has a different URL in its own list");
    // A copy of this cluster has its own list, and must not move the original's members.
    bool is_confirmed =
        !moved_.contains(self_.id) || std::ranges::count(self_.members, false, &MemberRecord::is_learner) == 1;
    for (const Participant& other : input_.participants) {
      if (&other == &each || moved_.contains(other.member) || !(runs_as_member(other) || runs_etcd(other.status)))
        continue;
      if (other.status.ok() && other.status->is_auto && !lists_any(other.status->wanted, each.urls))
        return blocked(each, fmt::format("has moved, but not in the list of {}", other.name));
      is_confirmed = true;
    }
    if (!is_confirmed) return blocked(each, "has moved, but no member at its stored URL confirms that");
    return MembershipStep{Action::update,
                          {.id = each.member, .peer_urls = each.urls, .is_learner = !votes(each)},
                          fmt::format("{} has moved", each.name)};
  }

  Step promotion(const Participant& each) {
    if (!each.member || votes(each)) return std::nullopt;
    if (!is_healthy(each)) return blocked(each, "is a learner that isn't running");
    if (!each.status.ok() || !each.status->is_auto)
      return blocked(each, "is a learner without --initial-cluster-state=auto, and must be promoted by hand");
    if (!input_.caught_up.contains(each.member) || !record(each.member)->is_started())
      return blocked(each, "is catching up");
    return MembershipStep{Action::promote, *record(each.member), fmt::format("{} has caught up", each.name)};
  }

  // A member that rejoins in the bare mount point is lost when its volume returns. Returns the evidence for that, or an
  // empty string. Without a record, one witness is enough: if the members with volumes are needed for a quorum, then
  // every quorum has one of them.
  std::string missing_volume(const Participant& waiting) const {
    const env::MountPoints& now = waiting.status->mount_points;
    const auto compare = [&](const std::string& owner, const env::MountPoints& expected) {
      const std::string path = find_missing_volume(now, expected);
      return path.empty() ? "" : fmt::format("{} at {}", owner, path);
    };
    const auto former = input_.former_mount_points.find(waiting.member);
    if (former != input_.former_mount_points.end() && !former->second.empty()) {
      env::MountPoints expected = former->second;
      for (env::MountPoint& each : expected)  // the operator may have chosen another directory
        if (std::ranges::count(now, each.directory, &env::MountPoint::directory) == 0) each = {};
      return compare("it had", expected);
    }
    std::string evidence = compare(self_.name + " has", self_.mount_points);
    for (const Participant& other : input_.participants)
      if (evidence.empty() && runs_as_member(other))
        evidence = compare(other.name + " has", other.status->mount_points);
    return evidence;
  }

  // The process at the member's URL has responded under another ID, so the member can never vote again.
  Step replacement(const Participant& each) {
    if (!each.member || each.member == self_.id || !each.status.ok() || each.status->id == each.member)
      return std::nullopt;
    if (const std::string objection = rejection_reason(each); !objection.empty()) return blocked(each, objection);
    if (const std::string& name = record(each.member)->name; name != each.name && self_.wanted.contains(name))
      return blocked(each, fmt::format("is at a URL that is still stored for {}", name));  // which is moving
    if (self_.connected.contains(each.member))
      return blocked(each, "has no data, but its previous process is still connected");
    if (const std::string evidence = missing_volume(each); !evidence.empty())
      return blocked(each, fmt::format("has no usable data, and no volume like the one that {}. Mount its volume, or "
                                       "confirm the loss with `member remove {:x}`",
                                       evidence, each.member.value));
    if (votes(each) && !keeps_quorum_without(each))
      return blocked(each, "has no data, and the other voters have no quorum");
    return MembershipStep{Action::remove, *record(each.member),
                          fmt::format("{} has lost its data: the process at its URL waits to join as {:x}", each.name,
                                      each.status->id.value)};
  }

  Step addition(const Participant& each) {
    if (each.member) return std::nullopt;
    if (const std::string objection = rejection_reason(each); !objection.empty()) return blocked(each, objection);
    if (const std::string objection = objection_to_urls(each); !objection.empty()) return blocked(each, objection);
    if (std::ranges::count(self_.members, true, &MemberRecord::is_learner) < input_.max_learners)
      return MembershipStep{Action::add_learner,
                            {.id = each.status->id, .peer_urls = each.urls, .is_learner = true},
                            fmt::format("{} is listed, and is waiting to join", each.name)};
    for (const Participant& other : input_.participants)
      if (other.is_wanted && input_.abandoned.contains(other.member) && !votes(other))
        return MembershipStep{
            Action::remove, *record(other.member),
            fmt::format("the learner {} isn't responding, and {} needs its place", other.name, each.name)};
    return blocked(each, "waits until there are fewer learners than --max-learners");
  }

  // Returns a member that still lists `victim`, or null. The files of the members don't change at the same time.
  const Participant* advocate_of(const Participant& victim) const {
    // An entry that is also in this member's list refers to another machine.
    const auto names_victim = [&](const auto& entry) {
      return overlap(entry.second, victim.urls) && std::ranges::count(self_.wanted, entry) == 0;
    };
    for (const Participant& each : input_.participants)
      if (runs_as_member(each) && each.status->is_auto &&
          (each.status->wanted.empty() || std::ranges::any_of(each.status->wanted, names_victim)))
        return &each;
    return nullptr;
  }

  bool has_saved(const Participant& each) const {
    return !input_.probe_acks || input_.probe_acks->contains(each.member);
  }
  const MemberStatus* status_of(const Participant& each) const {
    return each.member == self_.id ? &self_ : each.status.ok() ? &*each.status : nullptr;
  }
  bool may_lose_data(const Participant& each) const {
    const MemberStatus* const status = status_of(each);
    return status != nullptr && (status->is_detached || status->has_corruption);
  }
  bool keeps_quorum_without(const Participant& victim) const {
    size_t voters = 0, healthy = 0;
    for (const Participant& each : input_.participants) {
      if (&each == &victim || !votes(each)) continue;
      ++voters;
      if (may_lose_data(each) && is_healthy(victim)) continue;  // the victim has the better copy
      healthy += is_healthy(each) && has_saved(each) ? 1 : 0;
    }
    return healthy > voters / 2 || mutant("server.removal_ignores_quorum");
  }

  bool keeps_backup_without(const Participant& victim) const {
    std::vector<const MemberStatus*> others;
    for (const Participant& each : input_.participants)
      if (&each != &victim && is_healthy(each) && status_of(each) != nullptr && !status_of(each)->is_detached)
        others.push_back(status_of(each));
    if (victim.member == self_.id || runs_as_member(victim)) return !is_needed_by_backup(status_of(victim), others);
    const bool may_return = victim.status.ok() ? !victim.status->is_waiting() : !runs_etcd(victim.status);
    return !may_return || input_.gone.contains(victim.member) || !is_needed_by_backup(nullptr, others);
  }

  // A leader never removes itself: a voter that missed the commit might need its vote.
  Step transfer_leadership(const Participant& leader) {
    std::vector<SuccessorCandidate> candidates;
    for (const Participant& each : input_.participants)
      if (each.is_wanted && votes(each) && is_healthy(each))
        candidates.push_back({each.member, each.status, input_.failed_successors.contains(each.member)});
    const MemberId successor = choose_successor(StepDownReason::removal, self_.applied, candidates);
    if (!successor)
      return blocked(leader, "is due for removal, but no remaining member with --initial-cluster-state=auto can lead");
    return MembershipStep{Action::transfer_leadership, *record(successor),
                          fmt::format("{} isn't in the desired member list", leader.name)};
  }

  Step removal() {
    std::vector<const Participant*> victims;
    bool is_complete = true;
    for (const Participant& each : input_.participants) {
      if (!each.is_wanted) victims.push_back(&each);
      is_complete = is_complete && (!each.is_wanted || votes(each));
    }
    // Members that are down are removed first, and this member last.
    std::ranges::stable_sort(
        victims, {}, [&](const Participant* each) { return std::pair(each->member == self_.id, is_healthy(*each)); });
    for (const Participant* each : victims) {
      if (const Participant* advocate = advocate_of(*each)) {
        blocked(*each, fmt::format("is due for removal, but is still in the list of {}", advocate->name));
      } else if (votes(*each) && !is_complete) {
        blocked(*each, "is due for removal, but stays until all desired members are voters");
      } else if (votes(*each) && !keeps_quorum_without(*each)) {
        blocked(*each, "is due for removal, but the quorum needs it");
        for (const Participant& other : input_.participants) {
          if (votes(other) && !has_saved(other)) blocked(other, "hasn't saved the last entry");
          if (votes(other) && may_lose_data(other)) blocked(other, "has a corrupt or replaced data directory");
        }
      } else if (!keeps_backup_without(*each)) {
        blocked(*each, fmt::format("is due for removal, but {}", kNeededByBackup));
      } else if (each->member == self_.id) {
        return transfer_leadership(*each);
      } else if (votes(*each) && !input_.probe_acks && record(self_.id) != nullptr) {
        return MembershipStep{Action::probe,
                              {.id = self_.id, .peer_urls = record(self_.id)->peer_urls},
                              fmt::format("{} isn't in the desired member list", each->name)};
      } else {
        return MembershipStep{Action::remove, *record(each->member),
                              fmt::format("{} isn't in the desired member list", each->name)};
      }
    }
    return std::nullopt;
  }

  PlanInput input_;
  const MemberStatus& self_;
  std::set<MemberId> moved_;
  std::vector<std::string> obstacles_;
};

}  // namespace

std::vector<Participant> list_participants(const membership::InitialCluster& wanted,
                                           const std::vector<MemberRecord>& members) {
  std::vector<Participant> participants;
  for (const auto& [name, urls] : wanted) participants.push_back({.name = name, .urls = urls, .is_wanted = true});
  for (const MemberRecord& member : members) {
    const auto found = std::ranges::find_if(
        participants, [&](const Participant& each) { return !each.member && overlap(each.urls, member.peer_urls); });
    if (found != participants.end())
      found->member = member.id;
    else
      participants.push_back(unwanted(member));
  }
  return participants;
}

bool is_needed_by_backup(const MemberStatus* member, const std::vector<const MemberStatus*>& others) {
  constexpr Index kNever(UINT64_MAX);
  Index end = member != nullptr ? member->backup_end : Index(0), others_from = kNever;
  for (const MemberStatus* other : others) {
    end = std::max(end, other->backup_end);
    if (other->backup_from) others_from = std::min(others_from, other->backup_from);
  }
  const auto has_backup = [](const MemberStatus* other) { return !other->backup.empty(); };
  if (others_from <= end || std::ranges::none_of(others, has_backup)) return false;
  if (member == nullptr) return others_from != kNever;
  return member->backup_from && (end ? member->backup_from <= end : member->backup_from < others_from);
}

MembershipStep plan_next_step(PlanInput input) {
  if (input.self.wanted.empty()) return {};
  return Planner(std::move(input)).plan();
}

}  // namespace holdfast::cluster
