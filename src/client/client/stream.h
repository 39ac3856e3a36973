// Stream reads the messages that the server sends in one call: events of a watch, renewals of a lease, chunks of a
// snapshot or of a range. It takes them from a MessageSource.
#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <optional>
#include <utility>

#include "absl/status/status.h"
#include "client/duration.h"
#include "google/protobuf/message_lite.h"

namespace holdfast::client {

// What a Stream reads from. Thread-safe.
class MessageSource {
 public:
  virtual ~MessageSource() = default;
  virtual bool next(google::protobuf::MessageLite& message, std::optional<std::chrono::nanoseconds> timeout) = 0;
  virtual bool call_when_ready(std::function<void()> ready) = 0;
  virtual bool timed_out() const = 0;
  virtual absl::Status status() const = 0;
  virtual void cancel() = 0;
};

// Reads the messages of one call:
//
//   auto stream = client.watch("greeting");  // waits until the watch exists
//   for (pb::WatchResponse response; stream.next(response);) std::cout << response.DebugString();
//   std::cerr << stream.status() << "\n";
//
// One thread may read while others call cancel(). The destructor cancels the call.
template <class Response>
class [[nodiscard]] Stream {
 public:
  explicit Stream(std::shared_ptr<MessageSource> source) : source_(std::move(source)) {}
  Stream(Stream&&) noexcept = default;
  Stream& operator=(Stream&& other) noexcept {
    std::swap(source_, other.source_);
    return *this;
  }
  ~Stream() {
    if (source_) source_->cancel();
  }

  // Waits for the next message. Returns false when the stream has ended, or if none comes within the timeout.
  [[nodiscard]] bool next(Response& response, std::optional<BoundedDuration> timeout = {}) {
    return source_->next(response, timeout);
  }
  // Whether the last next() has timed out. The stream continues then, and loses nothing.
  [[nodiscard]] bool timed_out() const { return source_->timed_out(); }
  // Returns false, and never calls `ready`, if next() wouldn't block now. Otherwise returns true, and calls `ready`
  // once on the client's thread when a message arrives or the stream ends. `ready` must not block.
  [[nodiscard]] bool call_when_ready(std::function<void()> ready) { return source_->call_when_ready(std::move(ready)); }
  // Why next() has returned false: OK if the server has sent everything, CANCELLED after cancel(), DEADLINE_EXCEEDED if
  // it has timed out.
  [[nodiscard]] absl::Status status() const { return source_->status(); }
  void cancel() { source_->cancel(); }

 private:
  std::shared_ptr<MessageSource> source_;  // shared with the call
};

}  // namespace holdfast::client
