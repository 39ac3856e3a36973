// Whatever a client sends as traceparent or as a key, the collector must be able to parse the span.
#include "base/check.h"
#include "tracing/spans.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace holdfast::tracing;
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  if (const auto parent = parse_traceparent(bytes)) CHECK(parent->trace_id.size() == 16 && parent->span_id.size() == 8);
  for (const char* path : {"/etcdserverpb.KV/Range", "/etcdserverpb.KV/Txn", "/etcdserverpb.Watch/Watch"})
    if (const auto span = describe_request(path, bytes)) CHECK(otlp::Span().ParseFromString(span->SerializeAsString()));
  return 0;
}
