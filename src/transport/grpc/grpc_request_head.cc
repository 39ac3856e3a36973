#include "grpc/grpc_request_head.h"

#include <algorithm>
#include <array>
#include <bit>
#include <cstring>
#include <limits>
#include <utility>

#include "base/buffer.h"
#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"
#include "grpc/grpc_wire.h"

namespace holdfast::grpc {

using absl::StatusCode;

namespace {

// The bits of GrpcRequestHead::seen_.
constexpr unsigned kSeenRegular = 1, kSeenPath = 2, kSeenMethod = 4, kSeenAuthority = 8, kSeenScheme = 16,
                   kSeenProtocol = 32;

using ByteVector [[gnu::vector_size(16)]] = uint8_t;

// A token of RFC 9110 5.6.2, in lower case.
bool is_field_name(std::string_view name) {
  static constexpr std::array<bool, 256> kAllowed = [] {
    std::array<bool, 256> allowed{};
    for (const unsigned char c : std::string_view("abcdefghijklmnopqrstuvwxyz0123456789!#$%&'*+-.^_`|~"))
      allowed[c] = true;
    return allowed;
  }();
  return !name.empty() && std::ranges::all_of(name, [](unsigned char c) { return kAllowed[c]; });
}

// True if `text` has no control character other than a tab. Tests 16 bytes at a time.
bool is_field_text(std::string_view text) {
  if (text.size() < sizeof(ByteVector))
    return std::ranges::all_of(text, [](unsigned char c) { return c >= ' ' ? c != '\x7f' : c == '\t'; });
  const auto forbidden = [&](size_t at) {
    ByteVector bytes;
    std::memcpy(&bytes, text.data() + at, sizeof bytes);
    return ((bytes < ' ') & (bytes != '\t')) | (bytes == '\x7f');
  };
  const size_t last = text.size() - sizeof(ByteVector);
  auto found = forbidden(last);
  for (size_t at = 0; at < last; at += sizeof(ByteVector)) found |= forbidden(at);
  const auto halves = std::bit_cast<std::array<uint64_t, 2>>(found);
  return (halves[0] | halves[1]) == 0;
}

GrpcRequestHead::ValidationResult refuse_timeout(const absl::Status& why) {
  return {.status = make_status(StatusCode::kInternal, fmt::format("malformed grpc-timeout: {}", message(why))),
          .http_status = 400};
}

GrpcRequestHead::ValidationResult refuse_content_type(std::string_view content_type) {
  return {.status = make_status(StatusCode::kInvalidArgument,
                                fmt::format("invalid gRPC request content-type {}", go_quote(content_type))),
          .http_status = 415};
}

}  // namespace

void GrpcRequestHead::begin(size_t max_list_bytes) {
  path_.clear();
  method_.clear();
  content_type_.clear();
  encoding_.clear();
  timeout_.clear();
  fields_.clear();
  max_list_bytes_ = max_list_bytes;
  list_bytes_ = 0;
  hosts_ = 0;
  seen_ = 0;
  has_timeout_ = malformed_ = has_binary_ = false;
}

void GrpcRequestHead::trim() {
  constexpr size_t kTextKept = 4096, kFieldsKept = 64, kValueKept = 256;
  if (list_bytes_ > kValueKept * 4)
    for (std::string* value : {&path_, &method_, &content_type_, &encoding_, &timeout_})
      clear_buffer(*value, kValueKept);
  if (fields_.text.capacity() > kTextKept || fields_.fields.capacity() > kFieldsKept) {
    const HeaderFields freed = std::exchange(fields_, {});
  }
}

inline void GrpcRequestHead::check_unusual(std::string_view value, std::string_view usual) {
  if (value != usual && !is_field_text(value)) malformed_ = true;
}

void GrpcRequestHead::add(std::string_view name, std::string_view value) {
  // The size of a header list includes 32 bytes for each field (RFC 9113 10.5.1).
  list_bytes_ += name.size() + value.size() + 32;
  if (too_long()) return;
  if (name.starts_with(':')) return add_pseudo(name, value);
  seen_ |= kSeenRegular;
  if (name == "te") return check_unusual(value, "trailers");  // only for proxies
  if (name == "content-type") {
    content_type_ = value;
  } else if (name == "grpc-timeout") {
    timeout_ = value;
    has_timeout_ = true;
  } else if (name == "grpc-encoding") {
    encoding_ = value;
  } else if (name == "host") {
    ++hosts_;
  } else if (name != "user-agent" && name != "client-api-version" && name != "token") {  // usual, and known to be valid
    if (name == "connection" || !is_field_name(name)) malformed_ = true;
    if (name.ends_with("-bin")) has_binary_ = true;
  }
  fields_.add(name, value);
}

void GrpcRequestHead::add_pseudo(std::string_view name, std::string_view value) {
  unsigned bit = 0;
  if (name == ":path") {
    bit = kSeenPath;
    path_ = value;
  } else if (name == ":method") {
    bit = kSeenMethod;
    method_ = value;
    check_unusual(value, "POST");
  } else if (name == ":authority") {
    bit = kSeenAuthority;
    fields_.add(name, value);
  } else if (name == ":scheme") {
    bit = kSeenScheme;
    check_unusual(value, "http");
  } else if (name == ":protocol") {
    bit = kSeenProtocol;
    check_unusual(value, "");
  }
  if (bit == 0 || (seen_ & (bit | kSeenRegular)) != 0) malformed_ = true;
  seen_ |= bit;
}

// One pass over all stored fields costs much less than one for each.
bool GrpcRequestHead::malformed() const { return malformed_ || !is_field_text(path_) || !is_field_text(fields_.text); }

bool GrpcRequestHead::grpc() const { return is_grpc_content_type(content_type_); }

GrpcRequestHead::ValidationResult GrpcRequestHead::validate_fields(env::Instant arrived) {
  ValidationResult judgement;
  if (!grpc()) return refuse_content_type(content_type_);
  if (!timeout_.empty()) {
    auto timeout = parse_grpc_timeout(timeout_);
    if (!timeout.ok()) return refuse_timeout(timeout.status());
    constexpr env::Duration kForever = std::chrono::hours(24 * 365 * 100);
    judgement.deadline = arrived + std::min(*timeout, kForever);
  }
  if (has_binary_)
    if (absl::Status binary = decode_binary_fields(); !binary.ok())
      return {.status = std::move(binary), .http_status = 400};
  return judgement;
}

absl::Status GrpcRequestHead::check_host() const {
  const int authorities = (seen_ & kSeenAuthority) != 0 ? 1 : 0;
  if (hosts_ > 1)
    return make_status(
        StatusCode::kInternal,
        fmt::format("num values of :authority: {}, num values of host: {}, both must only have 1 value as per "
                    "HTTP/2 spec",
                    authorities, hosts_));
  if (authorities + hosts_ == 0) return make_status(StatusCode::kInternal, "no host or :authority header present");
  return absl::OkStatus();
}

// Checks in grpc-go's order: content type, malformed headers, host, method, deadline, path, encoding.
GrpcRequestHead::ValidationResult GrpcRequestHead::judge(const GrpcServer* server, Parser parser,
                                                         env::Instant arrived) {
  ValidationResult judgement;
  if (server == nullptr) return refuse_content_type(content_type_);
  judgement = validate_fields(arrived);
  if (!judgement.status.ok()) return judgement;
  if (parser == Parser::grpc_go) {
    if (has_timeout_ && timeout_.empty()) return refuse_timeout(parse_grpc_timeout(timeout_).status());
    if (absl::Status checked = check_host(); !checked.ok()) return {.status = std::move(checked), .http_status = 400};
  }
  const auto refuse = [&](int http_status, absl::Status status) {
    judgement.http_status = http_status;
    judgement.status = std::move(status);
    return judgement;
  };
  if (method_ != "POST")
    return refuse(405, make_status(StatusCode::kInternal,
                                   fmt::format("Received a HEADERS frame with :method {} which should be POST",
                                               go_quote(method_))));
  if (judgement.deadline && *judgement.deadline <= arrived)
    return refuse(200, make_status(StatusCode::kDeadlineExceeded, "context deadline exceeded"));
  judgement.method = server->find(path_);
  if (judgement.method == nullptr) return refuse(200, server->unknown_method(path_));
  if (!encoding_.empty() && encoding_ != "identity" && encoding_ != kGrpcGzip)
    return refuse(
        200, make_status(StatusCode::kUnimplemented,
                         fmt::format("grpc: Decompressor is not installed for grpc-encoding {}", go_quote(encoding_))));
  return judgement;
}

absl::Status GrpcRequestHead::decode_binary_fields() {
  HeaderFields decoded;
  for (size_t i = 0; i < fields_.fields.size(); ++i) {
    std::string_view name = fields_.name(i), value = fields_.value(i);
    if (!name.ends_with("-bin")) {
      decoded.add(name, value);
      continue;
    }
    auto bytes = decode_base64(value);
    if (!bytes)
      return make_status(StatusCode::kInternal,
                         fmt::format("malformed binary metadata {} in header {}: illegal base64 data", go_quote(value),
                                     go_quote(name)));
    decoded.add(name, *bytes);
  }
  fields_ = std::move(decoded);
  return absl::OkStatus();
}

std::optional<GrpcHttpRefusal> refuse_malformed_grpc(const http::HttpRequest& request) {
  if (request.version != 20 || !request.field("content-type").value_or("").contains("application/grpc"))
    return std::nullopt;
  if (request.method != "POST")
    return GrpcHttpRefusal{405, fmt::format("invalid gRPC request method {}", go_quote(request.method))};
  GrpcRequestHead head;
  head.begin(std::numeric_limits<size_t>::max());  // the fields have passed the limit already
  for (const auto& [name, value] : request.fields) head.add(name, value);
  const GrpcRequestHead::ValidationResult judgement = head.validate_fields({});
  if (judgement.status.ok()) return std::nullopt;
  return GrpcHttpRefusal{judgement.http_status, std::string(message(judgement.status))};
}

}  // namespace holdfast::grpc
