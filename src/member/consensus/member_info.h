// MemberInfo reads a member's current state, and MemberOperations runs maintenance work on its files. Request handling,
// RPC services and HTTP endpoints use these interfaces. MemberView and BackendOperations implement them.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/task.h"
#include "base/types.h"
#include "env/executor.h"
#include "limits/limit_table.h"

namespace holdfast::apply {
struct Alarm;  // apply/alarm_store.h
}
namespace holdfast::membership {
class RaftCluster;  // membership/cluster.h
}
namespace holdfast::mvcc {
class Store;
struct HashResult;
}  // namespace holdfast::mvcc

namespace holdfast::consensus {

class SnapshotPieces;  // consensus/snapshot.h

// Why a member serves no keys, not even to serializable reads (docs/decisions/0117).
enum class Fence : uint8_t {
  none,
  lost_entries,   // its log lacks entries that it has acknowledged
  other_history,  // other members have a different history under the same cluster ID
  duplicate,      // another process responds at its stored URL
};
// Explains a fence other than `none` to operators.
inline std::string_view describe(Fence fence) {
  return fence == Fence::lost_entries ? "its log lacks entries that it has acknowledged (docs/volumes.md)"
         : fence == Fence::duplicate  ? "it is a clone of another process of this member (docs/volumes.md)"
                                      : "other members have a different history of this cluster (docs/volumes.md)";
}

// Thread-safe; every call returns at once. Each value was correct at some recent moment, but two values may be from
// different moments. The methods up to store() are called for each request and cost one or two atomic loads. The others
// may take a lock and copy.
class MemberInfo {
 public:
  virtual ~MemberInfo() = default;

  virtual MemberId member_id() const = 0;
  virtual ClusterId cluster_id() const = 0;
  virtual Term term() const = 0;
  virtual MemberId leader() const = 0;  // 0: none
  virtual Index committed() const = 0;
  virtual Index applied() const = 0;
  // True if this member is a learner. False while it isn't in the member list (GEN-08).
  virtual bool is_learner() const = 0;
  // True for a learner without --learner-serves-clients, which refuses most requests (GEN-08).
  virtual bool is_restricted_learner() const { return is_learner(); }
  virtual Fence fence() const { return Fence::none; }
  // True if this member is fenced, or hasn't heard from a leader for longer than an election takes.
  virtual bool is_cut_off() const { return false; }
  virtual bool installs_snapshot() const { return false; }
  virtual int64_t db_size() const = 0;     // bytes allocated, BKT-15
  virtual int64_t quota_size() const = 0;  // bytes that count towards the quota
  // The store to read from; never null. Installing a snapshot replaces the store. Reads in progress share the old one
  // and keep it alive; it is then destroyed on the apply executor.
  virtual std::shared_ptr<mvcc::Store> store() const = 0;

  // ---

  // Sorted by type, then by member, as Maintenance.Alarm returns them.
  virtual std::vector<apply::Alarm> alarms() const = 0;
  // True during any NOSPACE alarm, and while this member is about to raise its own NOSPACE alarm again. Much cheaper
  // than alarms().
  virtual bool lacks_space() const = 0;
  // Members, versions and downgrade state: an immutable copy, never null.
  virtual std::shared_ptr<const membership::RaftCluster> cluster() const = 0;
  // The smallest among the other members, as far as they have reported them.
  virtual limits::ApplyLimits peer_limits() const { return {}; }
  virtual int64_t db_size_in_use() const = 0;       // bytes
  virtual bool disk_full() const = 0;               // only a small reserve is left, for deletes and compactions
  virtual bool waits_for_space() const = 0;         // a backend commit is being retried, because the disk is full
  virtual bool has_slow_disk() const = 0;           // jobs::StallMonitor has recently found the disk slow
  virtual bool has_low_disk() const = 0;            // jobs::SpaceMonitor finds the disk full or nearly full
  virtual std::string storage_version() const = 0;  // "3.7.0"; empty if unknown
  // raft.Status as JSON, for /debug/vars (HTTP-09). "null" before raft runs.
  virtual std::string raft_status_json() const = 0;
};

// Maintenance work on the member's files. Thread-safe. Each callback runs exactly once, on `reply_on`, never inside the
// call.
class MemberOperations {
 public:
  virtual ~MemberOperations() = default;

  using Done = UniqueFunction<void(absl::Status)>;
  // Defragments the backend (BKT-14). Returns the engine's error text.
  virtual void defragment(env::Executor& reply_on, Done done) = 0;
  // Makes everything applied so far durable in the backend (KV-29).
  virtual void commit_backend(env::Executor& reply_on, Done done) = 0;

  // Opens a snapshot of the applied state, as a bbolt file. Each call of the returned function starts to read it from
  // the beginning. The snapshot stays open until all readers and all copies of the function are gone. Errors:
  // `stopped`.
  using ReadSnapshot = std::function<std::unique_ptr<SnapshotPieces>()>;
  virtual void open_snapshot(env::Executor& reply_on, UniqueFunction<void(absl::StatusOr<ReadSnapshot>)> done) = 0;

  struct BackendHash {
    uint32_t hash = 0;
    Revision revision;
  };
  // Hashes the whole backend (MNT-06). Also returns the store's revision at that moment.
  virtual void hash(env::Executor& reply_on, UniqueFunction<void(absl::StatusOr<BackendHash>)> done) = 0;
  // Runs apply::hash_state() outside the I/O threads.
  using StateHashes = std::map<std::string, uint32_t>;
  virtual void hash_state(env::Executor& reply_on, UniqueFunction<void(absl::StatusOr<StateHashes>)> done) = 0;
  // Runs mvcc::Store::hash_kv() outside the I/O threads (MNT-07). Errors: compacted, future_rev.
  virtual void hash_kv(env::Executor& reply_on, Revision revision,
                       UniqueFunction<void(absl::StatusOr<mvcc::HashResult>)> done) = 0;
  // Like hash_kv(), for the corruption checks between members. FailedPrecondition if the hash isn't comparable.
  void comparable_hash_kv(env::Executor& reply_on, Revision revision,
                          UniqueFunction<void(absl::StatusOr<mvcc::HashResult>)> done);
};

}  // namespace holdfast::consensus
