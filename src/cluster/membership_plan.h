// plan_next_step() chooses the one change that brings a cluster closer to its list of desired members
// (docs/decisions/0100). It is pure; AutoMembership collects its input and proposes the change.
//
// The order is: update the URLs of a member that has moved, promote a learner, remove a member whose machine has lost
// its data, add a waiting machine as a learner, and finally remove unlisted members. No step leaves fewer running
// voters than a quorum.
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
  bool is_wanted = false;
  MemberId member = {};  // the cluster's member at these URLs; 0: none
  absl::StatusOr<MemberStatus> status = absl::UnknownError("it wasn't asked");
};
// Matches the list with the members by their peer URLs.
std::vector<Participant> list_participants(const membership::InitialCluster& wanted,
                                           const std::vector<membership::MemberRecord>& members);

struct PlanInput {
  MemberStatus self;                      // from before the others were queried
  std::vector<Participant> participants;  // with their responses
  bool removes_unwanted = false;          // the list comes from --members-file
  int max_learners = 1;
  std::vector<std::string> advertised = {};  // this member's peer URLs
  std::set<MemberId> caught_up = {};         // learners
  std::set<MemberId> abandoned = {};         // learners that have been unresponsive for a long time
  // The members that have acknowledged the entry of a recent `probe`; nothing if there was none.
  std::optional<std::set<MemberId>> probe_acks = {};
  std::set<MemberId> failed_successors = {};  // see SuccessorCandidate::has_failed
};

struct MembershipStep {
  // `probe` updates a member without changing it. The acknowledgements show which disks of an idle cluster still work.
  enum class Action : uint8_t { none, add_learner, promote, remove, transfer_leadership, update, probe };
  Action action = Action::none;
  membership::MemberRecord member = {};
  // For none: what is missing, or empty if the cluster matches the desired list.
  std::string reason = {};
};
MembershipStep plan_next_step(PlanInput input);

}  // namespace holdfast::cluster
