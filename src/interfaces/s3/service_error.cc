#include "s3/service_error.h"

#include <algorithm>
#include <array>

#include "backup/object_store.h"
#include "base/text.h"
#include "fmt/format.h"
#include "json/reader.h"

namespace holdfast::s3 {

namespace {

// The codes that the providers' SDKs or references retry, whatever the HTTP status.
constexpr auto kTransientCodes = std::to_array<std::string_view>(
    {// S3
     "BadDigest", "ConditionalRequestConflict", "IncompleteBody", "InternalError", "OperationAborted", "RequestTimeout",
     "RequestTimeTooSkewed", "ServiceUnavailable", "SlowDown", "XAmzContentSHA256Mismatch",
     // A new key or token is on its way.
     "ExpiredToken", "ExpiredTokenException", "TokenRefreshRequired",
     // STS
     "IDPCommunicationError", "InvalidIdentityToken",
     // All of AWS; so are all with "Throttl"
     "BandwidthLimitExceeded", "InternalFailure", "LimitExceededException", "PriorRequestNotComplete",
     "RequestLimitExceeded", "RequestTimeoutException", "TooManyRequestsException",
     // Cloudflare R2
     "ClientDisconnect", "TooManyRequests",
     // Azure Storage and Microsoft Entra
     "Md5Mismatch", "OperationTimedOut", "ServerBusy", "temporarily_unavailable"});

constexpr auto kRejectedKeyCodes = std::to_array<std::string_view>(
    {"ExpiredToken", "InvalidAccessKeyId", "InvalidToken", "SignatureDoesNotMatch", "TokenRefreshRequired"});
constexpr auto kMissingCodes = std::to_array<std::string_view>({"BlobNotFound", "NoSuchKey", "NoSuchVersion"});
constexpr auto kArchivedCodes =
    std::to_array<std::string_view>({"BlobArchived", "BlobBeingRehydrated", "InvalidObjectState"});

}  // namespace

bool is_transient_code(std::string_view code) {
  return code.contains("Throttl") || std::ranges::contains(kTransientCodes, code);
}

ServiceError::ServiceError(const http::HttpResponse& response)
    : status(response.status), texts(parse_xml(response.body).value_or(XmlTexts())) {
  const std::string at = texts.contains("/ErrorResponse") ? "/ErrorResponse/Error/" : "/Error/";
  code = texts.first(at + "Code");
  message = texts.first(at + "Message");
  json::JsonReader(response.body).object([&](std::string_view name, json::JsonReader& value) {
    if (name == "error" || name == "code" || name == "Code") return value.string(code);
    const bool is_message = name == "error_description" || name == "message" || name == "Message";
    return is_message ? value.string(message) : value.skip();
  });
  if (const auto field = response.field("x-ms-error-code")) code = *field;
  message.erase(std::min(message.find_first_of("\r\n"), message.size()));  // trace IDs follow
}

// S3 may send an error after it has begun a response with 200.
bool ServiceError::is_transient() const {
  return status / 100 == 2 || (status >= 500 && status != 501) || status == 408 || status == 429 ||
         is_transient_code(code);
}

bool ServiceError::rejects_the_key() const { return status == 401 || std::ranges::contains(kRejectedKeyCodes, code); }

absl::StatusCode ServiceError::kind() const {
  if (status == 404 && std::ranges::contains(kMissingCodes, code)) return absl::StatusCode::kNotFound;
  if (std::ranges::contains(kArchivedCodes, code)) return backup::kArchived;
  if (status == 501 || code == "NotImplemented" || code == "NotSupported") return absl::StatusCode::kUnimplemented;
  return is_transient() ? absl::StatusCode::kUnavailable : absl::StatusCode::kFailedPrecondition;
}

std::string ServiceError::text() const {
  return fmt::format("HTTP {} {}", status, go_quote(abbreviate(trim(code + ": " + message, ": "), 300)));
}

}  // namespace holdfast::s3
