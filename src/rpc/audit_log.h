// AuditLog implements api::Auditor by writing one JSON line for each event (--audit-log; docs/security.md):
//   {"ts":"2026-01-02T15:04:05.000000Z","event":"change","user":"root","remote":"10.0.0.1:40312",
//    "method":"/etcdserverpb.Auth/UserAdd","code":"OK","index":17,"request":{"name":"ann"}}
// Passwords and tokens are never written, and long strings are truncated. Refusals beyond a limit are only counted.
//
// Thread-safe. Lines are written on an executor. While writes fail, lines are buffered in memory. Lines that overflow
// the buffer are dropped, and their count is reported in a metric, in the server log and later in the audit log.
#pragma once

#include <array>
#include <functional>
#include <map>
#include <string>

#include "api/auditor.h"
#include "base/log.h"
#include "base/mutex.h"
#include "env/executor.h"
#include "env/metrics.h"
#include "grpc/grpc_call.h"
#include "limits/limit_table.h"

namespace holdfast::rpc {

class AuditLog final : public api::Auditor {
 public:
  // Limits for the buffer of unwritten lines. Lines about refused requests are dropped at the lower limit, so that they
  // can't crowd out lines about changes.
  static constexpr size_t kWaitingRefusalBytesMax = 4 << 20, kWaitingBytesMax = 32 << 20;

  // Appends to the file and fsyncs it. Removes from `lines` what it has written, even if it fails.
  using Write = std::function<absl::Status(std::string_view& lines)>;
  struct Parts {
    env::Executor& writer;
    Write write;  // called on `writer`, and by the destructor
    env::Metrics& metrics;
    Logger& log;
  };
  AuditLog(Parts parts, limits::Limit refusals_per_minute);
  ~AuditLog() override;  // `writer` must have been stopped

  void on_started(Index applied) override;
  void on_proposed(uint64_t id, const api::CallContext& context) override;
  void on_applied(Index index, const Event& event) override;
  void on_snapshot_installed(Index applied, Index snapshot) override;
  void on_allowed(const Event& event) override;
  void on_refused(const Event& event) override;
  // Records that a gRPC call was refused with `status`. Parses the call's request only if the refusal is within the
  // rate limit, and so is logged.
  void on_refused(const grpc::Call& call, std::string_view user, const absl::Status& status);

 private:
  struct Origin {
    std::string user, remote;
  };
  // The refusals of one user or host in the current minute.
  struct Source {
    Origin first;
    uint64_t written = 0, suppressed = 0;
  };
  // Each kind of refusal has a budget of its own, so that cheap ones can't hide the others.
  enum Kind : uint8_t { ordinary, administrative, anonymous_ordinary, anonymous_administrative, login, kKinds };
  struct Budget {
    std::map<std::pair<std::string, limits::HostId>, Source> sources;
    uint64_t written = 0;
  };
  using Budgets = std::array<Budget, kKinds>;

  Origin origin_of(const Event& event);
  bool admit_refusal(std::string_view method, const Origin& origin, limits::HostId host);
  void end_minute();
  std::string head(std::string_view event, std::string_view user, std::string_view remote) const;
  std::string line(std::string_view kind, const Event& event, const Origin& origin, Index index = {}) const;
  void append(const std::string& line, size_t waiting_bytes_max);
  // Returns false if lines remain.
  bool flush();
  void flush_until_done();

  const Parts parts_;
  const limits::Limit refusals_per_minute_;
  env::Counter& lost_metric_;
  env::Counter& errors_metric_;
  env::Gauge& waiting_metric_;
  std::string writing_;  // belongs to the writer, like the next one
  bool is_failing_ = false;

  Mutex mutex_;
  std::map<uint64_t, Origin> origins_ ABSL_GUARDED_BY(mutex_);  // of proposed changes, by request id
  Budgets budgets_ ABSL_GUARDED_BY(mutex_);
  std::string pending_ ABSL_GUARDED_BY(mutex_);
  size_t waiting_bytes_ ABSL_GUARDED_BY(mutex_) = 0;  // of pending_ and writing_
  uint64_t lost_ ABSL_GUARDED_BY(mutex_) = 0;         // lines, not yet reported in the file
  bool scheduled_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace holdfast::rpc
