// CHECK ends the process if a condition is false, in release builds too: a member must not continue with broken state.
// It prints the file, the line and a message. INVARIANT does the same for conditions that are expensive to check. It is
// only compiled in with fault points, that is, for tests and simulation.
#pragma once

#include <string>
#include <string_view>

#include "fmt/core.h"

namespace holdfast {

// Writes one line to stderr and aborts.
[[noreturn]] void check_failed(const char* file, int line, const char* condition, std::string_view message);

}  // namespace holdfast

// CHECK(condition) or CHECK(condition, "format {}", args...)
#define CHECK(condition, ...)                                                                                          \
  do {                                                                                                                 \
    if (__builtin_expect(!(condition), 0))                                                                             \
      ::holdfast::check_failed(__FILE__, __LINE__, #condition, ::std::string{__VA_OPT__(::fmt::format(__VA_ARGS__))}); \
  } while (false)

#ifdef HOLDFAST_FAULT_POINTS
#define INVARIANT(condition, ...) CHECK(condition __VA_OPT__(, ) __VA_ARGS__)
#else
#define INVARIANT(condition, ...) \
  do {                            \
  } while (false)
#endif
