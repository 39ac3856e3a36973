// These functions attach advice for the operator to an absl::Status, and read it. The tools print it below the error.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/strings/cord.h"

namespace holdfast {

inline constexpr char kAdvicePayload[] = "holdfast/advice";

inline absl::Status with_advice(absl::Status error, std::string_view advice) {
  error.SetPayload(kAdvicePayload, absl::Cord(absl::string_view(advice.data(), advice.size())));
  return error;
}

// Returns "" if there is none.
inline std::string advice_in(const absl::Status& error) {
  return std::string(error.GetPayload(kAdvicePayload).value_or(absl::Cord()));
}

}  // namespace holdfast
