// An IoThread runs an event loop for network I/O. Each connection stays on the thread that accepted it. An IoThread is
// an env::Executor, so other threads send their responses back with executor.post().
//
// In each round, the loop waits for events, handles them, runs the posted tasks, and then writes the output of each
// connection once. A hundred responses posted by one apply batch therefore cost one wake-up, and one send() for each
// connection. The ready sockets share one time slice, called a turn (limits::TurnDeadline), as do the timers. Each task
// and each flush has its own.
//
// The loop sleeps in the SocketPoller. Boost.Asio takes part only while it has work, such as opening a connection.
//
// IoPool owns a fixed number of I/O threads. A Flushable has output to write at the end of a round.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/task.h"
#include "env/clock.h"
#include "env/executor.h"
#include "limits/turn_deadline.h"
#include "net/socket_poller.h"

namespace boost::asio {
class io_context;
}

namespace holdfast::net {

// An object (a connection) whose output is written at the end of the loop's round.
class Flushable {
 public:
  virtual ~Flushable() = default;
  virtual void flush() = 0;

 private:
  friend class IoThread;
  bool flush_wanted_ = false;
};

class IoThread final : public env::Executor {
 public:
  // `clock` must outlive the thread. `name` is the thread's name in the system (at most 15 characters).
  IoThread(const env::Clock& clock, std::string name);
  ~IoThread() override;
  IoThread(const IoThread&) = delete;
  IoThread& operator=(const IoThread&) = delete;

  // Runs the loop on the calling thread until stop(). Must be called once only.
  void run();
  // Thread-safe. run() returns after the current round. Pending tasks are destroyed without being run.
  void stop();

  // env::Executor. post() wakes the loop at most once per round.
  void post(Task task) override;
  // If the loop sleeps, runs `task` and writes its output on the caller's thread. This saves a thread switch. If the
  // loop is busy, posts `task`.
  void dispatch(Task task) override;
  // Passes `task` to `target`. On this thread, it first handles the input that is ready and then uses
  // target.dispatch(); on other threads it uses target.post().
  void relay(env::Executor& target, Task task) override;
  env::TimerId post_at(env::Instant when, Task task) override;
  void cancel(env::TimerId id) override;
  const env::Clock& clock() const override { return clock_; }
  bool running_here() const override;

  // Lets this thread's connections encrypt large output on `helpers`. Call it before run(). They must be stopped after
  // the loop, and before this object is destroyed.
  void set_tls_helpers(std::vector<env::Executor*> helpers) { tls_helpers_ = std::move(helpers); }

  // The methods from here to scratch() are for the network code, on this thread only. context() returns the Boost.Asio
  // context, for connecting and name resolution, and makes the loop poll it while it has work. So start operations in
  // the task that called context(), or in the completion handler of an earlier operation.
  boost::asio::io_context& context();
  SocketPoller& sockets() { return sockets_; }
  // Returns the helpers in round-robin order, or null if there is none.
  env::Executor* next_tls_helper() {
    return tls_helpers_.empty() ? nullptr : tls_helpers_[tls_turn_++ % tls_helpers_.size()];
  }
  // The current time slice. Long work should check it, and continue in a later task once it has passed.
  limits::TurnDeadline& turn() { return turn_; }
  // Calls flush() once before the loop waits again. If called from within flush(), this happens in the next round.
  void flush_later(Flushable& connection);
  // Cancels a pending flush_later().
  void forget_flush(Flushable& connection);
  // Buffers that all connections of the thread share, so that an idle connection needs none. Valid until the current
  // event handler returns.
  struct Scratch {
    static constexpr size_t kBytes = 256 * 1024;
    std::unique_ptr<char[]> read{new char[kBytes]};  // from the socket
    std::unique_ptr<char[]> decrypted{new char[kBytes]};
    std::string write;  // to the socket
    std::string encrypted;
  };
  Scratch& scratch() { return scratch_; }

  // Thread-safe. Returns the Boost.Asio context without making the loop poll it. Only for constructing sockets that
  // start no asynchronous operation.
  boost::asio::io_context& passive_context() { return *context_; }
  // Thread-safe. Number of connections assigned to this thread.
  size_t connections() const { return connections_.load(std::memory_order_relaxed); }
  void count_connection(int delta) { connections_.fetch_add(delta, std::memory_order_relaxed); }

 private:
  class Timers;
  class Inbox;
  class SocketsAwaited;

  void run_round();
  bool has_work() const { return !flushes_.empty() || sockets_.has_work(); }
  void wait_for_events();
  void run_asio_handlers();
  void run_timers();
  void run_posted();
  void run_flushes();
  void arm_timer();
  void wake();

  const env::Clock& clock_;
  const std::string name_;
  limits::TurnDeadline turn_{clock_};
  SocketPoller sockets_;
  const int wake_descriptor_, timer_descriptor_;
  bool asio_has_work_ = false;
  std::unique_ptr<boost::asio::io_context> context_;
  std::unique_ptr<SocketsAwaited> sockets_awaited_;
  std::unique_ptr<Inbox> inbox_;
  std::unique_ptr<Timers> timers_;
  Scratch scratch_;
  std::vector<env::Executor*> tls_helpers_;
  size_t tls_turn_ = 0;
  std::vector<Flushable*> flushes_;
  std::vector<Flushable*> flushing_;
  std::vector<Task> batch_;
  uint64_t batch_number_ = 0;
  std::atomic<size_t> connections_{0};
  std::atomic<bool> stopped_{false};
};

// A fixed number of I/O threads. start() starts them; stop() or the destructor joins them. All calls, exchanges and
// clients of these threads must be released before the pool is destroyed.
class IoPool {
 public:
  IoPool(const env::Clock& clock, size_t threads, const std::string& name = "io");
  ~IoPool();

  void start();
  void stop();  // idempotent; joins

  size_t size() const { return threads_.size(); }
  IoThread& at(size_t i) { return *threads_[i]; }
  // Returns the index of the thread with the fewest connections; ties go round robin. Thread-safe.
  size_t least_loaded();

 private:
  struct Runner;
  std::vector<std::unique_ptr<IoThread>> threads_;
  std::vector<std::unique_ptr<Runner>> runners_;
  std::atomic<size_t> next_{0};
};

}  // namespace holdfast::net
