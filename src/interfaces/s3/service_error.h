// ServiceError is an error response of an object store or a credential service, in any provider's dialect. This is the
// one place that knows what the error codes mean. It is pure.
#pragma once

#include <string>

#include "s3/aws_http.h"

namespace holdfast::s3 {

bool is_transient_code(std::string_view code);

struct ServiceError {
  explicit ServiceError(const http::HttpResponse& response);

  bool is_transient() const;      // the same request may succeed later
  bool rejects_the_key() const;   // as opposed to denying this request
  absl::StatusCode kind() const;  // as backup::ObjectStore reports it
  std::string text() const;       // HTTP 403 "AccessDenied: ..."

  int status;
  XmlTexts texts;
  std::string code, message;  // empty if the response has none
};

}  // namespace holdfast::s3
