// CallTracer samples a server's gRPC calls and records their spans (TLS-15; docs/tracing.md). It wraps the server's
// handlers and its observer, so a server without it has no tracing overhead.
#pragma once

#include <cstdint>
#include <memory>

#include "absl/container/flat_hash_map.h"
#include "base/mutex.h"
#include "consensus/proposal_timer.h"
#include "env/process.h"
#include "grpc/grpc_server.h"
#include "tracing/span_exporter.h"

namespace holdfast::tracing {

// Thread-safe.
class CallTracer final : public grpc::GrpcObserver {
 public:
  // All must outlive the tracer, which must outlive the server's calls.
  struct Parts {
    grpc::GrpcObserver& next;             // the tracer forwards all observer events to it
    consensus::ProposalTimer& proposals;  // times the Raft proposal of a traced write
    SpanExporter& exporter;
    env::RandomSource& random;
  };
  // `samples_per_million` applies to calls without a valid W3C `traceparent` header. A call with that header is traced
  // if the client has set its "sampled" flag.
  CallTracer(Parts parts, uint64_t samples_per_million) : parts_(parts), samples_per_million_(samples_per_million) {}

  // Traces the methods that are registered now. The tracer must be the server's observer.
  void attach(grpc::GrpcServer& server);

  void call_started(const grpc::MethodInfo& method) override { parts_.next.call_started(method); }
  void message_received(const grpc::MethodInfo& method, size_t bytes) override {
    parts_.next.message_received(method, bytes);
  }
  void message_sent(const grpc::MethodInfo& method, size_t bytes) override { parts_.next.message_sent(method, bytes); }
  void call_handled(const grpc::Call& call, const grpc::CallSummary& summary) override;

 private:
  class Trace;
  class TracedSession;
  // Returns null if the call isn't sampled. The trace is shared with traces_ until the call ends.
  std::shared_ptr<Trace> trace_of(const grpc::Call& call);
  void run_unary(const grpc::UnaryHandler& handler, grpc::UnaryCallRef call);
  std::unique_ptr<grpc::StreamSession> open_stream(const grpc::StreamHandler& handler, grpc::StreamCallRef call);

  const Parts parts_;
  const uint64_t samples_per_million_;
  Mutex mutex_;
  // Each trace is shared with its call's handler, and is used on that thread.
  absl::flat_hash_map<const grpc::Call*, std::shared_ptr<Trace>> traces_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::tracing
