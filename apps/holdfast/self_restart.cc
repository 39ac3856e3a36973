#include "apps/holdfast/self_restart.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <string_view>
#include <vector>

#include "os/crash_report.h"

extern char** environ;

namespace holdfast::app {

namespace {

// Lists the descriptors that the first run has inherited, each between commas.
constexpr std::string_view kInheritedVariable = "HOLDFAST_INHERITED_DESCRIPTORS";
// Counts the restarts that haven't helped. It is one digit.
constexpr std::string_view kRestartsVariable = "HOLDFAST_RESTARTS";
constexpr int kRestartsMax = 5;
// A run that lasts this long has helped.
constexpr auto kSuccessfulRun = std::chrono::minutes(1);
// So that a restart that doesn't help can't occupy the machine.
constexpr int kPauseMilliseconds = 250;

struct Restart {
  char** arguments = nullptr;
  std::string inherited, restarts;  // variables of the environment
  std::atomic<int> count = 0;
  const std::chrono::steady_clock::time_point began = std::chrono::steady_clock::now();
  std::vector<char*> environment;
  std::string suspect_path;
  std::atomic<bool> is_forbidden = false;
};
// Never destroyed, because a signal may come while the process exits.
Restart& restart_state() {
  static Restart& state = *new Restart;
  return state;
}

std::vector<std::string> open_descriptors() {
  std::vector<std::string> numbers;
  std::error_code ignored;
  for (std::filesystem::directory_iterator at("/proc/self/fd", ignored), end; at != end; at.increment(ignored))
    numbers.push_back(at->path().filename());
  std::erase_if(numbers,
                [](const std::string& number) { return fcntl(std::stoi(number), F_GETFD) < 0; });  // the list's own
  return numbers;
}

void print(std::string_view text) {
  if (write(STDERR_FILENO, text.data(), text.size()) < 0) errno = 0;
}

void on_crash(int signal) {
  char thread[16] = {};
  prctl(PR_GET_NAME, thread);
  if (signal == SIGBUS || std::strcmp(thread, "backend") == 0) {
    const Restart& state = restart_state();
    close(open(state.suspect_path.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
    constexpr std::string_view kText = "holdfast: crashed while using the database, which the next start verifies\n";
    print(kText);
    restart_now();
  }
}

}  // namespace

void prepare_restart(char** arguments) {
  Restart& state = restart_state();
  state.arguments = arguments;
  const std::string name(kInheritedVariable);
  std::string inherited = ",";
  if (const char* before = std::getenv(name.c_str())) {
    inherited = before;
    unsetenv(name.c_str());
    for (const std::string& number : open_descriptors())
      if (inherited.find("," + number + ",") == std::string::npos) close(std::stoi(number));
    prctl(PR_SET_NAME, std::filesystem::path(arguments[0]).filename().c_str());  // it would be "exe"
    poll(nullptr, 0, kPauseMilliseconds);
  } else {
    for (const std::string& number : open_descriptors()) inherited += number + ",";
  }
  state.inherited = name + "=" + inherited;
  state.restarts = kRestartsVariable;
  if (const char* count = std::getenv(state.restarts.c_str())) state.count = std::clamp(*count - '0', 0, kRestartsMax);
  unsetenv(state.restarts.c_str());
  state.restarts += "=0";
  for (char** variable = environ; *variable != nullptr; ++variable) state.environment.push_back(*variable);
  state.environment.insert(state.environment.end(), {state.inherited.data(), state.restarts.data(), nullptr});
}

void restart_now() {
  Restart& state = restart_state();
  if (state.is_forbidden) return;
  const int count = std::chrono::steady_clock::now() - state.began < kSuccessfulRun ? state.count.load() : 0;
  if (count == kRestartsMax)
    return print(
        "holdfast: restarts haven't helped. Check the disk (`dmesg`) and run `holdfastutl check`. If there are "
        "other members, delete member/snap/db; the next start fetches theirs\n");
  state.restarts.back() = static_cast<char>('1' + count);
  execve("/proc/self/exe", state.arguments, state.environment.data());
}

void forbid_restart() { restart_state().is_forbidden = true; }
void note_repair() { restart_state().count = 0; }

void handle_database_crashes(const std::string& suspect_path) {
  restart_state().suspect_path = suspect_path;
  os::report_crashes(on_crash);
}

}  // namespace holdfast::app
