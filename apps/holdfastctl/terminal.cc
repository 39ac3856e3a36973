#include "apps/holdfastctl/terminal.h"

#include <fcntl.h>
#include <pthread.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstdio>
#include <cstring>

#include "base/text.h"
#include "fmt/format.h"

namespace holdfast::ctl {

namespace {

std::vector<char*> pointers(const std::vector<std::string>& texts) {
  std::vector<char*> pointers;
  for (const std::string& text : texts) pointers.push_back(const_cast<char*>(text.c_str()));
  pointers.push_back(nullptr);
  return pointers;
}

// Keeps the variables of this process, except those that `added` replaces.
std::vector<std::string> merge_environment(const std::vector<std::string>& added) {
  std::vector<std::string> all = added;
  for (char** entry = environ; *entry != nullptr; ++entry) {
    const std::string_view text = *entry;
    const std::string_view name = text.substr(0, text.find('=') + 1);
    bool replaced = false;
    for (const std::string& other : added) replaced = replaced || other.starts_with(name);
    if (!replaced) all.emplace_back(text);
  }
  return all;
}

std::string spawn_error(const std::string& program, int error) {
  if (error == ENOENT && program.find('/') == std::string::npos)
    return fmt::format("exec: {}: executable file not found in $PATH", go_quote(program));
  return fmt::format("fork/exec {}: {}", program, std::strerror(error));
}

}  // namespace

Ended run_program(const std::vector<std::string>& command, const std::vector<std::string>& environment) {
  const std::vector<std::string> variables = merge_environment(environment);
  sigset_t none, all;
  sigemptyset(&none);
  sigfillset(&all);
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF);
  posix_spawnattr_setsigmask(&attributes, &none);
  posix_spawnattr_setsigdefault(&attributes, &all);
  posix_spawn_file_actions_t files;
  posix_spawn_file_actions_init(&files);
  posix_spawn_file_actions_addopen(&files, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
  pid_t child = 0;
  const int error = posix_spawnp(&child, command[0].c_str(), &files, &attributes, pointers(command).data(),
                                 pointers(variables).data());
  posix_spawn_file_actions_destroy(&files);
  posix_spawnattr_destroy(&attributes);
  if (error != 0) return {1, spawn_error(command[0], error)};

  int status = 0;
  while (waitpid(child, &status, 0) < 0 && errno == EINTR) {
  }
  if (WIFSIGNALED(status)) return {128 + WTERMSIG(status), fmt::format("signal: {}", strsignal(WTERMSIG(status)))};
  const int code = WEXITSTATUS(status);
  return {code, code == 0 ? "" : fmt::format("exit status {}", code)};
}

namespace {

sigset_t handled_signals() {
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGINT);
  sigaddset(&signals, SIGTERM);
  return signals;
}

}  // namespace

Interruption::Interruption(std::function<void()> act) : act_(std::move(act)) {
  const sigset_t signals = handled_signals();
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  thread_ = std::thread([this] { run(); });
}

Interruption::~Interruption() {
  stopped_ = true;
  pthread_kill(thread_.native_handle(), SIGTERM);
  thread_.join();
}

void Interruption::run() {
  const sigset_t signals = handled_signals();
  int signal = 0;
  while (sigwait(&signals, &signal) == 0 && !stopped_) {
    if (requested_.exchange(true)) std::_Exit(128 + signal);
    act_();
  }
}

namespace {
constexpr std::string_view kClearLine = "\r\x1b[K";
constexpr auto kInterval = std::chrono::milliseconds(200);
}  // namespace

ProgressLine::ProgressLine() : on_terminal_(isatty(STDERR_FILENO) == 1) {}

ProgressLine::~ProgressLine() {
  if (visible_) fmt::print(stderr, "{}", kClearLine);
}

void ProgressLine::show(std::string_view text) {
  if (!on_terminal_) return;
  const auto now = std::chrono::steady_clock::now();
  if (now < next_) return;
  next_ = now + kInterval;
  visible_ = true;
  fmt::print(stderr, "{}{}", kClearLine, text);
}

}  // namespace holdfast::ctl
