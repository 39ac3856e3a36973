#include "rpc/audit_file.h"

#include <algorithm>
#include <utility>

#include "base/errors.h"
#include "base/quoting.h"
#include "base/text.h"
#include "fmt/format.h"

namespace holdfast::rpc {

AuditFile::AuditFile(Parts parts)
    : parts_(std::move(parts)),
      lost_metric_(parts_.metrics.counter("holdfast_audit_lost_lines_total",
                                          "Lines that the audit log has lost, because it couldn't be written.")),
      errors_metric_(parts_.metrics.counter("holdfast_audit_write_errors_total", "Failed writes to the audit log.")),
      waiting_metric_(parts_.metrics.gauge("holdfast_audit_waiting_bytes",
                                           "Size of the lines that the audit log has yet to write.")) {}

AuditFile::~AuditFile() {
  append(head("stop", "", "") + "}\n");
  if (flush() && flush()) return;  // the second one may report lost lines
  MutexLock lock(mutex_);
  parts_.log.error("the member is stopping, and the last lines of its audit log are lost",
                   {{"lost-lines", lost_ + static_cast<uint64_t>(std::ranges::count(writing_, '\n'))}});
}

std::string AuditFile::head(std::string_view event, std::string_view user, std::string_view remote) const {
  std::string text =
      fmt::format(R"({{"ts":"{}","event":"{}","user":)", utc_text(parts_.writer.clock().unix_nanoseconds()), event);
  holdfast::append_json_string(text, user);
  text += ",\"remote\":";
  holdfast::append_json_string(text, remote);
  return text;
}

void AuditFile::append(const std::string& json, Priority priority) {
  const std::string line = escape_json_controls(json);
  MutexLock lock(mutex_);
  if (waiting_bytes_ + line.size() > (priority == Priority::low ? parts_.buffer_bytes / 8 : parts_.buffer_bytes) &&
      (priority != Priority::required || is_stalled())) {
    if (lost_++ == 0) parts_.log.error("the audit log is losing lines, because it can't be written");
    lost_metric_.increment();
    return;
  }
  pending_ += line;
  if (waiting_bytes_ == 0) progressed_at_ = parts_.writer.now();
  waiting_bytes_ += line.size();
  waiting_metric_.add(static_cast<double>(line.size()));
  if (!std::exchange(scheduled_, true)) parts_.writer.post([this] { flush_until_done(); });
}

bool AuditFile::flush() {
  MutexLock lock(mutex_);
  writing_ += std::exchange(pending_, {});
  lock.unlock();
  std::string_view rest = writing_;
  const absl::Status status = rest.empty() ? absl::OkStatus() : parts_.write(rest);
  writing_ = std::string(rest);
  if (!status.ok()) errors_metric_.increment();
  if (last_write_failed_ == status.ok()) {
    last_write_failed_ = !status.ok();
    if (last_write_failed_)
      parts_.log.error("failed to write the audit log", {{"error", message(status)}});
    else
      parts_.log.info("the audit log is writable again");
  }
  lock.lock();
  if (writing_.empty() && lost_ > 0)
    pending_ += fmt::format("{},\"count\":{}}}\n", head("lost", "", ""), std::exchange(lost_, 0));
  if (status.ok()) progressed_at_ = parts_.writer.now();
  const size_t before = std::exchange(waiting_bytes_, writing_.size() + pending_.size());
  waiting_metric_.add(static_cast<double>(waiting_bytes_) - static_cast<double>(before));
  written_.notify_all();
  return writing_.empty();
}

void AuditFile::wait_until_written() {
  MutexLock lock(mutex_);
  written_.wait_for(lock, std::chrono::seconds(1),
                    [this]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { return waiting_bytes_ == 0; });
}

void AuditFile::flush_until_done() {
  const env::Duration pause = flush() ? env::Duration::zero() : std::chrono::seconds(1);
  MutexLock lock(mutex_);
  scheduled_ = waiting_bytes_ > 0;
  if (scheduled_) parts_.writer.post_after(pause, [this] { flush_until_done(); });
}

bool AuditFile::is_stalled() const { return waiting_bytes_ > 0 && parts_.writer.now() - progressed_at_ >= kStallTime; }

bool AuditFile::is_failing() {
  const MutexLock lock(mutex_);
  return waiting_bytes_ == 0 ? last_write_failed_.load() : is_stalled();
}

bool AuditFile::is_congested() {
  const MutexLock lock(mutex_);
  return waiting_bytes_ > parts_.buffer_bytes / 4 && !is_stalled();
}

}  // namespace holdfast::rpc
