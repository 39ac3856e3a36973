// The admission policy for writes (docs/decisions/0118). Each limited resource has a Room for each kind of write, and
// judge() compares a write's need with it. All functions are pure; consensus::PrefixGate applies them.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"

namespace holdfast::limits {

// What a write does to its keys. A resource that fills up refuses the kinds in this order.
enum class WriteKind : uint8_t {
  growth,           // a new key, or a much larger value
  update,           // a value that barely grows, or a new lease
  likely_deletion,  // an encrypted value that grows as if it became a deletion
  deletion,         // an update of a Kubernetes object that is being deleted
  vital,            // what Kubernetes needs to keep its leaders, and to compact
};

struct Put {
  std::string_view key, value;
  int64_t old_bytes = 0, new_bytes = 0;  // of the key's current and next revision; a new key has 0 old bytes
};
// `has_key` looks up a key in the store, to find out where Kubernetes' keys begin.
WriteKind classify(const Put& put, absl::FunctionRef<bool(std::string_view)> has_key);

inline constexpr int64_t kUnlimited = INT64_MAX / 4;

struct Room {
  int64_t of(WriteKind kind) const { return bytes.at(static_cast<size_t>(kind)); }

  std::array<int64_t, 5> bytes = {kUnlimited, kUnlimited, kUnlimited, kUnlimited, kUnlimited};  // may be negative
  int64_t history = 0;  // the most that a compaction could add
};

enum class Compaction : uint8_t {
  none,
  pending,         // it was requested, and hasn't freed its space yet
  needs_revision,  // the last one was at the current revision, whose deletions would make room after another
};
enum class Verdict : uint8_t { fits, waits_for_writes, waits_for_compaction, exceeds };

// `in_flight` is the need of the writes that aren't applied yet, which may still fail.
Verdict judge(const Room& room, WriteKind kind, int64_t need, int64_t in_flight, Compaction compaction);

inline constexpr int64_t kIndexBytesPerRevision = 32;  // or for each lease
inline constexpr int64_t kIndexBytesPerDeletion = 128;

// The use of --limit-index-memory by the key index and the leases, in bytes (docs/decisions/0128).
struct IndexUsage {
  int64_t percent() const { return 100 * (used + fragmented) / limit; }
  bool is_full() const;  // so that updates are refused

  int64_t limit = kUnlimited;
  int64_t used = 0;
  int64_t live = 0;        // the part of `used` that no compaction frees
  int64_t fragmented = 0;  // beyond the usual amount
  int64_t deletions = 0;   // the part of `used` that deleting keys has added, which nobody can refuse
};

// The resources that all keys share, in the order in which a write is told that it exceeds them.
enum class Resource : uint8_t { database, disk, live_data, live_index, index };
template <class T>
struct ByResource : std::array<T, 5> {
  auto& operator[](this auto&& self, Resource resource) { return self.at(static_cast<size_t>(resource)); }
};

// Returns the largest database that is far enough below `quota`, which must be positive, to end the alarm.
int64_t size_to_end_alarm(int64_t quota);

Room database_room(int64_t quota, int64_t size, bool is_shrinking);
Room disk_room(int64_t free_bytes);
// Keeps the live data of a Kubernetes cluster so small that a compaction can always end the alarm.
Room live_data_room(int64_t quota, int64_t live_bytes);
Room live_index_room(const IndexUsage& usage);
Room index_room(const IndexUsage& usage);

struct PrefixUsage {
  int64_t used = 0, live = 0;
  // The smallest values so far. They exceed the limit if its rule came too late.
  int64_t least_used = INT64_MAX, least_live = INT64_MAX;
};
Room prefix_room(int64_t limit, const PrefixUsage& usage);

// These errors have the code of EtcdError::no_space, and its text or a longer one.
absl::Status refusal(Resource resource);
absl::Status prefix_full_error(std::string_view prefix, int64_t limit_bytes);
// True for those with a longer text.
bool is_quota_refusal(const absl::Status& status);

}  // namespace holdfast::limits
