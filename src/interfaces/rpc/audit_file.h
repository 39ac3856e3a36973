// AuditFile buffers the lines of one audit log, and writes them in the background. Lines that overflow the buffer are
// dropped, and their count is reported in a metric, in the server log and later in the file. Thread-safe.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "base/log.h"
#include "base/mutex.h"
#include "env/executor.h"
#include "env/metrics.h"

namespace holdfast::rpc {

class AuditFile {
 public:
  static constexpr size_t kWaitingBytesMax = 32 << 20;  // the usual size of the buffer
  static constexpr env::Duration kStallTime = std::chrono::seconds(5);
  // Lines with a low priority may use only the first eighth of the buffer, so that they can't crowd out the others.
  // Required ones, whose source can't be slowed down, may exceed the buffer as long as the disk accepts lines.
  enum class Priority : uint8_t { low, high, required };

  // Appends to the file and fsyncs it. Removes from `lines` what it has written, even if it fails.
  using Write = std::function<absl::Status(std::string_view& lines)>;
  struct Parts {
    env::Executor& writer;
    Write write;  // called on `writer`, and by the destructor
    env::Metrics& metrics;
    Logger& log;
    size_t buffer_bytes = kWaitingBytesMax;
  };
  explicit AuditFile(Parts parts);
  ~AuditFile();  // writes the remaining lines and a "stop" event; `writer` must have been stopped

  // Returns the fields with which each line begins, as a JSON object without its closing brace.
  std::string head(std::string_view event, std::string_view user, std::string_view remote) const;
  // `json` must end with a newline. Doesn't block.
  void append(const std::string& json, Priority priority = Priority::high);
  // True if lines arrive faster than the disk accepts them, but false once the disk has stopped accepting any.
  bool is_congested();
  bool is_failing();          // true if writes have failed or hung for kStallTime, or the last fsync has failed
  void wait_until_written();  // blocks for at most a second

 private:
  // Returns false if lines remain.
  bool flush();
  void flush_until_done();
  bool is_stalled() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const Parts parts_;
  env::Counter& lost_metric_;
  env::Counter& errors_metric_;
  env::Gauge& waiting_metric_;
  std::string writing_;  // belongs to the writer
  std::atomic<bool> last_write_failed_ = false;

  Mutex mutex_;
  CondVar written_;
  std::string pending_ ABSL_GUARDED_BY(mutex_);
  size_t waiting_bytes_ ABSL_GUARDED_BY(mutex_) = 0;    // of pending_ and writing_
  uint64_t lost_ ABSL_GUARDED_BY(mutex_) = 0;           // lines, not yet reported in the file
  env::Instant progressed_at_ ABSL_GUARDED_BY(mutex_);  // when the buffer was last empty, or written
  bool scheduled_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace holdfast::rpc
