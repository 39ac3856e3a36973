// Hashes and checks passwords with bcrypt, in the form that etcd stores: "$2a$10$", 22 characters of salt, 31 of hash
// (golang.org/x/crypto/bcrypt; AUT-05, AUT-10).
//
// At the default cost, bcrypt takes about 50 ms of CPU time. The functions do the work at once. The class Passwords
// does it on worker threads, and remembers successful checks.
//
// LoginDelays slows down clients whose logins fail repeatedly.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/mutex.h"
#include "base/task.h"
#include "env/clock.h"
#include "env/executor.h"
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
// A password may contain any bytes, also zeros.
absl::StatusOr<std::string> hash_password(std::string_view password, int cost, env::SecretRandom& random);

// Returns whether `password` belongs to `hash`; false if the hash is malformed. Compares in constant time. Like Go, it
// uses only the first 72 bytes of the password.
bool check_password(std::string_view password, std::string_view hash);

// Runs bcrypt on worker executors, one job on each at a time. The clients take turns. Thread-safe. Each callback
// runs exactly once, on `reply_on`, never inside the call. After the workers have stopped, callbacks are destroyed
// without being run.
//
// After a successful check, Passwords remembers a keyed hash (HMAC-SHA256) of the stored hash and the password. The key
// is random and exists only in this process. Later checks of the same password cost microseconds. If the user's stored
// hash changes, the remembered value no longer matches, so a changed password is effective at once. Equal checks that
// arrive at the same time share one run of bcrypt.
class Passwords {
 public:
  struct Limits {
    // Callbacks of unfinished jobs; more are rejected with too_many_requests. The last quarter is for the hosts that
    // have less than a quarter.
    limits::Limit waiting = limits::Limits().waiting_logins;
    limits::Limit hashed_cost = limits::Limits().hashed_password_cost;
    size_t remembered = 100'000;  // users, about 100 bytes each
  };
  // `workers` must not be empty. They must outlive this object, and be stopped before it is destroyed.
  Passwords(std::vector<env::Executor*> workers, env::SecretRandom& random, int bcrypt_cost, Limits limits);
  Passwords(std::vector<env::Executor*> workers, env::SecretRandom& random, int bcrypt_cost)
      : Passwords(std::move(workers), random, bcrypt_cost, Limits()) {}
  ~Passwords();
  Passwords(const Passwords&) = delete;
  Passwords& operator=(const Passwords&) = delete;

  // Hashes a new password. Errors: those of hash_password(), too_many_requests.
  using Hashed = UniqueFunction<void(absl::StatusOr<std::string>)>;
  void hash(std::string password, env::Executor& reply_on, Hashed done);

  // Returns whether `password` belongs to `hash`, the user's stored hash. Errors: too_many_requests, and canceled if
  // the client has gone before its turn.
  using Checked = UniqueFunction<void(absl::StatusOr<bool>)>;
  void check(std::string user, std::string hash, std::string password, const limits::Requester& client,
             env::Executor& reply_on, Checked done);

  // Returns true for a hash from a client whose cost is above both the limit and this object's. A check can't be
  // interrupted, and takes seconds with cost 15, but days with 31.
  bool is_too_costly(std::string_view hash) const;

  // Returns whether check() would succeed without bcrypt.
  bool remembers(const std::string& user, std::string_view hash, std::string_view password) const;
  // Frees the memory for a deleted user.
  void forget(const std::string& user);

 private:
  using Digest = std::array<uint8_t, 32>;
  struct CheckWaiter {
    const limits::Requester* client;
    env::Executor* reply_on;
    Checked done;
  };
  struct Job {
    std::string password;
    std::string user;  // of a check
    std::string hash;  // of a check
    Digest digest;     // of a check
    env::Executor* reply_on;
    Hashed hashed;  // empty: the job is a check
  };

  Digest digest(std::string_view hash, std::string_view password) const;
  bool remembered(const std::string& user, const Digest& digest) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  bool has_room_for(limits::HostId host) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void add(limits::ClientId client, Job job) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  std::optional<Job> take_job() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void work(size_t worker);
  void finish_check(const Job& job, const absl::StatusOr<bool>& correct) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const std::vector<env::Executor*> workers_;
  env::SecretRandom& random_;
  const int cost_;
  const Limits limits_;
  std::array<uint8_t, 32> key_;

  mutable Mutex mutex_;
  limits::FairQueue<Job> jobs_ ABSL_GUARDED_BY(mutex_);
  absl::flat_hash_map<limits::HostId, size_t> waiting_by_host_
      ABSL_GUARDED_BY(mutex_);                        // callbacks of checks; has no zeros
  std::vector<size_t> idle_ ABSL_GUARDED_BY(mutex_);  // indices in workers_
  size_t waiting_ ABSL_GUARDED_BY(mutex_) = 0;        // callbacks
  absl::flat_hash_map<Digest, std::vector<CheckWaiter>> checks_ ABSL_GUARDED_BY(mutex_);  // unfinished, by digest
  absl::flat_hash_map<std::string, Digest> remembered_ ABSL_GUARDED_BY(mutex_);           // by user
};

// LoginDelays slows down clients whose logins fail. The first failures of an address are free. Each further one doubles
// the time between this address's logins, up to three seconds. An address without failures for a minute is forgotten.
//
// Delays belong to addresses and not to users, so that nobody can lock out a user by wrong passwords. Clients on this
// machine never wait, because they are often proxies for many others.
//
// Thread-safe.
class LoginDelays {
 public:
  // `addresses_max` limits the memory, about 100 bytes for each address.
  explicit LoginDelays(size_t addresses_max = 10'000) : addresses_max_(addresses_max) {}

  // Returns how long the next login from this address must wait before its password is checked, or nothing if so many
  // of its logins are waiting that this one must be rejected.
  std::optional<env::Duration> next(limits::HostId host, env::Instant now);
  void on_failure(limits::HostId host, env::Instant now);

 private:
  struct Client {
    int failures = 0;
    env::Instant last_failure;
    env::Instant next_login;
  };
  const size_t addresses_max_;
  Mutex mutex_;
  absl::flat_hash_map<limits::HostId, Client> clients_ ABSL_GUARDED_BY(mutex_);  // only those with failures
};

}  // namespace holdfast::auth
