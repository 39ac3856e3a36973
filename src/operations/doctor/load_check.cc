#include "doctor/load_check.h"

#include <algorithm>
#include <cmath>

#include "fmt/format.h"

namespace holdfast::doctor {

void LoadStatistics::add(const std::string& error, double took) {
  if (!error.empty()) {
    ++errors[error];
    return;
  }
  ++puts;
  seconds += took;
  squares += took * took;
  slowest = std::max(slowest, took);
}

void LoadStatistics::add(const LoadStatistics& other) {
  puts += other.puts;
  seconds += other.seconds;
  squares += other.squares;
  slowest = std::max(slowest, other.slowest);
  for (const auto& [error, count] : other.errors) errors[error] += count;
}

double LoadStatistics::deviation() const {
  if (puts == 0) return 0;
  const double mean = seconds / static_cast<double>(puts);
  return std::sqrt(std::max(0.0, squares / static_cast<double>(puts) - mean * mean));
}

std::string LoadStatistics::errors_text() const {
  std::string text = errors.empty() ? "" : "FAIL: too many errors\n";
  for (const auto& [error, count] : errors) text += fmt::format("FAIL: ERROR({}) -> {}\n", error, count);
  return text;
}

LoadVerdict judge_load(const LoadStatistics& statistics, double rate, int64_t wanted_rate) {
  LoadVerdict verdict{statistics.errors_text(), statistics.errors.empty()};
  const auto judge = [&](bool good, const std::string& pass, const std::string& fail) {
    verdict.text += good ? "PASS: " + pass : fail;
    verdict.has_passed = verdict.has_passed && good;
  };
  const int whole_rate = static_cast<int>(rate) + 1;
  judge(rate / static_cast<double>(wanted_rate) > 0.9, fmt::format("Throughput is {} writes/s\n", whole_rate),
        fmt::format("FAIL: Throughput too low: {} writes/s\n", whole_rate));
  judge(statistics.slowest <= 0.5, fmt::format("Slowest request took {:f}s\n", statistics.slowest),
        fmt::format("Slowest request took too long: {:f}s\n", statistics.slowest));
  judge(statistics.deviation() <= 0.1, fmt::format("Stddev is {:f}s\n", statistics.deviation()),
        fmt::format("Stddev too high: {:f}s\n", statistics.deviation()));
  verdict.text += verdict.has_passed ? "PASS\n" : "FAIL\n";
  return verdict;
}

}  // namespace holdfast::doctor
