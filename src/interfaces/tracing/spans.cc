#include "tracing/spans.h"

#include <algorithm>

#include "base/text.h"
#include "rpc.pb.h"
#include "rpc/call_gate.h"
#include "rpc/replies.h"

namespace holdfast::tracing {

namespace {

namespace pb = etcdserverpb;

// Enough for Kubernetes' keys. It bounds the size of a span.
constexpr size_t kAttributeBytesMax = 512;

// Returns "" unless `digits` are hexadecimal and in lower case. Their number must be even.
std::string from_lower_hex(std::string_view digits) {
  std::string bytes;
  if (digits.find_first_not_of("0123456789abcdef") != std::string_view::npos) return bytes;
  for (size_t i = 0; i < digits.size(); i += 2)
    bytes += static_cast<char>(hex_value(digits[i]) * 16 + hex_value(digits[i + 1]));
  return bytes;
}

bool is_valid_id(const std::string& id) { return id.find_first_not_of('\0') != std::string::npos; }

void describe(const pb::RangeRequest& range, SpanAttributes& to) {
  to.text("range_begin", range.key()).text("range_end", range.range_end());
  to.number("rev", range.revision()).number("limit", range.limit());
  to.flag("count_only", range.count_only()).flag("keys_only", range.keys_only());
}

void describe(const pb::PutRequest& put, SpanAttributes& to) { to.text("key", put.key()); }

void describe(const pb::DeleteRangeRequest& deletion, SpanAttributes& to) {
  to.text("range_begin", deletion.key()).text("range_end", deletion.range_end());
}

std::pair<std::string_view, std::string_view> type_and_key(const pb::RequestOp& operation) {
  if (operation.has_request_put()) return {"put", operation.request_put().key()};
  if (operation.has_request_range()) return {"range", operation.request_range().key()};
  if (operation.has_request_delete_range()) return {"delete_range", operation.request_delete_range().key()};
  return {operation.has_request_txn() ? "txn" : "", ""};
}

void describe(const pb::TxnRequest& txn, SpanAttributes& to) {
  const auto& success = txn.success();
  const auto [type, key] = type_and_key(success.empty() ? pb::RequestOp::default_instance() : success[0]);
  const auto put = std::find_if(success.begin(), success.end(), [](const auto& op) { return op.has_request_put(); });
  const auto only_reads = [](const auto& operations) {
    return std::all_of(operations.begin(), operations.end(), [](const auto& op) { return op.has_request_range(); });
  };
  to.text("compare_first_key", txn.compare().empty() ? std::string_view() : txn.compare(0).key());
  to.text("success_first_key", key).text("success_first_type", type);
  to.number("success_first_lease", put == success.end() ? 0 : put->request_put().lease());
  to.number("compare_len", txn.compare_size()).number("success_len", success.size());
  to.number("failure_len", txn.failure_size()).flag("read_only", only_reads(success) && only_reads(txn.failure()));
}

void describe(const pb::CompactionRequest& compaction, SpanAttributes& to) {
  to.flag("is_physical", compaction.physical()).number("rev", compaction.revision());
}

void describe(const pb::LeaseGrantRequest& grant, SpanAttributes& to) {
  to.number("id", grant.id()).number("ttl", grant.ttl());
}

void describe(const pb::LeaseRevokeRequest& revoke, SpanAttributes& to) { to.number("id", revoke.id()); }

void describe(const pb::LeaseKeepAliveRequest& renewal, SpanAttributes& to) { to.number("id", renewal.id()); }

void describe(const pb::WatchRequest& request, SpanAttributes& to) {
  if (!request.has_create_request()) return;
  const pb::WatchCreateRequest& watch = request.create_request();
  to.text("key", watch.key()).text("range_end", watch.range_end()).number("start_rev", watch.start_revision());
  to.flag("progress_notify", watch.progress_notify()).flag("prev_kv", watch.prev_kv());
  to.flag("fragment", watch.fragment());
}

template <class Request>
std::optional<otlp::Span> span_of(const char* name, std::string_view bytes) {
  Request request;
  if (!rpc::parse(bytes, request)) return std::nullopt;
  otlp::Span span;
  span.set_name(name);
  SpanAttributes attributes(span);
  describe(request, attributes);
  if (span.attributes().empty()) return std::nullopt;
  return span;
}

}  // namespace

// version-trace-span-flags, with 2, 32, 16 and 2 digits. Versions after 00 may have more fields.
std::optional<TraceParent> parse_traceparent(std::string_view header) {
  constexpr size_t kLength = 55;
  if (header.size() < kLength || header[2] != '-' || header[35] != '-' || header[52] != '-') return std::nullopt;
  if (header.size() > kLength && (header.starts_with("00") || header[kLength] != '-')) return std::nullopt;
  const std::string version = from_lower_hex(header.substr(0, 2));
  const std::string flags = from_lower_hex(header.substr(53, 2));
  if (version.empty() || version == "\xff" || flags.empty()) return std::nullopt;
  TraceParent parent{from_lower_hex(header.substr(3, 32)), from_lower_hex(header.substr(36, 16)), (flags[0] & 1) != 0};
  if (!is_valid_id(parent.trace_id) || !is_valid_id(parent.span_id)) return std::nullopt;
  return parent;
}

otlp::AnyValue& SpanAttributes::add(const char* key) {
  otlp::KeyValue& attribute = *list_.Add();
  attribute.set_key(key);
  return *attribute.mutable_value();
}

SpanAttributes& SpanAttributes::text(const char* key, std::string_view value) {
  value = value.substr(0, kAttributeBytesMax);
  add(key).set_string_value(rpc::is_valid_utf8(value) ? std::string(value) : go_quote(value));
  return *this;
}

SpanAttributes& SpanAttributes::number(const char* key, int64_t value) {
  add(key).set_int_value(value);
  return *this;
}

SpanAttributes& SpanAttributes::flag(const char* key, bool value) {
  add(key).set_bool_value(value);
  return *this;
}

std::optional<otlp::Span> describe_request(std::string_view path, std::string_view request) {
  if (path == "/etcdserverpb.KV/Range") return span_of<pb::RangeRequest>("range", request);
  if (path == "/etcdserverpb.KV/RangeStream") return span_of<pb::RangeRequest>("range_streaming", request);
  if (path == "/etcdserverpb.KV/Put") return span_of<pb::PutRequest>("put", request);
  if (path == "/etcdserverpb.KV/DeleteRange") return span_of<pb::DeleteRangeRequest>("delete_range", request);
  if (path == "/etcdserverpb.KV/Txn") return span_of<pb::TxnRequest>("txn", request);
  if (path == "/etcdserverpb.KV/Compact") return span_of<pb::CompactionRequest>("compact", request);
  if (path == "/etcdserverpb.Lease/LeaseGrant") return span_of<pb::LeaseGrantRequest>("lease_grant", request);
  if (path == "/etcdserverpb.Lease/LeaseRevoke") return span_of<pb::LeaseRevokeRequest>("lease_revoke", request);
  if (path == "/etcdserverpb.Lease/LeaseKeepAlive") return span_of<pb::LeaseKeepAliveRequest>("lease_renew", request);
  if (path == "/etcdserverpb.Watch/Watch") return span_of<pb::WatchRequest>("watch", request);
  return std::nullopt;
}

}  // namespace holdfast::tracing
