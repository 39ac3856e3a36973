// LongReads moves long reads from the I/O threads to reader threads. A read starts on the I/O thread that received the
// request, which is fastest for a key or a page of keys. A read of a million keys would block the other connections of
// that thread, so each read has a budget. When the budget is used up, the read is cancelled and starts again on a
// reader thread, with a larger budget, and then once more without one. Repeated work is only a small part of such a
// read.
//
// Clients take turns on the reader threads (FairQueue). One thread never runs reads without a budget, so a list of some
// thousand keys doesn't wait for them. FairQueue is built from RoundRobin and FirstInFirstOut queues. ReadBudget
// enforces a read's budget.
#pragma once

#include <array>
#include <deque>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "api/call.h"
#include "base/mark.h"
#include "base/task.h"
#include "base/thresholds.h"
#include "env/executor.h"

namespace holdfast::server {

// FairQueue holds tasks of many clients and returns them in turn: round robin over the clients' hosts, and over the
// connections of each host. So a client that queues a thousand tasks, or opens a thousand connections, delays the
// others by only a few. Not thread-safe.

// Round robin over queues with names. `Queue` has push(address, task), pop(), count(address) and empty().
template <class Queue, std::string_view (*name_of)(std::string_view address)>
class RoundRobin {
 public:
  void push(std::string_view address, Task task) {
    const std::string name(name_of(address));
    const auto [it, added] = queues_.try_emplace(name);
    if (added) turns_.push_back(name);
    it->second.push(address, std::move(task));
  }
  // Must not be called if empty().
  Task pop() {
    std::string name = std::move(turns_.front());
    turns_.pop_front();
    const auto it = queues_.find(name);
    Task task = it->second.pop();
    if (it->second.empty()) {
      queues_.erase(it);
    } else {
      turns_.push_back(std::move(name));
    }
    return task;
  }
  // Number of tasks of this connection.
  size_t count(std::string_view address) const {
    const auto found = queues_.find(std::string(name_of(address)));
    return found == queues_.end() ? 0 : found->second.count(address);
  }
  bool empty() const { return turns_.empty(); }

 private:
  absl::flat_hash_map<std::string, Queue> queues_;  // none is empty
  std::deque<std::string> turns_;                   // the names of all queues, the next one first
};

class FirstInFirstOut {
 public:
  void push(std::string_view, Task task) { tasks_.push_back(std::move(task)); }
  Task pop() {
    Task task = std::move(tasks_.front());
    tasks_.pop_front();
    return task;
  }
  size_t count(std::string_view) const { return tasks_.size(); }
  bool empty() const { return tasks_.empty(); }

 private:
  std::deque<Task> tasks_;
};

inline std::string_view whole_address(std::string_view address) { return address; }

using FairQueue = RoundRobin<RoundRobin<FirstInFirstOut, whole_address>, api::host_of>;

// Cancels a read after some steps, or when `cancelled` does. Must be used by one thread at a time.
class ReadBudget {
 public:
  // A step is a call of mvcc::RangeOptions::cancelled.
  static constexpr int kNoLimit = -1;

  ReadBudget(api::Cancelled cancelled, int steps) : cancelled_(cancelled), left_(steps) {}
  ReadBudget(const ReadBudget&) = delete;
  ReadBudget& operator=(const ReadBudget&) = delete;

  // The callback for the read. The budget must outlive it.
  api::Cancelled cancelled() {
    return {[](const void* self) { return static_cast<const ReadBudget*>(self)->ask(); }, this};
  }
  bool spent() const { return left_ == 0; }

 private:
  bool ask() const {
    if (left_ > 0) --left_;
    return left_ == 0 || (cancelled_.ask != nullptr && cancelled_.ask(cancelled_.whom));
  }

  const api::Cancelled cancelled_;
  mutable int left_;
};

// Thread-safe.
class LongReads {
 public:
  // If `executors` is empty, all reads run on the calling thread. The executors must outlive this object, and must be
  // stopped before the store is closed. Reads that wait then are dropped.
  explicit LongReads(const std::vector<env::Executor*>& executors, const Thresholds& thresholds = {});
  ~LongReads();

  // Runs `finish(*waiting, read(*waiting, cancelled))`. `read` runs on the calling thread and, while it exceeds the
  // budget, again on a reader thread. `finish` always runs on the calling thread's executor,
  // `waiting->context.reply_on`. `Waiting` must have the members `CallContext context` and `Client client`.
  template <class Waiting, class Read, class Finish>
  void execute(std::unique_ptr<Waiting> waiting, Read read, Finish finish) {
    if (!has_threads()) return finish(*waiting, read(*waiting, waiting->client.cancelled()));
    // A client may send hundreds of long reads at once. Only the first few get time on its I/O thread.
    if (has_many_waiting(waiting->client)) {
      mark<"server.many_reads_waiting">();
      return carry_on(Length::medium, std::move(waiting), read, finish);
    }
    ReadBudget budget(waiting->client.cancelled(), short_steps_);
    auto answer = read(*waiting, budget.cancelled());
    if (!budget.spent()) return finish(*waiting, std::move(answer));
    mark<"server.read_moves_to_reader">();
    carry_on(Length::medium, std::move(waiting), read, finish);
  }
  // Runs `task` on a reader thread when it is the client's turn. Only if has_threads().
  void post(const api::Requester& client, Task task) { post(Length::medium, client, std::move(task)); }
  // The same for `read`; then runs `done` with its result on `reply_on`.
  void run(const api::Requester& client, auto read, env::Executor& reply_on, auto done) {
    post(client, [read = std::move(read), &reply_on, done = std::move(done)]() mutable {
      reply_on.post([result = read(), done = std::move(done)]() mutable { done(std::move(result)); });
    });
  }
  bool has_threads() const { return shared_ != nullptr; }

 private:
  enum class Length : uint8_t { medium, longest };
  struct Shared;
  class Turn;

  template <class Waiting, class Read, class Finish>
  void carry_on(Length length, std::unique_ptr<Waiting> waiting, Read read, Finish finish) {
    const api::Requester client = waiting->client;
    post(length, client, [this, length, read, finish, waiting = std::move(waiting)]() mutable {
      ReadBudget budget(waiting->client.cancelled(), length == Length::medium ? medium_steps_ : ReadBudget::kNoLimit);
      auto answer = read(*waiting, budget.cancelled());
      if (budget.spent()) return carry_on(Length::longest, std::move(waiting), read, finish);
      env::Executor& asked_on = *waiting->context.reply_on;
      asked_on.post([finish, waiting = std::move(waiting), answer = std::move(answer)]() mutable {
        finish(*waiting, std::move(answer));
      });
    });
  }
  void post(Length length, const api::Requester& client, Task task);
  bool has_many_waiting(const api::Requester& client) const;

  const int short_steps_, medium_steps_;
  const size_t many_waiting_;
  std::shared_ptr<Shared> shared_;  // shared with tasks on the executors; null if there are none
};

}  // namespace holdfast::server
