#include "api/quota.h"

#include <algorithm>

#include "rpc.pb.h"

namespace holdfast::api {

namespace {

namespace pb = etcdserverpb;

int64_t branch_cost(const google::protobuf::RepeatedPtrField<pb::RequestOp>& operations, Release rules) {
  int64_t sum = 0;
  for (const pb::RequestOp& operation : operations) {
    if (operation.has_request_put()) sum += put_cost(operation.request_put().key(), operation.request_put().value());
    if (operation.has_request_txn() && has(rules, Rule::nested_puts_have_a_cost)) sum += cost(operation.request_txn());
  }
  return sum;
}

}  // namespace

int64_t cost(const pb::TxnRequest& request, Release rules) {
  return std::max(branch_cost(request.success(), rules), branch_cost(request.failure(), rules));
}

}  // namespace holdfast::api
