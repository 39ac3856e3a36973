// The logger interface. Code logs a level, a message and typed fields; the implementation decides on the output: JSON
// like zap's, console text, nothing, or a vector in tests. There is no global logger: each class gets a reference.
// NullLogger discards everything, and hex_id() formats an id as etcd prints it.
//
//   log.info("purged", {{"path", path}, {"segments", 3}});
#pragma once

#include <cstdint>
#include <initializer_list>
#include <string>
#include <string_view>
#include <vector>

#include "base/types.h"

namespace holdfast {

enum class LogLevel : uint8_t { debug, info, warn, error, panic, fatal };
std::string_view to_string(LogLevel level);

// A name and a value. The value is stored as JSON text.
struct LogField {
  std::string name;
  std::string json;

  LogField(std::string_view n, std::string_view v);
  LogField(std::string_view n, const char* v) : LogField(n, std::string_view(v)) {}
  LogField(std::string_view n, const std::string& v) : LogField(n, std::string_view(v)) {}
  LogField(std::string_view n, bool v);
  LogField(std::string_view n, int v) : LogField(n, static_cast<int64_t>(v)) {}
  LogField(std::string_view n, int64_t v);
  LogField(std::string_view n, uint64_t v);
  LogField(std::string_view n, double v);
  LogField(std::string_view n, const std::vector<std::string>& v);
  // Member and cluster ids are logged in lower-case hex, as in etcd.
  LogField(std::string_view n, MemberId v);
  LogField(std::string_view n, ClusterId v);
  template <class Tag, class Rep>
  LogField(std::string_view n, Strong<Tag, Rep> v) : LogField(n, v.value) {}
};

// Returns the id in lower-case hex without leading zeros, as etcd prints it (RAFT-02).
std::string hex_id(uint64_t id);

// What a member does by itself, and must record in the audit log with its reason. `setting` is a reloaded file.
enum class Audited : uint8_t {
  alarm,
  backup,
  compaction,
  defragmentation,
  deletion,
  fence,
  leadership,
  membership,
  repair,
  restart,
  restore,
  setting,
  snapshot,
  version,
};

// Receives the messages of Logger::audited(). Thread-safe.
class AuditSink {
 public:
  virtual void on_automatic(Audited action, std::string_view reason, const std::vector<LogField>& fields) = 0;
  // Waits for a limited time until all lines so far are written, because the process is about to end.
  virtual void wait_until_written() = 0;

 protected:
  ~AuditSink() = default;
};

class Logger {
 public:
  virtual ~Logger() = default;
  // Writes one line. Thread-safe. `file` and `line` are those of the caller.
  virtual void write(LogLevel level, std::string_view message, const std::vector<LogField>& fields, const char* file,
                     int line) = 0;
  virtual bool enabled(LogLevel level) const = 0;

  struct Location {
    const char* file;
    int line;
    static Location here(const char* f = __builtin_FILE(), int l = __builtin_LINE()) { return {f, l}; }
  };
  using Fields = std::initializer_list<LogField>;
  void debug(std::string_view m, Fields f = {}, Location l = Location::here()) { put(LogLevel::debug, m, f, l); }
  void info(std::string_view m, Fields f = {}, Location l = Location::here()) { put(LogLevel::info, m, f, l); }
  void warn(std::string_view m, Fields f = {}, Location l = Location::here()) { put(LogLevel::warn, m, f, l); }
  void error(std::string_view m, Fields f = {}, Location l = Location::here()) { put(LogLevel::error, m, f, l); }
  // Only writes the line. The caller must terminate the process itself (env/process.h).
  void fatal(std::string_view m, Fields f = {}, Location l = Location::here()) { put(LogLevel::fatal, m, f, l); }

  // Writes a line to the audit log too, whatever the log level. The message and fields must give the reason.
  void audited(Audited action, LogLevel level, std::string_view m, Fields f = {}, Location l = Location::here()) {
    if (AuditSink* sink = audit_sink()) sink->on_automatic(action, m, f);
    put(level, m, f, l);
  }

 private:
  virtual AuditSink* audit_sink() const { return nullptr; }
  void put(LogLevel level, std::string_view m, Fields f, Location l) {
    if (enabled(level)) write(level, m, f, l.file, l.line);
  }
};

class NullLogger : public Logger {
 public:
  void write(LogLevel, std::string_view, const std::vector<LogField>&, const char*, int) override {}
  bool enabled(LogLevel) const override { return false; }
};

}  // namespace holdfast
