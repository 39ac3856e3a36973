// AuditLog writes one JSON line for each security-relevant event (--audit-log; docs/audit.md):
//   {"ts":"2026-01-02T15:04:05.000000Z","event":"change","user":"root","remote":"10.0.0.1:40312",
//    "method":"/etcdserverpb.Auth/UserAdd","code":"OK","index":17,"request":{"name":"ann"}}
// Passwords, tokens and values are never written, and long strings are truncated. Refusals beyond a limit are only counted.
// Thread-safe.
#pragma once

#include <array>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "api/auditor.h"
#include "base/log.h"
#include "base/mutex.h"
#include "env/executor.h"
#include "grpc/grpc_call.h"
#include "limits/limit_table.h"
#include "rpc/audit_file.h"

namespace holdfast::rpc {

// Returns the method that the client has called. Lock and Election work by calling other methods.
inline std::string_view called_method(const grpc::Call& call) {
  return call.peer().on_behalf_of.empty() ? call.method().path : call.peer().on_behalf_of;
}

class AuditLog final : public api::Auditor, public AuditSink {
 public:
  // Key access has its own file (--audit-key-log), so that its volume can't rotate other events away.
  struct KeyLog {
    AuditFile::Write write;  // empty: no such file
    std::vector<std::string> read_prefixes, write_prefixes;
  };
  AuditLog(const AuditFile::Parts& parts, limits::Limit refusals_per_minute, KeyLog keys = {});
  ~AuditLog() override;  // `writer` must have been stopped

  void on_started(Index applied) override;
  void on_proposed(uint64_t id, const api::CallContext& context) override;
  void on_applied(Index index, const Event& event) override;
  void on_snapshot_installed(Index applied, Index snapshot) override;
  void on_allowed(const Event& event) override;
  void on_revocation_proposed(uint64_t id, const api::CallContext& context) override;
  void on_lease_revoked(Index index, const Event& event, std::span<const std::string> keys) override;
  void on_login(const Event& event) override;
  void on_automatic(Audited action, std::string_view reason, const std::vector<LogField>& fields) override;
  void wait_until_written() override;
  void on_refused(const Event& event) override;
  // Records that a gRPC call was refused with `status`. Parses the call's request only if the refusal is within the
  // rate limit, and so is logged.
  void on_refused(const grpc::Call& call, std::string_view user, const absl::Status& status);
  void on_handshake_refused(const std::string& remote, limits::HostId host, std::string_view error);
  bool is_failing();  // true if AuditFile::is_failing() is, for either file

  struct KeyAccess {
    auth::Access access;
    std::string_view key, end;  // `end` is a range_end of etcd's API
    auto operator<=>(const KeyAccess&) const = default;
  };
  bool has_key_log() const { return key_file_ != nullptr; }
  bool audits(const KeyAccess& keys) const;  // true if any of them can have an audited prefix
  // If event.status, the result of the permission check, is an error, the line counts towards the limit for refusals.
  // Returns false if the request must be refused, because lines arrive faster than a working disk accepts them.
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
    key_access,  // these two are written to the key log
    anonymous_key_access,
    kKinds
  };
  struct Budget {
    std::map<std::pair<std::string, limits::HostId>, Source> sources;
    uint64_t written = 0;
  };
  using Budgets = std::array<Budget, kKinds>;
  using Origins = std::map<uint64_t, Origin>;  // by request ID
  using Priority = AuditFile::Priority;

  static void remember(Origins& origins, uint64_t id, const api::CallContext& context);
  static Origin take_origin(Origins& origins, const Event& event);
  static Origin origin_of(std::string_view user, const limits::Requester& client);
  Origin origin_of(const Event& event);
  void append_access(const Event& event, const Origin& origin, std::span<const KeyAccess> keys, Priority priority,
                     Index index = {});
  bool admit_refusal(std::string_view method, const Origin& origin, limits::HostId host);
  bool admit(Kind kind, const Origin& origin, limits::HostId host);
  void end_minute();
  std::string line(std::string_view kind, const Event& event, const Origin& origin, Index index = {},
                   std::string_view more_fields = {}) const;

  env::Executor& writer_;
  const limits::Limit refusals_per_minute_;
  const std::vector<std::string> read_prefixes_, write_prefixes_;
  AuditFile file_;
  std::unique_ptr<AuditFile> key_file_;

  Mutex mutex_;
  Origins origins_ ABSL_GUARDED_BY(mutex_);             // of proposed changes
  Origins revocation_origins_ ABSL_GUARDED_BY(mutex_);  // separate, because any user can flood it
  Budgets budgets_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::rpc
