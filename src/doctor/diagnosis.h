// diagnose() analyzes a ClusterReport and returns findings, each with a problem, its impact and a remedy. Pure
// functions.
#pragma once

#include <string>
#include <vector>

#include "doctor/report.h"

namespace holdfast::doctor {

enum class Severity : uint8_t {
  critical,  // the cluster doesn't work, or will lose data
  warning,   // it works, but is degraded or will soon fail
  note       // worth knowing
};

struct Finding {
  Severity severity;
  std::string id;  // stable name for scripts: "no-majority"
  std::string problem;
  std::string meaning;
  std::string advice;
};

// Requests per second from which a client floods a member, if it also sends more than all other clients together.
inline constexpr uint64_t kDefaultFloodRate = 2000;

// Writes the commands in the advice so that they can be pasted into the shell in which the doctor ran.
struct AdviceCommand {
  std::string program = "holdfastctl";
  std::string flags = {};               // see CommandContext::connection_flags()
  std::string endpoints = {};           // that responded; empty: the default
  bool has_endpoints_variable = false;  // ETCDCTL_ENDPOINTS is set, and conflicts with the flag
  // Returns the command in backticks. It goes to `endpoint`, unless that is empty.
  std::string operator()(std::string_view arguments, const std::string& endpoint = {}) const;
};

// Returns the findings, worst first.
std::vector<Finding> diagnose(const ClusterReport& report, const AdviceCommand& command,
                              uint64_t flood_rate = kDefaultFloodRate);

// The liveness and connectivity checks of diagnose(). They rely on what the members report, and fall back to this
// machine's own observations.
std::vector<Finding> diagnose_members(const ClusterReport& report, const AdviceCommand& command);
// Returns the steps to rebuild a member with lost or inconsistent data from the other members.
std::string advice_to_replace(const ClusterReport& report, const MemberReport& member, const AdviceCommand& command);
// Returns an error's text without gRPC's frame.
std::string cause_of(const absl::Status& status);
// Returns true for authentication and authorization errors.
bool is_refusal(const absl::Status& status);

// Returns an empty string if a quorum is known to remain without `old`, and otherwise why not. `successor` is the
// learner that is promoted first, or 0. `old` may have been removed already.
std::string removal_rejection_reason(const ClusterReport& report, MemberId old, MemberId successor = {});

}  // namespace holdfast::doctor
