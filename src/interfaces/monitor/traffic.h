// Traffic counts a member's requests, watchers and leases by key prefix and by client, in a fixed amount of memory
// (docs/decisions/0074).
//
// Each I/O thread counts into small tables of its own, without locks. Once a second, a task visits the threads in turn
// and adds their tables to the shared ones, from which reports are made. Names (prefixes or client hosts) that don't
// fit into a table are counted together as kOtherName.
//
// Free functions extract the key from a serialized request, and the prefix from a key.
#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "base/mutex.h"
#include "env/executor.h"

namespace holdfast::monitor {

enum class RequestKind : uint8_t { read, write, lease_grant, lease_renewal, other };
inline constexpr std::array<std::string_view, 5> kRequestKinds = {"read", "write", "lease_grant", "lease_renewal",
                                                                  "other"};

// No prefix has these names, because prefixes end with a slash.
inline constexpr std::string_view kOtherName = "(other)";
inline constexpr std::string_view kNoPrefixName = "(no prefix)";
// Enough for an IPv6 address.
inline constexpr size_t kTrafficNameBytesMax = 48;

// Returns the key up to its `depth`-th slash, not counting a leading one: "/registry/pods/" for depth 2. Only the first
// kTrafficNameBytesMax bytes are searched. If they have fewer slashes, the prefix ends at the last one; if they have no
// slash, it is empty.
std::string_view prefix_of(std::string_view key, uint32_t depth);

struct RequestCounts {
  std::array<uint64_t, kRequestKinds.size()> requests{};
  uint64_t errors = 0;
  uint64_t bytes = 0;
  uint64_t nanoseconds = 0;
  // Histogram: the first bucket ends at 33 µs, and each further one at twice the time.
  std::array<uint32_t, 20> latencies{};

  void add(const RequestCounts& more);
  uint64_t of(RequestKind kind) const { return requests[static_cast<size_t>(kind)]; }
  uint64_t all() const;
  // Estimates the latency that `fraction` of the requests stayed below; 0 without requests.
  env::Duration quantile(double fraction) const;
};

// Current numbers of watchers and leases.
struct TrafficGauges {
  uint32_t watchers = 0;
  uint32_t slow_watchers = 0;
  uint32_t leases = 0;

  void add(const TrafficGauges& more);
};

class Traffic {
 public:
  static constexpr size_t kNamesPerThread = 128;  // in one second, of prefixes and of clients each
  static constexpr size_t kNamesMax = 200;        // in a report
  static constexpr size_t kHistorySeconds = 300;  // a name that is unused for so long is forgotten

  // Reports the watchers or leases of `key`. `address` is their client's, or empty.
  using Found = absl::FunctionRef<void(std::string_view key, std::string_view address, const TrafficGauges&)>;
  // Called on each thread once a second. It must report that thread's watchers and leases by calling the Found.
  using Survey = std::function<void(env::Executor& thread, Found)>;

  // There must be at least one thread. The threads must be stopped before this object is destroyed.
  Traffic(const std::vector<env::Executor*>& threads, uint32_t prefix_depth);
  ~Traffic();
  // Must be called once.
  void start(Survey survey);

  static constexpr env::Duration kNotTimed{-1};
  struct Request {
    RequestKind kind = RequestKind::other;
    bool failed = false;
    std::string_view address;  // "10.0.0.1:40312"; clients are counted by host
    std::string_view key;      // empty: the request has none
    size_t bytes = 0;
    env::Duration latency = kNotTimed;
  };
  // Must be called on `thread`, which must be one of the constructor's. Returns true for a client's first request in
  // each second. The caller may then call name_user().
  bool count(const env::Executor& thread, const Request& request);
  // Records the authenticated user of the client at `address`, for Row::example. Must be called on `thread`.
  void name_user(const env::Executor& thread, std::string_view address, std::string_view user);

  // --- any thread ---

  struct Row {
    std::string name;     // escaped like a string in Go, without the quotes
    std::string example;  // clients only: "10.0.0.1:40312 (alice)", escaped
    RequestCounts recent;
    RequestCounts total;  // since the name appeared; its histogram may have overflowed
    TrafficGauges gauges;
  };
  struct Report {
    env::Duration window;                // the time that Row::recent covers: 5 to 10 s; from 1 s just after startup
    std::vector<Row> prefixes, clients;  // the busiest first
  };
  Report report() const;

  struct Sample {
    env::Instant end;
    env::Duration duration, p50, p99;
    uint64_t reads, writes, errors;
  };
  // Returns a sample for each of the last kHistorySeconds, the oldest first.
  std::vector<Sample> history() const;

 private:
  class ThreadTable;
  struct Shard;
  struct Entry {
    std::string example;
    RequestCounts current, previous, total;  // two windows, and all time
    TrafficGauges gauges, next_gauges;       // of the last round, and of the running one
    uint32_t idle_rounds = 0;
  };
  using Table = std::map<std::string, Entry, std::less<>>;

  Shard& shard_of(const env::Executor& thread);
  void collect(size_t shard);
  void merge(Shard& shard);
  static Entry& entry_for(Table& table, std::string_view name, uint64_t activity);
  void finish_round(env::Instant now);
  static std::vector<Row> rows_of(const Table& table);

  const uint32_t prefix_depth_;
  std::vector<Shard> shards_;
  Survey survey_;

  mutable Mutex mutex_;
  Table prefixes_ ABSL_GUARDED_BY(mutex_), clients_ ABSL_GUARDED_BY(mutex_);
  RequestCounts round_ ABSL_GUARDED_BY(mutex_);  // all requests of the running round
  env::Instant round_start_ ABSL_GUARDED_BY(mutex_), current_start_ ABSL_GUARDED_BY(mutex_),
      previous_start_ ABSL_GUARDED_BY(mutex_);
  std::deque<Sample> history_ ABSL_GUARDED_BY(mutex_);
};

// Returns the key of a serialized request that has it in field 1, or nothing. For statistics: it reads only the first
// few fields, and accepts any bytes.
std::string_view key_of_request(std::string_view request);
// Like key_of_request(), for a TxnRequest: returns its first key. Sets `kind` to read if all operations are ranges, and
// to write otherwise, or if there are too many to check.
std::string_view key_of_txn(std::string_view request, RequestKind& kind);

}  // namespace holdfast::monitor
