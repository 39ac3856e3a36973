// diagnose() finds out what is wrong with a cluster, and says what it means and what helps. Pure functions.
#pragma once

#include <string>
#include <vector>

#include "doctor/report.h"

namespace holdfast::doctor {

enum class Severity : uint8_t {
  critical,  // the cluster doesn't work, or will lose data
  warning,   // it works, but will soon not, or works badly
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
  std::string endpoints = {};           // that answered; empty: the default
  bool has_endpoints_variable = false;  // ETCDCTL_ENDPOINTS is set, and conflicts with the flag
  // Returns the command in backticks. It goes to `endpoint`, unless that is empty.
  std::string operator()(std::string_view arguments, const std::string& endpoint = {}) const;
};

// Returns the findings, worst first.
std::vector<Finding> diagnose(const ClusterReport& report, const AdviceCommand& command,
                              uint64_t flood_rate = kDefaultFloodRate);

// The part of diagnose() that says which members run and reach each other. It goes by what the members see, and by what
// this machine sees only if they don't tell.
std::vector<Finding> diagnose_members(const ClusterReport& report, const AdviceCommand& command);
// Returns the steps that give a member whose data is lost or wrong the data of the others.
std::string advice_to_replace(const ClusterReport& report, const MemberReport& member, const AdviceCommand& command);
// Returns an error's text without gRPC's frame.
std::string cause_of(const absl::Status& status);
// Returns true for the errors of a missing or wrong login, or of missing rights.
bool is_refusal(const absl::Status& status);

// Returns an empty text if a quorum is known to remain without `old`, and otherwise why not. `successor` is the learner
// that is promoted first, or 0. `old` may have been removed already.
std::string removal_rejection_reason(const ClusterReport& report, MemberId old, MemberId successor = {});

}  // namespace holdfast::doctor
