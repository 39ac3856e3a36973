// Assertions. CHECK aborts the process if its condition is false, even in release builds, because a member must not
// continue with broken state. INVARIANT is for conditions that are too expensive to evaluate in production.
//
// Assert only what the code itself guarantees. Input from a client, a peer or a file must get an error instead.
#pragma once

#include <string>
#include <string_view>

#include "fmt/core.h"

namespace holdfast {

// Writes one line to stderr and aborts.
[[noreturn]] void check_failed(const char* file, int line, const char* condition, std::string_view message);

// Whether INVARIANT evaluates its condition. True in unoptimized and sanitized builds, which include the fuzzers. The
// simulator sets it at startup, because it shares the optimized libraries with the server.
extern bool checks_invariants;

}  // namespace holdfast

// CHECK(condition) or CHECK(condition, "format {}", args...)
#define CHECK(condition, ...)                                                                                          \
  do {                                                                                                                 \
    if (__builtin_expect(!(condition), 0))                                                                             \
      ::holdfast::check_failed(__FILE__, __LINE__, #condition, ::std::string{__VA_OPT__(::fmt::format(__VA_ARGS__))}); \
  } while (false)

#define INVARIANT(condition, ...) CHECK(!::holdfast::checks_invariants || (condition)__VA_OPT__(, ) __VA_ARGS__)
