// Converts the model's operations to etcd requests, and the responses back.
#pragma once

#include "rpc.pb.h"
#include "sim/checkers.h"
#include "sim/kv_model.h"
#include "sim/library_client.h"

namespace holdfast::sim {

// Converts etcd's messages to the model's operations and results. Fields that the model doesn't have (leases, sort
// orders, revision bounds) are ignored.

KvPair pair_of(const mvccpb::KeyValue& kv);

KvResult result_of(const etcdserverpb::RangeResponse& response);
KvResult result_of(const etcdserverpb::PutResponse& response);
KvResult result_of(const etcdserverpb::DeleteRangeResponse& response);
KvResult result_of(const etcdserverpb::TxnResponse& response);

KvOp op_of(const etcdserverpb::RangeRequest& request);
KvOp op_of(const etcdserverpb::PutRequest& request);
KvOp op_of(const etcdserverpb::DeleteRangeRequest& request);
KvOp op_of(const etcdserverpb::TxnRequest& request);

struct KvResponse {
  Outcome outcome = Outcome::unknown;
  KvResult result;
  absl::Status status;      // as the client sees it
  int64_t ttl_seconds = 0;  // of a granted lease
  int64_t lease_id = 0;     // of a granted lease
};

// Puts attach their keys to `lease`, if it isn't 0.
EncodedRequest request_of(const KvOp& op, int64_t lease);
KvResponse to_response(const KvOp& op, const absl::StatusOr<std::string>& response);

}  // namespace holdfast::sim
