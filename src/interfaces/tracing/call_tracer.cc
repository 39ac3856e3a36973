#include "tracing/call_tracer.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "base/wire.h"
#include "rpc/call_gate.h"
#include "tracing/spans.h"

namespace holdfast::tracing {

namespace {

constexpr size_t kTraceStateBytesMax = 512;  // what W3C Trace Context recommends keeping

// OpenTelemetry's conventions blame the client for all other codes.
bool is_server_error(absl::StatusCode code) {
  using enum absl::StatusCode;
  return code == kUnknown || code == kDeadlineExceeded || code == kUnimplemented || code == kInternal ||
         code == kUnavailable || code == kDataLoss;
}

}  // namespace

// The spans of one call: that of the call, below it that of each request, and below that the steps of a write.
class CallTracer::Trace {
 public:
  Trace(const Parts& parts, const grpc::Call& call, const std::optional<TraceParent>& parent)
      : parts_(parts),
        method_(call.method()),
        clock_(call.executor().clock()),
        unix_offset_(clock_.unix_nanoseconds() - clock_.now().nanoseconds),
        trace_id_(parent ? parent->trace_id : random_id() + random_id()),
        parent_id_(parent ? parent->span_id : ""),
        call_id_(random_id()) {
    const std::string_view state = call.metadata("tracestate").value_or("");
    if (parent && state.size() <= kTraceStateBytesMax && rpc::is_valid_utf8(state)) trace_state_ = state;
  }
  ~Trace() { parts_.proposals.take(proposal_); }

  const grpc::MethodInfo& method() const { return method_; }

  // Returns false if the request has no span. A handler that runs again continues the span.
  bool begin_request(std::string_view request) {
    if (request_) return true;
    request_began_ = clock_.now();
    request_ = describe_request(method_.path, request);
    return request_.has_value();
  }
  void set_proposal(uint64_t id) { parts_.proposals.take(std::exchange(proposal_, id)); }

  void end_request() {
    if (!request_) return;
    const std::string id = random_id();
    const consensus::ProposalTimes times = parts_.proposals.take(proposal_);
    const env::Instant end = clock_.now();
    if (proposal_ != 0) add_steps(times, id, end);
    emit(*std::exchange(request_, std::nullopt), id, call_id_, request_began_, end);
  }

  void end_call(const grpc::Call& call, absl::StatusCode code) {
    end_request();
    otlp::Span span;
    span.set_name(method_.path.substr(1));
    SpanAttributes(span)
        .text("rpc.system.name", "grpc")
        .text("rpc.method", span.name())
        .text("rpc.response.status_code", absl::StatusCodeToString(code))
        .text("client.address", std::string_view(call.peer().address).substr(0, call.peer().address.rfind(':')));
    if (is_server_error(code)) span.mutable_status()->set_code(otlp::Status::STATUS_CODE_ERROR);
    emit(std::move(span), call_id_, parent_id_, call.started_at(), clock_.now());
  }

 private:
  // If the write wasn't completed, the last step is the one that it was in.
  void add_steps(const consensus::ProposalTimes& times, const std::string& request_id, env::Instant end) {
    add_event("Send raft proposal", times.proposed);
    if (times.applied != env::Instant()) add_event("Receive raft result", times.applied);
    const std::pair<const char*, env::Instant> steps[] = {
        {"wait", times.appended}, {"log", times.committed}, {"apply", times.applied}, {"answer", end}};
    env::Instant from = times.proposed;
    for (const auto& [name, ended] : steps) {
      const bool complete = ended != env::Instant();
      const env::Instant to = complete ? std::max(from, ended) : end;
      otlp::Span step;
      step.set_name(name);
      emit(std::move(step), random_id(), request_id, std::exchange(from, to), to);
      if (!complete) break;
    }
  }

  void add_event(const char* name, env::Instant time) {
    otlp::Span::Event& event = *request_->add_events();
    event.set_name(name);
    event.set_time_unix_nano(unix_time(time));
  }

  void emit(otlp::Span span, const std::string& id, const std::string& parent, env::Instant from, env::Instant to) {
    span.set_trace_id(trace_id_);
    span.set_trace_state(trace_state_);
    span.set_span_id(id);
    span.set_parent_span_id(parent);
    span.set_kind(id == call_id_ ? otlp::Span::SPAN_KIND_SERVER : otlp::Span::SPAN_KIND_INTERNAL);
    span.set_start_time_unix_nano(unix_time(from));
    span.set_end_time_unix_nano(unix_time(to));
    parts_.exporter.add(std::move(span));
  }

  uint64_t unix_time(env::Instant time) const { return static_cast<uint64_t>(time.nanoseconds + unix_offset_); }

  std::string random_id() const {
    std::string id;
    wire::append_be64(id, std::max<uint64_t>(parts_.random.next(), 1));  // zero is invalid
    return id;
  }

  const Parts& parts_;
  const grpc::MethodInfo& method_;
  const env::Clock& clock_;
  const int64_t unix_offset_;  // taken once, so that the spans fit together even if the wall clock jumps
  const std::string trace_id_, parent_id_, call_id_;
  std::string trace_state_;
  std::optional<otlp::Span> request_;  // in progress
  env::Instant request_began_;
  uint64_t proposal_ = 0;
};

// Records a span for each request of a stream.
class CallTracer::TracedSession final : public grpc::StreamSession {
 public:
  TracedSession(std::unique_ptr<grpc::StreamSession> session, std::shared_ptr<Trace> trace)
      : session_(std::move(session)), trace_(std::move(trace)) {}

  void on_message(std::string_view message) override {
    trace_->begin_request(message);
    session_->on_message(message);
    // The only request of a server stream lasts as long as the call.
    if (trace_->method().kind != grpc::MethodKind::server_stream) trace_->end_request();
  }
  void on_half_close() override { session_->on_half_close(); }
  void on_drained() override { session_->on_drained(); }
  void on_cancel(const absl::Status& reason) override { session_->on_cancel(reason); }
  size_t memory_bytes() const override { return session_->memory_bytes(); }

 private:
  const std::unique_ptr<grpc::StreamSession> session_;
  const std::shared_ptr<Trace> trace_;  // shared with the tracer
};

void CallTracer::attach(grpc::GrpcServer& server) {
  server.wrap_handlers([this](grpc::GrpcServer::Method& method) {
    if (method.unary) {
      method.unary = [this, next = method.unary](grpc::UnaryCallRef call) { run_unary(next, std::move(call)); };
    } else {
      method.stream = [this, next = method.stream](grpc::StreamCallRef call) {
        return open_stream(next, std::move(call));
      };
    }
  });
}

std::shared_ptr<CallTracer::Trace> CallTracer::trace_of(const grpc::Call& call) {
  const auto parent = parse_traceparent(call.metadata("traceparent").value_or(""));
  const bool sampled = parent ? parent->sampled : parts_.random.next() % 1'000'000 < samples_per_million_;
  if (!sampled || call.done()) return nullptr;
  const MutexLock lock(mutex_);
  auto& trace = traces_[&call];
  if (!trace) trace = std::make_shared<Trace>(parts_, call, parent);
  return trace;
}

void CallTracer::run_unary(const grpc::UnaryHandler& handler, grpc::UnaryCallRef call) {
  const auto trace = trace_of(*call);
  if (!trace || !trace->begin_request(call->request())) return handler(std::move(call));
  trace->set_proposal(parts_.proposals.time(call->executor(), [&] { handler(call); }));
}

std::unique_ptr<grpc::StreamSession> CallTracer::open_stream(const grpc::StreamHandler& handler,
                                                             grpc::StreamCallRef call) {
  auto trace = trace_of(*call);
  auto session = handler(std::move(call));
  if (!trace || !session) return session;
  return std::make_unique<TracedSession>(std::move(session), std::move(trace));
}

void CallTracer::call_handled(const grpc::Call& call, const grpc::CallSummary& summary) {
  parts_.next.call_handled(call, summary);
  MutexLock lock(mutex_);
  const auto trace = traces_.extract(&call);
  lock.unlock();
  if (trace) trace.mapped()->end_call(call, summary.code);
}

}  // namespace holdfast::tracing
