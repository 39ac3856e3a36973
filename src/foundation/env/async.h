// Coroutines for the workflows of the control plane. They allocate at each call, so the request path doesn't use them.
//
// An Async is a coroutine that starts when it is awaited. A Pending is a callback's result that can be awaited. A
// Workflow owns a running Async, and cancels it by destroying its frames. All of one workflow runs on one executor: it
// resumes inside the callback, so the simulator stays deterministic.
//
// A coroutine takes its parameters by value, and keeps no reference across co_await to what may change meanwhile.
// Whatever it has called must keep no pointer into its frame.
#pragma once

#include <coroutine>
#include <functional>
#include <memory>
#include <optional>
#include <type_traits>
#include <utility>
#include <variant>

#include "absl/status/status.h"
#include "base/check.h"
#include "env/executor.h"

namespace holdfast::env {

template <class T>
struct AsyncResult {
  void return_value(T value) { result.emplace(std::move(value)); }
  T take() {
    CHECK(result.has_value());
    return *std::move(result);
  }
  std::optional<T> result;
};
template <>
struct AsyncResult<void> {
  void return_void() {}
  void take() {}
};

template <class T = void>
class [[nodiscard]] Async {
 public:
  struct promise_type : AsyncResult<T> {  // NOLINT(readability-identifier-naming): the language's name
    struct ResumeCaller : std::suspend_always {
      std::coroutine_handle<> await_suspend(std::coroutine_handle<promise_type> self) noexcept {
        return self.promise().caller;
      }
    };
    Async get_return_object() { return Async(std::coroutine_handle<promise_type>::from_promise(*this)); }
    std::suspend_always initial_suspend() noexcept { return {}; }
    ResumeCaller final_suspend() noexcept { return {}; }
    // The simulator ends a process by throwing. That must reach the executor, and resume no caller.
    [[noreturn]] void unhandled_exception() { throw; }

    std::coroutine_handle<> caller = std::noop_coroutine();
  };

  Async(Async&& other) noexcept : frame_(std::exchange(other.frame_, nullptr)) {}
  Async& operator=(Async&&) = delete;
  ~Async() {
    if (frame_) frame_.destroy();
  }

  bool await_ready() const { return false; }
  std::coroutine_handle<> await_suspend(std::coroutine_handle<> caller) {
    frame_.promise().caller = caller;
    return frame_;
  }
  T await_resume() { return frame_.promise().take(); }

 private:
  friend class Workflow;
  explicit Async(std::coroutine_handle<promise_type> frame) : frame_(frame) {}

  std::coroutine_handle<promise_type> frame_;
};

// Runs one Async at a time. That must neither stop nor destroy its own Workflow.
class Workflow {
 public:
  bool is_running() const { return work_ && !work_->frame_.done(); }
  // Runs `work` until it first waits. Does nothing after stop().
  void start(Async<> work) {
    CHECK(!is_running());
    if (!is_stopped_) work_.emplace(std::move(work)).frame_.resume();
  }
  // The work never resumes. What it has requested continues, but the results are dropped.
  void stop() {
    is_stopped_ = true;
    work_.reset();
  }

 private:
  std::optional<Async<>> work_;
  bool is_stopped_ = false;
};

template <class T = std::monostate>
class [[nodiscard]] Pending {
  struct State {
    std::optional<T> result;
    std::coroutine_handle<> waiter;
  };

 public:
  // Must be called at most once, on the workflow's executor. It may outlive the Pending.
  struct Callback {
    void operator()(T result) const {
      state->result.emplace(std::move(result));
      if (const auto waiter = std::exchange(state->waiter, nullptr)) waiter.resume();
    }
    void operator()() const
      requires std::is_same_v<T, std::monostate>
    {
      (*this)({});
    }
    std::shared_ptr<State> state;
  };

  Pending() = default;
  Pending(Pending&&) noexcept = default;
  Pending& operator=(Pending&&) = delete;
  ~Pending() {
    if (state_) state_->waiter = nullptr;
  }

  Callback callback() const { return {state_}; }
  // Returns a callback for any thread. `executor` is the workflow's.
  auto callback_via(Executor& executor) const {
    return [&executor, done = callback()](auto... result) {
      executor.post([done, ... result = std::move(result)]() mutable { done(std::move(result)...); });
    };
  }

  bool await_ready() const { return state_->result.has_value(); }
  void await_suspend(std::coroutine_handle<> waiter) { state_->waiter = waiter; }
  T await_resume() {
    std::optional<T>& result = state_->result;
    CHECK(result.has_value());
    return *std::move(result);
  }

 private:
  std::shared_ptr<State> state_ = std::make_shared<State>();  // shared with the callback
};

// Passes the result of `work` to a callback.
template <class T, class Done>
Async<> deliver(Async<T> work, Done done) {
  done(co_await work);
}

// Calls a function whose last parameter is a callback that runs on the workflow's executor.
template <class T, class Function, class... Arguments>
Pending<T> call(Function&& function, Arguments&&... arguments) {
  Pending<T> pending;
  std::invoke(std::forward<Function>(function), std::forward<Arguments>(arguments)..., pending.callback());
  return pending;
}

inline Pending<> delay(Executor& executor, Duration time) {
  Pending<> pending;
  executor.post_after(time, pending.callback());
  return pending;
}

// Runs `task` on `other`, even if the workflow is stopped meanwhile. `executor` is the workflow's.
inline Pending<> run_on(Executor& other, Executor& executor, Task task) {
  Pending<> pending;
  other.post([task = std::move(task), done = pending.callback_via(executor)]() mutable {
    task();
    done();
  });
  return pending;
}

}  // namespace holdfast::env

// RETURN_IF_ERROR() for a coroutine.
#define CO_RETURN_IF_ERROR(...)                                                                         \
  do {                                                                                                  \
    if (absl::Status returned_status = (__VA_ARGS__); !returned_status.ok()) co_return returned_status; \
  } while (false)
