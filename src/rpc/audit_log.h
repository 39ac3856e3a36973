// AuditLog implements api::Auditor by writing one JSON line for each event (--audit-log; docs/security.md):
//   {"ts":"2026-01-02T15:04:05.000000Z","event":"change","user":"root","remote":"10.0.0.1:40312",
//    "method":"/etcdserverpb.Auth/UserAdd","code":"OK","index":17,"request":{"name":"ann"}}
// Passwords, tokens and values are never written, and long strings are truncated. Refusals beyond a limit are only counted.
//
// Thread-safe. Lines are written on an executor. While writes fail, lines are buffered in memory. Lines that overflow
// the buffer are dropped, and their count is reported in a metric, in the server log and later in the audit log.
#pragma once

#include <array>
#include <functional>
#include <map>
#include <span>
#include <string>
#include <vector>

#include "api/auditor.h"
#include "base/log.h"
#include "base/mutex.h"
#include "env/executor.h"
#include "env/metrics.h"
#include "grpc/grpc_call.h"
#include "limits/limit_table.h"

namespace holdfast::rpc {

// Returns the method that the client has called. Lock and Election work by calling other methods.
inline std::string_view called_method(const grpc::Call& call) {
  return call.peer().on_behalf_of.empty() ? call.method().path : call.peer().on_behalf_of;
}

class AuditLog final : public api::Auditor, public AuditSink {
 public:
  // Limits for the buffer of unwritten lines. Refusals and logins are dropped at the lower limit, so that they can't crowd
  // out other lines.
  static constexpr size_t kWaitingRefusalBytesMax = 4 << 20, kWaitingBytesMax = 32 << 20;

  // Appends to the file and fsyncs it. Removes from `lines` what it has written, even if it fails.
  using Write = std::function<absl::Status(std::string_view& lines)>;
  struct Parts {
    env::Executor& writer;
    Write write;  // called on `writer`, and by the destructor
    env::Metrics& metrics;
    Logger& log;
    // The log for key access (--audit-key-log), which is separate so that its volume can't rotate changes away. May be null.
    AuditLog* key_log = nullptr;
  };
  // --audit-read-prefixes and --audit-write-prefixes.
  struct Prefixes {
    std::vector<std::string> read, write;
  };
  AuditLog(Parts parts, limits::Limit refusals_per_minute, Prefixes prefixes = {});
  ~AuditLog() override;  // `writer` must have been stopped

  void on_started(Index applied) override;
  void on_proposed(uint64_t id, const api::CallContext& context) override;
  void on_applied(Index index, const Event& event) override;
  void on_snapshot_installed(Index applied, Index snapshot) override;
  void on_allowed(const Event& event) override;
  void on_revocation_proposed(uint64_t id, const api::CallContext& context) override;
  void on_lease_revoked(uint64_t id, std::span<const std::string> keys) override;
  void on_login(const Event& event) override;
  void on_automatic(Audited action, std::string_view reason, const std::vector<LogField>& fields) override;
  void wait_until_written() override;
  void on_refused(const Event& event) override;
  // Records that a gRPC call was refused with `status`. Parses the call's request only if the refusal is within the
  // rate limit, and so is logged.
  void on_refused(const grpc::Call& call, std::string_view user, const absl::Status& status);
  void on_handshake_refused(const std::string& remote, limits::HostId host, std::string_view error);

  struct KeyAccess {
    auth::Access access;
    std::string_view key, end;  // `end` is a range_end of etcd's API
    auto operator<=>(const KeyAccess&) const = default;
  };
  AuditLog* key_log() const { return parts_.key_log; }
  bool audits(const KeyAccess& keys) const;  // true if any of them can have an audited prefix
  // If event.status, the result of the permission check, is an error, the line counts towards the limit for refusals. Returns false if the request must be refused, because lines arrive faster than a working disk accepts them.
  [[nodiscard]] bool on_key_access(const Event& event, std::span<const KeyAccess> keys);

 private:
  struct Origin {
    std::string user, remote, certificate = {};
    bool is_automatic = false;
  };
  // The refusals of one user or host in the current minute.
  struct Source {
    Origin first;
    uint64_t written = 0, suppressed = 0;
  };
  // Each kind of refusal has a budget of its own, so that cheap ones can't hide the others.
  enum Kind : uint8_t {
    ordinary,
    administrative,
    anonymous_ordinary,
    anonymous_administrative,
    login,
    successful_login,
    handshake,
    kKinds
  };
  struct Budget {
    std::map<std::pair<std::string, limits::HostId>, Source> sources;
    uint64_t written = 0;
  };
  using Budgets = std::array<Budget, kKinds>;

  static Origin origin_of(std::string_view user, const limits::Requester& client);
  Origin origin_of(const Event& event);
  void append_access(const Event& event, const Origin& origin, std::span<const KeyAccess> keys);
  bool admit_refusal(std::string_view method, const Origin& origin, limits::HostId host);
  bool admit(Kind kind, const Origin& origin, limits::HostId host);
  void end_minute();
  std::string head(std::string_view event, std::string_view user, std::string_view remote) const;
  std::string line(std::string_view kind, const Event& event, const Origin& origin, Index index = {},
                   std::string_view more_fields = {}) const;
  void append(const std::string& line, size_t waiting_bytes_max);
  // Returns false if lines remain.
  bool flush();
  void flush_until_done();

  const Parts parts_;
  const limits::Limit refusals_per_minute_;
  const Prefixes prefixes_;
  env::Counter& lost_metric_;
  env::Counter& errors_metric_;
  env::Gauge& waiting_metric_;
  std::string writing_;  // belongs to the writer, like the next one
  bool is_failing_ = false;

  Mutex mutex_;
  CondVar written_;
  std::map<uint64_t, Origin> origins_ ABSL_GUARDED_BY(mutex_);  // of proposed changes, by request id
  Budgets budgets_ ABSL_GUARDED_BY(mutex_);
  std::string pending_ ABSL_GUARDED_BY(mutex_);
  size_t waiting_bytes_ ABSL_GUARDED_BY(mutex_) = 0;    // of pending_ and writing_
  uint64_t lost_ ABSL_GUARDED_BY(mutex_) = 0;           // lines, not yet reported in the file
  env::Instant progressed_at_ ABSL_GUARDED_BY(mutex_);  // when the buffer was last empty, or written
  bool scheduled_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace holdfast::rpc
