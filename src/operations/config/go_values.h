// Parses values in the formats of Go's flag, strconv and time packages, with their error texts, because etcd's users
// know these. Pure functions. Overloaded combines lambdas into a visitor for std::visit.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "env/clock.h"

namespace holdfast::config {

// Combines several lambdas into one visitor for std::visit.
template <class... Fs>
struct Overloaded : Fs... {
  using Fs::operator()...;
};

// Errors: InvalidArgument "parse error" or OutOfRange "value out of range", as in Go's flag package.
absl::StatusOr<bool> parse_go_bool(std::string_view text);
// `bits`: width of the type. Accepts decimal numbers, the prefixes 0x, 0o and 0b, a leading 0 for octal, and '_'
// between digits (Go's base 0).
absl::StatusOr<uint64_t> parse_go_uint(std::string_view text, int bits);
absl::StatusOr<int64_t> parse_go_int(std::string_view text);

// Parses the value of a numeric flag that isn't a plain number: a size if `unit` is "bytes" or "MB" (2^20 bytes), and a
// duration if it is "ms", "s" or "seconds". Returns it in that unit, or nothing if the unit is none of these.
std::optional<absl::StatusOr<int64_t>> parse_in_unit(std::string_view text, std::string_view unit);

}  // namespace holdfast::config
