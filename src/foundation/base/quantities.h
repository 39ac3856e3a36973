// Parses the sizes, durations and times that people write in flags and files. Each parser accepts what Holdfast prints,
// and ignores surrounding white space. Errors are InvalidArgument, and name the cause. Pure functions.
#pragma once

#include <chrono>
#include <cstdint>
#include <string_view>

#include "absl/status/statusor.h"

namespace holdfast {

// Returns the bytes in "8GiB", "8Gi", "1.5 GB" or "100 bytes". The unit is required, and may be in any case. Units with
// an "i" are powers of 1024, and the others powers of 1000, as in Kubernetes.
absl::StatusOr<int64_t> parse_size(std::string_view text);

// Accepts all that Go's time.ParseDuration does, with the same meaning, and also "7d", "2w", "90 min" and "1 day 12h".
// Only "0" needs no unit. A day has 24 hours. The errors begin with Go's texts.
absl::StatusOr<std::chrono::nanoseconds> parse_duration(std::string_view text);

// Returns Unix nanoseconds. Accepts RFC 3339, also with spaces, without seconds or with "UTC", and the output of `date`.
// The time zone is required.
absl::StatusOr<int64_t> parse_time(std::string_view text);

// Like parse_time(), but also accepts a positive duration before `now`, such as "15m" or "2 hours ago".
absl::StatusOr<int64_t> parse_time_or_age(std::string_view text, int64_t now);

}  // namespace holdfast
