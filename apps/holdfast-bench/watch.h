// Implements Operation::watch: opens watchers, puts their keys and counts the events that arrive. EventCheck verifies
// that each watcher gets every event once and in order.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>

#include "apps/holdfast-bench/load.h"

namespace holdfast::bench {

// Checks that the watchers of one stream get every event once and in order. Each watches one key, so the versions of
// its events must increase by one. A deletion resets the version.
class EventCheck {
 public:
  // Checks a serialized WatchResponse. Returns a description of the first error, if there is one.
  std::optional<std::string> note(std::string_view response);
  // Number of watchers that have received a deletion of their key.
  uint64_t ended() const { return ended_; }
  // Smallest and largest number of events per watcher, and the number of watchers with events.
  struct Spread {
    uint64_t watchers = 0, least = UINT64_MAX, most = 0;
    void add(const Spread& other);
  };
  Spread spread() const;

 private:
  struct Watched {
    int64_t revision = 0;
    int64_t version = 0;
    uint64_t events = 0;
  };
  std::optional<std::string> note_event(int64_t watch, std::string_view event);

  std::unordered_map<int64_t, Watched> watched_;
  uint64_t ended_ = 0;
};

// Opens `--watchers` watchers over connections x streams watch streams; watcher i watches key i modulo --key-space.
// When all are created, it sends puts for the given duration or number, but only as fast as the watchers keep up
// (about 20,000 undelivered events at most). In the result, `calls` counts events, and the latencies are those of the
// puts. With BenchOptions::hold or BenchOptions::listen there are no puts.
LoadResult run_watch(const BenchOptions& options, const env::Clock& clock);

}  // namespace holdfast::bench
