// Reads the configuration from the arguments, the ETCD_* or HOLDFAST_* variables and --config-file, as etcd does
// (FLG-01..FLG-11). It neither prints nor exits; the outcome contains the texts to print and the exit code. The only
// I/O is through ProcessEnvironment.
//
// Other functions generate the output of --version and -h, and the contents of docs/flags.md.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "base/log.h"
#include "base/task.h"
#include "config/config.h"

namespace holdfast::config {

// Larger configuration files are rejected. Real ones have a few thousand bytes.
inline constexpr size_t kConfigFileBytesMax = 1 << 20;

struct ProcessEnvironment {
  std::vector<std::pair<std::string, std::string>> environment;  // name, value
  // Returns the whole file, or an error whose message contains the operation, the path and the reason.
  UniqueFunction<absl::StatusOr<std::string>(const std::string& path)> read_file;
  UniqueFunction<absl::StatusOr<bool>(const std::string& path)> exists = [](const std::string&) { return false; };
  std::string architecture = "amd64";  // Go's name (GOARCH)
  // Address of this machine to advertise if it listens on 0.0.0.0, or an error if it has none.
  absl::StatusOr<std::string> default_host = absl::NotFoundError("could not find default host");

  std::string value(std::string_view variable) const;  // "" if it isn't set
};

// A log message that is written once the server log is open.
struct Notice {
  LogLevel level;
  std::string message;
  std::vector<LogField> fields;
  std::string ignored = {};     // if it is about a setting that has no effect: which one, and why
  std::string_view meant = {};  // the flag that this setting was probably meant for, if that locates the data
};

// Returns the warning that a setting of an older etcd was given, with what to write instead.
Notice deprecation_notice(std::string_view setting, const std::string& hint);

// The result of read_configuration(): what to print and log, and whether to start the server (Next::run) or to exit
// (Next::leave).
struct Outcome {
  enum class Next : uint8_t { run, leave };
  Next next = Next::run;
  int exit_code = 0;  // if next is leave
  std::string error;  // why the settings are invalid; also in `notices`
  std::string to_stdout;
  std::string to_stderr;
  std::vector<Notice> notices;  // in order; must be logged in both cases
  // Complete and valid if next is run. Otherwise it may be incomplete; its log settings can be used if
  // log_settings_valid.
  ServerConfig config;
  bool log_settings_valid = false;
};

// Architecture of this build, by Go's name (runtime.GOARCH).
std::string_view built_for();

// Reads the configuration. `arguments` doesn't include the binary's name.
Outcome read_configuration(const std::vector<std::string>& arguments, ProcessEnvironment& process_environment);

// Output of --version.
std::string version_text();
// The synopsis, which follows an error about flags.
std::string usage_text();
// Output of --help, and of `check --help`.
std::string help_text();
std::string check_help_text();
// Contents of docs/flags.md.
std::string flags_markdown();

}  // namespace holdfast::config
