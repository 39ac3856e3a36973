// These types sum up and judge the writes of `holdfastctl check`, with etcdctl's thresholds and texts. Pure.
#pragma once

#include <cstdint>
#include <map>
#include <string>

namespace holdfast::doctor {

// Times are seconds, and count only successful puts.
struct LoadStatistics {
  // `error` is empty after a success.
  void add(const std::string& error, double took);
  void add(const LoadStatistics& other);
  double deviation() const;
  std::string errors_text() const;  // empty if there are none

  int64_t puts = 0;
  double seconds = 0;  // of all puts together
  double slowest = 0;
  double squares = 0;
  std::map<std::string, int64_t> errors;
};

struct LoadVerdict {
  std::string text;
  bool has_passed = false;
};
// The rates are puts per second.
LoadVerdict judge_load(const LoadStatistics& statistics, double rate, int64_t wanted_rate);

}  // namespace holdfast::doctor
