// plan_next_step() chooses the one change that brings a cluster closer to its list of desired members
// (docs/decisions/0100). It is pure; AutoMembership collects its input and proposes the change.
//
// The order is: update the URLs of a member that has moved, promote a learner, remove a member whose machine has lost
// its data, add a waiting machine as a learner, and finally remove unlisted members. No step leaves fewer running
// voters than a quorum, or removes the last member with log entries that the backup lacks.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "cluster/member_status.h"
#include "membership/cluster.h"

namespace holdfast::cluster {

// A desired member, a member of the cluster, or both.
struct Participant {
  std::string name;
  std::vector<std::string> urls;
  bool is_wanted = false;  // it is in the list of desired members
  MemberId member = {};    // the cluster's member at these URLs; 0: none
  absl::StatusOr<MemberStatus> status = absl::UnknownError("it wasn't asked");
};
// Returns a Participant for each desired member in `wanted`, followed by one for each other cluster member. A desired
// member and a cluster member are the same participant if they share a peer URL.
std::vector<Participant> list_participants(const membership::InitialCluster& wanted,
                                           const std::vector<membership::MemberRecord>& members);

struct PlanInput {
  MemberStatus self;                      // this member's status, from before the others were queried
  std::vector<Participant> participants;  // from list_participants(), with `status` filled in
  bool removes_unwanted = false;          // may remove unlisted members and update URLs (--members-file)
  int max_learners = 1;
  std::vector<std::string> advertised = {};  // this member's peer URLs
  std::set<MemberId> caught_up = {};         // learners that have caught up enough to be promoted
  std::set<MemberId> abandoned = {};         // learners that have been unresponsive for a long time
  std::set<MemberId> gone = {};              // members that have been down for longer than a restart takes
  // The members that have acknowledged the entry of a recent `probe`; nothing if there was none.
  std::optional<std::set<MemberId>> probe_acks = {};
  std::set<MemberId> failed_successors = {};  // members to which the last leadership transfer failed
  std::map<MemberId, env::MountPoints> former_mount_points = {};  // of the members that this process has seen working
};

struct MembershipStep {
  // `update` changes a member's peer URLs. `probe` is an update that changes nothing, proposed before an unlisted voter
  // is removed: its acknowledgements show which members can still write to their disks, even in an idle cluster.
  enum class Action : uint8_t { none, add_learner, promote, remove, transfer_leadership, update, probe };
  Action action = Action::none;
  membership::MemberRecord member = {};  // the member to change; for transfer_leadership, the new leader
  // Why the step is taken. For Action::none: what blocks progress, or empty if the cluster matches the desired list.
  std::string reason = {};
};
MembershipStep plan_next_step(PlanInput input);

// True if removing `member` may leave a gap in the backup, because none of the `others` has all the entries that the
// backup lacks (docs/decisions/0121). `member` is null if it doesn't respond.
bool is_needed_by_backup(const MemberStatus* member, const std::vector<const MemberStatus*>& others);
inline constexpr std::string_view kNeededByBackup = "only its WAL has the writes that aren't in the backup yet";

}  // namespace holdfast::cluster
