// SingleFlight runs long operations, such as HashKV, one at a time, and lets identical calls share a run.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <utility>
#include <vector>

#include "api/call.h"
#include "base/check.h"
#include "base/errors.h"
#include "base/mutex.h"
#include "consensus/request_path.h"
#include "limits/fair_queue.h"

namespace holdfast::server {

// SingleFlight executes a long operation for clients, such as HashKV. Identical calls share a run: a call joins the
// next run with its key that hasn't begun yet, so that its response isn't older than the call. Runs are executed one
// after the other, and are scheduled fairly between clients. A run for which no client waits any more is skipped. So a
// thousand simultaneous identical calls cause two runs: the first call starts one, and all others share the next.
// Thread-safe. `Response` must be copyable, and constructible from an error.
template <class Response>
class SingleFlight {
 public:
  using Done = UniqueFunction<void(Response)>;
  using Start = std::function<void(int64_t key, env::Executor& reply_on, Done done)>;
  // `start` starts a run. It must call `done` once, on `reply_on`, not inside the call.
  explicit SingleFlight(Start start) : start_(std::move(start)) {}

  // Requests a run, and passes its response to `done`. Calls with the same `key` count as identical; the key is passed
  // to `start`, and is for example the revision to hash. `client` must exist until `done` runs, which happens on
  // context.reply_on, never inside the call.
  void join(int64_t key, const consensus::CallContext& context, const limits::Requester& client, Done done) {
    Caller caller{context.reply_on, &client, std::move(done)};
    {
      MutexLock lock(mutex_);
      const auto [run, is_new] = runs_.try_emplace(key);
      if (is_new) run->second.number = ++last_number_;
      // Each host queues the run, so that it begins at the earliest of their turns.
      if (run->second.hosts.insert(client.client_id().host).second)
        turns_.push(client.client_id(), {key, run->second.number});
      run->second.callers.push_back(std::move(caller));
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
    uint64_t number = 0;
    std::set<limits::HostId> hosts;
    std::vector<Caller> callers;
  };
  struct Turn {
    int64_t key;
    uint64_t run;
  };

  void start_next() {
    int64_t key = 0;
    std::vector<Caller> callers;
    while (callers.empty()) {
      {
        MutexLock lock(mutex_);
        CHECK(running_);
        if (turns_.empty()) {
          CHECK(runs_.empty(), "a run without a turn would never start");
          running_ = false;
          return;
        }
        const Turn turn = turns_.pop();
        const auto run = runs_.find(turn.key);
        if (run == runs_.end() || run->second.number != turn.run) continue;  // it has had another host's turn
        key = turn.key;
        callers = std::move(runs_.extract(run).mapped().callers);
      }
      std::erase_if(callers, [](Caller& caller) {
        const bool gone = caller.client->gone();
        if (gone) respond(caller, error(EtcdError::canceled));
        return gone;
      });
    }
    env::Executor& executor = *callers.front().reply_on;
    start_(key, executor, [this, callers = std::move(callers)](Response result) mutable {
      for (Caller& caller : callers) respond(caller, result);
      start_next();
    });
  }
  static void respond(Caller& caller, Response result) {
    caller.reply_on->post(
        [done = std::move(caller.done), result = std::move(result)]() mutable { done(std::move(result)); });
  }

  const Start start_;
  Mutex mutex_;
  limits::FairQueue<Turn> turns_ ABSL_GUARDED_BY(mutex_);
  std::map<int64_t, Run> runs_ ABSL_GUARDED_BY(mutex_);  // not begun yet, by key
  uint64_t last_number_ ABSL_GUARDED_BY(mutex_) = 0;
  bool running_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace holdfast::server
