// KeyAudit reports requests for keys under --audit-read-prefixes and --audit-write-prefixes to the audit log. Handlers
// call it before they run a request, so that a client can't avoid its line by cancelling, or by never reading the end
// of the response. Thread-safe.
#pragma once

#include <string_view>

#include "api/request_views.h"
#include "auth/permissions.h"
#include "grpc/grpc_call.h"
#include "rpc.pb.h"
#include "rpc/audit_log.h"

namespace holdfast::rpc {

class KeyAudit {
 public:
  KeyAudit(AuditLog& log, const auth::Permissions& permissions) : log_(log), permissions_(permissions) {}

  // All return false if the request must be refused; see AuditLog::on_key_access().

  // For ranges and watchers. `end` is a range_end of etcd's API.
  [[nodiscard]] bool on_read(const grpc::Call& call, const auth::Caller& caller, std::string_view key,
                             std::string_view end) const;
  [[nodiscard]] bool on_put(const grpc::Call& call, const auth::Caller& caller, const api::PutView& request) const;
  [[nodiscard]] bool on_delete(const grpc::Call& call, const auth::Caller& caller,
                               const etcdserverpb::DeleteRangeRequest& request) const;
  // Reports the comparisons and both branches.
  [[nodiscard]] bool on_txn(const grpc::Call& call, const auth::Caller& caller,
                            const etcdserverpb::TxnRequest& request) const;

 private:
  class Collector;

  AuditLog& log_;
  const auth::Permissions& permissions_;
};

}  // namespace holdfast::rpc
