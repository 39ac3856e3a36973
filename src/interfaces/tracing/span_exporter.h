// SpanExporter queues finished spans and sends them in batches to a collector, by OTLP over gRPC. A slow or missing
// collector never delays a request: spans that don't fit into the queue, or can't be sent, are dropped and counted.
#pragma once

#include <deque>
#include <memory>
#include <string>

#include "base/log.h"
#include "base/mutex.h"
#include "base/task.h"
#include "client/async_client.h"
#include "env/metrics.h"
#include "otlp.pb.h"

namespace holdfast::tracing {

// Thread-safe. Works on the transport's executor.
class SpanExporter {
 public:
  struct Options {
    std::string address;  // of the collector: host:port
    std::string service_name;
    std::string instance_id;  // may be empty
  };
  // The references must outlive the exporter.
  SpanExporter(client::Transport& transport, env::Metrics& metrics, Logger& log, const Options& options);

  void add(otlp::Span span);
  // Sends the queued spans for at most two seconds, closes the connection and calls `stopped`. Don't destroy the
  // exporter until the transport's executor has also stopped, because timers there still refer to it.
  void stop(Task stopped);

 private:
  void send_periodically();
  void send_batch();
  void on_sent(const absl::Status& status, int spans);
  void close();

  env::Executor& executor_;
  Logger& log_;
  env::Counter& exported_;
  env::Counter& dropped_;
  otlp::Resource resource_;

  Mutex mutex_;
  std::deque<otlp::Span> queue_ ABSL_GUARDED_BY(mutex_);

  // Used on the executor.
  std::unique_ptr<client::AsyncClient> client_;  // null after close()
  bool sending_ = false;
  bool failing_ = false;  // the last batch failed, which was logged
  Task stopped_;
};

}  // namespace holdfast::tracing
