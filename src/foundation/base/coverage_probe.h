// A CoverageProbe records that execution has reached a rare path, so that the simulator can tell which paths it never
// tests (docs/decisions/0083).
//
//   if (queue_is_full()) coverage_probe<"backend.queue_full">();
//
// Each probe in the linked code registers itself before main() begins, whether or not it is ever reached. After the
// first time, reaching it costs one load. Only holdfast-sim reads probes, so they never affect what a member does.
// Thread-safe.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <string_view>
#include <utility>

namespace holdfast {

class CoverageProbe {
 public:
  explicit CoverageProbe(std::string_view name) : name_(name), next_(std::exchange(first_, this)) {}

  // The list of all probes, in no particular order. It ends with null.
  static CoverageProbe* first() { return first_; }
  CoverageProbe* next() const { return next_; }

  std::string_view name() const { return name_; }
  void reach() {
    if (!reached_.load(std::memory_order_relaxed)) reached_.store(true, std::memory_order_relaxed);
  }
  // Returns true if the probe was reached since the last call.
  bool take() { return reached_.exchange(false, std::memory_order_relaxed); }

 private:
  static inline constinit CoverageProbe* first_ = nullptr;
  const std::string_view name_;
  CoverageProbe* const next_;
  std::atomic<bool> reached_ = false;
};

// A string literal as a template argument.
template <size_t size>
struct ProbeName {
  constexpr ProbeName(const char (&literal)[size]) { std::copy_n(literal, size, text); }
  char text[size];
};

template <ProbeName name>
inline CoverageProbe probe_named{name.text};

// Marks the probe `name` as reached. Names have the form "library.event", and each may appear at only one call site.
template <ProbeName name>
void coverage_probe() {
  probe_named<name>.reach();
}

}  // namespace holdfast
