// LongReads moves long reads from the I/O threads to reader threads. A read starts on the I/O thread that received the
// request, which is fastest for a key or a page of keys. A read of a million keys would block the other connections of
// that thread, so each read has a budget of work, counted in steps of a limits::StopToken. When the budget is used up,
// the read stops and starts again on a reader thread, with a larger budget, and then once more without one. Repeated
// work is only a small part of such a read. A read also moves when it needs a page that isn't in the page cache.
//
// The reader threads are shared fairly between clients. One thread is reserved for reads with a budget, so that a read
// of a few thousand keys doesn't wait behind unbounded ones.
#pragma once

#include <functional>
#include <memory>
#include <utility>
#include <vector>

#include "base/coverage_probe.h"
#include "base/task.h"
#include "base/thresholds.h"
#include "env/executor.h"
#include "limits/stop_token.h"

namespace holdfast::server {

// Thread-safe.
class LongReads {
 public:
  // If `executors` is empty, all reads run on the calling thread. The executors must outlive this object, and must be
  // stopped before the store is closed. Reads that are still queued when the executors stop are dropped.
  explicit LongReads(const std::vector<env::Executor*>& executors, const Thresholds& thresholds = {});
  ~LongReads();

  // Runs `finish(*waiting, read(*waiting, stop_token))`. `waiting` holds the request's state. `read` must be
  // repeatable: it runs on the calling thread and, each time it exceeds the budget, again on a reader thread. `finish`
  // always runs on the calling thread's executor, `waiting->context.reply_on`. `Waiting` must have the members
  // `CallContext context` and `Requester& client`.
  template <class Waiting, class Read, class Finish>
  void execute(std::unique_ptr<Waiting> waiting, Read read, Finish finish) {
    // A client may send hundreds of long reads at once. Only the first few get time on its I/O thread.
    if (has_many_waiting(waiting->client)) {
      coverage_probe<"server.many_reads_waiting">();
      return retry_on_reader(Length::medium, std::move(waiting), read, finish);
    }
    limits::StopToken stop(waiting->client, has_threads() ? short_steps_ : limits::StopToken::kNoBudget);
    if (has_threads()) stop.forbid_blocking();
    auto response = read(*waiting, stop);
    if (stop.reason() != limits::StopReason::budget_spent) return finish(*waiting, std::move(response));
    execute_on_reader(std::move(waiting), read, finish);
  }
  // Like execute(), but starts on a reader thread, because the caller has already tried the read on its own thread.
  // Requires has_threads().
  template <class Waiting, class Read, class Finish>
  void execute_on_reader(std::unique_ptr<Waiting> waiting, Read read, Finish finish) {
    coverage_probe<"server.read_moves_to_reader">();
    retry_on_reader(Length::medium, std::move(waiting), read, finish);
  }
  // Runs `task` on a reader thread when it is the client's turn. Only if has_threads().
  void post(const limits::Requester& client, Task task) { post(Length::medium, client.client_id(), std::move(task)); }
  // Runs `read()` on a reader thread when it is the client's turn, and then `done(result)` on `reply_on`. Without
  // reader threads, both run inside the call.
  void run(const limits::Requester& client, auto read, env::Executor& reply_on, auto done) {
    if (!has_threads()) return done(read());
    post(client, [read = std::move(read), &reply_on, done = std::move(done)]() mutable {
      reply_on.post([result = read(), done = std::move(done)]() mutable { done(std::move(result)); });
    });
  }
  // Returns a function that queues a task for the reader threads, or an empty one if there are none.
  std::function<void(limits::ReadLength, limits::ClientId, Task)> poster() {
    if (!has_threads()) return {};
    return [this](Length length, limits::ClientId client, Task task) { post(length, client, std::move(task)); };
  }
  bool has_threads() const { return shared_ != nullptr; }

 private:
  using Length = limits::ReadLength;
  struct Shared;
  class Turn;

  template <class Waiting, class Read, class Finish>
  void retry_on_reader(Length length, std::unique_ptr<Waiting> waiting, Read read, Finish finish) {
    const limits::ClientId client = waiting->client.client_id();
    post(length, client, [this, length, read, finish, waiting = std::move(waiting)]() mutable {
      limits::StopToken stop(waiting->client, length == Length::medium ? medium_steps_ : limits::StopToken::kNoBudget);
      auto response = read(*waiting, stop);
      if (stop.reason() == limits::StopReason::budget_spent)
        return retry_on_reader(Length::longest, std::move(waiting), read, finish);
      env::Executor& caller_executor = *waiting->context.reply_on;
      caller_executor.post([finish, waiting = std::move(waiting), response = std::move(response)]() mutable {
        finish(*waiting, std::move(response));
      });
    });
  }
  void post(Length length, limits::ClientId client, Task task);
  bool has_many_waiting(const limits::Requester& client) const;

  const size_t short_steps_, medium_steps_, many_waiting_;
  std::shared_ptr<Shared> shared_;  // shared with tasks on the executors; null if there are none
};

}  // namespace holdfast::server
