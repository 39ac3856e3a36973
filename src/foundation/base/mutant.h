// mutant() enables deliberate bugs for mutation testing, which verifies that the simulator detects them
// (tools/mutants).
//
//   if (mutant("wal.ack_before_sync")) return absl::OkStatus();
//
// In normal builds mutant() is always false. In builds with HOLDFAST_MUTANTS, which are never shipped, the environment
// variable HOLDFAST_MUTANT names the bug that is active.
#pragma once

#include <string_view>

#ifdef HOLDFAST_MUTANTS
#include <cstdlib>
#endif

namespace holdfast {

#ifdef HOLDFAST_MUTANTS
inline bool mutant(std::string_view name) {
  static const char* const chosen = std::getenv("HOLDFAST_MUTANT");
  return chosen != nullptr && name == chosen;
}
#else
constexpr bool mutant(std::string_view) { return false; }
#endif

}  // namespace holdfast
