// An IoThread runs an event loop for network I/O. Each connection stays on the thread that accepted it. An IoThread is
// an env::Executor, so other threads send their answers back with executor.post().
//
// In each round, the loop waits for events, handles them, runs the posted tasks, and then writes the output of each
// connection once. A hundred answers posted by one apply batch therefore cost one wake-up, and one send() for each
// connection. The ready sockets share one turn (limits::TurnDeadline), as do the timers. Each task and each flush has
// its own.
//
// SocketPoller uses epoll to tell a thread which of its sockets are ready. IoPool owns a fixed number of I/O threads. A
// Pollable receives a socket's events, and a Flushable has output to write at the end of a round.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/task.h"
#include "env/clock.h"
#include "env/executor.h"
#include "limits/client_id.h"
#include "limits/turn_deadline.h"

namespace boost::asio {
class io_context;
}

namespace holdfast::net {

// The kernel's latest events for a socket. `ended`: the peer sends no more, or the socket failed.
struct SocketEvents {
  bool readable = false;
  bool writable = false;
  bool ended = false;
};

class Pollable {
 public:
  virtual ~Pollable() = default;
  // Called for changes only. A handler that stops reading before the socket is empty must therefore call
  // SocketPoller::again(). The socket is empty after EAGAIN, or after a read that returned fewer bytes than requested,
  // unless `ended` was reported.
  virtual void on_ready(SocketEvents events) = 0;

 private:
  friend class SocketPoller;
  size_t queue_ = 0;
  std::optional<SocketEvents> pending_;  // set while it is in its queue
};

// Reports which sockets of an I/O thread are readable or writable, with edge-triggered epoll. Each socket is registered
// once, for both directions. Waiting for the next request then needs no system call. Boost.Asio needs one for each
// request, which is a tenth of the cost of a small request.
//
// The peers' hosts take turns, so that one with hundreds of busy connections delays the others no more than one does.
//
// Used on the I/O thread, or before it runs.
class SocketPoller {
 public:
  SocketPoller();
  ~SocketPoller();
  SocketPoller(const SocketPoller&) = delete;
  SocketPoller& operator=(const SocketPoller&) = delete;

  // `socket` must be non-blocking and stay open until remove(). Returns false and sets errno if the kernel refuses.
  bool add(int socket, Pollable& who, limits::HostId host = {});
  void remove(int socket, Pollable& who);
  // Calls on_ready({.readable}) at the socket's next turn, even without new input.
  void again(Pollable& who) { enqueue(who, {.readable = true}); }

  // Calls on_ready() for some sockets, until the turn is over. Never blocks.
  void poll(limits::TurnDeadline& turn);
  bool has_work() const { return more_ || !turns_.empty(); }
  // A descriptor that is readable when poll() has events, for the loop to wait on.
  int descriptor() const { return descriptor_; }

 private:
  void read_events();
  void enqueue(Pollable& who, SocketEvents events);

  const int descriptor_;
  bool more_ = false;  // the kernel may have further events
  // Ready sockets, by the hash of their host (stochastic fair queuing). Null for one that was removed meanwhile.
  std::array<std::deque<Pollable*>, 128> queues_;
  std::deque<size_t> turns_;  // the queues that aren't empty, the next one first
};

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
  env::TimerId post_at(env::Instant when, Task task) override;
  void cancel(env::TimerId id) override;
  const env::Clock& clock() const override { return clock_; }
  bool running_here() const override;

  // For use inside net/, on this thread only (or before run()).
  boost::asio::io_context& context() { return *context_; }  // for rare work: accepting, connecting, names
  SocketPoller& sockets() { return sockets_; }
  limits::TurnDeadline& turn() { return turn_; }
  // Calls flush() once before the loop waits again. If called from within flush(), this happens in the next round.
  void flush_later(Flushable& connection);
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

  // Thread-safe. Number of connections assigned to this thread.
  size_t connections() const { return connections_.load(std::memory_order_relaxed); }
  void count_connection(int delta) { connections_.fetch_add(delta, std::memory_order_relaxed); }

 private:
  class Timers;
  class Inbox;
  class SocketsAwaited;

  void run_round();
  void run_posted();
  void run_flushes();
  void arm_timer();
  void wake();

  const env::Clock& clock_;
  const std::string name_;
  limits::TurnDeadline turn_{clock_};
  SocketPoller sockets_;
  std::unique_ptr<boost::asio::io_context> context_;
  std::unique_ptr<SocketsAwaited> sockets_awaited_;
  std::unique_ptr<Inbox> inbox_;
  std::unique_ptr<Timers> timers_;
  Scratch scratch_;
  std::vector<Flushable*> flushes_;
  std::vector<Flushable*> flushing_;
  std::vector<Task> batch_;
  uint64_t batch_number_ = 0;
  std::atomic<size_t> connections_{0};
  std::atomic<bool> stopped_{false};
};

// A fixed number of I/O threads. start() starts them; stop() or the destructor ends them. All calls, exchanges and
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
