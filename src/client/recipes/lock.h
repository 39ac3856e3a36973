// Session and Mutex provide distributed locks, with the keys that etcd's clients use. Programs with other
// etcd clients can take part. A Session keeps a lease alive, and a Mutex is a lock that a session holds.
//
//   auto session = Session::open(client);
//   if (!session.ok()) return session.status();
//   Mutex mutex(*session, "jobs/cleanup");
//   const auto held = mutex.hold(std::chrono::seconds(5));  // until the end of the scope, or of the session
//   if (!held.ok()) return held.status();
//
// The methods aren't called lock() and unlock(), because std::lock_guard would accept those and ignore their errors.
// The timeout of an operation's options is for the whole operation.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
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
  int64_t ttl_seconds = 60;  // of the lease. The locks of a process that has exited are released after this time.
  // An existing lease to use instead of a new one, for example after a restart. As with etcd, a lock belongs to its
  // lease: clients that use the same lease do not exclude each other, and a late release() of one ends the lock of the
  // other.
  int64_t lease = 0;
};

// A lease that is kept alive until the session is closed. Thread-safe, apart from close().
//
// A process always learns late that its lease is lost: of an expiry by up to a round trip and half a second, and of a
// revocation by up to a third of the TTL. A pause of the process adds to that. Another process may have the lock by
// then. Protect writes with Mutex::is_owner(), or pass Mutex::revision() to other systems.
class Session {
 public:
  // Returns after the first renewal. `client` must outlive the session, and must not be moved. Assigning to a session
  // leaves its locks to expire. After a move, the former session and the locks that refer to it return errors.
  [[nodiscard]] static absl::StatusOr<Session> open(client::Client& client, const SessionOptions& session = {},
                                                    const client::CallOptions& options = {});

  client::Client& client() const { return *client_; }
  int64_t lease() const { return lease_; }
  // Blocks until the lease can't be kept alive, and returns the reason. All locks of the session may be lost then.
  [[nodiscard]] absl::Status wait_for_loss();
  // Returns why the lease was lost, or OK if no loss is known yet. Doesn't block.
  [[nodiscard]] absl::Status check();
  // Revokes the lease, which releases all locks. Without close(), they are released when the lease expires.
  [[nodiscard]] absl::Status close(const client::CallOptions& options = {});

 private:
  Session(client::Client& client, int64_t lease);

  client::Client* client_;
  int64_t lease_;
  std::unique_ptr<client::Stream<pb::LeaseKeepAliveResponse>> renewals_;
};

// Owns the key with which a Mutex or an Election competes. Internal.
//
// The key's name depends only on the lease. So only one object of a client may use it at a time, or both would win. And
// a request that has failed may still be executed later: deletions name the key's create revision, and after any
// failure the key is deleted before it is used again.
class Candidacy {
 public:
  enum class Goal : uint8_t { lock, try_lock, lead };

  Candidacy(Session& session, std::string name) : session_(session), name_(std::move(name)) {}
  Candidacy(const Candidacy&) = delete;
  ~Candidacy() { give_up_claim(); }

  // Puts the key and blocks until it holds the lock or the leadership; Goal::try_lock fails instead of waiting. `value`
  // is what a leader announces.
  [[nodiscard]] absl::Status compete(Goal goal, const std::string& value, const client::CallOptions& options);
  // Deletes the key. Returns false if there was nothing to delete.
  [[nodiscard]] absl::StatusOr<bool> withdraw(const client::CallOptions& options);
  // Resets revision() to 0 and lets other objects use the key, without contacting the server. Must be called when the
  // key turns out to be deleted.
  void forget();
  // Like forget(), for a key that may still exist.
  void abandon();

  Session& session() const { return session_; }
  const std::string& name() const { return name_; }
  const std::string& key() const { return key_; }
  int64_t lease() const { return lease_; }
  int64_t revision() const { return revision_; }

 private:
  // Returns false if another object has the claim.
  [[nodiscard]] bool take_claim();
  void give_up_claim();
  bool is_in_doubt() const;
  void set_in_doubt(bool in_doubt);
  [[nodiscard]] absl::Status delete_key(const client::CallOptions& options);
  [[nodiscard]] absl::Status run_candidate(Goal goal, const std::string& value, const client::CallOptions& options);

  Session& session_;
  const std::string name_;
  std::string key_;
  int64_t lease_ = 0;                       // of key_; the session may have been assigned another one since
  int64_t revision_ = 0;                    // the key's create revision; 0 unless it has won
  std::shared_ptr<client::Claims> claims_;  // shared with the client, which may end first; null: no claim on key_
};

// Releases a Mutex or a SharedMutex at the end of its scope. The mutex must outlive it.
class [[nodiscard]] HeldLock {
 public:
  HeldLock(HeldLock&& other) noexcept
      : client_(other.client_),
        deletion_(std::move(other.deletion_)),
        release_(std::exchange(other.release_, nullptr)) {}
  // Releases the lock that this object had.
  HeldLock& operator=(HeldLock&& other) noexcept;
  // Waits for the release for up to 10 s. In a coroutine or callback on the client's thread, it doesn't wait.
  ~HeldLock();

  // Releases the lock early; does nothing if it has been released. After an error, here or in the destructor, the
  // caller no longer holds the lock, and the client retries the release in the background.
  [[nodiscard]] absl::Status release(const client::CallOptions& options = {});

 private:
  friend class Mutex;
  friend class SharedMutex;
  // Makes the mutex give up the lock, and returns OK if its key is gone. Without options, it contacts no server.
  using Release = std::function<absl::Status(const client::CallOptions*)>;
  // `deletion` deletes the key of this acquisition, and never that of a later one.
  HeldLock(client::Client& client, pb::TxnRequest deletion, Release release)
      : client_(&client), deletion_(std::move(deletion)), release_(std::move(release)) {}
  static client::CallOptions within(client::BoundedDuration timeout);
  [[nodiscard]] absl::Status finish(const client::CallOptions* options);

  client::Client* client_;
  pb::TxnRequest deletion_;
  Release release_;  // null: released
};

// A lock that a session holds. Only one thread at a time may use it.
class Mutex {
 public:
  // Mutexes with the same name exclude each other. Within one session, the second doesn't wait, but fails with
  // FAILED_PRECONDITION: each thread needs its own session. `session` must outlive the mutex.
  //
  // As with etcd, the lock "a" also waits for "a/b", so no name should be a path prefix of another. The destructor
  // doesn't release the lock; another mutex of the session can acquire() it at once, and then release it.
  Mutex(Session& session, std::string name) : candidacy_(session, std::move(name)) {}

  // Like acquire() and try_acquire(), but the lock is released at the end of the result's scope. They return
  // FAILED_PRECONDITION if this mutex already has the lock. The timeout limits the wait, not how long the lock is held.
  [[nodiscard]] absl::StatusOr<HeldLock> hold(const client::CallOptions& options = {});
  template <class Count, class Period>
  [[nodiscard]] absl::StatusOr<HeldLock> hold(std::chrono::duration<Count, Period> timeout) {
    return hold(HeldLock::within(timeout));
  }
  [[nodiscard]] absl::StatusOr<HeldLock> try_hold(const client::CallOptions& options = {});

  // Waits until this session has the lock. If that fails, the session doesn't have it, and stops waiting for it. When
  // the servers can't be reached, its key may remain, or appear later, and block others. release() deletes the key if
  // it exists by then; only ending the session guarantees that the key is gone.
  [[nodiscard]] absl::Status acquire(const client::CallOptions& options = {});
  // Like acquire(), but doesn't wait: returns FAILED_PRECONDITION "mutex: Locked by another session" if the lock is
  // held.
  [[nodiscard]] absl::Status try_acquire(const client::CallOptions& options = {});
  // Releases the lock. After an error, the caller must assume that it no longer holds the lock, but the key may block
  // others until another release() succeeds.
  [[nodiscard]] absl::Status release(const client::CallOptions& options = {});

  // The key that represents the lock, and its create revision; 0 without the lock.
  const std::string& key() const { return candidacy_.key(); }
  int64_t revision() const { return candidacy_.revision(); }
  // A transaction with this condition is executed only while the session has the lock.
  [[nodiscard]] pb::Compare is_owner() const;

 private:
  [[nodiscard]] absl::StatusOr<HeldLock> guard(Candidacy::Goal goal, const client::CallOptions& options);

  Candidacy candidacy_;
};

}  // namespace holdfast::recipes
