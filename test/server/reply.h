// These helpers turn the encoded answers of etcd's services into response messages.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "api/call.h"

namespace holdfast::server {

template <class Response>
absl::StatusOr<Response> parse_answer(const absl::StatusOr<std::string>& bytes) {
  if (!bytes.ok()) return bytes.status();
  Response response;
  if (!response.ParseFromString(*bytes)) return absl::InternalError("malformed");
  return response;
}

template <class Response>
absl::StatusOr<Response> parse_answer(const absl::StatusOr<api::Answer>& answer) {
  if (!answer.ok()) return answer.status();
  return parse_answer<Response>(answer->pieces != nullptr ? read_whole(*answer->pieces)
                                                          : absl::StatusOr<std::string>(answer->bytes));
}

// Keeps the answer to one request.
template <class Response>
class Reply {
 public:
  // Returns an api::Done or api::AnswerDone.
  auto done() {
    return [kept = kept_](const auto& answer) { *kept = parse_answer<Response>(answer); };
  }
  bool arrived() const { return kept_->has_value(); }
  absl::StatusOr<Response> get() const { return kept_->value_or(absl::InternalError("no answer")); }

 private:
  std::shared_ptr<std::optional<absl::StatusOr<Response>>> kept_ =
      std::make_shared<std::optional<absl::StatusOr<Response>>>();
};

}  // namespace holdfast::server
