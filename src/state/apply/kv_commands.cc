// Applies the Range, Put, DeleteRange and Txn commands: checks permissions, then changes the store (PUT-13).
#include <algorithm>

#include "api/checks.h"
#include "api/quota.h"
#include "apply/commands.h"
#include "apply/kv_operations.h"
#include "apply/range.h"
#include "apply/state.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "raft_internal.pb.h"

namespace holdfast::apply {

namespace pb = etcdserverpb;

namespace {

// A write can't wait until its client has read other responses. So while memory isn't plentiful, its response copies
// little.
ResponseBudget response_budget_for(const State& state, Result& result) {
  constexpr size_t kCopiedBytesMin = 4096;
  const mvcc::StoreOptions& store = state.options.store;
  const bool is_plentiful = store.response_memory == nullptr || store.response_memory->plentiful();
  const size_t usual = store.thresholds.response_copied_bytes;
  return {.left_out = &result.left_out,
          .copied = is_plentiful ? 0 : usual - std::min(usual, kCopiedBytesMin),
          .memory = store.response_memory};
}

}  // namespace

void apply_range(State& state, const Invocation& call, Result& result) {
  const pb::RangeRequest& range = call.request.message().range();
  result.status = state.environment.auth.may_range(call.request.caller(), range.key(), range.range_end());
  if (!result.status.ok()) return;
  const env::Instant began = state.environment.owner.now();
  auto response = std::make_unique<pb::RangeResponse>();
  mvcc::ReadTxn txn = state.store->read();
  ResponseBudget response_budget = response_budget_for(state, result);
  result.status = execute_range(txn, api::view_of(range), nullptr, *response, &response_budget);
  state.metrics->observe_range(result.status.ok(), state.environment.owner.now() - began);
  if (result.status.ok()) result.response = std::move(response);
}

void apply_put(State& state, const Invocation& call, Result& result) {
  const api::PutView& put = call.request.put();
  result.status = api::check_put(state.environment.auth, state.leases.key_finder(), call.request.caller(), put);
  if (!result.status.ok()) return;
  mvcc::WriteTxn txn = state.store->write();
  const auto lease_exists = [&state](LeaseId id) { return state.leases.contains(id); };
  result.status = check_put_target(txn, lease_exists, put);
  if (!result.status.ok()) return;
  std::unique_ptr<pb::PutResponse> response;
  if (call.has_waiter && put.prev_kv) {
    response = std::make_unique<pb::PutResponse>();
    ResponseBudget response_budget = response_budget_for(state, result);
    execute_put(txn, put, *response, response_budget);
    result.status = backend::after_write(response_budget.corruption);
  } else {
    result.revision = execute_put(txn, put);
  }
  state.end(txn);
  if (!result.status.ok()) response.reset();
  result.response = std::move(response);
}

void apply_delete_range(State& state, const Invocation& call, Result& result) {
  const pb::DeleteRangeRequest& range = call.request.message().delete_range();
  result.status = api::check_delete(state.permissions(), call.request.caller(), range);
  if (!result.status.ok()) return;
  std::unique_ptr<pb::DeleteRangeResponse> response;
  if (call.has_waiter) response = std::make_unique<pb::DeleteRangeResponse>();
  mvcc::WriteTxn txn = state.store->write();
  ResponseBudget response_budget = response_budget_for(state, result);
  execute_delete_range(txn, range, response.get(), response_budget);
  state.end(txn);
  result.status = backend::after_write(response_budget.corruption);
  if (result.status.ok()) result.response = std::move(response);
}

void apply_txn(State& state, const Invocation& call, Result& result) {
  const pb::TxnRequest& txn = call.request.message().txn();
  const api::Release rules = state.releases.oldest();
  if (state.is_restricted_by(AlarmType::nospace) && api::cost(txn, rules) > 0) {
    coverage_probe<"apply.txn_refused_by_alarm">();
    result.status = error(EtcdError::no_space);
    return;
  }
  result.status = api::check_txn(state.permissions(), state.leases.key_finder(), call.request.caller(), txn, rules);
  if (!result.status.ok()) return;
  if (is_txn_read_only(txn)) {
    mvcc::ReadTxn read = state.store->read();
    auto response = read_txn(read, txn, nullptr, response_budget_for(state, result));
    result.status = response.status();
    if (response.ok()) result.response = *std::move(response);
    return;
  }
  TxnPath path;
  {
    mvcc::ReadTxn before = state.store->read();
    path = compare_to_path(before, txn);
    // All members must take the same path.
    if (before.has_seen_corruption() && !mutant("apply.compares_damaged_records"))
      state.backend->stop_for_repair(backend::corruption_error("a Raft entry compares a corrupt record"),
                                     backend::Engine::NextOpen::refuses);
    const auto lease_exists = [&state](LeaseId id) { return state.leases.contains(id); };
    result.status = check_txn_path(before, lease_exists, txn, path);
    if (!result.status.ok()) return;
  }
  std::unique_ptr<pb::TxnResponse> response;
  if (call.has_waiter) response = std::make_unique<pb::TxnResponse>();
  mvcc::WriteTxn write = state.store->write();
  result.status =
      backend::after_write(execute_txn(write, txn, path, response.get(), response_budget_for(state, result)));
  state.end(write);
  if (!result.status.ok()) response.reset();
  result.response = std::move(response);
}

}  // namespace holdfast::apply
