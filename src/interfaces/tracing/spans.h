// Reads a caller's trace context, and describes etcd's requests in spans, with etcd's names (TLS-15). Pure functions.
// SpanAttributes adds attributes to a span or a resource.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "otlp.pb.h"

namespace holdfast::tracing {

// The header `traceparent` of W3C Trace Context.
struct TraceParent {
  std::string trace_id;  // 16 bytes
  std::string span_id;   // 8 bytes
  bool sampled = false;
};
// Returns nothing for an invalid header.
std::optional<TraceParent> parse_traceparent(std::string_view header);

// Adds attributes to a span or a resource.
class SpanAttributes {
 public:
  template <class Message>
  explicit SpanAttributes(Message& message) : list_(*message.mutable_attributes()) {}

  // Long values are truncated. Those that aren't UTF-8 are quoted, because a collector would reject the whole batch.
  SpanAttributes& text(const char* key, std::string_view value);
  SpanAttributes& number(const char* key, int64_t value);
  SpanAttributes& flag(const char* key, bool value);

 private:
  otlp::AnyValue& add(const char* key);

  google::protobuf::RepeatedPtrField<otlp::KeyValue>& list_;
};

// Returns a span with the name and the attributes of a request to the gRPC method `path`. `request` is the serialized
// message. The attributes include etcd keys, but never their values. Returns nothing if the request is malformed, or of
// a kind that gets no span of its own: only KV, watch, and lease grant, revoke and keep-alive requests do.
std::optional<otlp::Span> describe_request(std::string_view path, std::string_view request);

}  // namespace holdfast::tracing
