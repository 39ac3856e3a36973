// The size limit of the backend, and the estimated cost of writes (etcd storage/quota.go; PUT-15, TXN-16). A write that
// would exceed the quota is rejected before it is proposed, and the NOSPACE alarm is raised (GEN-15). One that is
// committed succeeds anyway, and a member that it leaves above the quota raises the alarm (PUT-14).
#pragma once

#include <cstdint>
#include <string_view>

#include "api/etcd_rules.h"

namespace etcdserverpb {
class TxnRequest;
}  // namespace etcdserverpb

namespace holdfast::api {

inline constexpr int64_t kQuotaBytesDefault = int64_t{2} << 30;

inline constexpr int64_t kPutOverheadBytes = 256;
inline constexpr int64_t kLeaseCostBytes = 64;

// The estimated sizes of writes in bytes.
inline int64_t put_cost(std::string_view key, std::string_view value) {
  return kPutOverheadBytes + static_cast<int64_t>(key.size() + value.size());
}
// Returns the cost of the more expensive branch, as the etcd release `rules` computes it (older releases don't count
// nested txns). A txn without puts costs 0 and is always accepted.
int64_t cost(const etcdserverpb::TxnRequest& request, Release rules = kOwnRelease);

// Immutable, so thread-safe.
class Quota {
 public:
  // `configured_bytes` is --quota-backend-bytes: 0 means the default, a negative value means no limit.
  explicit Quota(int64_t configured_bytes) : limit_(configured_bytes == 0 ? kQuotaBytesDefault : configured_bytes) {}
  // Negative: no limit.
  int64_t limit_bytes() const { return limit_; }
  bool is_reached_by(int64_t backend_bytes) const { return limit_ > 0 && backend_bytes >= limit_; }

 private:
  int64_t limit_;
};

}  // namespace holdfast::api
