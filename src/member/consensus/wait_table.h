// WaitTable keeps the callbacks of pending proposals by request id, until their result arrives. RequestIdGenerator
// creates the ids, RequestMetrics counts and times the proposals, and Deliveries batches the responses into one task
// per executor.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <queue>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "apply/result.h"
#include "base/mutex.h"
#include "base/types.h"
#include "consensus/request_path.h"
#include "env/clock.h"
#include "env/executor.h"
#include "env/metrics.h"

namespace holdfast::consensus {

// RequestIdGenerator creates request ids without coordination between members (PUT-04):
//
//   | 16 bits: low bits of the member id | 48 bits: a counter that begins at a random number |
//
// etcd begins at the time. Two members with the same prefix then reach the same ids, and take each other's results for
// their own. Thread-safe.
class RequestIdGenerator {
 public:
  RequestIdGenerator(MemberId member, uint64_t random);
  uint64_t next();

 private:
  const uint64_t prefix_;
  std::atomic<uint64_t> suffix_;
};

// RequestMetrics counts pending and failed proposals, and measures the time from proposal to result (MET-06, MET-08,
// PUT-25). Thread-safe.
class RequestMetrics {
 public:
  explicit RequestMetrics(env::Metrics& metrics);

  void on_proposed() { pending_.add(1); }
  void on_dropped() { failed_.increment(); }
  enum class Outcome : uint8_t { result, gave_up };
  // `gave_up` means that the client got an error before there was a result (timeout, stop). It counts as a failed
  // proposal.
  void on_responded(api::Command command, env::Duration took, bool success, Outcome outcome);

 private:
  struct Durations {
    env::Histogram* success;
    env::Histogram* failure;
  };
  env::Gauge& pending_;
  env::Counter& failed_;
  absl::flat_hash_map<api::Command, Durations> durations_;  // constant after construction
};

// Batches responses by executor, so that each executor gets one task for all its responses. Hundreds of responses are
// sent at a time; a task and a wake-up for each would cost more than the responses themselves.
template <class Completion>
class Deliveries {
 public:
  // `expected`: the number of responses; only used to reserve memory.
  explicit Deliveries(size_t expected) : expected_(expected) {}

  void add(env::Executor& executor, Completion response) { of(executor).push_back(std::move(response)); }
  // Posts one task to each executor. It calls `give(answer)` for each response, in the order of add().
  template <class Give>
  void post(Give give) {
    for (auto& [executor, responses] : deliveries_)
      executor->post([responses = std::move(responses), give]() mutable {
        for (Completion& response : responses) give(response);
      });
    deliveries_.clear();
  }

 private:
  struct Delivery {
    env::Executor* executor;
    std::vector<Completion> responses;
  };

  std::vector<Completion>& of(env::Executor& executor) {
    for (Delivery& delivery : deliveries_)
      if (delivery.executor == &executor) return delivery.responses;
    std::vector<Completion>& responses = deliveries_.emplace_back(Delivery{&executor, {}}).responses;
    responses.reserve(expected_);
    return responses;
  }

  const size_t expected_;
  std::vector<Delivery> deliveries_;  // at most one for each I/O thread
};

// WaitTable keeps the callbacks of pending proposals by request id, until their result arrives (etcd pkg/wait; PUT-07,
// PUT-08). Only the member that made the proposal has an entry for it. Thread-safe: I/O threads add waiters, ApplyOwner
// passes results to them, and RequestTimeouts expires them.
//
// Each waiter is completed exactly once, by a task on its own executor: through trigger(), trigger_all() or fail(),
// after its deadline, or through close().
class WaitTable {
 public:
  struct Waiter {
    env::Executor* reply_on;
    env::Instant started;
    env::Instant deadline;
    api::Command command;
    ProposalDone done;
    const limits::Requester* client = &limits::kOwnRequest;  // must exist until `done` runs
    env::Instant refuse_at = kNoDeadline;
  };

  struct Completion {
    uint64_t id;
    std::unique_ptr<apply::Result> result;
  };

  WaitTable(const env::Clock& clock, RequestMetrics& metrics) : clock_(clock), metrics_(metrics) {}

  // `id` must not be in the table yet; a duplicate terminates the process. After close(), the waiter fails with
  // close()'s status.
  void add(uint64_t id, Waiter waiter);
  bool contains(uint64_t id) const;
  limits::ClientId client_of(uint64_t id) const;  // the default if there is no such waiter
  // Notes that an entry without a waiter was applied, which another member has usually proposed.
  void note_remote_entry() { has_remote_entries_.store(true, std::memory_order_relaxed); }
  bool take_remote_entries() { return has_remote_entries_.exchange(false, std::memory_order_relaxed); }
  // Fails the waiter with `canceled` if its client has gone. Only for a proposal that isn't in Raft's log.
  void drop_if_abandoned(uint64_t id);
  // Fails the waiter with api::try_elsewhere() if its `refuse_at` has come. If this returns true, the proposal must
  // never reach Raft's log.
  bool refuse_if_due(uint64_t id, env::Instant now);
  // Passes the result to the waiter. Returns false if there is none.
  bool trigger(uint64_t id, std::unique_ptr<apply::Result> result);
  bool fail(uint64_t id, absl::Status status);
  // For a proposal that Raft has dropped, which counts as failed.
  void fail_dropped(uint64_t id, absl::Status status) {
    if (fail(id, std::move(status))) metrics_.on_dropped();
  }
  // Passes several results to their waiters, with one task per executor. Empties `responses`.
  void trigger_all(std::vector<Completion>& responses);

  // Removes and returns the waiters whose deadline has passed. The caller must complete them with give_up(), because
  // the kind of timeout error depends on raft's state (PUT-10).
  std::vector<Waiter> take_due(env::Instant now);
  void give_up(Waiter waiter, absl::Status status);
  // Completes a waiter that was never in the table.
  static void respond(Waiter waiter, absl::Status status);

  // Fails all current and future waiters with `status`.
  void close(const absl::Status& status);
  size_t size() const;

 private:
  struct Due {
    env::Instant deadline;
    uint64_t id;
    bool operator>(const Due& other) const { return deadline > other.deadline; }
  };
  template <class Condition>
  bool give_up_if(uint64_t id, Condition condition, absl::Status (*status)());
  void drop_finished_locked() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void count(const Waiter& waiter, bool success, RequestMetrics::Outcome outcome);

  const env::Clock& clock_;
  RequestMetrics& metrics_;
  mutable Mutex mutex_;
  absl::flat_hash_map<uint64_t, Waiter> waiters_ ABSL_GUARDED_BY(mutex_);
  // Deadlines mostly arrive in ascending order (now + the request timeout). These go into a queue, and add() removes
  // finished requests from its front to keep it short. Earlier deadlines, which clients set, go into a heap.
  std::deque<Due> rising_ ABSL_GUARDED_BY(mutex_);
  std::priority_queue<Due, std::vector<Due>, std::greater<>> others_ ABSL_GUARDED_BY(mutex_);
  absl::Status closed_ ABSL_GUARDED_BY(mutex_);
  std::atomic<bool> has_remote_entries_ = false;
};

}  // namespace holdfast::consensus
