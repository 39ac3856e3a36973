// WriteFlows tells quiet writers from busy ones while a member's writes are queued, and chooses how many bytes may be in
// flight (docs/decisions/0120). Not thread-safe. It remembers two periods.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <string_view>
#include <unordered_map>

#include "env/clock.h"
#include "limits/client_id.h"

namespace holdfast::limits {

class WriteFlows {
 public:
  // `window_min` is in bytes. `period` is also the queueing delay that a bulk writer may cause while it is alone.
  WriteFlows(size_t window_min, env::Duration period) : window_min_(window_min), period_(period) {}

  // Call it before add() and window(). `has_remote_writes`: another member has written since the last call.
  void advance(env::Instant now, bool has_remote_writes);
  void on_applied(size_t bytes) { applied_ += bytes; }

  struct Verdict {
    uint64_t flow;       // equal for writes with the same connection and prefix
    size_t extra_bytes;  // by which the write may exceed the window without queueing; 0 unless it is quiet
  };
  Verdict add(ClientId client, std::string_view key, size_t bytes);
  // Returns how many bytes may be proposed but not applied.
  size_t window() const;

 private:
  // The flows of one kind.
  struct Counts {
    std::unordered_map<uint64_t, size_t> current, previous;  // bytes
    size_t largest = 0, previous_largest = 0;
  };
  bool is_quiet(const Counts& counts, uint64_t flow) const;

  const size_t window_min_;
  const env::Duration period_;
  std::array<Counts, 4> kinds_;  // hosts, connections, and the prefixes and directories of each connection
  size_t applied_ = 0, previous_applied_ = 0;
  env::Instant now_, period_end_, shared_until_;
};

}  // namespace holdfast::limits
