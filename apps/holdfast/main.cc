// holdfast: the server. Handles flags, logs and signals; running_server.cc creates everything else.
#include <pthread.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/numbers.h"
#include "apps/holdfast/process_resources.h"
#include "apps/holdfast/proxy_command.h"
#include "apps/holdfast/running_server.h"
#include "apps/holdfast/self_restart.h"
#include "apps/holdfast/tcp_gateway.h"
#include "backend/lmdb/lmdb_engine.h"
#include "base/errors.h"
#include "base/permanent_error.h"
#include "cli/command_tree.h"
#include "config/build_info.h"
#include "config/command_line.h"
#include "config/library_versions.h"
#include "config/secrets.h"
#include "env/file_system.h"
#include "fmt/format.h"
#include "os/crash_report.h"
#include "os/default_host.h"
#include "os/hang_watch.h"
#include "os/posix_file_system.h"
#include "os/storage_check.h"
#include "os/zap_logger.h"
#include "preflight/start_check.h"
#include "preflight/start_error.h"
#include "settings/member_settings.h"
#include "settings/resource_limits.h"

extern char** environ;

// Defined only in the coverage build.
extern "C" [[gnu::weak]] void __gcov_dump();  // NOLINT: the name is gcc's

namespace holdfast::app {
namespace {

// Writes the counters of the coverage build. Call it before the process terminates other than through exit().
void save_coverage() {
  if (__gcov_dump != nullptr) __gcov_dump();
}

std::vector<std::pair<std::string, std::string>> environment() {
  std::vector<std::pair<std::string, std::string>> variables;
  for (char** entry = environ; *entry != nullptr; ++entry) {
    const std::string_view text(*entry);
    const size_t equals = text.find('=');
    if (equals != std::string_view::npos) variables.emplace_back(text.substr(0, equals), text.substr(equals + 1));
  }
  return variables;
}

// A restart needs the arguments with their secrets. They are never freed, because a signal may come during the exit.
char** copy_of_arguments(int argc, char** argv) {
  char** const copy = new char*[argc + 1]{};
  std::transform(argv, argv + argc, copy, strdup);
  return copy;
}

os::LogDestinations log_destinations(const config::ServerConfig& config) {
  return {config.log_outputs, config.enable_log_rotation, settings::rotation_settings(config.resolved.log_rotation)};
}

// Ignores the signals that etcd survives, because Go's runtime catches them. By default they would terminate the
// process.
void ignore_signals() {
  for (const int signal : {SIGPIPE, SIGUSR1, SIGUSR2, SIGALRM, SIGXCPU, SIGXFSZ, SIGVTALRM, SIGPROF, SIGIO, SIGPWR})
    std::signal(signal, SIG_IGN);
  for (int signal = SIGRTMIN; signal <= SIGRTMAX; ++signal) std::signal(signal, SIG_IGN);
}

// Raises the soft limit of file descriptors to the hard limit, as Go's runtime does at the start.
void raise_descriptor_limit() {
  rlimit limit{};
  if (getrlimit(RLIMIT_NOFILE, &limit) == 0 && limit.rlim_cur < limit.rlim_max) {
    limit.rlim_cur = limit.rlim_max;
    (void)setrlimit(RLIMIT_NOFILE, &limit);
  }
}

// The parsers' limits on nesting assume the usual stack. Threads would get only what `ulimit -s` says.
void raise_thread_stack_size() {
  constexpr size_t kBytesMin = 8 << 20;
  pthread_attr_t attributes;
  if (pthread_getattr_default_np(&attributes) != 0) return;
  if (size_t bytes = 0; pthread_attr_getstacksize(&attributes, &bytes) == 0 && bytes < kBytesMin) {
    pthread_attr_setstacksize(&attributes, kBytesMin);
    pthread_setattr_default_np(&attributes);
  }
  pthread_attr_destroy(&attributes);
}

os::ZapLoggerOptions log_options(const config::ServerConfig& config) {
  return {.level = config.resolved.log_level,
          .encoding =
              config.resolved.log_format == config::LogFormat::json ? os::LogEncoding::json : os::LogEncoding::console};
}

void log_notices(const config::Outcome& outcome, Logger& log) {
  for (const config::Notice& notice : outcome.notices)
    if (log.enabled(notice.level)) log.write(notice.level, notice.message, notice.fields, __FILE__, __LINE__);
}

// Tells systemd why startup has failed, and returns the exit code. That is etcd's, unless the unit has asked for another
// one for permanent errors.
int report_failure(const absl::Status& error, int etcd_code = EXIT_FAILURE) {
  os::set_systemd_status(message(error));
  const char* const wanted = std::getenv("HOLDFAST_PERMANENT_EXIT_STATUS");
  int code = 0;
  return is_permanent(error) && wanted != nullptr && absl::SimpleAtoi(wanted, &code) && code > 0 && code < 256
             ? code
             : etcd_code;
}

// Logs the notices, which contain the reason for the exit, and returns the exit code. Always logs to stderr, because
// the configured outputs may be the error. An unreadable configuration file may just be late.
int leave(const config::Outcome& outcome, bool is_file_unreadable) {
  if (!outcome.notices.empty()) {
    os::SystemClock clock;
    std::vector<std::unique_ptr<os::LogOutput>> outputs;
    outputs.push_back(os::log_to_descriptor(STDERR_FILENO));
    os::ZapLogger log(outcome.log_settings_valid ? log_options(outcome.config) : os::ZapLoggerOptions{},
                      std::move(outputs), clock);
    log_notices(outcome, log);
  }
  if (outcome.exit_code == EXIT_SUCCESS) return EXIT_SUCCESS;
  const auto blocked = os::StorageCheck::of_this_process().explain(outcome.error);
  const absl::Status error = invalid_argument(blocked ? blocked->text() : outcome.error);
  return report_failure(is_file_unreadable && !blocked ? error : make_permanent(error), outcome.exit_code);
}

// Longer than any of its timeouts for peers.
constexpr std::chrono::seconds kCheckPatience(20);

void end_hung_check() {
  fmt::print(
      "PROBLEM  the next step has made no progress for {} s. A mount or the backup store may hang; see `dmesg`\n"
      "\nA start would hang.\n",
      kCheckPatience.count());
  std::fflush(stdout);
  std::_Exit(EXIT_FAILURE);
}

int serve(const config::Outcome& outcome, const std::function<config::Outcome()>& read_again, const sigset_t& signals) {
  os::SystemClock clock;
  auto opened = os::open_zap_logger(log_destinations(outcome.config), log_options(outcome.config), clock);
  if (!opened.ok()) {
    const absl::Status error = preflight::start_error(opened.status(), outcome.config);
    std::fprintf(stderr, "holdfast: %s\n", std::string(message(error)).c_str());
    return report_failure(error);
  }
  os::ZapLogger& log = **opened;
  log_notices(outcome, log);
  config::warn_if_unoptimized(log);
  // Before the server's threads exist, because they need descriptors.
  if (const absl::Status status = settings::check_resources(outcome.config); !status.ok()) {
    log.fatal("failed to start", {{"error", message(status)}});
    log.flush();
    return report_failure(make_permanent(status));
  }
  os::ProcessExit process(log, [&log] { log.flush(); });
  process.restart_with(restart_now);
  handle_database_crashes(
      backend::suspect_path(cluster::MemberConfig{.data_dir = outcome.config.data_dir}.backend_path()));
  std::atomic<bool> removed{false};
  const auto request_stop = [&removed] {
    removed = true;
    kill(getpid(), SIGTERM);  // wakes sigwait()
  };
  RunningServer server(outcome.config, clock, log, process, request_stop, read_again);
  const auto interrupted = [] {
    sigset_t pending;
    sigpending(&pending);
    return sigismember(&pending, SIGTERM) == 1 || sigismember(&pending, SIGINT) == 1;
  };
  if (absl::Status status = server.start(interrupted); !status.ok()) {
    status = preflight::start_error(status, outcome.config);
    log.fatal("failed to start", {{"error", message(status)}});  // etcd says "discovery failed"
    log.flush();
    save_coverage();
    if (interrupted()) pthread_sigmask(SIG_UNBLOCK, &signals, nullptr);  // the pending signal kills the process here
    std::_Exit(report_failure(status));
  }
  int signal = 0;
  sigwait(&signals, &signal);
  forbid_restart();
  if (!removed) log.info("received signal; shutting down", {{"signal", strsignal(signal)}});
  server.stop();
  log.info("stopped");
  log.flush();
  if (removed || getpid() == 1) return EXIT_SUCCESS;
  save_coverage();
  // OPS-17: re-raises the signal, so that the exit status shows it.
  std::signal(signal, SIG_DFL);
  sigset_t one;
  sigemptyset(&one);
  sigaddset(&one, signal);
  raise(signal);
  pthread_sigmask(SIG_UNBLOCK, &one, nullptr);
  return EXIT_SUCCESS;
}

}  // namespace
}  // namespace holdfast::app

int main(int argc, char** argv) {
  using namespace holdfast;
  cli::open_standard_descriptors();
  os::report_crashes();
  app::prepare_restart(app::copy_of_arguments(argc, argv));
  std::vector<std::string> arguments = config::take_arguments(argc, argv);
  app::ignore_signals();
  app::raise_descriptor_limit();
  app::raise_thread_stack_size();
  app::adapt_to_sandbox();
  if (arguments.size() == 1 && arguments[0] == "--libraries") {
    std::fputs(config::library_versions_text(), stdout);
    return 0;
  }
  if (arguments.size() > 1 && arguments.back() == "--version" &&
      (arguments[0] == "gateway" || arguments[0] == "grpc-proxy"))
    arguments = {"--version"};
  if (!arguments.empty() && arguments[0] == "gateway") return app::run_gateway(arguments);
  const bool only_check = !arguments.empty() && arguments[0] == "check";
  if (only_check) arguments.erase(arguments.begin());
  const bool is_running = only_check && std::erase(arguments, "--running") > 0;
  // Blocked before any thread exists, so that all threads inherit it and only sigwait() receives the signals.
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGINT);
  sigaddset(&signals, SIGTERM);
  if (!only_check) pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  if (!only_check && !arguments.empty() && arguments[0] == "grpc-proxy") return app::run_grpc_proxy(arguments, signals);

  const std::jthread hang_watch =
      only_check ? os::watch_for_hang(app::kCheckPatience, app::end_hung_check) : std::jthread();
  os::PosixFileSystem files;
  config::ProcessEnvironment process_environment;

  process_environment.architecture = config::built_for();
  bool is_file_unreadable = false;
  process_environment.read_file = [&](const std::string& path) {
    auto text = env::read_file(files, path, config::kConfigFileBytesMax);
    is_file_unreadable = !text.ok();
    return text;
  };
  process_environment.exists = [&files](const std::string& path) { return files.exists(path); };
  process_environment.default_host = os::find_default_host();
  const auto read_configuration = [&, variables = app::environment()] {
    process_environment.environment = variables;
    return config::read_configuration(arguments, process_environment);
  };
  const config::Outcome outcome = read_configuration();
  if (only_check && outcome.to_stdout.empty())  // unless it is --help or --version
    return preflight::check_start(outcome, is_running, [](std::string_view text) {
      fmt::print("{}", text);
      std::fflush(stdout);
    });
  const bool is_check_help = only_check && outcome.to_stdout == config::help_text();
  std::fputs(is_check_help ? config::check_help_text().c_str() : outcome.to_stdout.c_str(), stdout);
  std::fputs(outcome.to_stderr.c_str(), stderr);
  if (outcome.next == config::Outcome::Next::leave) return app::leave(outcome, is_file_unreadable);
  return app::serve(outcome, read_configuration, signals);
}
