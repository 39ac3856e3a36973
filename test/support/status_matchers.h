// Fails(code, text) matches an absl::Status or absl::StatusOr with that code, whose message or advice contains the text.
#pragma once

#include "absl/status/statusor.h"
#include "base/advice.h"
#include "base/errors.h"
#include "gmock/gmock.h"

namespace holdfast {

inline absl::Status status_in(const absl::Status& status) { return status; }
template <class T>
absl::Status status_in(const absl::StatusOr<T>& result) {
  return result.status();
}

MATCHER_P2(Fails, code, text, "") {
  const absl::Status status = status_in(arg);
  *result_listener << status;
  return status.code() == code && (message(status).contains(text) || advice_in(status).contains(text));
}

}  // namespace holdfast
