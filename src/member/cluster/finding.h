// A Finding is a problem that a member or `holdfastctl doctor` has diagnosed (docs/decisions/0119).
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <string>
#include <string_view>

namespace holdfast::cluster {

enum class Severity : uint8_t {
  critical,  // the cluster doesn't work, or will lose data
  warning,   // it works, but is degraded or will soon fail
  unknown,   // a check couldn't run
  note       // worth knowing
};
inline constexpr std::array<std::string_view, 4> kSeverityNames = {"critical", "warning", "unknown", "note"};
inline std::string_view name_of(Severity severity) { return kSeverityNames[static_cast<size_t>(severity)]; }
inline Severity parse_severity(std::string_view name) {
  const auto found = std::ranges::find(kSeverityNames, name);
  return found == kSeverityNames.end() ? Severity::unknown : static_cast<Severity>(found - kSeverityNames.begin());
}

struct Finding {
  Severity severity;
  std::string id;           // stable name for scripts: "no-majority"
  std::string problem;      // the evidence, which may name keys and files
  std::string meaning;      // the impact
  std::string advice;       // the remedy
  std::string member = {};  // the name of the member that has the problem; empty for checks of the whole cluster
};

// Returns a finding without its evidence, as peers and users other than root see it.
inline Finding redacted_finding(Severity severity, const std::string& id, const std::string& member) {
  return {severity,
          id,
          (member.empty() ? "The cluster" : member) + " has the finding " + id + ".",
          "The details aren't available in this view.",
          "Run `holdfastctl doctor` as root, or read the server log.",
          member};
}

}  // namespace holdfast::cluster
