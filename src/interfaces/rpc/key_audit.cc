#include "rpc/key_audit.h"

#include <algorithm>
#include <vector>

namespace holdfast::rpc {

// Collects the audited keys of one request.
class KeyAudit::Collector {
 public:
  Collector(const KeyAudit& audit, const auth::Caller& caller) : audit_(audit), caller_(caller) {}

  Collector& add_read(std::string_view key, std::string_view end) { return add({auth::Access::read, key, end}); }
  Collector& add_write(std::string_view key, std::string_view end, bool returns_previous) {
    if (returns_previous) add_read(key, end);
    return add({auth::Access::write, key, end});
  }
  // The parser has limited the depth.
  Collector& add_txn(const etcdserverpb::TxnRequest& txn) {
    for (const auto& compare : txn.compare()) add_read(compare.key(), compare.range_end());
    for (const auto* branch : {&txn.success(), &txn.failure()}) {
      for (const etcdserverpb::RequestOp& op : *branch) {
        const auto& deletion = op.request_delete_range();
        if (op.has_request_range()) add_read(op.request_range().key(), op.request_range().range_end());
        if (op.has_request_put()) add_write(op.request_put().key(), {}, op.request_put().prev_kv());
        if (op.has_request_delete_range()) add_write(deletion.key(), deletion.range_end(), deletion.prev_kv());
        if (op.has_request_txn()) add_txn(op.request_txn());
      }
    }
    return *this;
  }

  bool report(const grpc::Call& call) {
    if (keys_.empty()) return true;
    std::ranges::sort(keys_);
    keys_.erase(std::unique(keys_.begin(), keys_.end()), keys_.end());
    return audit_.log_.on_key_access({called_method(call), caller_.username, &call, permission_}, keys_);
  }

 private:
  Collector& add(const AuditLog::KeyAccess& keys) {
    if (!audit_.log_.audits(keys)) return *this;
    keys_.push_back(keys);
    // If the token is newer than this member's state, the request may be allowed by the time it runs.
    if (permission_.ok() && caller_.revision <= audit_.permissions_.revision())
      permission_ = keys.access == auth::Access::read ? audit_.permissions_.may_range(caller_, keys.key, keys.end)
                                                      : audit_.permissions_.may_delete(caller_, keys.key, keys.end);
    return *this;
  }

  const KeyAudit& audit_;
  const auth::Caller& caller_;
  std::vector<AuditLog::KeyAccess> keys_;
  absl::Status permission_;
};

bool KeyAudit::on_read(const grpc::Call& call, const auth::Caller& caller, std::string_view key,
                       std::string_view end) const {
  return Collector(*this, caller).add_read(key, end).report(call);
}

bool KeyAudit::on_put(const grpc::Call& call, const auth::Caller& caller, const api::PutView& request) const {
  return Collector(*this, caller).add_write(request.key, {}, request.prev_kv).report(call);
}

bool KeyAudit::on_delete(const grpc::Call& call, const auth::Caller& caller,
                         const etcdserverpb::DeleteRangeRequest& request) const {
  return Collector(*this, caller).add_write(request.key(), request.range_end(), request.prev_kv()).report(call);
}

bool KeyAudit::on_txn(const grpc::Call& call, const auth::Caller& caller,
                      const etcdserverpb::TxnRequest& request) const {
  return Collector(*this, caller).add_txn(request).report(call);
}

}  // namespace holdfast::rpc
