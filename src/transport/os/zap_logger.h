// Writes log lines in the format of etcd's zap logger, which log tools parse (TLS-12):
//   {"level":"info","ts":"2026-01-02T15:04:05.000000Z","caller":"consensus/raft_owner.cc:97","msg":"...","field":1}
// or, as console text, the same parts separated by tabs.
//
// The calling thread formats the line and appends it to a buffer. The logger's own thread writes the buffer to the
// outputs, so a slow output never blocks the raft or apply thread. When the buffer is full, lines are dropped; the
// logger counts them and logs the count once there is free space. Lines of level panic and fatal are flushed before
// write() returns, which takes at most kFlushTimeout.
//
// A LogOutput writes the lines to stderr, stdout or a file, which may be rotated. open_zap_logger() creates a logger
// with the outputs that the flags name.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "absl/status/statusor.h"
#include "base/log.h"
#include "base/mutex.h"
#include "env/clock.h"
#include "os/log_file.h"

namespace holdfast::os {

// Writes log lines to a file descriptor (stderr, stdout), to a file, or to a rotated file, as etcd does (TLS-13, F-086,
// F-087). Not thread-safe. Write errors are ignored: there is nowhere to report them.
class LogOutput {
 public:
  virtual ~LogOutput() = default;
  // Writes whole lines, each with its '\n'.
  virtual void write(std::string_view lines) = 0;
};

// Doesn't close `descriptor`: the process owns stderr and stdout.
std::unique_ptr<LogOutput> log_to_descriptor(int descriptor);

// Appends to a LogFile.
absl::StatusOr<std::unique_ptr<LogOutput>> log_to_file(const std::string& path,
                                                       std::optional<RotationSettings> rotation,
                                                       const env::Clock& clock);

enum class LogEncoding : uint8_t { json, console };

struct ZapLoggerOptions {
  LogLevel level = LogLevel::info;
  LogEncoding encoding = LogEncoding::json;
  std::string name;  // "logger" in each line, if not empty
};

class ZapLogger final : public Logger {
 public:
  // Limit of the buffer: a few seconds of a very busy log.
  static constexpr size_t kPendingBytesMax = 4 << 20;
  // How long flush() waits at most.
  static constexpr env::Duration kFlushTimeout = std::chrono::seconds(2);
  // Sampling as etcd configures zap: of equal messages in one second, the first 100 are logged, then every 100th.
  static constexpr uint64_t kSampledFirst = 100;
  static constexpr uint64_t kSampledThen = 100;

  // `clock` must outlive the logger.
  ZapLogger(ZapLoggerOptions options, std::vector<std::unique_ptr<LogOutput>> outputs, const env::Clock& clock);
  ~ZapLogger() override;  // writes the buffered lines

  void write(LogLevel level, std::string_view message, const std::vector<LogField>& fields, const char* file,
             int line) override;
  bool enabled(LogLevel level) const override { return level >= options_.level; }

  // `sink` gets the messages of audited(); null: nobody. It must exist while other threads log.
  void set_audit_sink(AuditSink* sink) { audit_sink_ = sink; }
  // Waits until all lines logged so far are written, at most kFlushTimeout. Also waits for the audit sink.
  void flush();
  // Returns the last whole lines that were written, at most kTailBytes.
  static constexpr size_t kTailBytes = 64 * 1024;
  std::string tail();

 private:
  struct SampleSlot {
    std::atomic<int64_t> second{0};
    std::atomic<uint64_t> count{0};
  };
  static constexpr size_t kSampleSlots = 4096;

  AuditSink* audit_sink() const override { return audit_sink_; }
  bool sampled_out(LogLevel level, std::string_view message, int64_t now_nanoseconds);
  std::string encode(LogLevel level, std::string_view message, const std::vector<LogField>& fields, const char* file,
                     int line, int64_t now_nanoseconds) const;
  void append(std::string line);
  void run();

  const ZapLoggerOptions options_;
  const env::Clock& clock_;
  const std::vector<std::unique_ptr<LogOutput>> outputs_;  // used by thread_ only
  const std::unique_ptr<std::array<SampleSlot, kSampleSlots>> samples_;
  std::atomic<AuditSink*> audit_sink_ = nullptr;

  Mutex mutex_;
  CondVar has_lines_;
  CondVar has_written_;
  std::string pending_ ABSL_GUARDED_BY(mutex_);         // the buffer
  std::string tail_ ABSL_GUARDED_BY(mutex_);            // up to twice kTailBytes
  uint64_t appended_ ABSL_GUARDED_BY(mutex_) = 0;       // total bytes
  uint64_t written_ ABSL_GUARDED_BY(mutex_) = 0;        // total bytes
  uint64_t dropped_lines_ ABSL_GUARDED_BY(mutex_) = 0;  // not yet reported
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;

  std::thread thread_;
};

// The values of --log-outputs, --enable-log-rotation and related flags. "default" and "stderr" mean standard error. If
// the list contains /dev/null, nothing is logged.
struct LogDestinations {
  std::vector<std::string> outputs;
  bool rotate = false;
  RotationSettings rotation;
};
absl::StatusOr<std::unique_ptr<ZapLogger>> open_zap_logger(const LogDestinations& destinations,
                                                           const ZapLoggerOptions& options, const env::Clock& clock);

}  // namespace holdfast::os
