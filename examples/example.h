// Helps the examples to end with a message after an error. A real program would handle it.
#pragma once

#include <absl/status/statusor.h>

#include <cstdlib>
#include <iostream>

inline void check(const absl::Status& status) {
  if (status.ok()) return;
  std::cerr << status << "\n";
  std::exit(1);
}

template <class T>
T check(absl::StatusOr<T> result) {
  check(result.status());
  return *std::move(result);
}

inline void check_usage(int count, int wanted, const char* usage) {
  if (count != wanted + 1) check(absl::InvalidArgumentError(usage));
}
