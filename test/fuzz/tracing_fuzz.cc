// Whatever a client sends as traceparent or as a key, the collector must be able to parse the span.
#include <string>

#include "base/check.h"
#include "tracing/spans.h"

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  using namespace holdfast::tracing;
  const std::string_view bytes(reinterpret_cast<const char*>(data), size);
  if (const auto parent = parse_traceparent(bytes)) CHECK(parent->trace_id.size() == 16 && parent->span_id.size() == 8);
  for (const std::string method : {"KV/Range", "KV/Put", "KV/DeleteRange", "KV/Txn", "KV/Compact", "Lease/LeaseGrant",
                                   "Lease/LeaseRevoke", "Lease/LeaseKeepAlive", "Watch/Watch", "Auth/UserAdd"})
    if (const auto span = describe_request("/etcdserverpb." + method, bytes))
      CHECK(otlp::Span().ParseFromString(span->SerializeAsString()));
  return 0;
}
