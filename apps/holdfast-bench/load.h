// Sends requests to a server and measures rate, latency and errors. Requests generates the requests, and Latencies
// records their latencies in a histogram.
#pragma once

#include <atomic>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "apps/holdfast-bench/bench_options.h"
#include "base/random.h"
#include "env/clock.h"
#include "env/file_system.h"
#include "grpc/grpc_client.h"

namespace holdfast::bench {

// Returns the address and the TLS settings for the connections of a load.
grpc::GrpcClientOptions client_options(const BenchOptions& options);

// Histogram of call latencies with logarithmic buckets. A bucket is at most 1/64 (1.6 %) wide, so it needs little
// memory for any number of calls. Pure; not thread-safe.
class Latencies {
 public:
  Latencies();

  void add(env::Duration duration);
  void add(const Latencies& others);

  uint64_t count() const { return count_; }
  env::Duration mean() const;
  env::Duration max() const { return env::Duration(static_cast<int64_t>(max_)); }
  // Returns the latency that `share` (0 to 1) of the calls didn't exceed, at most 1.6 % too high. Returns 0 without
  // calls.
  env::Duration quantile(double share) const;

 private:
  // Number of buckets per power of two (in nanoseconds).
  static constexpr uint64_t kParts = 64;
  static size_t slot_of(uint64_t nanoseconds);
  static uint64_t upper_end_of(size_t slot);

  std::vector<uint64_t> counts_;
  uint64_t count_ = 0;
  uint64_t max_ = 0;
  double sum_ = 0;
};

// Returns "/package.Service/Method".
std::string_view method_of(Operation operation);

// Generates the requests of a benchmark. Pure. Use one object per thread.
class Requests {
 public:
  Requests(const BenchOptions& options, uint64_t seed);

  // Returns the serialized request number `n`.
  std::string make(uint64_t n);
  // Returns "bench/000...0042", `options.key_bytes` long.
  std::string key(uint64_t n) const;
  std::string_view value();  // valid until the next call

 private:
  const BenchOptions options_;
  std::string value_;
  Random random_;
};

// Latencies of the calls that began within one 100 ms interval of the run.
struct Interval {
  static constexpr env::Duration kLength = std::chrono::milliseconds(100);
  uint64_t calls = 0;
  env::Duration sum{0}, max{0};
};

struct LoadResult {
  uint64_t calls = 0;     // successful calls, without the warm-up (BenchOptions::warm_up)
  uint64_t failures = 0;  // failed calls, including the warm-up
  env::Duration took{0};  // measured time, in which `calls` succeeded
  Latencies latencies;
  std::vector<Interval> timeline;
  std::map<std::string, uint64_t> errors;  // number of errors by text; at most kErrorsKept different texts
  static constexpr size_t kErrorsKept = 10;
  // Extra measurements of some operations, by name, such as "dbMegabytes". add() doesn't merge them.
  std::map<std::string, std::vector<double>> figures;

  void add(const LoadResult& other);
  void add_failure(const std::string& error);
  // Merges `more` into timeline[position].
  void add_to_timeline(size_t position, const Interval& more);
  double rate() const {
    return took.count() == 0 ? 0 : static_cast<double>(calls) * 1e9 / static_cast<double>(took.count());
  }
};

// Runs the benchmark and blocks until it ends. Not for Operation::sync and Operation::watch. Ends early if only
// failures come back, or when `interrupted` is set.
LoadResult run_load(const BenchOptions& options, const env::Clock& clock, const std::atomic<bool>& interrupted);

// Measures the disk latency of a WAL append: write and fdatasync into a preallocated file, one at a time. Writes
// options.value_bytes at a time into a new file in options.directory, and removes the file afterwards.
absl::StatusOr<LoadResult> run_syncs(const BenchOptions& options, env::FileSystem& files, const env::Clock& clock);

// Formats the result of a benchmark as text or JSON. Pure.
std::string to_text(const BenchOptions& options, const LoadResult& outcome);
// Returns one line with a JSON object. Latencies are in microseconds, `seconds` is in seconds.
std::string to_json(const BenchOptions& options, const LoadResult& outcome);
// Returns a plot of the mean and the longest latency of each interval, on a logarithmic scale.
std::string to_svg(const BenchOptions& options, const LoadResult& outcome);

}  // namespace holdfast::bench
