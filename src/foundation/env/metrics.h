// Interfaces for metrics: counters, gauges and histograms, which the code gets from a registry by name and labels.
//
// Get each metric once and keep the reference; updating it is thread-safe. The same name and labels give the same time
// series. The registry is os::PrometheusMetrics in production and a map in tests. Names, types and labels must equal
// etcd's (MET-01..37). NullMetrics discards all values.
#pragma once

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

namespace holdfast::env {

class Counter {
 public:
  virtual ~Counter() = default;
  virtual void add(double n) = 0;
  void increment() { add(1); }
};

class Gauge {
 public:
  virtual ~Gauge() = default;
  virtual void set(double v) = 0;
  virtual void add(double n) = 0;
};

class Histogram {
 public:
  virtual ~Histogram() = default;
  virtual void observe(double v) = 0;  // seconds, unless the name says otherwise
};

using Labels = std::vector<std::pair<std::string, std::string>>;

// Returns `count` bucket bounds: start, start * factor, start * factor^2 ...
std::vector<double> exponential_buckets(double start, double factor, int count);

class Metrics {
 public:
  virtual ~Metrics() = default;
  // Return the metric, and create it if it is new. The references are valid as long as the registry.
  virtual Counter& counter(const std::string& name, const std::string& help, const Labels& labels = {}) = 0;
  virtual Gauge& gauge(const std::string& name, const std::string& help, const Labels& labels = {}) = 0;
  virtual Histogram& histogram(const std::string& name, const std::string& help, const std::vector<double>& buckets,
                               const Labels& labels = {}) = 0;
};

// Discards all values. For tests and simulation.
class NullMetrics : public Metrics {
 public:
  Counter& counter(const std::string&, const std::string&, const Labels&) override;
  Gauge& gauge(const std::string&, const std::string&, const Labels&) override;
  Histogram& histogram(const std::string&, const std::string&, const std::vector<double>&, const Labels&) override;

 private:
  struct NullCounter : Counter {
    void add(double) override {}
  } counter_;
  struct NullGauge : Gauge {
    void set(double) override {}
    void add(double) override {}
  } gauge_;
  struct NullHistogram : Histogram {
    void observe(double) override {}
  } histogram_;
};

}  // namespace holdfast::env
