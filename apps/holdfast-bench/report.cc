// The latency histogram, and the results of a load as text, JSON and SVG.
#include <algorithm>
#include <bit>
#include <cmath>

#include "apps/holdfast-bench/load.h"
#include "base/text.h"
#include "fmt/format.h"
#include "fmt/ranges.h"

namespace holdfast::bench {

// Each value below kParts has its own bucket. Above that there are kParts buckets per power of two.
Latencies::Latencies() : counts_((64 - 6 + 1) * kParts) {}

size_t Latencies::slot_of(uint64_t nanoseconds) {
  if (nanoseconds < kParts) return nanoseconds;
  const auto shift = static_cast<uint64_t>(std::bit_width(nanoseconds / kParts)) - 1;
  return (shift + 1) * kParts + (nanoseconds >> shift) - kParts;
}

uint64_t Latencies::upper_end_of(size_t slot) {
  if (slot < kParts) return slot;
  const uint64_t shift = slot / kParts - 1;
  return ((kParts + slot % kParts + 1) << shift) - 1;
}

void Latencies::add(env::Duration duration) {
  const auto nanoseconds = static_cast<uint64_t>(std::max<int64_t>(duration.count(), 0));
  ++counts_[slot_of(nanoseconds)];
  ++count_;
  max_ = std::max(max_, nanoseconds);
  sum_ += static_cast<double>(nanoseconds);
}

void Latencies::add(const Latencies& others) {
  for (size_t i = 0; i < counts_.size(); ++i) counts_[i] += others.counts_[i];
  count_ += others.count_;
  max_ = std::max(max_, others.max_);
  sum_ += others.sum_;
}

env::Duration Latencies::mean() const {
  return count_ == 0 ? env::Duration(0) : env::Duration(std::llround(sum_ / static_cast<double>(count_)));
}

env::Duration Latencies::quantile(double share) const {
  if (count_ == 0) return env::Duration(0);
  const auto wanted =
      std::clamp<uint64_t>(static_cast<uint64_t>(std::ceil(share * static_cast<double>(count_))), 1, count_);
  uint64_t seen = 0;
  for (size_t slot = 0; slot < counts_.size(); ++slot) {
    seen += counts_[slot];
    if (seen >= wanted) return env::Duration(static_cast<int64_t>(std::min(upper_end_of(slot), max_)));
  }
  return max();
}

namespace {

constexpr std::pair<const char*, double> kQuantiles[] = {{"p50", 0.5}, {"p90", 0.9}, {"p99", 0.99}, {"p99.9", 0.999}};

double microseconds(env::Duration d) { return static_cast<double>(d.count()) / 1e3; }

}  // namespace

std::string to_text(const BenchOptions& options, const LoadResult& outcome) {
  std::string text = fmt::format("{}: {} in {:.3f} s, {:.0f} a second, {} failed\n", name_of(options.operation),
                                 outcome.calls, env::in_seconds(outcome.took), outcome.rate(), outcome.failures);
  text += fmt::format("latency in us: mean {:.1f}", microseconds(outcome.latencies.mean()));
  for (const auto& [name, share] : kQuantiles)
    text += fmt::format(", {} {:.1f}", name, microseconds(outcome.latencies.quantile(share)));
  text += fmt::format(", max {:.1f}\n", microseconds(outcome.latencies.max()));
  for (const auto& [name, values] : outcome.figures) text += fmt::format("{}: {:.1f}\n", name, fmt::join(values, " "));
  for (const auto& [error, times] : outcome.errors) text += fmt::format("{} x {}\n", times, error);
  return text;
}

std::string to_json(const BenchOptions& options, const LoadResult& outcome) {
  std::string json =
      fmt::format(R"({{"operation":"{}","connections":{},"streams":{},"keySpace":{},"keyBytes":{},"valueBytes":{},)"
                  R"("calls":{},"failures":{},"seconds":{:.6f},"rate":{:.1f},"latency":{{"mean":{:.1f})",
                  name_of(options.operation), options.connections, options.streams, options.key_space,
                  options.key_bytes, options.value_bytes, outcome.calls, outcome.failures,
                  env::in_seconds(outcome.took), outcome.rate(), microseconds(outcome.latencies.mean()));
  for (const auto& [name, share] : kQuantiles)
    json += fmt::format(R"(,"{}":{:.1f})", name, microseconds(outcome.latencies.quantile(share)));
  json += fmt::format(R"(,"max":{:.1f}}},"errors":{{)", microseconds(outcome.latencies.max()));
  const char* comma = "";
  for (const auto& [error, times] : outcome.errors) {
    json += comma;
    append_json_string(json, error);
    json += fmt::format(":{}", times);
    comma = ",";
  }
  json += '}';
  if (options.operation == Operation::cluster) json += fmt::format(R"(,"nodes":{})", options.nodes);
  for (const auto& [name, values] : outcome.figures)
    json += fmt::format(R"(,"{}":[{:.1f}])", name, fmt::join(values, ","));
  return json + "}\n";
}

std::string to_svg(const BenchOptions& options, const LoadResult& outcome) {
  constexpr double kLeft = 70, kWidth = 800, kBottom = 340, kDecade = 50;  // pixels
  constexpr env::Duration kLowest = std::chrono::microseconds(10), kHighest = std::chrono::seconds(10);
  constexpr size_t kTimeLabels = 8;
  const size_t intervals = std::max<size_t>(outcome.timeline.size(), 1);
  const auto x = [&](size_t i) { return kLeft + kWidth * static_cast<double>(i) / static_cast<double>(intervals); };
  const auto y = [&](env::Duration latency) {
    return kBottom - kDecade * std::log10(microseconds(std::clamp(latency, kLowest, kHighest)) / microseconds(kLowest));
  };
  std::string svg = fmt::format(
      R"(<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 900 380" font-family="sans-serif" font-size="13">)"
      R"(<rect width="900" height="380" fill="white"/><text x="{}" y="22">{}, {:.0f} calls a second: )"
      R"(<tspan fill="firebrick">longest</tspan> and <tspan fill="steelblue">mean</tspan> latency in each {}</text>)",
      kLeft, name_of(options.operation), outcome.rate(), go_duration(Interval::kLength));
  for (env::Duration line = kLowest; line <= kHighest; line *= 10) {
    svg += fmt::format(R"(<path d="M{} {:.0f}h{}" stroke="lightgray"/>)", kLeft, y(line), kWidth);
    svg += fmt::format(R"(<text x="{}" y="{:.0f}" text-anchor="end">{}</text>)", kLeft - 8, y(line) + 4,
                       go_duration(line));
  }
  for (size_t i = 0; i <= intervals; i += (intervals + kTimeLabels - 1) / kTimeLabels)
    svg += fmt::format(R"(<text x="{:.0f}" y="{}" text-anchor="middle">{}</text>)", x(i), kBottom + 22,
                       go_duration(Interval::kLength * static_cast<int64_t>(i)));
  std::string longest, mean;
  for (size_t i = 0; i < outcome.timeline.size(); ++i) {
    const Interval& interval = outcome.timeline[i];
    if (interval.calls == 0) continue;
    longest += fmt::format("{:.1f},{:.1f} ", x(i), y(interval.max));
    mean += fmt::format("{:.1f},{:.1f} ", x(i), y(interval.sum / static_cast<int64_t>(interval.calls)));
  }
  svg += fmt::format(R"(<polyline fill="none" stroke="firebrick" points="{}"/>)", longest);
  svg += fmt::format(R"(<polyline fill="none" stroke="steelblue" points="{}"/>)", mean);
  return svg + "</svg>\n";
}

}  // namespace holdfast::bench
