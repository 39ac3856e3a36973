// These functions decide, during a survey of a cluster, whom to ask and which responses to believe. The caller makes
// the calls, and they fill its ClusterReport.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "doctor/member_queries.h"
#include "env/dialog.h"

namespace holdfast::doctor {

// A call without a connection ends with DEADLINE_EXCEEDED, which hides the reason. Returns an error with that reason.
absl::Status with_cause(const absl::Status& status);
// Returns how far a server's clock is ahead at least, by the Date field of its response. Times are Unix seconds.
std::optional<double> clock_ahead_by_date(const std::string& date, double requested_at, double responded_at);
// Adds a /metrics page to the report. Returns false if a load balancer has led its connection to another member.
bool add_metrics(std::string page, MemberReport& report);
// True if the report should say what fills the database.
bool may_be_full(const pb::StatusResponse& status);
// A member of another cluster refuses the token, or waits for the entry that made it.
bool may_need_own_login(const MemberReport& report);

// `given` are the reports on the endpoints that the operator has given.

// Puts those first whose list of members is most likely to be current.
void sort_by_knowledge(std::vector<MemberReport>& given);
// Prefers a given endpoint, because this machine may be unable to reach the advertised URLs. Another member may respond
// at those, for example if all advertise localhost.
using ProbeUrl = absl::FunctionRef<MemberReport(const std::string&)>;
MemberReport reach_member(const pb::Member& member, uint64_t cluster, const std::vector<MemberReport>& given,
                          ProbeUrl probe);
bool is_non_member(const MemberReport& given, const std::vector<MemberReport>& members, uint64_t cluster);

// `responses` has one for each member, which is empty if that member has failed.
void add_views(const std::vector<holdfastpb::PeersResponse>& responses, ClusterId cluster, ClusterReport& report);

struct ProgressProbe {
  MemberQueries& queries;
  const env::Clock& clock;
  env::Dialog& dialog;
  env::Duration timeout;  // for a learner to apply an entry
};
// Sets the member's `stall` and `alarms`. `committed` is the highest Raft index that any member has reported.
void probe_progress(const ProgressProbe& probe, uint64_t committed, MemberReport& member);

// Returns the voters to which the commands in the advice should go.
std::vector<std::string> endpoints_for_advice(const ClusterReport& report);

}  // namespace holdfast::doctor
