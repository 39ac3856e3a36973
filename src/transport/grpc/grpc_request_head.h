// Collects the headers of one HTTP/2 request and decides whether it is a valid gRPC call. No I/O. Memory is limited by
// the header list's limit and reused for later requests. refuse_malformed_grpc() returns the plain-text HTTP error with
// which etcd rejects a malformed gRPC request under TLS.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "env/clock.h"
#include "grpc/grpc_call.h"
#include "grpc/grpc_server.h"
#include "http/http.h"

namespace holdfast::grpc {

class GrpcRequestHead {
 public:
  // Starts a new request. Fields beyond `max_list_bytes` are dropped, and too_long() returns true.
  void begin(size_t max_list_bytes);
  void add(std::string_view name, std::string_view value);

  // Size of the fields, plus 32 bytes for each, as HTTP/2 counts it.
  size_t list_bytes() const { return list_bytes_; }
  // Frees the memory of large fields.
  void trim();
  bool too_long() const { return list_bytes_ > max_list_bytes_; }
  // True if a field has a forbidden character, name or position (RFC 9113 8.2, 8.3; GEN-19). Must be called
  // before the "-bin" fields are decoded.
  bool malformed() const;
  // True if the content type is gRPC's. The request may still be invalid.
  bool grpc() const;
  const std::string& path() const { return path_; }
  const std::string& method() const { return method_; }
  const std::string& content_type() const { return content_type_; }
  const std::string& encoding() const { return encoding_; }
  HeaderFields& fields() { return fields_; }

  // The result of the checks: the method to call, or an error with its HTTP status. If there are several errors, it is
  // the one that grpc-go reports.
  struct ValidationResult {
    absl::Status status;
    int http_status = 200;
    const GrpcServer::Method* method = nullptr;
    std::optional<env::Instant> deadline;
  };
  // What reads the request in etcd: net/http under TLS, otherwise grpc-go. Only the latter requires exactly one host
  // (GEN-17), and refuses an empty grpc-timeout.
  enum class Parser : uint8_t { net_http, grpc_go };
  // Runs all checks and looks up the method. grpc-timeout counts from `arrived`. If `server` is null, the port serves
  // no gRPC, and the result is HTTP status 415.
  ValidationResult judge(const GrpcServer* server, Parser parser, env::Instant arrived);

  // The first part of judge(): checks only content-type, grpc-timeout and the "-bin" fields, whose base64 values it
  // decodes in place.
  ValidationResult validate_fields(env::Instant arrived);

 private:
  void add_pseudo(std::string_view name, std::string_view value);
  void check_unusual(std::string_view value, std::string_view usual);
  absl::Status decode_binary_fields();
  absl::Status check_host() const;

  std::string path_;
  std::string method_;
  std::string content_type_;
  std::string encoding_;
  std::string timeout_;
  HeaderFields fields_;
  size_t max_list_bytes_ = 0;
  size_t list_bytes_ = 0;
  int hosts_ = 0;      // fields "host"
  unsigned seen_ = 0;  // one bit for each pseudo-header field, and one for all other fields
  bool has_timeout_ = false;
  bool malformed_ = false;
  bool has_binary_ = false;
};

// The error for a malformed gRPC request under TLS. There, etcd receives gRPC calls through net/http, which passes
// HTTP/2 requests with "application/grpc" in the content type to grpc-go. grpc-go rejects malformed ones in plain text
// (NewServerHandlerTransport).
struct GrpcHttpRefusal {
  int status = 0;
  std::string text;
};
// Returns nothing if the request isn't meant as gRPC, or is well-formed.
std::optional<GrpcHttpRefusal> refuse_malformed_grpc(const http::HttpRequest& request);

}  // namespace holdfast::grpc
