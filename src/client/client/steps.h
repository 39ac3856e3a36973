// Runs the steps of an asynchronous operation one at a time: a call, a watch or a pause. Starting a step cancels the
// previous one, and so does the destructor, so callbacks may capture the owner's `this`. A callback may destroy the
// Steps, but not the client or the watcher. Used on the transport's executor.
//
// PrefixFollower reads all keys with a prefix and then follows their changes.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "absl/status/status.h"
#include "base/task.h"
#include "client/async_client.h"
#include "client/watcher.h"
#include "env/backoff.h"

namespace holdfast::client {

class Steps {
 public:
  using Done = UniqueFunction<void(const absl::Status&)>;

  // The timeout is for all steps together. `client` must outlive the steps.
  explicit Steps(AsyncClient& client, CallOptions options = {});
  ~Steps() { cancel(); }
  Steps(const Steps&) = delete;
  Steps& operator=(const Steps&) = delete;

  // Replaces the timeout for the following steps. It counts from now.
  void set_timeout(std::optional<env::Duration> timeout);

  template <class Message>
  void call(const Message& request, UniqueFunction<void(const absl::Status&, ResponseTo<Message>&)> done) {
    constexpr auto method = method_of(static_cast<const Message*>(nullptr));
    unary(method.path, method.retry, request,
          [done = std::move(done)](const absl::Status& status, std::string_view bytes) mutable {
            ResponseTo<Message> response;
            done(status.ok() ? parse_response(bytes, response) : status, response);
          });
  }
  // Watches until the next step. `on_response` gets events and progress, `on_end` the error that ended the watch.
  // `watcher` must outlive the step.
  void watch(Watcher& watcher, pb::WatchCreateRequest request, UniqueFunction<void(pb::WatchResponse&)> on_response,
             Done on_end);
  // Waits for the deletion of a key that existed at `revision`.
  void wait_for_delete(Watcher& watcher, const std::string& key, int64_t revision, Done done);
  void pause(env::Duration time, Task next);
  // Pauses for the next delay of `backoff`.
  void back_off(env::Backoff& backoff, Task next) { pause(backoff.next(client_.executor().now()), std::move(next)); }
  // Ends the current step without a callback.
  void cancel();

 private:
  class WatchStep;
  void unary(const char* path, Retry retry, const google::protobuf::MessageLite& request, AsyncClient::Done done);

  AsyncClient& client_;
  CallOptions options_;
  std::optional<env::Instant> deadline_;
  std::shared_ptr<TransportCall> call_;  // shared with the client
  std::shared_ptr<WatchStep> watch_;     // shared with the watcher
  env::TimerId timer_ = 0;
};

// Reads all keys with a prefix, and then follows their changes. After a compaction or an error it reads them again.
// A read that times out is retried without an error. Used on the transport's executor.
class PrefixFollower {
 public:
  // None of these may destroy the follower.
  struct Callbacks {
    UniqueFunction<void(pb::RangeResponse&)> on_load;    // all keys, at the revision in the header
    UniqueFunction<void(pb::WatchResponse&)> on_change;  // whole revisions, or progress
    UniqueFunction<void(const absl::Status&)> on_error;  // nothing changes until the next on_load
  };
  // `client` must outlive the follower.
  PrefixFollower(AsyncClient& client, std::string prefix, Callbacks callbacks);

  void request_progress() { watcher_.request_progress(); }
  // Stops watching, passes `reason` to on_error, and reads all keys again after an exponential backoff.
  void restart(const absl::Status& reason);

 private:
  void read_page();
  void follow();

  const std::string prefix_;
  Callbacks callbacks_;
  env::Duration page_timeout_;
  pb::RangeResponse pages_;  // read so far
  env::Backoff backoff_{std::chrono::milliseconds(50), std::chrono::seconds(2)};
  Watcher watcher_;
  Steps steps_;
};

}  // namespace holdfast::client
