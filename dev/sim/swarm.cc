#include "sim/swarm.h"

#include <atomic>
#include <string_view>

#include "fmt/format.h"

namespace holdfast::sim {

namespace {

constexpr std::string_view kFeatureNames[] = {"auto",  "manual", "backup", "quota", "prefixes", "learners", "priority",
                                              "stall", "space",  "hashes", "auth",  "library",  "prod"};
constexpr std::string_view kFaultNames[] = {
    "crash",       "power loss",   "shutdown",    "pause",        "partition",  "packet loss",
    "clock drift", "clock jump",   "I/O error",   "full disk",    "slow disk",  "corrupt database",
    "corrupt WAL", "corrupt file", "corrupt all", "bad sector",   "lost fsync", "wiped disk",
    "rollback",    "late mount",   "unmount",     "wrong volume", "clone",      "takeover"};
static_assert(std::size(kFeatureNames) == static_cast<size_t>(Feature::count));
static_assert(std::size(kFaultNames) == static_cast<size_t>(FaultKind::count));

bool is_possible(FaultKind fault, Feature feature) {
  return feature != Feature::manual_membership || fault < FaultKind::late_mount || fault > FaultKind::wrong_volume;
}

}  // namespace

void PairCounts::add_run(EnumSet<Feature> features, EnumSet<FaultKind> faults) {
  for (size_t fault = 0; fault < runs_.size(); ++fault)
    for (size_t feature = 0; feature < runs_[fault].size(); ++feature)
      if (faults.has(fault) && features.has(feature)) ++std::atomic_ref(runs_[fault][feature]);
}

std::string PairCounts::describe() const {
  std::string table = fmt::format("{:16}{:>9}\n", "runs with both", fmt::join(kFeatureNames, ""));
  for (size_t fault = 0; fault < runs_.size(); ++fault)
    table += fmt::format("{:16}{:9}\n", kFaultNames[fault], fmt::join(runs_[fault], ""));
  return table + missing_pairs();
}

std::string PairCounts::missing_pairs() const {
  std::string missing;
  for (size_t fault = 0; fault < runs_.size(); ++fault)
    for (size_t feature = 0; feature < runs_[fault].size(); ++feature)
      if (runs_[fault][feature] == 0 && is_possible(static_cast<FaultKind>(fault), static_cast<Feature>(feature)))
        missing += fmt::format("NEVER TOGETHER: {} and {}\n", kFeatureNames[feature], kFaultNames[fault]);
  return missing;
}

}  // namespace holdfast::sim
