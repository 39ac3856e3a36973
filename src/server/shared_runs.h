// SharedRuns runs long operations, such as HashKV, one at a time, and lets identical calls share a run.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "api/call.h"
#include "base/errors.h"
#include "base/mutex.h"
#include "consensus/request_path.h"

namespace holdfast::server {

// SharedRuns executes a long operation for clients, such as HashKV. Equal calls share a run: a call joins the next run
// with its key that hasn't begun yet, so that its answer isn't older than the call. Runs are executed one after the
// other. A run for which no client waits any more is skipped. So a thousand calls cost as much as two. Thread-safe.
// `Answer` can be copied and made from an error.
template <class Answer>
class SharedRuns {
 public:
  // Runs waiting for the clients of one host. Further ones are refused with too_many_requests.
  static constexpr int kRunsPerHostMax = 8;

  using Done = UniqueFunction<void(Answer)>;
  using Start = std::function<void(int64_t key, env::Executor& reply_on, Done done)>;
  // `start` starts a run. It must call `done` once, on `reply_on`, not inside the call.
  explicit SharedRuns(Start start) : start_(std::move(start)) {}

  // `done` runs on context.reply_on, never inside the call.
  void join(int64_t key, const consensus::CallContext& context, const limits::Requester& client, Done done) {
    Caller caller{context.reply_on, &client, std::move(done)};
    {
      MutexLock lock(mutex_);
      auto run = std::find_if(runs_.begin(), runs_.end(), [&](const Run& r) { return r.key == key; });
      if (run == runs_.end()) {
        const limits::HostId host = client.client_id().host;
        if (std::count_if(runs_.begin(), runs_.end(), [&](const Run& r) { return r.host == host; }) >= kRunsPerHostMax)
          return answer(caller, error(EtcdError::too_many_requests));
        run = runs_.insert(runs_.end(), Run{key, host, {}});
      }
      run->callers.push_back(std::move(caller));
      if (std::exchange(running_, true)) return;
    }
    start_next();
  }

 private:
  struct Caller {
    env::Executor* reply_on;
    const limits::Requester* client;
    Done done;
  };
  struct Run {
    int64_t key = 0;
    limits::HostId host;  // of the client that asked first
    std::vector<Caller> callers;
  };

  void start_next() {
    Run run;
    while (run.callers.empty()) {
      {
        MutexLock lock(mutex_);
        if (runs_.empty()) {
          running_ = false;
          return;
        }
        run = std::move(runs_.front());
        runs_.pop_front();
      }
      std::erase_if(run.callers, [](Caller& caller) {
        const bool gone = caller.client->gone();
        if (gone) answer(caller, error(EtcdError::canceled));
        return gone;
      });
    }
    env::Executor& executor = *run.callers.front().reply_on;
    start_(run.key, executor, [this, callers = std::move(run.callers)](Answer result) mutable {
      for (Caller& caller : callers) answer(caller, result);
      start_next();
    });
  }
  static void answer(Caller& caller, Answer result) {
    caller.reply_on->post(
        [done = std::move(caller.done), result = std::move(result)]() mutable { done(std::move(result)); });
  }

  const Start start_;
  Mutex mutex_;
  std::deque<Run> runs_ ABSL_GUARDED_BY(mutex_);  // not begun yet
  bool running_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace holdfast::server
