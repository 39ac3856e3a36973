// diagnose() analyzes a ClusterReport and returns findings, each with a problem, its impact and a remedy. Pure
// functions.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "doctor/report.h"

namespace holdfast::doctor {

using cluster::Finding;
using cluster::Severity;

// A client is reported as flooding a member if it sends at least this many requests per second, and more than all other
// clients together.
inline constexpr uint64_t kDefaultFloodRate = 2000;

// Writes the commands in the advice so that they can be pasted into the shell in which the doctor ran.
struct AdviceCommand {
  std::string program = "holdfastctl";
  // Connection flags to append, such as --cacert: quoted for a shell, each with a leading space.
  std::string flags = {};
  // The value for --endpoints: the endpoints that responded. If empty, the flag is omitted.
  std::string endpoints = {};
  bool has_endpoints_variable = false;  // ETCDCTL_ENDPOINTS is set, and conflicts with the flag
  // Returns the command line with `arguments`, in backticks. A non-empty `endpoint` is used instead of `endpoints`.
  std::string operator()(std::string_view arguments, const std::string& endpoint = {}) const;
};

// Returns the findings, worst first.
std::vector<Finding> diagnose(const ClusterReport& report, const AdviceCommand& command,
                              uint64_t flood_rate = kDefaultFloodRate);

// The checks of diagnose() that need only the state of one member, which must be in `report`.
std::vector<Finding> diagnose_locally(const ClusterReport& report, const MemberReport& member);

// The liveness and connectivity checks of diagnose(). They rely on what the members report, and fall back to this
// machine's own observations.
std::vector<Finding> diagnose_members(const ClusterReport& report, const AdviceCommand& command);
// Returns the steps to rebuild a member with lost or inconsistent data from the other members.
std::string advice_to_replace(const ClusterReport& report, const MemberReport& member, const AdviceCommand& command);
// Returns the samples of a /metrics page, by name with labels.
std::map<std::string, double> parse_metrics(std::string_view page);
// A server's clock has read a time in [earliest, latest] between a request and its response. Returns the smallest clock
// offset that is consistent with that.
double least_difference(double earliest, double latest, double requested_at, double responded_at);
// Returns the error's message without its status code, or "no answer in time" for DeadlineExceeded.
std::string cause_of(const absl::Status& status);
// Returns true for authentication and authorization errors.
bool is_refusal(const absl::Status& status);

// Checks whether the member `old` can be removed safely. Returns an empty string if the remaining voters are known to
// have a quorum, and otherwise the reason to refuse. `successor` is the learner that replaces `old` and is promoted
// before the removal, or 0 if there is none. `old` may have been removed already.
std::string removal_rejection_reason(const ClusterReport& report, MemberId old, MemberId successor = {});

// Returns what to do about a connection error, if TLS caused it.
std::optional<std::string_view> advice_for_tls(const std::string& cause);

}  // namespace holdfast::doctor
