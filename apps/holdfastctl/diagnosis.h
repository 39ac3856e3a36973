// Finds out what is wrong with a cluster, and says in plain sentences what it means and what helps. Pure functions.
#pragma once

#include <string>
#include <vector>

#include "apps/holdfastctl/cluster_report.h"

namespace holdfast::ctl {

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

// Returns the findings, worst first. `program` is the name to use in commands.
std::vector<Finding> diagnose(const ClusterReport& report, const std::string& program,
                              uint64_t flood_rate = kDefaultFloodRate);

}  // namespace holdfast::ctl
