#include "apps/holdfastctl/terminal.h"

#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <spawn.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <map>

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

// Keeps the environment variables of this process, except those that `added` replaces.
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

// Returns the processes that descend from this one, without those that have exited, and without `spared` and theirs.
std::vector<pid_t> descendants(const std::vector<pid_t>& spared = {}) {
  std::multimap<pid_t, pid_t> children;
  std::error_code ignored;
  for (std::filesystem::directory_iterator at("/proc", ignored), end; at != end; at.increment(ignored)) {
    const pid_t process = std::atoi(at->path().filename().c_str());
    std::string line;  // "12 (name) S 11 ..."
    if (process == 0 || std::ranges::count(spared, process) > 0 ||
        !std::getline(std::ifstream(at->path() / "stat"), line))
      continue;
    const size_t state = line.rfind(')') + 2;
    if (state + 2 < line.size() && line[state] != 'Z') children.emplace(std::atoi(&line[state + 2]), process);
  }
  std::vector<pid_t> found = {getpid()};
  for (size_t i = 0; i < found.size(); ++i)
    for (auto [child, last] = children.equal_range(found[i]); child != last; ++child) found.push_back(child->second);
  found.erase(found.begin());
  return found;
}

constexpr int kPauseMillisecondsMax = 20;

void end_descendants(pid_t child, const std::vector<pid_t>& spared) {
  constexpr auto kGrace = std::chrono::seconds(2);
  std::set<pid_t> all = {child};  // even without /proc
  for (const pid_t process : descendants(spared)) all.insert(process);
  for (const pid_t process : all) kill(process, SIGTERM);
  const auto deadline = std::chrono::steady_clock::now() + kGrace;
  while (!descendants(spared).empty() && std::chrono::steady_clock::now() < deadline)
    poll(nullptr, 0, kPauseMillisecondsMax);
  for (const pid_t process : descendants(spared)) kill(process, SIGKILL);
  kill(child, SIGKILL);
}

// Returns the child's status. Also reaps the orphans that this process has adopted.
int wait_for_child(pid_t child, std::vector<pid_t> spared, const std::function<bool()>& may_run) {
  bool is_ended = false;
  for (int pause = 1;; pause = std::min(2 * pause, kPauseMillisecondsMax)) {
    int status = 0;
    for (pid_t ended = 0; (ended = waitpid(-1, &status, WNOHANG)) != 0;)
      if (ended == child || ended < 0) return status;
    std::erase_if(spared, [](pid_t process) { return getsid(process) < 0; });  // the job may reuse its PID
    if (!is_ended && !may_run()) {
      is_ended = true;
      end_descendants(child, spared);
    }
    poll(nullptr, 0, pause);
  }
}

std::string spawn_error(const std::string& program, int error) {
  if (error == ENOENT && !program.contains('/'))
    return fmt::format("exec: {}: executable file not found in $PATH", go_quote(program));
  return fmt::format("fork/exec {}: {}", program, std::strerror(error));
}

}  // namespace

std::set<int> inherited_descriptors() {
  std::set<int> found;
  std::error_code ignored;
  for (std::filesystem::directory_iterator at("/proc/self/fd", ignored), end; at != end; at.increment(ignored))
    found.insert(std::atoi(at->path().filename().c_str()));
  std::erase_if(found, [](int descriptor) { return descriptor <= STDERR_FILENO || fcntl(descriptor, F_GETFD) != 0; });
  return found;
}

Ended run_program(const Job& job) {
  const std::vector<std::string>& command = job.command;
  const std::vector<std::string> variables = merge_environment(job.environment);
  std::signal(SIGCHLD, SIG_DFL);                      // if it was ignored, there would be no exit status
  if (job.may_run) prctl(PR_SET_CHILD_SUBREAPER, 1);  // so that end_descendants() finds orphans
  // Other signals that are ignored stay so, as SIGHUP under nohup.
  sigset_t none, defaults;
  sigemptyset(&none);
  sigemptyset(&defaults);
  sigaddset(&defaults, SIGPIPE);
  sigaddset(&defaults, SIGTERM);
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF);
  posix_spawnattr_setsigmask(&attributes, &none);
  posix_spawnattr_setsigdefault(&attributes, &defaults);
  posix_spawn_file_actions_t files;
  posix_spawn_file_actions_init(&files);
  posix_spawn_file_actions_addopen(&files, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
  const int last = job.descriptors.empty() ? STDERR_FILENO : *job.descriptors.rbegin();
  for (int descriptor = STDERR_FILENO + 1; descriptor < last; ++descriptor)
    if (!job.descriptors.contains(descriptor)) posix_spawn_file_actions_addclose(&files, descriptor);
  posix_spawn_file_actions_addclosefrom_np(&files, last + 1);
  // A shell that has run `exec` leaves its children to this process, for example a tee of the output.
  const std::vector<pid_t> inherited = job.may_run ? descendants() : std::vector<pid_t>();
  pid_t child = 0;
  const int error = posix_spawnp(&child, command[0].c_str(), &files, &attributes, pointers(command).data(),
                                 pointers(variables).data());
  posix_spawn_file_actions_destroy(&files);
  posix_spawnattr_destroy(&attributes);
  if (error != 0) return {1, spawn_error(command[0], error)};

  int status = job.may_run ? wait_for_child(child, inherited, job.may_run) : 0;
  while (!job.may_run && waitpid(child, &status, 0) < 0 && errno == EINTR) {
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
  if (struct sigaction hangup{}; sigaction(SIGHUP, nullptr, &hangup) == 0 && hangup.sa_handler != SIG_IGN)
    sigaddset(&signals, SIGHUP);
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
    // A terminal sends its hangup only to the leader of the session, which may be this process.
    if (is_ignoring_ && signal == SIGHUP)
      for (const pid_t process : descendants()) kill(process, SIGHUP);
    if (is_ignoring_) continue;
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

Keyboard::Keyboard() { is_terminal_ = is_active() && tcgetattr(STDIN_FILENO, &saved_) == 0; }

bool Keyboard::is_active() const {
  const pid_t foreground = tcgetpgrp(STDIN_FILENO);
  return is_terminal_ && (foreground <= 0 || foreground == getpgrp());
}

void Keyboard::restore() const {
  if (is_active()) tcsetattr(STDIN_FILENO, TCSANOW, &saved_);
}

char Keyboard::next(std::chrono::nanoseconds timeout) {
  // Set each time, because a shell resets it at Ctrl-Z.
  termios raw = saved_;
  raw.c_lflag &= ~static_cast<tcflag_t>(ICANON | ECHO);
  raw.c_cc[VMIN] = 1;
  if (is_active()) tcsetattr(STDIN_FILENO, TCSANOW, &raw);
  const auto read_byte = [this](int64_t milliseconds) {
    pollfd input{is_active() ? STDIN_FILENO : -1, POLLIN, 0};
    char byte = 0;
    if (poll(&input, 1, static_cast<int>(std::clamp<int64_t>(milliseconds, 0, INT32_MAX))) == 1 &&
        read(STDIN_FILENO, &byte, 1) != 1)
      byte = 'q';
    return byte;
  };
  constexpr int kSequenceMs = 50;
  const char key = read_byte(std::chrono::ceil<std::chrono::milliseconds>(timeout).count());
  if (key != '\x1b' || read_byte(kSequenceMs) == 0) return key;
  const char arrow = read_byte(kSequenceMs);
  return arrow >= 'A' && arrow <= 'D' ? "kjlh"[arrow - 'A'] : '\0';
}

}  // namespace holdfast::ctl
