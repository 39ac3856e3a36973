#include "server/costly_writes.h"

#include <algorithm>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "api/checks.h"
#include "api/quota.h"
#include "apply/alarm_store.h"
#include "apply/kv_operations.h"
#include "base/check.h"
#include "base/errors.h"
#include "mvcc/store.h"
#include "rpc.pb.h"
#include "server/admission.h"
#include "server/v3_server_parts.h"

namespace holdfast::server {

namespace {

namespace pb = etcdserverpb;

// Limits for the writes that wait for their turn to copy values.
constexpr env::Duration kWaitMax = std::chrono::seconds(10);
constexpr size_t kWaitingBytesMax = 64 << 20;
// Budgets for reading the values that a write needs: on the I/O thread, and on a reader thread.
constexpr size_t kInlineSteps = 64, kReaderSteps = 100'000;
constexpr size_t kCallBytes = 1024;  // about what a call occupies without its request

uint64_t count_copies(const pb::TxnRequest& txn) {
  return api::weigh_value_copies(txn, [](std::string_view) { return 1; });
}

// Visits the compares that read stored values, in all branches.
void visit_value_compares(const pb::TxnRequest& txn, absl::FunctionRef<void(const pb::Compare&)> visit) {
  for (const pb::Compare& compare : txn.compare())
    if (compare.target() == pb::Compare::VALUE || compare.target() == pb::Compare::LEASE) visit(compare);
  for (const auto* branch : {&txn.success(), &txn.failure()})
    for (const pb::RequestOp& operation : *branch)
      if (operation.has_request_txn()) visit_value_compares(operation.request_txn(), visit);
}

uint64_t count_value_compares(const pb::TxnRequest& txn) {
  uint64_t count = 0;
  visit_value_compares(txn, [&](const pb::Compare&) { ++count; });
  return count;
}

bool keeps_a_lease(const pb::TxnRequest& txn) {
  for (const auto* branch : {&txn.success(), &txn.failure()})
    for (const pb::RequestOp& operation : *branch)
      if (operation.request_put().ignore_lease() ||
          (operation.has_request_txn() && keeps_a_lease(operation.request_txn())))
        return true;
  return false;
}

// The default limit admits any flat transaction. A lower one, as in a small container, applies to those too.
uint64_t unweighed_copies(const limits::Limit& copied_bytes, uint64_t flat_copies) {
  constexpr uint64_t kValueBytesMax = 2 << 20;
  if (copied_bytes.value >= limits::Limits().txn_copied_bytes.value) return flat_copies;
  return std::min(flat_copies, std::max<uint64_t>(copied_bytes.value / kValueBytesMax, 1));
}

}  // namespace

struct CostlyWrites::Write {
  api::CallContext context;
  api::Command command;
  std::string bytes;
  std::unique_ptr<pb::TxnRequest> txn;  // for a put, one that needs the same permissions; null from step 3 on
  uint64_t copies;
  const limits::Requester& client;
  consensus::ProposalDone done;
  std::vector<api::Overlap> overlaps = {};  // in `txn`; only in step 2
};

CostlyWrites::CostlyWrites(Parts parts, const limits::Limits& limits, int max_txn_ops)
    : parts_(parts),
      copied_bytes_(limits.txn_copied_bytes),
      repeated_keys_(limits.txn_repeated_keys),
      flat_copies_(static_cast<uint64_t>(max_txn_ops)),
      flat_reads_(int64_t{3} * max_txn_ops),  // compares, and both branches
      copies_(limits.value_copies, kWaitingBytesMax) {}

bool CostlyWrites::is_costly(const pb::TxnRequest& txn) const {
  if (is_refused_by_alarm(txn) || count_copies(txn) != 0 || !api::find_overlaps(txn, flat_reads_).empty()) return true;
  const uint64_t compares = count_value_compares(txn);
  if ((compares == 0 && !keeps_a_lease(txn)) || apply::is_txn_read_only(txn)) return false;
  return compares > flat_copies_ || !has_valid_values_in_memory(txn);
}

// The CORRUPT alarm takes precedence (MNT-03).
bool CostlyWrites::is_refused_by_alarm(const pb::TxnRequest& txn) const {
  return parts_.member.lacks_space() && api::cost(txn) > 0 &&
         std::ranges::count(parts_.member.alarms(), apply::AlarmType::corrupt, &apply::Alarm::type) == 0;
}

absl::Status CostlyWrites::read_needed_values(const pb::TxnRequest& txn, limits::StopToken& stop) const {
  const auto store = parts_.member.store();
  mvcc::ReadTxn read = store->read();
  read.leave_out_of_metrics();
  return apply::read_needed_values(read, txn, stop);
}

bool CostlyWrites::has_valid_values_in_memory(const pb::TxnRequest& txn) const {
  limits::StopToken stop(limits::kOwnRequest, kInlineSteps);
  stop.forbid_blocking();
  return read_needed_values(txn, stop).ok();
}

void CostlyWrites::propose_put(const api::CallContext& context, const api::PutView& put, consensus::ProposalDone done) {
  auto txn = std::make_unique<pb::TxnRequest>();
  pb::PutRequest& same = *txn->add_success()->mutable_request_put();
  same.set_key(std::string(put.key));
  same.set_ignore_value(put.ignore_value);
  same.set_ignore_lease(put.ignore_lease);
  const uint64_t copies = count_copies(*txn);
  check_caller(std::make_shared<Write>(Write{context, api::Command::put, std::string(put.bytes), std::move(txn), copies,
                                             *context.client, std::move(done)}));
}

void CostlyWrites::propose_txn(const api::CallContext& context, std::unique_ptr<pb::TxnRequest> txn,
                               std::string_view bytes, const limits::Requester& client, consensus::ProposalDone done) {
  const uint64_t copies = count_copies(*txn);
  check_caller(std::make_shared<Write>(
      Write{context, api::Command::txn, std::string(bytes), std::move(txn), copies, client, std::move(done)}));
}

void CostlyWrites::check_caller(const WritePtr& write) {
  const absl::Status first = check_alarm_and_permission(*write);
  if (first.ok()) return check_cost(write);
  recheck(
      parts_.reader, parts_.permissions, write->context, first,
      [this, write] { return check_alarm_and_permission(*write); },
      [this, write](absl::Status status) {
        if (!status.ok()) return fail(write->done, std::move(status));
        check_cost(write);
      });
}

absl::Status CostlyWrites::check_alarm_and_permission(const Write& write) const {
  if (is_refused_by_alarm(*write.txn)) return error(EtcdError::no_space);
  return api::check_txn_keys(parts_.permissions, write.context.caller, *write.txn);
}

void CostlyWrites::check_cost(const WritePtr& write) {
  write->overlaps = api::find_overlaps(*write->txn, flat_reads_);
  if (write->copies <= unweighed_copies(copied_bytes(), flat_copies_) && write->overlaps.empty() &&
      count_value_compares(*write->txn) <= flat_copies_ && has_valid_values_in_memory(*write->txn))
    return wait_for_turn(write);
  parts_.readers.run(
      write->client, [this, write] { return measure(*write); }, *write->context.reply_on,
      [this, write](absl::Status status) {
        if (!status.ok()) return fail(write->done, std::move(status));
        wait_for_turn(write);
      });
}

// Returns the size of the values that the write copies and compares, if they are many. Reads only up to the limit for
// that.
uint64_t CostlyWrites::weigh_values(const Write& write, mvcc::Store& store) const {
  mvcc::ReadTxn read = store.read();
  read.leave_out_of_metrics();
  uint64_t total = 0;
  const uint64_t limit = copied_bytes().value;
  limits::StopToken stop(limits::kOwnRequest);  // a client that is held back must not weigh less
  const auto weigh = [&](std::string_view key, std::string_view end) {
    uint64_t bytes = 0;
    (void)read.visit(key, end, {.stop = &stop}, [&](const mvcc::KeyValueView& pair) {
      bytes += end.empty() ? pair.value.size() : pair.encoded.size();
      if (total + bytes > limit || write.client.gone()) stop.stop();
    });
    return bytes;
  };
  if (count_value_compares(*write.txn) > flat_copies_)
    visit_value_compares(*write.txn,
                         [&](const pb::Compare& compare) { total += weigh(compare.key(), compare.range_end()); });
  if (write.copies <= unweighed_copies(copied_bytes(), flat_copies_)) return total;
  const uint64_t compared = total;
  absl::flat_hash_map<std::string_view, uint64_t> sizes;  // both branches may put a key
  const uint64_t copied = api::weigh_value_copies(*write.txn, [&](std::string_view key) {
    const auto [size, is_new] = sizes.try_emplace(key, 0);
    if (is_new) total += size->second = weigh(key, {});
    return size->second;
  });
  return std::max(total, compared + copied);
}

absl::Status CostlyWrites::measure(const Write& write) const {
  if (write.client.gone()) return error(EtcdError::canceled);
  const auto store = parts_.member.store();
  uint64_t repeated = 0;
  for (const api::Overlap& overlap : write.overlaps)
    repeated += overlap.surplus * (overlap.puts + store->count_index_keys(overlap.key, overlap.end));
  if (!repeated_keys_.allows(repeated) || !copied_bytes().allows(weigh_values(write, *store)))
    return error(EtcdError::too_many_ops);
  if (write.client.gone()) return error(EtcdError::canceled);  // its weight may be incomplete
  limits::StopToken stop(limits::kOwnRequest, kReaderSteps);
  const absl::Status status = read_needed_values(*write.txn, stop);
  return backend::is_corrupt_read(status) ? status : absl::OkStatus();
}

void CostlyWrites::wait_for_turn(const WritePtr& write) {
  write->overlaps = std::vector<api::Overlap>();
  write->txn = nullptr;
  if (write->copies == 0)
    return parts_.proposer.propose(write->context, write->command, write->bytes, std::move(write->done));
  const env::Instant deadline = std::min(write->context.deadline, write->context.reply_on->now() + kWaitMax);
  write->context.deadline = api::kNoDeadline;  // copies can't be cancelled
  if (copies_.try_start(write->copies)) return propose(*write);
  Task start = [this, write, deadline] {
    write->context.reply_on->post([this, write, deadline] {
      if (write->context.reply_on->now() < deadline && !write->context.client->gone()) return propose(*write);
      copies_.finish(write->copies);
      fail(write->done, error(EtcdError::timeout));
    });
  };
  if (!copies_.start_later(write->copies, kCallBytes + 2 * write->bytes.size(), std::move(start)))
    fail(write->done, error(EtcdError::too_many_requests));
}

void CostlyWrites::propose(Write& write) {
  CHECK(write.copies > 0 && write.done);
  parts_.proposer.propose(
      write.context, write.command, write.bytes,
      [this, copies = write.copies, done = std::move(write.done)](std::unique_ptr<apply::Result> result) mutable {
        copies_.finish(copies);
        done(std::move(result));
      });
}

}  // namespace holdfast::server
