// CheckReport prints one line for each result of `holdfast check`. As a logger, it prints the warnings that startup
// would log. Not thread-safe.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "base/errors.h"
#include "base/log.h"
#include "base/quoting.h"
#include "fmt/format.h"

namespace holdfast::preflight {

class CheckReport : public Logger {
 public:
  using Print = std::function<void(std::string_view text)>;
  explicit CheckReport(Print print) : print_(std::move(print)) {}

  // Sets the topic, such as "peers", that labels the following lines. The string isn't copied.
  void begin(std::string_view topic) { topic_ = topic; }
  void good(std::string_view text) { print("ok", text); }
  void note(std::string_view text) { print("note", text); }
  void unchecked(std::string_view text) { print("untested", text); }
  void warning(std::string_view text) { print("warning", text); }
  void problem(std::string_view text) {
    failed_ = true;
    print("PROBLEM", text);
  }
  // Prints `status` as a problem unless it is OK. Returns status.ok().
  bool expect(const absl::Status& status) {
    if (!status.ok()) problem(message(status));
    return status.ok();
  }
  bool failed() const { return failed_; }

  bool enabled(LogLevel level) const override { return level >= LogLevel::warn; }
  void write(LogLevel level, std::string_view text, const std::vector<LogField>& fields, const char*, int) override {
    std::string line(text);
    for (const LogField& field : fields) line += fmt::format(" {}={}", field.name, field.json);
    level == LogLevel::warn ? warning(line) : problem(line);
  }

 private:
  void print(std::string_view result, std::string_view text) {
    print_(fmt::format("{:8} {}: {}\n", result, topic_, escape_controls(text, "\n")));
  }

  Print print_;
  std::string_view topic_;
  bool failed_ = false;
};

}  // namespace holdfast::preflight
