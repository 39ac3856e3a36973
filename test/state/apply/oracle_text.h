// Returns the oracle's response to any request as text, for comparison with a member's response.
#pragma once

#include <string>

#include "base/errors.h"
#include "raft_internal.pb.h"
#include "test/state/apply/kv_oracle.h"

namespace holdfast::apply {

template <class T>
std::string text_of(const absl::StatusOr<T>& response) {
  return response.ok() ? response->ShortDebugString() : std::string(message(response.status()));
}

inline std::string ask(KvOracle& oracle, const etcdserverpb::InternalRaftRequest& request) {
  if (request.has_put()) return text_of(oracle.put(request.put()));
  if (request.has_range()) return text_of(oracle.range(request.range()));
  if (request.has_delete_range()) return text_of(oracle.erase(request.delete_range()));
  if (request.has_txn()) return text_of(oracle.txn(request.txn()));
  if (request.has_compaction()) return text_of(oracle.compact(request.compaction()));
  if (request.has_lease_grant()) return text_of(oracle.grant(request.lease_grant()));
  return text_of(oracle.revoke(request.lease_revoke().id()));
}

}  // namespace holdfast::apply
