#include "os/crash_report.h"

#include <execinfo.h>
#include <poll.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <span>

#include "fmt/format.h"
#include "os/code_segments.h"

namespace holdfast::os {

namespace {

// Global, because a signal handler has no argument of ours. Never destroyed, because a crash may come at the exit.
struct CrashState {
  const CodeSegment program = code_segments().front();
  void (*last_act)(int) = nullptr;
  std::atomic<pid_t> reporter = 0;
  int reported_signal = 0;
};
CrashState* crash_state = nullptr;

// Allocates nothing, because the heap may be corrupt. Drops the line if a full pipe would block it.
template <class... Arguments>
void print_line(fmt::format_string<Arguments...> format, Arguments&&... arguments) {
  constexpr int kWriteTimeoutMs = 40;
  std::array<char, 256> line;
  const char* end = fmt::format_to_n(line.data(), line.size(), format, std::forward<Arguments>(arguments)...).out;
  pollfd output{.fd = STDERR_FILENO, .events = POLLOUT};
  if (poll(&output, 1, kWriteTimeoutMs) != 1) return;
  if (write(STDERR_FILENO, line.data(), static_cast<size_t>(end - line.data())) < 0) errno = 0;
}

void print_report(int signal, uintptr_t interrupted, const CodeSegment& program) {
  std::array<char, 16> thread{};
  prctl(PR_GET_NAME, thread.data());
  print_line("{}: crashed with SIG{} in the thread {}. Build ID: {}. Stack:\n", program_invocation_short_name,
             sigabbrev_np(signal), thread.data(), program.build_id);
  const auto print_frame = [&](uintptr_t address) {
    program.contains(address) ? print_line("  {:#x}\n", address - program.base)
                              : print_line("  (outside the program)\n");
  };
  print_frame(interrupted);
  std::array<void*, 64> frames;
  bool is_caller = false;  // the first frames are those of this handler
  for (void* frame : std::span(frames.data(), static_cast<size_t>(backtrace(frames.data(), frames.size())))) {
    if (is_caller) print_frame(reinterpret_cast<uintptr_t>(frame) - 1);  // inside the call instruction
    is_caller = is_caller || reinterpret_cast<uintptr_t>(frame) == interrupted;
  }
}

void on_fatal_signal(int signal, siginfo_t*, void* context) {
  constexpr int kReportMillisecondsMax = 3000;
  pid_t reporter = 0;
  if (crash_state->reporter.compare_exchange_strong(reporter, gettid())) {
    crash_state->reported_signal = signal;
    print_report(signal, interrupted_address(*static_cast<ucontext_t*>(context)), crash_state->program);
  } else if (reporter == gettid()) {
    signal = crash_state->reported_signal;  // a corrupt stack has made the report crash too
  } else {
    poll(nullptr, 0, kReportMillisecondsMax);
  }
  if (crash_state->last_act != nullptr) crash_state->last_act(signal);
  std::signal(signal, SIG_DFL);
  raise(signal);
  _exit(128 + signal);  // process 1 ignores its own signals
}

}  // namespace

void report_crashes(void (*last_act)(int)) {
  if (crash_state == nullptr) crash_state = new CrashState;
  crash_state->last_act = last_act;
  void* frame = nullptr;
  backtrace(&frame, 1);  // the first call may load the unwinder, which a signal handler must not do
  for (const int signal : {SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV}) {
    struct sigaction action{};
    sigaction(signal, nullptr, &action);
    if (action.sa_handler != SIG_DFL) continue;
    action.sa_sigaction = on_fatal_signal;
    // A blocked signal would stay blocked if `last_act` re-executes the binary.
    action.sa_flags = SA_SIGINFO | SA_NODEFER;
    sigaction(signal, &action, nullptr);
  }
}

}  // namespace holdfast::os
