// Lets C++20 coroutines await calls and streams. Thousands of calls can be in progress without a thread each:
//
//   const auto count = [](Client& client, pb::RangeRequest request) -> Coroutine<int64_t> {
//     const auto found = co_await async(client, request);    // absl::StatusOr<pb::RangeResponse>
//     co_return found.ok() ? found->count() : -1;
//   };
//   std::cout << count(client, get_prefix_request("jobs/")).wait();
//
// async() and next() can be awaited in any coroutine type. They return a CallAwaiter for a unary call and a
// MessageAwaiter for a stream's next message. Coroutine is a coroutine type whose result a thread or another coroutine
// can wait for.
//
// A coroutine resumes on the client's thread, which must never be blocked:
// - A method that waits for a server aborts the process there: call(), get(), watch(), the recipes, ~Client().
// - Stream::next() and Coroutine::wait() would wait forever.
// - All else of that client is allowed, such as keep_alive(), endpoints() and the destructors of its recipes.
// - On another client, use only async(), start() and next(). Other methods wait for its thread, and can deadlock.
// - Destroy the client only after its coroutines and callbacks have ended, unless they stop using it at CANCELLED.
#pragma once

#include <condition_variable>
#include <coroutine>
#include <cstdio>
#include <exception>
#include <mutex>
#include <optional>
#include <utility>

#include "absl/status/statusor.h"
#include "client/client.h"

namespace holdfast::client {

// Awaits a unary call. The client must outlive it.
template <class Request>
class [[nodiscard]] CallAwaiter {
 public:
  CallAwaiter(Client& client, const Request& request, const CallOptions& options)
      : client_(client), request_(request), options_(options) {}
  bool await_ready() const noexcept { return false; }
  void await_suspend(std::coroutine_handle<> waiting) {
    client_.start(request_, options_, [this, waiting](absl::StatusOr<ResponseTo<Request>> result) {
      result_ = std::move(result);
      waiting.resume();
    });
  }
  absl::StatusOr<ResponseTo<Request>> await_resume() { return std::move(result_); }

 private:
  Client& client_;
  const Request request_;
  const CallOptions options_;
  absl::StatusOr<ResponseTo<Request>> result_;
};

template <class Request>
CallAwaiter<Request> async(Client& client, const Request& request, const CallOptions& options) {
  return CallAwaiter<Request>(client, request, options);
}
template <class Request>
CallAwaiter<Request> async(Client& client, const Request& request) {
  return CallAwaiter<Request>(client, request, {});
}
#if !defined(__clang__) && __GNUC__ < 13
// With g++ 12, the options must be a variable. It generates code that frees invalid memory for a temporary aggregate in
// a co_await expression, even for a default argument.
template <class Request>
void async(Client& client, const Request& request, CallOptions&& options) = delete;
#endif

// Awaits the next message of a stream. Gives false when the stream has ended. Both must outlive it.
template <class Response>
class [[nodiscard]] MessageAwaiter {
 public:
  MessageAwaiter(Stream<Response>& stream, Response& response) : stream_(stream), response_(response) {}
  bool await_ready() const noexcept { return false; }
  bool await_suspend(std::coroutine_handle<> waiting) {
    return stream_.call_when_ready([waiting] { waiting.resume(); });
  }
  bool await_resume() { return stream_.next(response_); }

 private:
  Stream<Response>& stream_;
  Response& response_;
};

template <class Response>
MessageAwaiter<Response> next(Stream<Response>& stream, Response& response) {
  return MessageAwaiter<Response>(stream, response);
}

// A coroutine with a result. It begins at once, on the thread that calls it, and can be awaited by another coroutine or
// by a thread. It must have been awaited before its destructor runs, which otherwise may terminate the process.
template <class Result>
class [[nodiscard]] Coroutine {
 public:
  struct promise_type {
    Coroutine get_return_object() { return Coroutine(std::coroutine_handle<promise_type>::from_promise(*this)); }
    std::suspend_never initial_suspend() noexcept { return {}; }
    auto final_suspend() noexcept {
      struct Resume {
        bool await_ready() const noexcept { return false; }
        void await_suspend(std::coroutine_handle<promise_type> ended) noexcept { ended.promise().end(); }
        void await_resume() const noexcept {}
      };
      return Resume{};
    }
    void return_value(Result value) { result = std::move(value); }
    void unhandled_exception() { std::terminate(); }

    // The coroutine may be destroyed as soon as somebody knows of its end.
    void end() {
      std::unique_lock lock(mutex);
      ended = true;
      const std::coroutine_handle<> next = std::exchange(waiting, nullptr);
      if (!next) over.notify_all();
      lock.unlock();
      if (next) next.resume();
    }

    std::mutex mutex;
    std::condition_variable over;
    bool ended = false;
    std::coroutine_handle<> waiting;
    std::optional<Result> result;
  };

  Coroutine(Coroutine&& other) noexcept : handle_(std::exchange(other.handle_, nullptr)) {}
  Coroutine& operator=(Coroutine&&) = delete;
  ~Coroutine() {
    if (!handle_) return;
    if (const std::lock_guard lock(handle_.promise().mutex); !handle_.promise().ended) {
      std::fputs("holdfast: a Coroutine was destroyed before its end; wait for it on every path\n", stderr);
      std::terminate();  // its call would write into freed memory
    }
    handle_.destroy();
  }

  // Blocks until the result is there.
  [[nodiscard]] Result wait() {
    promise_type& promise = handle_.promise();
    std::unique_lock lock(promise.mutex);
    promise.over.wait(lock, [&] { return promise.ended; });
    return *std::move(promise.result);
  }

  auto operator co_await() && {
    struct Awaiter {
      promise_type& promise;
      bool await_ready() const noexcept { return false; }
      bool await_suspend(std::coroutine_handle<> caller) {
        const std::lock_guard lock(promise.mutex);
        if (promise.ended) return false;
        promise.waiting = caller;
        return true;
      }
      Result await_resume() { return *std::move(promise.result); }
    };
    return Awaiter{handle_.promise()};
  }

 private:
  explicit Coroutine(std::coroutine_handle<promise_type> handle) : handle_(handle) {}
  std::coroutine_handle<promise_type> handle_;
};

}  // namespace holdfast::client
