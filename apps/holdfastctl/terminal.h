// Process and terminal helpers for holdfastctl. run_program() runs a child process, Interruption lets a command clean
// up after a signal, ProgressLine shows progress on the terminal, and Keyboard reads single keystrokes.
#pragma once

#include <termios.h>

#include <atomic>
#include <chrono>
#include <functional>
#include <set>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

namespace holdfast::ctl {

struct Ended {
  int code = 0;
  std::string error;  // as Go prints it: "exit status 3", "signal: killed"; empty after success
};

// Returns this process's file descriptors besides the standard ones. Call it before the process opens any.
std::set<int> inherited_descriptors();

struct Job {
  std::vector<std::string> command;
  std::vector<std::string> environment;  // "NAME=value"; added to the environment of this process
  std::set<int> descriptors;             // that it inherits, besides standard output and error
  std::function<bool()> may_run = {};    // polled several times a second; only one job at a time may have it
};
// Runs a program and waits for it. It has no input. Once Job::may_run returns false, the child and all its descendants
// get SIGTERM, and SIGKILL two seconds later.
Ended run_program(const Job& job);

// Lets a command finish its work when the user interrupts it (SIGINT, SIGTERM, or SIGHUP without nohup).
class Interruption {
 public:
  // Must be created before other threads, because they inherit the blocked signals. `act` is called once, on a
  // dedicated thread. A second signal terminates the process, except while signals are ignored.
  explicit Interruption(std::function<void()> act);
  ~Interruption();
  Interruption(const Interruption&) = delete;

  // For the time in which a child process runs. SIGHUP is passed on to it.
  void ignore_signals(bool ignore) { is_ignoring_ = ignore; }
  bool requested() const { return requested_; }

 private:
  void run();

  const std::function<void()> act_;
  std::atomic<bool> requested_{false};
  std::atomic<bool> is_ignoring_{false};
  std::atomic<bool> stopped_{false};
  std::thread thread_;
};

// Shows the progress of long work in one line on standard error, if that is a terminal. Not thread-safe.
class ProgressLine {
 public:
  ProgressLine();
  ~ProgressLine();  // removes the line
  ProgressLine(const ProgressLine&) = delete;

  // Replaces the line, but at most five times a second, so that it costs little.
  void show(std::string_view text);

 private:
  const bool on_terminal_;
  std::chrono::steady_clock::time_point next_{};
  bool visible_ = false;
};

// Reads keys from standard input without echo, if that is a terminal with this process in its foreground.
class Keyboard {
 public:
  Keyboard();
  ~Keyboard() { restore(); }
  Keyboard(const Keyboard&) = delete;

  bool is_active() const;
  // Returns a key, or 0 after the timeout. The arrows are h, j, k and l, and the end of the input is q.
  char next(std::chrono::nanoseconds timeout);
  void restore() const;  // any thread

 private:
  termios saved_{};
  bool is_terminal_ = true;
};

}  // namespace holdfast::ctl
