// Lessor manages leases and the keys attached to them (LEA-01..16; etcd server/lease). It is a state machine without
// clock, threads or I/O: the caller passes the time, and stores the records that are returned. Free functions encode
// and parse these records (LeaseRecord).
//
// The leases' ids, TTLs, checkpoints and keys are replicated, so they are the same on every member. Expiry is not
// replicated: only the *primary* (the leader's lessor) measures time, with its own monotonic clock. On other members
// leases never expire. An expired lease stays until its revocation is applied from the Raft log.
//
// Threads: the class has no lock of its own. apply::GuardedLessor protects it with one, for two kinds of callers. Only
// the apply owner (the executor that applies committed entries) changes leases and keys. Background jobs and RPCs
// renew, promote, demote and read. Since only the apply owner changes keys, it may call lease_of() without the lock.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/container/flat_hash_set.h"
#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/heap.h"
#include "base/types.h"
#include "env/clock.h"

namespace holdfast::lease {

// The stored form of a lease in the bucket `lease` (BKT-04; etcd leasepb.Lease). Key: the id, 8 bytes big-endian.
// Value: {1 ID, 2 TTL, 3 RemainingTTL}. The expiry isn't stored (LEA-16).
struct LeaseRecord {
  LeaseId id;
  int64_t ttl = 0;            // seconds, as granted
  int64_t remaining_ttl = 0;  // seconds, from the last checkpoint; 0: none
  bool operator==(const LeaseRecord&) const = default;
};

std::string record_key(LeaseId id);
std::string record_value(const LeaseRecord& record);
// Returns nothing if the record is malformed. Skips unknown fields.
std::optional<LeaseRecord> parse_record(std::string_view value);

// TTLs are in seconds.
inline constexpr int64_t kTtlMax = 9'000'000'000;  // LEA-02

struct LessorOptions {
  // Minimum TTL: shorter ones are raised to it (LEA-02). The server sets it to ceil(1.5 * election timeout).
  int64_t ttl_min = 2;
  // Maximum number of leases to revoke in a second. A promotion spreads the expiries, so that the leases don't all
  // expire at once (LEA-13). expired() returns at most half of this, because it is called twice a second (LEA-14).
  int revoke_rate = 1000;
  // expired() returns a lease again after this time if it still exists.
  env::Duration expired_retry_interval = std::chrono::seconds(3);
  // Feature gate LeaseCheckpoint (LEA-15).
  bool checkpoints = false;
  env::Duration checkpoint_interval = std::chrono::minutes(5);
};

// A lease's remaining TTL in seconds. The leader replicates it, so that a new leader doesn't restart the full TTL.
struct Checkpoint {
  LeaseId id;
  int64_t remaining_ttl = 0;
  bool operator==(const Checkpoint&) const = default;
};

// The state of a lease, for TimeToLive (LEA-11).
struct LeaseStatus {
  int64_t granted_ttl = 0;
  int64_t remaining_ttl = 0;   // from the last checkpoint; 0: none
  env::Duration remaining{0};  // until expiry; negative if expired; Duration::max() if not primary
  // In whole seconds, rounded towards zero as in Go.
  int64_t remaining_seconds() const { return std::chrono::duration_cast<std::chrono::seconds>(remaining).count(); }
};

class Lessor {
 public:
  explicit Lessor(LessorOptions options);
  ~Lessor();
  Lessor(const Lessor&) = delete;
  Lessor& operator=(const Lessor&) = delete;

  // --- replicated changes: apply owner only ---

  // Creates a lease and returns the record to store. Any id but 0 is accepted. `now` is used on the primary only.
  // Errors: lease_not_found (id 0), lease_ttl_too_large, lease_exist.
  absl::StatusOr<LeaseRecord> grant(LeaseId id, int64_t ttl, env::Instant now);

  // Removes the lease. The caller must first delete its keys from the store, in ascending order (LEA-04); this
  // also detaches them. Returns false if there is no such lease.
  bool revoke(LeaseId id);

  // Sets the lease's remaining TTL (LEA-15). The current expiry stays until the next promotion or renewal. Returns the
  // record to store, or nothing if there is no such lease.
  std::optional<LeaseRecord> checkpoint(LeaseId id, int64_t remaining_ttl, env::Instant now);

  // Attaches a key to a lease, and detaches it from its old one. Returns false and changes nothing if there is no such
  // lease.
  bool attach(LeaseId id, std::string_view key);
  void detach(std::string_view key);
  LeaseId lease_of(std::string_view key) const;  // 0: the key has no lease

  // Replaces all leases by the stored ones, without keys. TTLs below the minimum are raised. The lessor isn't primary
  // afterwards; leases start to expire when it is promoted (LEA-16).
  void restore(const std::vector<LeaseRecord>& records);
  // Exchanges all leases and keys with `other`. Neither may be primary.
  void swap_leases(Lessor& other);

  // --- time ---

  // Makes this lessor the primary (LEA-13). Every lease restarts with its remaining TTL, or its whole TTL if it has
  // none, plus `extend` (the election timeout).
  void promote(env::Duration extend, env::Instant now);
  void demote();
  bool is_primary() const { return primary_; }

  enum class RenewOutcome : uint8_t {
    renewed,
    not_primary,
    not_found,
    // The lease has expired, but isn't revoked yet. The caller should retry when it is revoked or this lessor is
    // demoted (LEA-08).
    expired,
    // The lease has a checkpoint, which must first be reset to 0 through the Raft log (LEA-08).
    checkpointed
  };
  struct Renewal {
    RenewOutcome outcome = RenewOutcome::not_found;
    int64_t ttl = 0;  // the granted TTL if renewed
  };
  // Restarts the lease's TTL.
  Renewal renew(LeaseId id, env::Instant now);

  // Returns the expired leases, the oldest first: at most `limit`, and at most revoke_rate / 2 (LEA-14). Each is
  // returned again after expired_retry_interval. Empty if this lessor isn't primary.
  std::vector<LeaseId> expired(env::Instant now, size_t limit);
  // Returns the checkpoints to propose, at most `limit` (LEA-15). Empty if this lessor isn't primary or checkpoints are
  // off.
  std::vector<Checkpoint> checkpoints_due(env::Instant now, size_t limit);

  // --- queries ---

  bool contains(LeaseId id) const { return leases_.contains(id.value); }
  size_t size() const { return leases_.size(); }
  const LessorOptions& options() const { return options_; }
  // An estimate for the leases and their copies of the keys. Any thread, even during a change.
  size_t memory_bytes() const { return memory_bytes_; }
  std::optional<LeaseStatus> status(LeaseId id, env::Instant now) const;
  // Returns the lease's keys in ascending order; empty if there is no such lease.
  std::vector<std::string> keys_of(LeaseId id) const;
  // Estimates the memory that the result of keys_of() takes, in constant time.
  size_t keys_bytes(LeaseId id) const;
  // Returns the lease's first key at or after `from`, if there is one.
  std::optional<std::string> first_key(LeaseId id, std::string_view from) const;
  // For statistics: looks at up to `limit` arbitrary leases, and visits the first key of each. `weight` is the number
  // of leases that it stands for.
  void sample(size_t limit, absl::FunctionRef<void(std::string_view key, uint32_t weight)> visit) const;
  // All leases, ordered by expiry and then by id (LEA-12). This is done in two steps: only expiries() needs the lessor,
  // list_of() sorts its result.
  using Expiries = std::vector<std::pair<env::Instant, LeaseId>>;
  Expiries expiries() const;
  static std::vector<LeaseId> list_of(Expiries expiries);
  std::vector<LeaseId> list() const { return list_of(expiries()); }

  // For tests: returns true if the internal structures agree.
  bool is_consistent() const;

 private:
  struct Lease;
  struct Item;
  struct ItemHash {
    using is_transparent = void;
    size_t operator()(const Item* item) const;
    size_t operator()(std::string_view key) const;
  };
  struct ItemEqual {
    using is_transparent = void;
    bool operator()(const Item* a, const Item* b) const { return a == b; }
    bool operator()(const Item* a, std::string_view b) const;
    bool operator()(std::string_view a, const Item* b) const { return (*this)(b, a); }
  };
  struct ScheduledCheckpoint {
    env::Instant when;
    LeaseId id;
  };

  Lease* find(LeaseId id) const;
  void refresh(Lease& lease, env::Duration extend, env::Instant now);
  void schedule_checkpoint(const Lease& lease, env::Instant now);
  void spread_expiries(env::Duration extend, env::Instant now);
  void clear();

  // The queue of leases by `due`: a binary heap. Each lease knows its position.
  void queue_put(Lease& lease, env::Instant due);
  void queue_erase(Lease& lease);
  struct ByDue {
    static bool less(const Lease* a, const Lease* b);
    static void moved(Lease* lease, size_t position);
  };

  const LessorOptions options_;
  bool primary_ = false;
  std::atomic<size_t> memory_bytes_ = 0;
  absl::flat_hash_map<int64_t, std::unique_ptr<Lease>> leases_;
  absl::flat_hash_set<Item*, ItemHash, ItemEqual> items_;
  IndexedHeap<Lease*, ByDue> queue_;            // filled on the primary only
  std::vector<ScheduledCheckpoint> scheduled_;  // a heap, the earliest first
};

}  // namespace holdfast::lease
