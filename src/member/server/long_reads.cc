#include "server/long_reads.h"

#include <array>
#include <atomic>

#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/mutex.h"
#include "limits/fair_queue.h"

namespace holdfast::server {

struct LongReads::Shared {
  struct Worker {
    env::Executor* executor;
    bool idle = true;
    Length next = Length::medium;  // which queue it looks at first
  };

  // The first worker never takes the longest reads, unless it is the only one.
  bool serves(size_t worker, Length length) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex) {
    return length == Length::medium || worker > 0 || workers.size() == 1;
  }
  limits::FairQueue<Task>& queue(Length length) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex) {
    return queues[static_cast<size_t>(length)];
  }

  env::Executor& executor(size_t worker) {
    MutexLock lock(mutex);
    return *workers[worker].executor;
  }

  Task take(size_t index) {
    MutexLock lock(mutex);
    Worker& worker = workers[index];
    CHECK(!worker.idle);
    for (int i = 0; i < 2; ++i) {
      const Length length = worker.next;
      worker.next = length == Length::medium ? Length::longest : Length::medium;
      if (!serves(index, length) || queue(length).empty()) continue;
      CHECK(waiting > 0);
      waiting.fetch_sub(1, std::memory_order_relaxed);
      return queue(length).pop();
    }
    worker.idle = true;
    return {};
  }

  std::atomic<size_t> waiting = 0;  // tasks in `queues`

  Mutex mutex;
  std::vector<Worker> workers ABSL_GUARDED_BY(mutex);
  std::array<limits::FairQueue<Task>, 2> queues ABSL_GUARDED_BY(mutex);
};

// Runs one task of the queues on a worker's executor, and then posts the next turn. If the executor stops first, all
// queued tasks are dropped: nobody will run them any more.
class LongReads::Turn {
 public:
  Turn(std::shared_ptr<Shared> shared, size_t worker) : shared_(std::move(shared)), worker_(worker) {}
  Turn(Turn&&) noexcept = default;
  ~Turn() {
    if (shared_ == nullptr) return;
    std::array<limits::FairQueue<Task>, 2> dropped;
    MutexLock lock(shared_->mutex);
    dropped.swap(shared_->queues);
    shared_->waiting = 0;
  }
  void operator()() {
    const std::shared_ptr<Shared> shared = std::move(shared_);  // shared with the other workers
    Task task = shared->take(worker_);
    if (!task) return;
    task();
    shared->executor(worker_).post(Turn(shared, worker_));
  }

 private:
  std::shared_ptr<Shared> shared_;  // see LongReads; null once run
  const size_t worker_;
};

LongReads::LongReads(const std::vector<env::Executor*>& executors, const Thresholds& thresholds)
    : short_steps_(thresholds.short_read_steps),
      medium_steps_(thresholds.medium_read_steps),
      many_waiting_(thresholds.waiting_reads) {
  if (executors.empty()) return;
  shared_ = std::make_shared<Shared>();
  for (env::Executor* executor : executors) shared_->workers.push_back({executor});
}

LongReads::~LongReads() = default;

bool LongReads::has_many_waiting(const limits::Requester& client) const {
  if (!has_threads() || shared_->waiting.load(std::memory_order_relaxed) < many_waiting_) return false;
  const limits::ClientId id = client.client_id();
  MutexLock lock(shared_->mutex);
  return shared_->queue(Length::medium).count(id) + shared_->queue(Length::longest).count(id) >= many_waiting_;
}

void LongReads::post(Length length, limits::ClientId client, Task task) {
  if (length == Length::longest) coverage_probe<"server.longest_read">();
  env::Executor* idle = nullptr;
  size_t index = 0;
  {
    MutexLock lock(shared_->mutex);
    shared_->queue(length).push(client, std::move(task));
    shared_->waiting.fetch_add(1, std::memory_order_relaxed);
    for (; index < shared_->workers.size(); ++index) {
      Shared::Worker& worker = shared_->workers[index];
      if (!worker.idle || !shared_->serves(index, length)) continue;
      worker.idle = false;
      idle = worker.executor;
      break;
    }
  }
  if (idle != nullptr) idle->post(Turn(shared_, index));
}

}  // namespace holdfast::server
