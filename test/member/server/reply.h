// These helpers turn the encoded responses of etcd's services into response messages.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "api/call.h"

namespace holdfast::server {

template <class Response>
absl::StatusOr<Response> parse_reply(const absl::StatusOr<std::string>& bytes) {
  if (!bytes.ok()) return bytes.status();
  Response response;
  if (!response.ParseFromString(*bytes)) return absl::InternalError("malformed");
  return response;
}

template <class Response>
absl::StatusOr<Response> parse_reply(const absl::StatusOr<api::EncodedResponse>& reply) {
  if (!reply.ok()) return reply.status();
  return parse_reply<Response>(reply->pieces != nullptr ? read_whole(*reply->pieces)
                                                        : absl::StatusOr<std::string>(reply->bytes));
}

// Keeps the response to one request.
template <class Response>
class Reply {
 public:
  // Returns an api::Done or api::ResponseDone.
  auto done() {
    return [kept = kept_](const auto& reply) { *kept = parse_reply<Response>(reply); };
  }
  bool arrived() const { return kept_->has_value(); }
  absl::StatusOr<Response> get() const { return kept_->value_or(absl::InternalError("no answer")); }

 private:
  std::shared_ptr<std::optional<absl::StatusOr<Response>>> kept_ =
      std::make_shared<std::optional<absl::StatusOr<Response>>>();
};

}  // namespace holdfast::server
