// The client's transport interface, implemented over the network (client_grpc), inside the process, or in the
// simulator. All of it runs on the transport's executor. A Transport opens a Channel to an endpoint. TransportCall is a
// call in progress on a channel, and CallEvents receives its events.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "base/task.h"
#include "env/executor.h"

namespace holdfast::client {

struct CallHead {
  std::string path;                                           // "/package.Service/Method"
  std::vector<std::pair<std::string, std::string>> metadata;  // keys in lower case
  std::optional<env::Duration> timeout;                       // for the server; the client has its own timer
};

// Receives the events of one call.
class CallEvents {
 public:
  virtual ~CallEvents() = default;
  virtual void on_message(std::string_view message) = 0;  // valid during the call
  // The last event. `no` means that the server certainly hasn't handled the request.
  enum class Sent : uint8_t { no, maybe };
  virtual void on_end(const absl::Status& status, Sent sent) = 0;
};

// A call in progress. After its end, the methods do nothing.
class TransportCall {
 public:
  virtual ~TransportCall() = default;
  virtual void write(std::string message) = 0;
  virtual void half_close() = 0;
  // Ends the call without further events.
  virtual void cancel() = 0;
  // While a call is paused, the server can send no more than the transport's window.
  virtual void pause() = 0;
  virtual void resume() = 0;
};

// A connection to one endpoint.
class Channel {
 public:
  // Ends the open calls without on_end().
  virtual ~Channel() = default;
  // Connects, or waits for the attempt that is under way. `done` isn't called after the channel's destruction.
  virtual void connect(UniqueFunction<void(const absl::Status&)> done) = 0;
  virtual bool connected() const = 0;
  // Starts a call. Must be called while connected(). The methods of `events` run in later tasks on the executor, and
  // the channel keeps `events` alive until the call ends.
  virtual std::shared_ptr<TransportCall> start(CallHead head, std::shared_ptr<CallEvents> events) = 0;
};

class Transport {
 public:
  // Any thread. Every channel must have been destroyed before.
  virtual ~Transport() = default;
  virtual env::Executor& executor() = 0;
  // Makes a channel, which doesn't connect yet. Returns INVALID_ARGUMENT if the endpoint or the settings for TLS can't
  // be used.
  virtual absl::StatusOr<std::unique_ptr<Channel>> open(const std::string& endpoint) = 0;
};

}  // namespace holdfast::client
