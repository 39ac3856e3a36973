// PrometheusMetrics stores metrics and renders GET /metrics in Prometheus' text format 0.0.4. Updating a series
// takes atomic operations only. The output follows Go's client library (families sorted by name, series by labels,
// numbers in Go's %g), so that tools which read etcd's page can read this one.
//
// Own code rather than prometheus-cpp: docs/decisions/0002.
//
// Free functions read the process's resource usage and descriptor limit, and add the process metrics to the page.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "base/mutex.h"
#include "env/clock.h"
#include "env/metrics.h"
#include "limits/limit_table.h"

namespace holdfast::os {

// Thread-safe. Requesting an existing name with another type or other buckets is a bug in the caller and aborts the
// process.
class PrometheusMetrics final : public env::Metrics {
 public:
  static constexpr std::string_view kContentType = "text/plain; version=0.0.4; charset=utf-8";

  PrometheusMetrics();
  ~PrometheusMetrics() override;

  env::Counter& counter(const std::string& name, const std::string& help, const env::Labels& labels = {}) override;
  env::Gauge& gauge(const std::string& name, const std::string& help, const env::Labels& labels = {}) override;
  env::Histogram& histogram(const std::string& name, const std::string& help, const std::vector<double>& buckets,
                            const env::Labels& labels = {}) override;

  // Adds a function that each render() calls first, to update values that are read rather than counted (process_*). It
  // may call the methods above. Must be called before the first render().
  void before_render(std::function<void()> refresh);

  // Limits the number of series per metric name, because clients control some label values, such as the member of an
  // alarm. Series beyond `limit` are merged into one with the label overflow="true".
  void limit_series(limits::Limit limit);

  // Returns the whole page.
  std::string render();
  // Returns the samples of one metric, without comments. Empty if there is none.
  std::string render(const std::string& name);
  // Returns the sum and the number of a histogram's values; zeros if there is no such series.
  std::pair<double, uint64_t> total_of(const std::string& name, const env::Labels& labels = {});

 private:
  class CounterSeries;
  class GaugeSeries;
  class HistogramSeries;
  using Series =
      std::variant<std::unique_ptr<CounterSeries>, std::unique_ptr<GaugeSeries>, std::unique_ptr<HistogramSeries>>;
  struct Family {
    std::string help;
    size_t type;  // index into Series
    std::vector<double> buckets;
    std::map<std::string, Series> by_labels;  // key: the labels as printed, without braces
  };

  template <class T>
  T& series(const std::string& name, const std::string& help, const std::vector<double>& buckets,
            const env::Labels& labels);
  static void print(std::string& out, const std::string& name, const std::string& labels, const Series& series);

  Mutex mutex_;
  std::map<std::string, Family> families_ ABSL_GUARDED_BY(mutex_);  // series are never moved or removed
  limits::Limit series_max_ ABSL_GUARDED_BY(mutex_) = limits::Limits().metric_series;
  std::vector<std::function<void()>> refreshes_;
};

// Formats a number as Go's strconv does with 'g' and the fewest digits: "0", "0.001", "1.572864e+06", "+Inf".
std::string go_number(double value);

// The resource usage of this process.
struct ProcessUsage {
  double cpu_seconds = 0;
  uint64_t resident_bytes = 0;
  uint64_t virtual_bytes = 0;
  uint64_t virtual_bytes_max = 0;  // UINT64_MAX: no limit
  // Traffic of the whole network namespace: the kernel doesn't count it by process.
  uint64_t network_received_bytes = 0;
  uint64_t network_sent_bytes = 0;
  uint64_t threads = 0;
  uint64_t open_descriptors = 0;
  uint64_t descriptors_max = 0;
  double start_unix_seconds = 0;
};
// Reads /proc/self. Values that can't be read stay 0. `root` is prefixed to paths, for tests.
ProcessUsage read_process_usage(const std::string& root = "");
// Returns how many files the process may open; UINT64_MAX if there is no limit.
uint64_t descriptor_limit();

// Adds the metrics of the process to GET /metrics (MET-33, MET-35): process_*, os_fd_*, promhttp_*, and the go_* names
// that etcd dashboards use, filled with the nearest equivalent. They are refreshed before each page. Call it only once.
void add_process_metrics(PrometheusMetrics& metrics);

}  // namespace holdfast::os
