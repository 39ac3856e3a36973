// Coordinates processes with barriers, queues and read-write locks, with the keys that etcd's Go client uses.
//
// The client or session must outlive these objects. A timeout is for the whole operation. Barriers and queues are
// thread-safe; a SharedMutex is one participant. As with Mutex, no name should be a path prefix of another: the queue
// "a" would take the values of "a/b".
//
// Deleting a key after a failure, or a value from a queue, may take 10 s beyond the timeout. When the servers can't be
// reached, the key of a SharedMutex may remain, or appear later, and blocks others until its session ends.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>
#include <utility>

#include "absl/status/statusor.h"
#include "client/client.h"
#include "recipes/lock.h"

namespace holdfast::recipes {

// Blocks processes while a key exists.
class Barrier {
 public:
  Barrier(client::Client& client, std::string key) : client_(client), key_(std::move(key)) {}
  // Creates the key, so that wait() blocks until release() deletes it. Returns ALREADY_EXISTS if the barrier is held.
  [[nodiscard]] absl::Status hold(const client::CallOptions& options = {});
  [[nodiscard]] absl::Status release(const client::CallOptions& options = {}) {
    return client_.erase(key_, options).status();
  }
  // Returns when the barrier isn't held, or has been released since the call began, even if it is held again by then.
  [[nodiscard]] absl::Status wait(const client::CallOptions& options = {});

 private:
  client::Client& client_;
  const std::string key_;
};

// Passes values from any number of writers to any number of readers, oldest first.
class Queue {
 public:
  Queue(client::Client& client, std::string name) : client_(client), name_(std::move(name)) {}
  [[nodiscard]] absl::Status push(const std::string& value, const client::CallOptions& options = {});
  // Waits for a value. At most one reader gets it: it is lost if the connection breaks while it is being removed.
  [[nodiscard]] absl::StatusOr<std::string> pop(const client::CallOptions& options = {});

 private:
  client::Client& client_;
  const std::string name_;
};

// A Queue in which values with a lower `priority` come first. Writers also need permission for the prefix "__NAME/".
class PriorityQueue {
 public:
  PriorityQueue(client::Client& client, std::string name) : client_(client), name_(std::move(name)) {}
  [[nodiscard]] absl::Status push(const std::string& value, uint16_t priority, const client::CallOptions& options = {});
  [[nodiscard]] absl::StatusOr<std::string> pop(const client::CallOptions& options = {});

 private:
  client::Client& client_;
  const std::string name_;
};

// A lock for one writer or many readers, in the order of their arrival.
class SharedMutex {
 public:
  SharedMutex(Session& session, std::string name) : session_(session), name_(std::move(name)) {}
  SharedMutex(const SharedMutex&) = delete;
  [[nodiscard]] absl::Status acquire(const client::CallOptions& options = {}) {
    return wait_for_turn("/write", "/", options);
  }
  [[nodiscard]] absl::Status acquire_shared(const client::CallOptions& options = {}) {
    return wait_for_turn("/read", "/write", options);
  }
  // Like acquire() and acquire_shared(), but the lock is released at the end of the result's scope.
  [[nodiscard]] absl::StatusOr<HeldLock> hold(const client::CallOptions& options = {}) {
    return guard(acquire(options));
  }
  [[nodiscard]] absl::StatusOr<HeldLock> hold_shared(const client::CallOptions& options = {}) {
    return guard(acquire_shared(options));
  }
  template <class Count, class Period>
  [[nodiscard]] absl::StatusOr<HeldLock> hold(std::chrono::duration<Count, Period> timeout) {
    return hold(HeldLock::within(timeout));
  }
  template <class Count, class Period>
  [[nodiscard]] absl::StatusOr<HeldLock> hold_shared(std::chrono::duration<Count, Period> timeout) {
    return hold_shared(HeldLock::within(timeout));
  }
  // Releases an exclusive or a shared lock. Also call it after a failed attempt to acquire the lock that couldn't
  // delete its key.
  [[nodiscard]] absl::Status release(const client::CallOptions& options = {});

 private:
  [[nodiscard]] absl::StatusOr<HeldLock> guard(const absl::Status& acquired);
  [[nodiscard]] absl::Status wait_for_turn(const char* own, const char* conflicting,
                                           const client::CallOptions& options);

  Session& session_;
  const std::string name_;
  std::string key_;
};

}  // namespace holdfast::recipes
