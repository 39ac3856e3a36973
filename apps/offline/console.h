// Console is the environment of the offline commands: the real file system and clock, and a logger. This header also
// declares their output formatting and error helpers.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/log.h"
#include "env/dialog.h"
#include "env/metrics.h"
#include "env/process.h"
#include "os/posix_file_system.h"
#include "os/posix_host_files.h"
#include "os/system.h"
#include "recovery/tool_environment.h"

namespace holdfast::utl {

// Formats a command's result for -w simple, fields, json or table, as etcdutl prints it.

enum class Format : uint8_t { simple, fields, json, table };
// Exits if there is no such format.
Format output_format(std::string_view name);

// One field of a command's result, with its label and its text for each output format.
struct Value {
  std::string name;        // "hash revision", for the table
  std::string json_name;   // "hashRevision"
  std::string field_name;  // "Hash revision", for fields
  std::string exact;       // for fields and JSON
  std::string readable;    // for simple and the table
  bool is_text = false;    // quoted in JSON
};
// Returns a Value that is printed as a decimal number in all formats.
Value number(std::string name, std::string json_name, std::string field_name, int64_t value);

// The result ends with a newline.
std::string render(Format format, const std::vector<Value>& values);

// Exits if the status is an error, by throwing cli::Exit.
void expect(const absl::Status& status);

// Returns the value, or throws cli::Exit with the error.
template <class T>
T expect_value(absl::StatusOr<T> value) {
  expect(value.status());
  return *std::move(value);
}

// Returns the only argument, or exits.
const std::string& only_file(const std::vector<std::string>& arguments, std::string_view command);

// A logger that prints only warnings and errors, to standard error.
class Warnings : public Logger {
 public:
  void write(LogLevel level, std::string_view text, const std::vector<LogField>& fields, const char* file,
             int line) override;
  bool enabled(LogLevel level) const override { return level >= LogLevel::warn; }
};

// Talks to the operator through the standard streams.
class StandardDialog : public env::Dialog {
 public:
  void print(std::string_view text) override;
  void note(std::string_view text) override;
  absl::Status confirm(std::string_view question) override;
  void pause(env::Duration duration) override;
};

// Environment of the commands: real files and clock, and a logger that prints only warnings and errors to stderr.
struct Console {
  os::PosixFileSystem files;
  os::SystemClock clock;
  Warnings log;
  os::ProcessExit process{log};
  env::NullMetrics metrics;
  os::PosixHostFiles host{log};
  StandardDialog dialog;
  os::SystemRandom random;
  env::Duration lock_timeout = std::chrono::seconds(10);

  recovery::ToolEnvironment environment() {
    return {files, host, clock, random, process, metrics, log, dialog, lock_timeout};
  }
};

}  // namespace holdfast::utl
