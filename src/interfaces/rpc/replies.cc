#include "rpc/replies.h"

#include "api/failover.h"
#include "api/go_protobuf.h"
#include "api/request_text.h"
#include "api/request_views.h"
#include "base/errors.h"
#include "base/text.h"
#include "base/wire.h"
#include "fmt/format.h"
#include "limits/write_room.h"
#include "rpc.pb.h"

namespace holdfast::rpc {

namespace {

namespace pb = etcdserverpb;

constexpr std::string_view kInvalidUtf8 = "string field contains invalid UTF-8";
// A nested transaction takes two levels of messages, and --max-txn-ops limits the nesting. Go's parser allows 10,000
// levels.
constexpr int kRecursionLimit = 1000;

bool is_in_table(const absl::Status& status) {
#define HOLDFAST_IS_ERROR(name, code, text) \
  if (is(status, EtcdError::name)) return true;
  HOLDFAST_ERRORS(HOLDFAST_IS_ERROR)
#undef HOLDFAST_IS_ERROR
  return false;
}

// The values that GEN-13 logs; -1 where etcd has none.
struct Stats {
  int64_t request_count = -1;
  int64_t request_size = -1;
  int64_t response_count = -1;
  int64_t response_size = -1;
  std::string request;
};

// Finds a number in the encoded response. A slow request often has a large response, so it isn't parsed into objects.
int64_t number_in(std::string_view message, uint32_t field_number) {
  int64_t number = 0;
  wire::Reader reader(message);
  for (wire::Field field; reader.next(field);)
    if (field.number == field_number && field.type == wire::Type::varint) number = field.as_int64();
  return number;
}

Stats range_stats(std::string_view request, std::string_view response) {
  Stats stats{0, static_cast<int64_t>(request.size()), 0, static_cast<int64_t>(response.size()), {}};
  if (auto view = api::parse_range(request)) stats.request = api::loggable(*view);
  stats.response_count = number_in(response, pb::RangeResponse::kCountFieldNumber);
  return stats;
}

Stats put_stats(std::string_view request, std::string_view response) {
  Stats stats{1, static_cast<int64_t>(request.size()), 0, static_cast<int64_t>(response.size()), {}};
  if (auto view = api::parse_put(request)) stats.request = api::loggable(*view);
  return stats;
}

Stats delete_stats(std::string_view request, std::string_view response) {
  Stats stats{0, static_cast<int64_t>(request.size()), 0, static_cast<int64_t>(response.size()), {}};
  pb::DeleteRangeRequest asked;
  if (parse(request, asked)) stats.request = api::loggable(asked);
  stats.response_count = number_in(response, pb::DeleteRangeResponse::kDeletedFieldNumber);
  return stats;
}

Stats txn_stats(std::string_view request, std::string_view response) {
  Stats stats{0, 0, 0, static_cast<int64_t>(response.size()), {}};
  pb::TxnRequest asked;
  if (!parse(request, asked) || response.empty()) return stats;
  const bool succeeded = number_in(response, pb::TxnResponse::kSucceededFieldNumber) != 0;
  const auto& taken = succeeded ? asked.success() : asked.failure();
  stats.request_count = taken.size();
  for (const pb::RequestOp& op : taken) stats.request_size += static_cast<int64_t>(op.ByteSizeLong());
  stats.request = api::loggable(asked);
  return stats;
}

Stats stats_of(const grpc::UnaryCall& call, std::string_view response) {
  const std::string& path = call.method().path;
  if (path == "/etcdserverpb.KV/Range") return range_stats(call.request(), response);
  if (path == "/etcdserverpb.KV/Put") return put_stats(call.request(), response);
  if (path == "/etcdserverpb.KV/DeleteRange") return delete_stats(call.request(), response);
  if (path == "/etcdserverpb.KV/Txn") return txn_stats(call.request(), response);
  return {};
}

}  // namespace

absl::Status malformed_request(std::string_view why) {
  return make_status(absl::StatusCode::kInternal, fmt::format("grpc: error unmarshalling request: {}", why));
}

absl::Status malformed_stream_message(std::string_view why) {
  return make_status(absl::StatusCode::kInternal,
                     fmt::format("grpc: failed to unmarshal the received message: {}", why));
}

absl::Status to_wire(absl::Status status) {
  switch (status.code()) {
    case absl::StatusCode::kOk:
    case absl::StatusCode::kUnknown:
    case absl::StatusCode::kCancelled:
    case absl::StatusCode::kDeadlineExceeded:
      return status;
    default:
      // grpc-go's own errors, such as that for a response that is too large, keep their codes too.
      if (is_in_table(status) || message(status).starts_with("grpc: ")) return status;
      if (limits::is_quota_refusal(status) || status == api::try_elsewhere()) return status;
      if (message(status).starts_with("holdfast: ")) return status;
      return make_status(absl::StatusCode::kUnknown, message(status));
  }
}

bool parse(std::string_view bytes, google::protobuf::MessageLite& message) {
  return api::parse_nested(bytes, message, kRecursionLimit);
}

std::string_view parse_request(std::string_view bytes, google::protobuf::Message& message) {
  switch (api::find_wire_fault(bytes, *message.GetDescriptor())) {
    case api::WireFault::malformed:
      return kMalformed;
    case api::WireFault::invalid_utf8:
      return kInvalidUtf8;
    case api::WireFault::none:
      break;
  }
  if (parse(bytes, message)) return {};
  // The bytes have unknown fields that only Go accepts, or deeper nesting than a transaction may have.
  const std::string known = api::without_unknown_fields(bytes, *message.GetDescriptor());
  return parse(known, message) ? std::string_view() : kMalformed;
}

void Replies::log_request(const grpc::UnaryCall& call, std::string_view response, const Pieces* pieces,
                          env::Duration took) const {
  Stats stats = stats_of(call, response);
  if (pieces != nullptr) stats.response_size = static_cast<int64_t>(pieces->size());
  const LogLevel level = log_.enabled(LogLevel::debug) ? LogLevel::debug : LogLevel::warn;
  const int64_t started = call.executor().clock().unix_nanoseconds() - took.count();
  log_.write(level, "request stats",
             {{"start time", utc_text(started)},
              {"time spent", go_duration(took)},
              {"remote", call.peer().address},
              {"response type", call.method().path},
              {"request count", stats.request_count},
              {"request size", stats.request_size},
              {"response count", stats.response_count},
              {"response size", stats.response_size},
              {"request content", stats.request}},
             __FILE__, __LINE__);
}

}  // namespace holdfast::rpc
