// These functions implement `holdfastctl member replace`, which adds a learner, promotes it and removes the old member.
// If it is interrupted, running it again continues the replacement. They block, and pass the errors of calls on
// unchanged.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "doctor/report.h"
#include "env/dialog.h"

namespace holdfast::doctor {

enum class Consistency : uint8_t { serializable, linearizable };

// An empty `url` stands for any of the endpoints that the operator has given.
class MembershipCalls {
 public:
  virtual ~MembershipCalls() = default;
  virtual absl::StatusOr<pb::MemberListResponse> list(Consistency consistency, const std::string& url) = 0;
  virtual absl::StatusOr<pb::StatusResponse> status(const std::string& url) = 0;
  virtual std::optional<cluster::MemberStatus> view() = 0;  // of any endpoint; nothing for etcd
  virtual ClusterReport survey() = 0;                       // which members run, make progress and reach each other

  virtual absl::StatusOr<pb::MemberAddResponse> add(const pb::MemberAddRequest& request) = 0;
  virtual absl::Status promote(uint64_t id) = 0;
  virtual absl::Status remove(uint64_t id, const std::string& url) = 0;
  virtual absl::Status move_leader(const std::string& url, uint64_t successor) = 0;
};

struct ReplacementRequest {
  std::string old_text;  // the old member's name or ID
  uint64_t old_id = 0;   // that text as an ID; 0 if it isn't one
  std::string name;      // of the new member
  std::vector<std::string> peer_urls;
  std::string program = "holdfastctl";  // for the commands in advice
};

struct Replacement : ReplacementRequest {
  pb::MemberListResponse members = {};
  std::optional<pb::Member> old = {};    // none: an earlier run has removed it
  std::optional<pb::Member> added = {};  // by an earlier run
  bool keeps_address = false;
  bool old_runs = false;
};
// Changes nothing. Returns InvalidArgument if the request looks like a mistake.
absl::StatusOr<Replacement> plan_replacement(MembershipCalls& calls, const ReplacementRequest& request);
std::string plan_text(const Replacement& plan);

struct NewVoter {
  uint64_t id = 0;
  std::string url;  // for clients; empty if it is unknown
};
// Waits without a limit for the operator to start the new member.
absl::StatusOr<NewVoter> replace_member(MembershipCalls& calls, env::Dialog& dialog, const Replacement& plan);
// Checks that the members are now as planned.
absl::Status check_replacement(MembershipCalls& calls, const Replacement& plan, const NewVoter& added);

using Members = google::protobuf::RepeatedPtrField<pb::Member>;
// Formats the confirmation of a membership change, such as "Member <id> removed from cluster <cluster ID>". `did` is
// the verb phrase, here "removed from".
std::string change_text(uint64_t id, std::string_view did, const pb::ResponseHeader& header);
// Returns the environment variables with which the new member `id` must start.
std::string variables_for(const Members& members, uint64_t id, const std::string& name, const std::string& peer_urls);

}  // namespace holdfast::doctor
