// Hashes and checks passwords with bcrypt, in the form that etcd stores: "$2a$10$", 22 characters of salt, 31 of hash
// (golang.org/x/crypto/bcrypt; AUT-05, AUT-10).
//
// At the default cost, bcrypt takes about 50 ms of CPU time. The functions run synchronously. The class Passwords
// runs them on worker threads, and caches successful checks.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/mutex.h"
#include "base/task.h"
#include "env/executor.h"
#include "env/file_system.h"
#include "env/process.h"
#include "limits/fair_queue.h"
#include "limits/limit_table.h"
#include "limits/requester.h"

namespace holdfast::auth {

// The cost is the binary logarithm of the number of rounds (AUT-21).
inline constexpr int kMinBcryptCost = 4;
inline constexpr int kMaxBcryptCost = 31;
inline constexpr int kDefaultBcryptCost = 10;

// Returns the bcrypt hash of a password, with a new salt. Passwords of more than 72 bytes are rejected with Go's error.
// A password may contain any bytes, including zeros.
absl::StatusOr<std::string> hash_password(std::string_view password, int cost, env::SecretRandom& random);

// Returns whether `password` matches `hash`; false if the hash is malformed. Compares in constant time. Like Go, it
// uses only the first 72 bytes of the password.
bool check_password(std::string_view password, std::string_view hash);

// Passwords runs bcrypt on worker executors, one job on each at a time (docs/decisions/0093). Hosts take turns, and so
// do the users within a host. New passwords have a queue of their own, which gets every other turn.
//
// After a successful check, it caches a keyed hash (HMAC-SHA256) of the stored hash and the password, so that the
// next login costs microseconds. The key is random and exists only in this process. A check consults the cache only
// once it has a worker, and a miss then occupies the worker for a whole run of bcrypt, even if its client disconnects.
// So no client can test passwords faster than bcrypt allows.
//
// Thread-safe. Each callback runs exactly once, on `reply_on`, never inside the call. After the workers have stopped,
// callbacks are destroyed without being run.
class Passwords {
 public:
  struct Limits {
    // Memory for queued jobs. Applies separately to the queues of check() and hash().
    limits::Limit waiting = limits::Limits().login_memory;
    // The bcrypt cost up to which is_too_costly() always accepts a hash.
    limits::Limit hashed_cost = limits::Limits().hashed_password_cost;
    // The number of users in the cache of successful checks, at about 100 bytes each.
    size_t remembered = 100'000;
  };
  // What a waiting job holds besides the copies of its request: its call, stream and callbacks.
  static constexpr size_t kJobBytes = 4096;

  // `workers` must not be empty. They must outlive this object, and be stopped before it is destroyed.
  Passwords(std::vector<env::Executor*> workers, env::SecretRandom& random, int bcrypt_cost, Limits limits);
  Passwords(std::vector<env::Executor*> workers, env::SecretRandom& random, int bcrypt_cost)
      : Passwords(std::move(workers), random, bcrypt_cost, Limits()) {}
  ~Passwords();
  Passwords(const Passwords&) = delete;
  Passwords& operator=(const Passwords&) = delete;

  // Hashes a new password. Errors: those of hash_password(), canceled if the client has gone before its turn, and
  // too_many_requests if the job is evicted because the queue exceeds Limits::waiting.
  using Hashed = UniqueFunction<void(absl::StatusOr<std::string>)>;
  void hash(std::string password, const limits::Requester& client, env::Executor& reply_on, Hashed done);

  // Returns whether `password` matches `hash`, the user's stored hash. For a user who doesn't exist or has no
  // password, `hash` is empty; that takes as long as a wrong password. Errors: canceled and too_many_requests, as
  // above.
  using Checked = UniqueFunction<void(absl::StatusOr<bool>)>;
  void check(std::string_view user, std::string hash, std::string_view password, const limits::Requester& client,
             env::Executor& reply_on, Checked done);

  // Returns true if a hash that a client supplied must be rejected, because its bcrypt cost exceeds both
  // Limits::hashed_cost and the constructor's `bcrypt_cost`. A check can't be interrupted, and takes seconds with cost
  // 15, but days with 31.
  bool is_too_costly(std::string_view hash) const;

 private:
  using Digest = std::array<uint8_t, 32>;
  struct Job;
  using Queue = limits::FairQueue<std::unique_ptr<Job>>;

  Digest digest(std::string_view hash, std::string_view password) const;
  bool is_remembered(const Job& job) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void add(Queue& queue, std::unique_ptr<Job> job) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void dispatch() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void work(env::Executor& worker, Job& job);

  env::SecretRandom& random_;
  const int cost_;
  const Limits limits_;
  std::array<uint8_t, 32> key_;

  Mutex mutex_;
  Queue checks_ ABSL_GUARDED_BY(mutex_), hashes_ ABSL_GUARDED_BY(mutex_);
  bool is_turn_of_hashes_ ABSL_GUARDED_BY(mutex_) = true;
  std::vector<env::Executor*> idle_ ABSL_GUARDED_BY(mutex_);
  absl::flat_hash_map<std::string, Digest> remembered_ ABSL_GUARDED_BY(mutex_);  // by user
};

}  // namespace holdfast::auth
