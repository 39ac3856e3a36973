#include "sim/kv_client.h"

#include <string>
#include <utility>

#include "api/failover.h"
#include "base/errors.h"
#include "rpc.pb.h"

namespace holdfast::sim {

namespace pb = etcdserverpb;

KvPair pair_of(const mvccpb::KeyValue& kv) {
  return {kv.key(), kv.value(), kv.create_revision(), kv.mod_revision(), kv.version()};
}

KvResult result_of(const pb::RangeResponse& response) {
  KvResult result;
  result.revision = response.header().revision();
  result.count = response.count();
  result.more = response.more();
  for (const mvccpb::KeyValue& kv : response.kvs()) result.pairs.push_back(pair_of(kv));
  return result;
}

KvResult result_of(const pb::PutResponse& response) {
  KvResult result;
  result.revision = response.header().revision();
  if (response.has_prev_kv()) result.pairs.push_back(pair_of(response.prev_kv()));
  return result;
}

KvResult result_of(const pb::DeleteRangeResponse& response) {
  KvResult result;
  result.revision = response.header().revision();
  result.count = response.deleted();
  for (const mvccpb::KeyValue& kv : response.prev_kvs()) result.pairs.push_back(pair_of(kv));
  return result;
}

KvResult result_of(const pb::TxnResponse& response) {
  KvResult result;
  result.revision = response.header().revision();
  result.succeeded = response.succeeded();
  for (const pb::ResponseOp& op : response.responses()) {
    KvResult child;
    if (op.has_response_put()) child = result_of(op.response_put());
    if (op.has_response_range()) child = result_of(op.response_range());
    if (op.has_response_delete_range()) child = result_of(op.response_delete_range());
    if (op.has_response_txn()) child = result_of(op.response_txn());
    child.revision = 0;
    result.children.push_back(std::move(child));
  }
  return result;
}

namespace {

KvCompare compare_of(const pb::Compare& compare) {
  KvCompare out;
  out.key = compare.key();
  switch (compare.result()) {
    case pb::Compare::GREATER:
      out.result = KvCompare::Result::greater;
      break;
    case pb::Compare::LESS:
      out.result = KvCompare::Result::less;
      break;
    case pb::Compare::NOT_EQUAL:
      out.result = KvCompare::Result::not_equal;
      break;
    default:
      out.result = KvCompare::Result::equal;
      break;
  }
  switch (compare.target()) {
    case pb::Compare::VERSION:
      out.target = KvCompare::Target::version;
      out.number = compare.version();
      break;
    case pb::Compare::CREATE:
      out.target = KvCompare::Target::create;
      out.number = compare.create_revision();
      break;
    case pb::Compare::VALUE:
      out.target = KvCompare::Target::value;
      out.value = compare.value();
      break;
    default:
      out.target = KvCompare::Target::mod;
      out.number = compare.mod_revision();
      break;
  }
  return out;
}

KvOp child_of(const pb::RequestOp& request) {
  if (request.has_request_put()) return op_of(request.request_put());
  if (request.has_request_delete_range()) return op_of(request.request_delete_range());
  if (request.has_request_txn()) return op_of(request.request_txn());
  return op_of(request.request_range());
}

}  // namespace

KvOp op_of(const pb::PutRequest& request) {
  KvOp op;
  op.kind = KvKind::put;
  op.key = request.key();
  op.value = request.value();
  op.prev_kv = request.prev_kv();
  return op;
}

KvOp op_of(const pb::RangeRequest& request) {
  KvOp op;
  op.kind = KvKind::range;
  op.key = request.key();
  op.end = request.range_end();
  op.limit = request.limit();
  op.revision = request.revision();
  op.serializable = request.serializable();
  return op;
}

KvOp op_of(const pb::DeleteRangeRequest& request) {
  KvOp op;
  op.kind = KvKind::delete_range;
  op.key = request.key();
  op.end = request.range_end();
  op.prev_kv = request.prev_kv();
  return op;
}

KvOp op_of(const pb::TxnRequest& request) {
  KvOp op;
  op.kind = KvKind::txn;
  for (const pb::Compare& compare : request.compare()) op.compares.push_back(compare_of(compare));
  for (const pb::RequestOp& child : request.success()) op.then_ops.push_back(child_of(child));
  for (const pb::RequestOp& child : request.failure()) op.else_ops.push_back(child_of(child));
  return op;
}

namespace {

namespace pb = etcdserverpb;

pb::PutRequest put_request(const KvOp& op, int64_t lease) {
  pb::PutRequest request;
  request.set_key(op.key);
  request.set_value(op.value);
  request.set_prev_kv(op.prev_kv);
  request.set_lease(lease);
  return request;
}

pb::RangeRequest range_request(const KvOp& op) {
  pb::RangeRequest request;
  request.set_key(op.key);
  request.set_range_end(op.end);
  request.set_limit(op.limit);
  request.set_revision(op.revision);
  request.set_serializable(op.serializable);
  if (op.descending) request.set_sort_order(pb::RangeRequest::DESCEND);
  // RangeRequest has the targets of Compare, after KEY. Ascending order needn't be named.
  if (op.sort_by) request.set_sort_target(static_cast<pb::RangeRequest::SortTarget>(static_cast<int>(*op.sort_by) + 1));
  if (op.sort_by && !op.descending && op.limit % 3 == 0) request.set_sort_order(pb::RangeRequest::ASCEND);
  // Every key passes this filter, but the server then sorts the range instead of reading it backwards.
  if (op.descending && op.limit % 2 == 1) request.set_min_create_revision(1);
  return request;
}

pb::DeleteRangeRequest delete_request(const KvOp& op) {
  pb::DeleteRangeRequest request;
  request.set_key(op.key);
  request.set_range_end(op.end);
  request.set_prev_kv(op.prev_kv);
  return request;
}

void fill(pb::Compare& out, const KvCompare& compare) {
  out.set_key(compare.key);
  switch (compare.result) {
    case KvCompare::Result::equal:
      out.set_result(pb::Compare::EQUAL);
      break;
    case KvCompare::Result::greater:
      out.set_result(pb::Compare::GREATER);
      break;
    case KvCompare::Result::less:
      out.set_result(pb::Compare::LESS);
      break;
    case KvCompare::Result::not_equal:
      out.set_result(pb::Compare::NOT_EQUAL);
      break;
  }
  switch (compare.target) {
    case KvCompare::Target::version:
      out.set_target(pb::Compare::VERSION);
      out.set_version(compare.number);
      break;
    case KvCompare::Target::create:
      out.set_target(pb::Compare::CREATE);
      out.set_create_revision(compare.number);
      break;
    case KvCompare::Target::mod:
      out.set_target(pb::Compare::MOD);
      out.set_mod_revision(compare.number);
      break;
    case KvCompare::Target::value:
      out.set_target(pb::Compare::VALUE);
      out.set_value(compare.value);
      break;
  }
}

void fill(pb::TxnRequest& out, const KvOp& op, int64_t lease);

void fill(pb::RequestOp& out, const KvOp& op, int64_t lease) {
  switch (op.kind) {
    case KvKind::put:
      *out.mutable_request_put() = put_request(op, lease);
      break;
    case KvKind::range:
      *out.mutable_request_range() = range_request(op);
      break;
    case KvKind::delete_range:
      *out.mutable_request_delete_range() = delete_request(op);
      break;
    case KvKind::txn:
      fill(*out.mutable_request_txn(), op, lease);
      break;
    case KvKind::compact:
      break;
  }
}

void fill(pb::TxnRequest& out, const KvOp& op, int64_t lease) {
  for (const KvCompare& compare : op.compares) fill(*out.add_compare(), compare);
  for (const KvOp& child : op.then_ops) fill(*out.add_success(), child, lease);
  for (const KvOp& child : op.else_ops) fill(*out.add_failure(), child, lease);
}

// Derives from an error whether the operation may have taken effect.
Outcome outcome_of(const KvOp& op, const absl::Status& status) {
  if (status.ok()) return Outcome::ok;
  if (is(status, EtcdError::compacted)) return Outcome::compacted;
  if (is(status, EtcdError::future_rev)) return Outcome::future_revision;
  if (status == api::try_elsewhere()) return Outcome::refused;
  for (const EtcdError refusal :
       {EtcdError::too_many_requests, EtcdError::request_too_large, EtcdError::lease_not_found,
        EtcdError::not_supported_for_learner, EtcdError::duplicate_key, EtcdError::permission_denied,
        EtcdError::auth_failed, EtcdError::auth_old_revision, EtcdError::invalid_auth_token, EtcdError::user_empty})
    if (is(status, refusal)) return Outcome::refused;
  return op.writes() || op.kind == KvKind::compact ? Outcome::unknown : Outcome::refused;
}

}  // namespace

EncodedRequest request_of(const KvOp& op, int64_t lease) {
  if (op.kind == KvKind::put) return encode(put_request(op, lease));
  if (op.kind == KvKind::range) return encode(range_request(op));
  if (op.kind == KvKind::delete_range) return encode(delete_request(op));
  if (op.kind == KvKind::txn) {
    pb::TxnRequest txn;
    fill(txn, op, lease);
    return encode(txn);
  }
  pb::CompactionRequest compaction;
  compaction.set_revision(op.revision);
  return encode(compaction);
}

KvResponse to_response(const KvOp& op, const absl::StatusOr<std::string>& response) {
  KvResponse reply{.outcome = outcome_of(op, response.status()), .status = response.status()};
  if (!response.ok()) return reply;
  if (op.kind == KvKind::put) reply.result = result_of(decode<pb::PutResponse>(*response));
  if (op.kind == KvKind::range) reply.result = result_of(decode<pb::RangeResponse>(*response));
  if (op.kind == KvKind::delete_range) reply.result = result_of(decode<pb::DeleteRangeResponse>(*response));
  if (op.kind == KvKind::txn) reply.result = result_of(decode<pb::TxnResponse>(*response));
  return reply;
}

}  // namespace holdfast::sim
