// Lets holdfastctl run child processes (run_program), clean up after a signal (Interruption), show progress on the
// terminal (ProgressLine), and read single keystrokes (Keyboard).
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

// How a child process ended. `code` is its exit code, 128 plus the signal that killed it, or 1 if it couldn't start.
struct Ended {
  int code = 0;
  std::string error;  // as Go prints it: "exit status 3", "signal: killed"; empty after success
};

// Returns this process's file descriptors besides the standard ones. Call it before the process opens any.
std::set<int> inherited_descriptors();

// A child process for run_program(). `command` is the program followed by its arguments.
struct Job {
  std::vector<std::string> command;
  std::vector<std::string> environment;  // "NAME=value"; added to the environment of this process
  std::set<int> descriptors;             // that it inherits, besides standard output and error
  // Optional. Polled several times a second; returning false terminates the child. Only one running job at a time may
  // set this field.
  std::function<bool()> may_run = {};
};
// Runs a program and waits for it. Its standard input is /dev/null. Once Job::may_run returns false, the child and all
// its descendants get SIGTERM, and SIGKILL two seconds later.
Ended run_program(const Job& job);

// Lets a command finish its work when the user interrupts it (SIGINT, SIGTERM, or SIGHUP without nohup).
class Interruption {
 public:
  // Must be created before other threads, because they inherit the blocked signals. `act` is called at the first
  // signal, on a dedicated thread. A second signal terminates the process, except while signals are ignored.
  explicit Interruption(std::function<void()> act);
  ~Interruption();
  Interruption(const Interruption&) = delete;

  // Set this while a child process runs. Signals then neither call `act` nor terminate this process, and SIGHUP is
  // forwarded to all descendant processes.
  void ignore_signals(bool ignore) { is_ignoring_ = ignore; }
  // True once a signal has arrived that wasn't ignored.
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
  // Restores the terminal's original settings. May be called on any thread.
  void restore() const;

 private:
  termios saved_{};
  bool is_terminal_ = true;
};

}  // namespace holdfast::ctl
