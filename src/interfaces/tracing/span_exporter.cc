#include "tracing/span_exporter.h"

#include <chrono>
#include <utility>

#include "base/errors.h"
#include "tracing/spans.h"

namespace holdfast::tracing {

namespace {

constexpr const char* kExportMethod = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
// The size of a batch and the timeout are the defaults of OpenTelemetry's SDKs. Their queue has 2048 spans, but a write
// has three times as many spans here as in etcd.
constexpr int kBatchSpans = 512;
constexpr size_t kQueuedSpansMax = 8192;
constexpr env::Duration kExportTimeout = std::chrono::seconds(10);
constexpr env::Duration kBatchDelay = std::chrono::milliseconds(500);
constexpr env::Duration kStopTimeout = std::chrono::seconds(2);
constexpr size_t kCollectorMessageBytesMax = 4 << 20;  // gRPC's default

}  // namespace

SpanExporter::SpanExporter(client::Transport& transport, env::Metrics& metrics, Logger& log, const Options& options)
    : executor_(transport.executor()),
      log_(log),
      exported_(metrics.counter("holdfast_tracing_spans_exported_total", "Spans that were sent to the collector.")),
      dropped_(metrics.counter("holdfast_tracing_spans_dropped_total",
                               "Spans that were lost because the collector was too slow or failed.")) {
  SpanAttributes(resource_).text("service.name", options.service_name);
  if (!options.instance_id.empty()) SpanAttributes(resource_).text("service.instance.id", options.instance_id);
  executor_.post([this, &transport, address = options.address] {
    client_ = std::make_unique<client::AsyncClient>(
        transport,
        client::Options{.endpoints = {address}, .keep_alive_time = {}, .max_request_bytes = kCollectorMessageBytesMax});
    send_periodically();
  });
}

void SpanExporter::send_periodically() {
  send_batch();
  executor_.post_after(kBatchDelay, [this] { send_periodically(); });
}

void SpanExporter::add(otlp::Span span) {
  const MutexLock lock(mutex_);
  if (queue_.size() == kQueuedSpansMax) return dropped_.increment();
  queue_.push_back(std::move(span));
  if (queue_.size() == kBatchSpans) executor_.post([this] { send_batch(); });
}

void SpanExporter::send_batch() {
  if (sending_ || !client_) return;
  otlp::ExportTraceServiceRequest request;
  otlp::ResourceSpans& resource = *request.add_resource_spans();
  otlp::ScopeSpans& batch = *resource.add_scope_spans();
  {
    const MutexLock lock(mutex_);
    for (; !queue_.empty() && batch.spans_size() < kBatchSpans; queue_.pop_front())
      *batch.add_spans() = std::move(queue_.front());
  }
  if (batch.spans().empty()) {
    if (stopped_) close();
    return;
  }
  *resource.mutable_resource() = resource_;
  batch.mutable_scope()->set_name("holdfast");
  sending_ = true;
  client_->unary({kExportMethod, client::Retry::always, client::serialize_small(request)}, {.timeout = kExportTimeout},
                 [this, spans = batch.spans_size()](const absl::Status& s, std::string_view) { on_sent(s, spans); });
}

void SpanExporter::on_sent(const absl::Status& status, int spans) {
  sending_ = false;
  (status.ok() ? exported_ : dropped_).add(spans);
  if (!status.ok() && !failing_) log_.warn("failed to export spans", {{"error", message(status)}});
  failing_ = !status.ok();
  const MutexLock lock(mutex_);
  if (stopped_ || queue_.size() >= kBatchSpans) executor_.post([this] { send_batch(); });
}

void SpanExporter::stop(Task stopped) {
  executor_.post([this, stopped = std::move(stopped)]() mutable {
    stopped_ = std::move(stopped);
    executor_.post_after(kStopTimeout, [this] { close(); });
    send_batch();
  });
}

void SpanExporter::close() {
  if (!client_) return;
  client_.reset();
  executor_.post(std::exchange(stopped_, {}));  // after the tasks that close the connection
}

}  // namespace holdfast::tracing
