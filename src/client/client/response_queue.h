// ResponseQueue passes the server's responses from the client's network thread to the thread that reads a Stream.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <deque>
#include <functional>
#include <optional>
#include <utility>

#include "absl/status/status.h"
#include "base/errors.h"
#include "base/mutex.h"
#include "base/task.h"
#include "client/options.h"
#include "client/stream.h"

namespace holdfast::client {

template <class Response>
class ResponseQueue final : public MessageSource {
 public:
  // Callbacks to the producer, which run on the thread that calls cancel() or next(). `cancel` must cancel the call.
  // `resume` is called when a full queue (more than `most_bytes`) has drained to half of that limit.
  struct Hooks {
    UniqueFunction<void()> cancel;
    UniqueFunction<void()> resume;
  };
  ResponseQueue(size_t most_bytes, Hooks hooks) : most_bytes_(most_bytes), hooks_(std::move(hooks)) {}

  // Appends `response`, even to a full queue. Returns false if this response made the queue full. The producer must
  // then pause until Hooks::resume, but may still push responses that are already in flight.
  bool push(Response response) {
    const size_t size = response.ByteSizeLong();
    MutexLock lock(mutex_);
    if (ended_) return true;
    bytes_ += size;
    responses_.emplace_back(std::move(response), size);
    const bool has_capacity = full_ || !(full_ = bytes_ > most_bytes_);
    wake_reader(lock);
    return has_capacity;
  }
  // Appends `response` without backpressure: if the queue already holds `most` responses, the oldest is dropped.
  void push_latest(Response response, size_t most) {
    MutexLock lock(mutex_);
    if (ended_) return;
    if (responses_.size() >= most) responses_.pop_front();
    responses_.emplace_back(std::move(response), 0);
    wake_reader(lock);
  }
  // Ends the stream with `status`. The reader still gets the responses that are in the queue. Later calls have no
  // effect.
  void end(absl::Status status) {
    MutexLock lock(mutex_);
    if (std::exchange(ended_, true)) return;
    status_ = std::move(status);
    wake_reader(lock);
  }

  bool next(google::protobuf::MessageLite& message, std::optional<std::chrono::nanoseconds> timeout) override {
    MutexLock lock(mutex_);
    const auto has_news = [this]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { return ended_ || !responses_.empty(); };
    while (!timeout && !has_news()) readable_.wait(lock);
    timed_out_ = timeout && !readable_.wait_for(lock, std::min(*timeout, kTimeoutMax), has_news);
    if (responses_.empty()) return false;
    static_cast<Response&>(message) = std::move(responses_.front().first);
    bytes_ -= responses_.front().second;
    responses_.pop_front();
    if (full_ && bytes_ <= most_bytes_ / 2) {
      full_ = false;
      lock.unlock();
      hooks_.resume();
    }
    return true;
  }
  bool call_when_ready(std::function<void()> ready) override {
    const MutexLock lock(mutex_);
    if (ended_ || !responses_.empty()) return false;
    ready_ = std::move(ready);
    return true;
  }
  bool timed_out() const override {
    const MutexLock lock(mutex_);
    return timed_out_;
  }
  absl::Status status() const override {
    const MutexLock lock(mutex_);
    return timed_out_ ? error(EtcdError::deadline_exceeded) : status_;
  }
  void cancel() override {
    {
      const MutexLock lock(mutex_);
      responses_.clear();
      timed_out_ = false;
      if (std::exchange(cancelled_, true)) return;
    }
    end(make_status(absl::StatusCode::kCancelled, "context canceled"));
    hooks_.cancel();
  }

 private:
  // Releases the lock.
  void wake_reader(MutexLock& lock) ABSL_NO_THREAD_SAFETY_ANALYSIS {
    const auto ready = std::exchange(ready_, nullptr);
    readable_.notify_all();
    lock.unlock();
    if (ready) ready();
  }

  const size_t most_bytes_;
  Hooks hooks_;
  mutable Mutex mutex_;
  CondVar readable_;
  std::function<void()> ready_ ABSL_GUARDED_BY(mutex_);                        // instead of a thread that waits
  std::deque<std::pair<Response, size_t>> responses_ ABSL_GUARDED_BY(mutex_);  // with their sizes
  size_t bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  bool full_ ABSL_GUARDED_BY(mutex_) = false;
  bool ended_ ABSL_GUARDED_BY(mutex_) = false;
  bool timed_out_ ABSL_GUARDED_BY(mutex_) = false;
  bool cancelled_ ABSL_GUARDED_BY(mutex_) = false;
  absl::Status status_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::client
