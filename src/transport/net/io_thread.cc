#include "net/io_thread.h"

#include <pthread.h>
#include <sys/eventfd.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include <algorithm>
#include <boost/asio/io_context.hpp>
#include <boost/asio/posix/stream_descriptor.hpp>
#include <optional>
#include <thread>
#include <unordered_map>
#include <utility>

#include "base/check.h"
#include "base/mutex.h"
#include "net/timer_heap.h"

namespace holdfast::net {

namespace {

// The thread whose loop runs here, for running_here().
thread_local const IoThread* current_thread = nullptr;

// Maximum number of Boost.Asio handlers in a round, before posted tasks and writes.
constexpr int kHandlersPerRound = 64;
// A task vector with a larger capacity is freed after use.
constexpr size_t kTasksKept = 4096;

constexpr env::TimerId kRemoteId = uint64_t{1} << 63;

}  // namespace

// The queue of posted tasks. While the loop is awake, posting only takes a lock; a sleeping loop must be woken.
class IoThread::Inbox {
 public:
  enum class Wake : uint8_t { no, yes };

  Wake put(Task task) {
    MutexLock lock(mutex_);
    if (closed_) return Wake::no;
    tasks_.push_back(std::move(task));
    return !lent_ && std::exchange(sleeping_, false) ? Wake::yes : Wake::no;
  }
  // Returns false if there are tasks: the loop must not sleep then. `lends`: it touches none of its state until
  // awake().
  bool try_sleep(bool lends) {
    MutexLock lock(mutex_);
    lends_ = lends;
    sleeping_ = tasks_.empty() && !closed_;
    return sleeping_;
  }
  void awake() {
    MutexLock lock(mutex_);
    sleeping_ = false;
    while (lent_) returned_.wait(lock);
  }
  bool try_borrow() {
    MutexLock lock(mutex_);
    return sleeping_ && lends_ && !std::exchange(lent_, true);
  }
  Wake give_back(bool has_work) {
    MutexLock lock(mutex_);
    lent_ = false;
    if (sleeping_) {
      sleeping_ = !has_work && tasks_.empty();
      return sleeping_ ? Wake::no : Wake::yes;
    }
    lock.unlock();
    returned_.notify_one();
    return Wake::no;
  }
  void take(std::vector<Task>& batch) {
    MutexLock lock(mutex_);
    tasks_.swap(batch);
  }
  std::vector<Task> close() {
    MutexLock lock(mutex_);
    closed_ = true;
    return std::move(tasks_);
  }

 private:
  Mutex mutex_;
  std::vector<Task> tasks_ ABSL_GUARDED_BY(mutex_);
  CondVar returned_;
  bool sleeping_ ABSL_GUARDED_BY(mutex_) = false;  // and nobody has woken it
  bool lends_ ABSL_GUARDED_BY(mutex_) = false;
  bool lent_ ABSL_GUARDED_BY(mutex_) = false;  // another thread uses the loop's state
  bool closed_ ABSL_GUARDED_BY(mutex_) = false;
};

class IoThread::Timers : public TimerHeap {
 public:
  // Timers that other threads set have ids of their own; see IoThread::post_at.
  void add_remote(env::TimerId remote, env::Instant when, Task task) {
    if (cancelled_early_.erase(remote) != 0) return;
    remote_[remote] = add(when, Task([this, remote, t = std::move(task)]() mutable {
                            remote_.erase(remote);
                            t();
                          }));
  }
  void remove_remote(env::TimerId remote, uint64_t batch) {
    auto it = remote_.find(remote);
    if (it == remote_.end()) {
      cancelled_early_.emplace(remote, batch);
      return;
    }
    env::TimerId id = it->second;
    remote_.erase(it);
    remove(id);
  }
  // Removes old records of timers that were cancelled before add_remote() ran. That task is in the same batch as the
  // cancellation or in the next one.
  void forget_early_cancels(uint64_t batch) {
    if (cancelled_early_.empty()) return;
    std::erase_if(cancelled_early_, [&](const auto& e) { return e.second + 1 < batch; });
  }

  std::optional<env::Instant> armed_for;
  std::atomic<uint64_t> remote_ids{0};

 private:
  std::unordered_map<env::TimerId, env::TimerId> remote_;
  std::unordered_map<env::TimerId, uint64_t> cancelled_early_;
};

// Wakes a loop that sleeps in Boost.Asio when the poller has events. Only armed before the loop sleeps: a busy loop
// polls the sockets anyway.
class IoThread::SocketsAwaited {
 public:
  SocketsAwaited(boost::asio::io_context& context, const SocketPoller& sockets)
      : descriptor_(context, sockets.descriptor()) {}
  ~SocketsAwaited() { descriptor_.release(); }  // the poller owns it

  void arm() {
    if (std::exchange(armed_, true)) return;
    descriptor_.async_wait(boost::asio::posix::stream_descriptor::wait_read,
                           [this](const boost::system::error_code&) { armed_ = false; });
  }

 private:
  boost::asio::posix::stream_descriptor descriptor_;
  bool armed_ = false;
};

IoThread::IoThread(const env::Clock& clock, std::string name)
    : clock_(clock),
      name_(std::move(name)),
      wake_descriptor_(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)),
      timer_descriptor_(::timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK)),
      context_(std::make_unique<boost::asio::io_context>(1)),
      inbox_(std::make_unique<Inbox>()),
      timers_(std::make_unique<Timers>()) {
  // Boost.Asio opens its descriptors at the first use, when none may be left.
  const boost::asio::posix::stream_descriptor first_use(*context_);
  sockets_.add_alarm(Alarm::wake, wake_descriptor_);
  sockets_.add_alarm(Alarm::timer, timer_descriptor_);
}

IoThread::~IoThread() {
  // Destroying tasks and handlers destroys calls and connections, which may still cancel timers and post tasks here.
  inbox_->close().clear();
  context_->stop();
  timers_.reset();
  sockets_awaited_.reset();
  context_.reset();
  ::close(wake_descriptor_);
  ::close(timer_descriptor_);
}

void IoThread::run() {
  CHECK(current_thread == nullptr, "an I/O thread's loop started inside another");
  current_thread = this;
  pthread_setname_np(pthread_self(), name_.substr(0, 15).c_str());
  while (!stopped_.load(std::memory_order_acquire)) run_round();
  // A closed connection releases its calls in a chain of tasks, and calls in process would leak if it were cut off. The
  // limit is for tasks that post themselves again.
  constexpr int kLastRounds = 16;
  for (int i = 0; i < kLastRounds; ++i) run_posted();
  inbox_->close().clear();
  current_thread = nullptr;
}

void IoThread::stop() {
  stopped_.store(true, std::memory_order_release);
  wake();
}

void IoThread::wake() { ::eventfd_write(wake_descriptor_, 1); }

boost::asio::io_context& IoThread::context() {
  CHECK(running_here(), "the loop of {} wouldn't notice work that another thread starts", name_);
  asio_has_work_ = true;
  return *context_;
}

void IoThread::run_round() {
  if (!has_work()) wait_for_events();
  turn_.reset();
  sockets_.poll(turn_);
  if (asio_has_work_) run_asio_handlers();
  run_timers();
  run_posted();
  run_flushes();
}

void IoThread::wait_for_events() {
  const bool in_asio = asio_has_work_;
  if (!inbox_->try_sleep(!in_asio)) return;
  if (in_asio) {
    if (!sockets_awaited_) sockets_awaited_ = std::make_unique<SocketsAwaited>(*context_, sockets_);
    sockets_awaited_->arm();
    turn_.reset();
    context_->restart();
    context_->run_one();
  } else {
    sockets_.wait();
  }
  inbox_->awake();
}

void IoThread::run_asio_handlers() {
  turn_.reset();
  context_->restart();
  for (int i = 0; i < kHandlersPerRound && context_->poll_one() != 0; ++i) {
  }
  asio_has_work_ = !context_->stopped();  // it stops when no operation is left
  if (!asio_has_work_) sockets_awaited_.reset();
}

void IoThread::run_posted() {
  batch_.clear();
  inbox_->take(batch_);
  if (batch_.empty()) return;
  ++batch_number_;
  for (Task& task : batch_) {
    turn_.reset();
    task();
    task = Task();
  }
  timers_->forget_early_cancels(batch_number_);
  if (batch_.capacity() > kTasksKept) std::vector<Task>().swap(batch_);
}

void IoThread::run_flushes() {
  flushing_.swap(flushes_);
  for (size_t i = 0; i < flushing_.size(); ++i) {
    Flushable* connection = flushing_[i];
    if (connection == nullptr) continue;
    connection->flush_wanted_ = false;
    flushing_[i] = nullptr;
    turn_.reset();
    connection->flush();
  }
  flushing_.clear();
}

void IoThread::flush_later(Flushable& connection) {
  if (connection.flush_wanted_) return;
  connection.flush_wanted_ = true;
  flushes_.push_back(&connection);
}

void IoThread::forget_flush(Flushable& connection) {
  if (!connection.flush_wanted_) return;
  connection.flush_wanted_ = false;
  std::erase(flushes_, &connection);
  std::replace(flushing_.begin(), flushing_.end(), &connection, static_cast<Flushable*>(nullptr));
}

void IoThread::post(Task task) {
  if (inbox_->put(std::move(task)) == Inbox::Wake::yes) wake();
}

void IoThread::dispatch(Task task) {
  if (!inbox_->try_borrow()) return post(std::move(task));
  const IoThread* const caller = std::exchange(current_thread, this);
  turn_.reset();
  std::exchange(task, {})();
  run_flushes();
  current_thread = caller;
  if (inbox_->give_back(has_work() || asio_has_work_) == Inbox::Wake::yes) wake();
}

void IoThread::relay(env::Executor& target, Task task) {
  if (!running_here()) return target.post(std::move(task));
  post([&target, task = std::move(task)]() mutable { target.dispatch(std::move(task)); });
}

bool IoThread::running_here() const { return current_thread == this; }

env::TimerId IoThread::post_at(env::Instant when, Task task) {
  if (running_here()) {
    env::TimerId id = timers_->add(when, std::move(task));
    arm_timer();
    return id;
  }
  env::TimerId id = kRemoteId | timers_->remote_ids.fetch_add(1, std::memory_order_relaxed);
  post([this, id, when, t = std::move(task)]() mutable {
    timers_->add_remote(id, when, std::move(t));
    arm_timer();
  });
  return id;
}

void IoThread::cancel(env::TimerId id) {
  if (id == 0 || timers_ == nullptr) return;
  if (!running_here()) {
    post([this, id] { cancel(id); });
    return;
  }
  if (id & kRemoteId) {
    timers_->remove_remote(id, batch_number_);
  } else {
    timers_->remove(id);
  }
}

// If the earliest timer is cancelled, the system's timer stays armed and fires once without work. That is cheaper than
// re-arming it for each call.
void IoThread::arm_timer() {
  if (timers_->empty()) return;
  env::Instant earliest = timers_->earliest();
  if (timers_->armed_for && *timers_->armed_for <= earliest) return;
  timers_->armed_for = earliest;
  const int64_t left = std::max<int64_t>(std::chrono::nanoseconds(earliest - clock_.now()).count(), 1);
  const itimerspec once{.it_value = {.tv_sec = left / 1'000'000'000, .tv_nsec = left % 1'000'000'000}};
  ::timerfd_settime(timer_descriptor_, 0, &once, nullptr);
}

void IoThread::run_timers() {
  if (!sockets_.take_alarm(Alarm::timer)) return;
  turn_.reset();
  const env::Instant now = clock_.now();
  while (!timers_->empty() && timers_->earliest() <= now) timers_->pop()();
  timers_->armed_for.reset();
  arm_timer();
}

struct IoPool::Runner {
  std::thread thread;
};

IoPool::IoPool(const env::Clock& clock, size_t threads, const std::string& name) {
  CHECK(threads > 0, "an I/O pool needs a thread");
  for (size_t i = 0; i < threads; ++i)
    threads_.push_back(std::make_unique<IoThread>(clock, name + "-" + std::to_string(i)));
}

IoPool::~IoPool() { stop(); }

void IoPool::start() {
  CHECK(runners_.empty(), "an I/O pool starts once");
  for (auto& io : threads_) {
    auto runner = std::make_unique<Runner>();
    runner->thread = std::thread([&io = *io] { io.run(); });
    runners_.push_back(std::move(runner));
  }
}

void IoPool::stop() {
  for (auto& io : threads_) io->stop();
  for (auto& runner : runners_)
    if (runner->thread.joinable()) runner->thread.join();
}

size_t IoPool::least_loaded() {
  size_t start = next_.fetch_add(1, std::memory_order_relaxed);
  size_t best = start % threads_.size();
  for (size_t i = 1; i < threads_.size(); ++i) {
    size_t candidate = (start + i) % threads_.size();
    if (threads_[candidate]->connections() < threads_[best]->connections()) best = candidate;
  }
  return best;
}

}  // namespace holdfast::net
