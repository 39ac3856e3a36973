// A Mark records that the program has reached a rare path, so that the simulator can tell which paths it never tests
// (docs/decisions/0083).
//
//   if (queue_is_full()) mark<"backend.queue_full">();
//
// Each mark in the linked code registers itself before main() begins, whether or not it is ever reached. After the
// first time, reaching it costs one load. Only holdfast-sim reads marks, so they never affect what a member does.
// Thread-safe.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <string_view>
#include <utility>

namespace holdfast {

class Mark {
 public:
  explicit Mark(std::string_view name) : name_(name), next_(std::exchange(first_, this)) {}

  // The list of all marks, in no particular order. It ends with null.
  static Mark* first() { return first_; }
  Mark* next() const { return next_; }

  std::string_view name() const { return name_; }
  void reach() {
    if (!reached_.load(std::memory_order_relaxed)) reached_.store(true, std::memory_order_relaxed);
  }
  // Returns true if the mark was reached since the last call.
  bool take() { return reached_.exchange(false, std::memory_order_relaxed); }

 private:
  static inline constinit Mark* first_ = nullptr;
  const std::string_view name_;
  Mark* const next_;
  std::atomic<bool> reached_ = false;
};

// A string literal as a template argument.
template <size_t size>
struct MarkName {
  constexpr MarkName(const char (&literal)[size]) { std::copy_n(literal, size, text); }
  char text[size];
};

template <MarkName name>
inline Mark mark_named{name.text};

// The name begins with that of the library. Each name must be used only once.
template <MarkName name>
void mark() {
  mark_named<name>.reach();
}

}  // namespace holdfast
