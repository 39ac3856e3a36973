// Client::Core holds a Client's connections, watches and leases, which run on the client's I/O thread, and lets other
// threads wait for their results. ClientTasks posts tasks to that thread's executor until the client is destroyed. For
// the library's own classes; it isn't installed.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "base/mutex.h"
#include "client/async_client.h"
#include "client/client.h"
#include "client/lease_keeper.h"
#include "client/leasing.h"
#include "client/steps.h"
#include "client/watcher.h"

namespace holdfast::client {

// Posts tasks to the client's executor until the client is destroyed. Shared by the streams, which may live longer.
class ClientTasks {
 public:
  explicit ClientTasks(env::Executor& executor) : executor_(&executor) {}
  void post(Task task) {
    const MutexLock lock(mutex_);
    if (executor_ != nullptr) executor_->post(std::move(task));
  }
  void close() {
    const MutexLock lock(mutex_);
    executor_ = nullptr;
  }

 private:
  Mutex mutex_;
  env::Executor* executor_ ABSL_GUARDED_BY(mutex_);
};

// The keys with which the mutexes and elections of a client compete (recipes::Candidacy).
struct Claims {
  Mutex mutex;
  // Keys that a mutex or election is using. No other one of this client may use the same key.
  std::set<std::string> taken ABSL_GUARDED_BY(mutex);
  // Keys that may still exist on the server, because an attempt to acquire or delete them has failed.
  std::set<std::string> in_doubt ABSL_GUARDED_BY(mutex);
};

struct Client::Core {
  Core(std::unique_ptr<Transport> connections, Options options);
  ~Core();

  // Runs `work` on the executor and waits for its end. The caller may be a callback on the executor.
  void run(Task work);
  // Destroys `object` on the executor. If called from a callback on the executor, the destruction is deferred to a
  // later task, because one of the object's methods may still be on the stack.
  void destroy(std::shared_ptr<void> object);
  // Aborts the process if called on the executor, where waiting for a server would deadlock.
  void check_may_block() const;
  // Runs `start(done)` on the executor, blocks until `done(status)` is called, and returns that status.
  absl::Status await(UniqueFunction<void(Steps::Done)> start);

  // Returns a function that runs `work(reader)` on the executor if the reader still exists.
  template <class Reader, class Work>
  UniqueFunction<void()> later(const std::shared_ptr<Reader>& reader, Work work) {  // shared with its call
    return [tasks = tasks, weak = std::weak_ptr(reader), work] {
      tasks->post([weak, work] {
        if (const auto found = weak.lock()) work(*found);
      });
    };
  }

  // encode() serializes a request with `key_prefix` added to its keys. decode() parses a response and strips the
  // prefix.
  absl::StatusOr<std::string> encode(const google::protobuf::MessageLite& request) const;
  absl::Status decode(std::string_view bytes, google::protobuf::MessageLite& response) const;
  // Starts a unary call from any thread, through the leasing cache if that is enabled. `done` runs on the executor.
  void start(const char* path, Retry retry, std::string message, const CallOptions& options, AsyncClient::Done done);

  // Starts a server-streaming call of the gRPC method `path`.
  template <class Response>
  Stream<Response> open(const char* path, const google::protobuf::MessageLite& request, const CallOptions& options);

  // Returns the Watcher that all watches with these options share, and creates it on first use. Executor only.
  Watcher& watcher(const CallOptions& options) {
    const std::tuple key(options.endpoint, options.require_leader, options.metadata);
    return watchers.try_emplace(key, *async, options).first->second;
  }

  const std::string key_prefix;
  const env::Duration first_renewal_timeout, connect_timeout;
  const std::optional<BoundedDuration> default_timeout;
  const std::unique_ptr<Transport> transport;
  const std::shared_ptr<ClientTasks> tasks;  // shared with the streams
  // Used on the executor only.
  bool is_closing = false;
  std::vector<std::shared_ptr<void>> to_destroy;  // the only owners
  std::optional<AsyncClient> async;
  std::optional<LeaseKeeper> leases;
  std::optional<Leasing> leasing;
  // By endpoint, require_leader and metadata.
  std::map<std::tuple<std::string, bool, decltype(CallOptions::metadata)>, Watcher> watchers;
  const std::shared_ptr<Claims> claims = std::make_shared<Claims>();  // shared with those that have one
};

}  // namespace holdfast::client
