// RecordingLogger keeps log lines in memory for a test to inspect. A line is the message followed by its fields:
//
//   slow fdatasync took="1.5s" expected-duration="1s"
//
// All methods are thread-safe.
#pragma once

#include <algorithm>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/log.h"

namespace holdfast {

class RecordingLogger final : public Logger {
 public:
  RecordingLogger() = default;
  // Ignores lines below the given level.
  explicit RecordingLogger(LogLevel lowest) : lowest_(lowest) {}

  bool enabled(LogLevel level) const override { return level >= lowest_; }
  void write(LogLevel level, std::string_view message, const std::vector<LogField>& fields, const char*, int) override {
    std::string line(message);
    for (const LogField& field : fields) line.append(" ").append(field.name).append("=").append(field.json);
    const std::lock_guard lock(mutex_);
    lines_.emplace_back(level, std::move(line));
  }

  // Returns the lines of the given level and above, oldest first.
  std::vector<std::string> lines(LogLevel lowest = LogLevel::debug) const {
    const std::lock_guard lock(mutex_);
    std::vector<std::string> result;
    for (const auto& [level, line] : lines_)
      if (level >= lowest) result.push_back(line);
    return result;
  }

  // Returns all lines, each followed by a newline.
  std::string text() const {
    std::string result;
    for (const std::string& line : lines()) result.append(line).append("\n");
    return result;
  }

  // Counts the lines that contain `part`.
  int count(std::string_view part, LogLevel lowest = LogLevel::debug) const {
    const auto contains = [&](const std::string& line) { return line.find(part) != std::string::npos; };
    return static_cast<int>(std::ranges::count_if(lines(lowest), contains));
  }
  bool has(std::string_view part, LogLevel lowest = LogLevel::debug) const { return count(part, lowest) > 0; }

  void clear() {
    const std::lock_guard lock(mutex_);
    lines_.clear();
  }

 private:
  const LogLevel lowest_ = LogLevel::info;
  mutable std::mutex mutex_;
  std::vector<std::pair<LogLevel, std::string>> lines_;
};

}  // namespace holdfast
