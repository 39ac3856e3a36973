#include "limits/write_flows.h"

#include <algorithm>
#include <functional>
#include <utility>

namespace holdfast::limits {

namespace {

constexpr size_t kQuietFactor = 16;
// Longer than the interval between the heartbeats of a Kubernetes node.
constexpr env::Duration kSharedMemory = std::chrono::seconds(15);
constexpr size_t kFlowKeyBytesMax = 256;

std::string_view directory_of_key(std::string_view key) { return key.substr(0, key.rfind('/') + 1); }

// Returns "/registry/pods/" for "/registry/pods/default/".
std::string_view two_segments_of(std::string_view directory) {
  const size_t second = directory.find('/', directory.find('/', 1) + 1);
  return second == std::string_view::npos ? directory : directory.substr(0, second + 1);
}

}  // namespace

void WriteFlows::advance(env::Instant now, bool has_remote_writes) {
  now_ = now;
  const bool was_idle = now >= period_end_ + period_;
  if (has_remote_writes && !was_idle) shared_until_ = now + kSharedMemory;
  if (now < period_end_) return;
  for (Counts& counts : kinds_) {
    if (std::ranges::any_of(counts.current, [&](const auto& flow) { return is_quiet(counts, flow.first); }))
      shared_until_ = std::max(shared_until_, period_end_ + kSharedMemory);
    counts = was_idle ? Counts() : Counts{{}, std::move(counts.current), 0, counts.largest};
  }
  previous_applied_ = was_idle ? 0 : applied_;
  applied_ = 0;
  period_end_ = now + period_;
}

bool WriteFlows::is_quiet(const Counts& counts, uint64_t flow) const {
  const auto previous = counts.previous.find(flow);
  const size_t bytes = counts.current.at(flow) + (previous == counts.previous.end() ? 0 : previous->second);
  return bytes <= std::min(window_min_ / 2, (counts.largest + counts.previous_largest) / kQuietFactor);
}

// Quiet clients have more room than quiet prefixes, of which a runaway writer may have many.
WriteFlows::Verdict WriteFlows::add(ClientId client, std::string_view key, size_t bytes) {
  const std::string_view directory = directory_of_key(key.substr(0, kFlowKeyBytesMax));
  const std::hash<std::string_view> hash;
  const std::array<uint64_t, 4> flows = {client.host.number(), client.connection,
                                         client.connection + hash(two_segments_of(directory)),
                                         client.connection + hash(directory)};
  size_t extra_bytes = 0;
  for (size_t kind = 0; kind < kinds_.size(); ++kind) {
    Counts& counts = kinds_[kind];
    counts.largest = std::max(counts.largest, counts.current[flows[kind]] += bytes);
    if (extra_bytes == 0 && is_quiet(counts, flows[kind])) extra_bytes = (kinds_.size() - kind) * window_min_ / 4;
  }
  return {flows[2], extra_bytes};
}

size_t WriteFlows::window() const {
  return window_min_ + (now_ < shared_until_ ? 0 : std::max(applied_, previous_applied_));
}

}  // namespace holdfast::limits
