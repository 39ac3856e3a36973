// Sessions and locks between processes, with the keys that etcd's clients use (CNC-01..03). Programs with other etcd
// clients can take part. A Session keeps a lease alive, and a Mutex is a lock that a session holds.
//
//   auto session = Session::open(client);
//   if (!session.ok()) return session.status();
//   Mutex mutex(*session, "jobs/cleanup");
//   return mutex.acquire();                         // held until release(), or until the session is lost
//
// The methods aren't called lock() and unlock(), because std::lock_guard would accept those and ignore their errors.
// The timeout of an operation's options is for the whole operation.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <utility>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "client/client.h"

namespace holdfast::client {
struct Claims;
}

namespace holdfast::recipes {

namespace pb = etcdserverpb;

struct SessionOptions {
  int64_t ttl_seconds = 60;  // of the lease. The locks of a process that has ended are released after this time.
  int64_t lease = 0;         // an existing lease to use instead of a new one
};

// A lease that is kept alive until the session is closed. Thread-safe, apart from close().
class Session {
 public:
  // `client` must outlive the session.
  [[nodiscard]] static absl::StatusOr<Session> open(client::Client& client, const SessionOptions& session = {},
                                                    const client::CallOptions& options = {});

  client::Client& client() const { return *client_; }
  int64_t lease() const { return lease_; }
  // Blocks until the lease can't be kept alive, and returns the reason. All locks of the session may be lost then.
  [[nodiscard]] absl::Status wait_for_loss();
  // Returns that reason if it is known already, and otherwise OK. Doesn't block.
  [[nodiscard]] absl::Status check();
  // Revokes the lease, which releases all locks. Without close(), they are released when the lease expires.
  [[nodiscard]] absl::Status close(const client::CallOptions& options = {});

 private:
  Session(client::Client& client, int64_t lease);

  client::Client* client_;
  int64_t lease_;
  std::unique_ptr<client::Stream<pb::LeaseKeepAliveResponse>> renewals_;
};

// Keeps two locks or elections of one client from competing with the same name and lease. They would have the same key,
// and so both would win. Internal.
class Claim {
 public:
  Claim() = default;
  Claim(const Claim&) = delete;
  ~Claim() { give_up(); }

  // Gives up an earlier claim. Returns false if another object has this one.
  [[nodiscard]] bool take(const Session& session, const std::string& name);
  void give_up();

 private:
  std::shared_ptr<client::Claims> claims_;  // shared with the client, which may end first; null: no claim
  std::pair<std::string, int64_t> name_and_lease_;
};

// A lock that a session holds. Only one thread at a time may use it.
class Mutex {
 public:
  // Mutexes with the same name exclude each other. Within one session, the second doesn't wait, but fails with
  // FAILED_PRECONDITION: each thread needs its own session. `session` must outlive the mutex.
  //
  // As with etcd, the lock "a" also waits for "a/b", so no name should continue another with a slash. The destructor
  // doesn't release the lock.
  Mutex(Session& session, std::string name) : session_(session), name_(std::move(name)) {}

  // Waits until this session has the lock. If that fails, it stops waiting for it.
  [[nodiscard]] absl::Status acquire(const client::CallOptions& options = {});
  // Returns FAILED_PRECONDITION "mutex: Locked by another session" at once if that is so.
  [[nodiscard]] absl::Status try_acquire(const client::CallOptions& options = {});
  [[nodiscard]] absl::Status release(const client::CallOptions& options = {});

  // The key that represents the lock, and its revision.
  const std::string& key() const { return key_; }
  int64_t revision() const { return revision_; }
  // A transaction with this condition is executed only while the session has the lock.
  pb::Compare is_owner() const;

 private:
  [[nodiscard]] absl::Status take(bool waits, const client::CallOptions& options);

  Session& session_;
  const std::string name_;
  std::string key_;
  int64_t revision_ = 0;  // 0: it has no key. A failed acquire() may be unable to delete its key.
  bool has_lock_ = false;
  Claim claim_;
};

}  // namespace holdfast::recipes
