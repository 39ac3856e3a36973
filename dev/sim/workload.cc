#include "sim/workload.h"

#include <algorithm>
#include <utility>

#include "apply/alarm_store.h"
#include "base/check.h"
#include "fmt/format.h"
#include "sim/space_model.h"

namespace holdfast::sim {

namespace {
// Number of recent pairs kept for comparisons.
constexpr size_t kRecentMax = 16;
constexpr int kTxnOpsMax = 4;
// Sorts before all other keys, so no range contains it.
constexpr std::string_view kKeptKey = "a";
constexpr env::Duration kHastyThinkMax = std::chrono::milliseconds(200);
constexpr env::Duration kHastyTimeoutMax = std::chrono::milliseconds(500);
constexpr env::Duration kChurnThinkMax = std::chrono::milliseconds(60);
constexpr int kChurnStepsPerRound = 3, kChurnKeys = 20;
constexpr size_t kChurnKeyBytes = 120, kChurnValueBytes = 700;
constexpr env::Duration kOperatorPauseMax = std::chrono::seconds(2);
}  // namespace

Workload::Workload(SimScheduler& scheduler, std::vector<std::unique_ptr<Machine>>& machines, const ClientKnobs& knobs,
                   PermissionChecker* rights)
    : scheduler_(scheduler), machines_(machines), knobs_(knobs), rights_(rights), random_(scheduler.random().fork()) {
  const auto add = [this](size_t machine, ClientBehavior behavior) {
    clients_.push_back({.id = static_cast<int>(clients_.size()), .machine = machine, .behavior = behavior});
  };
  for (int i = 0; i < knobs_.clients; ++i)
    add(0, {.loyal = random_.chance(1, 3), .reader = random_.chance(1, 4), .hasty = random_.chance(1, 4)});
  // A member that unknowingly lags behind is detected only by a read through it at that time.
  if (knobs_.monitors)
    for (size_t i = 0; i < machines_.size(); ++i) add(i, {.loyal = true, .reader = true, .hasty = true});
  for (Client& client : clients_) {
    if (rights_ != nullptr) client.user = kUsers[static_cast<size_t>(client.id) % kUsers.size()];
    if (knobs_.library)
      client.library = std::make_unique<LibraryClient>(scheduler_, machines_, knobs_, random_.next(), client.user);
  }
  if (knobs_.churn_rounds > 0) add(0, {.churns = true});
  // Two more clients: the operator, and one for probe().
  add(0, {});
  add(0, {});
}

void Workload::start() {
  stopped_ = false;
  if (knobs_.has_operator) operate_later();
  knobs_.keeps_a_key ? put_kept_key() : begin();
}

// Puts the key that is never deleted, before any other operation.
void Workload::put_kept_key() {
  if (stopped_) return;
  KvOp put = draw_put();
  put.key = kKeptKey;
  send(clients_.front(), random_.below(machines_.size()), {.op = std::move(put)}, [this](const KvResponse& result) {
    if (result.outcome == Outcome::ok) return begin();
    scheduler_.after(kHastyThinkMax, [this] { put_kept_key(); });
  });
}

void Workload::begin() {
  for (size_t i = 0; i + 2 < clients_.size(); ++i) send_request_later(clients_[i]);
}

void Workload::operate_later() {
  scheduler_.after(env::Duration(random_.between(0, kOperatorPauseMax.count())),
                   [this] { operate(random_.below(machines_.size()), OperatorStep::look); });
}

void Workload::operate(size_t at, OperatorStep chore) {
  Machine& machine = *machines_[at];
  if (!machine.serving()) return operate_later();
  const std::vector<apply::Alarm> alarms = machine.member().info().alarms();
  const auto alarm = std::ranges::find(alarms, apply::AlarmType::nospace, &apply::Alarm::type);
  const auto perform = [&](Request request, OperatorStep next) {
    send(operator_client(), at, std::move(request), [this, at, next](const KvResponse& result) {
      result.outcome == Outcome::ok || result.outcome == Outcome::compacted ? operate(at, next) : operate_later();
    });
  };
  switch (chore) {
    case OperatorStep::look:
      if (alarm != alarms.end() || (std::exchange(lacks_space_, false) && (stopped_ || random_.chance(1, 4))))
        return operate(at, OperatorStep::erase);
      return !stopped_ && random_.chance(1, 8) ? operate(at, OperatorStep::defragment) : operate_later();
    case OperatorStep::erase:
      return perform({.op = {.kind = KvKind::delete_range, .key = "j", .end = "l"}}, OperatorStep::compact);
    case OperatorStep::compact:
      return perform({.op = {.kind = KvKind::compact, .revision = latest_revision_}}, OperatorStep::defragment);
    case OperatorStep::defragment:
      return perform({.kind = Kind::maintenance, .maintenance = encode(etcdserverpb::DefragmentRequest())},
                     OperatorStep::disarm);
    case OperatorStep::disarm:
      break;
  }
  // Sometimes leaves it to the members to clear their alarms.
  if (alarm == alarms.end() || random_.chance(1, 3)) return operate_later();
  etcdserverpb::AlarmRequest disarm;
  disarm.set_action(etcdserverpb::AlarmRequest::DEACTIVATE);
  disarm.set_memberid(alarm->member.value);
  disarm.set_alarm(etcdserverpb::NOSPACE);
  perform({.kind = Kind::maintenance, .maintenance = encode(disarm)}, OperatorStep::disarm);
}

bool Workload::idle() const {
  return std::none_of(clients_.begin(), clients_.end(), [](const Client& c) { return c.busy; });
}

void Workload::send_request_later(Client& client) {
  if (stopped_ || client.asking) return;
  if (client.behavior.churns && churn_steps_ == kChurnStepsPerRound * knobs_.churn_rounds) return;
  client.asking = true;
  const env::Duration most = client.behavior.churns  ? kChurnThinkMax
                             : client.behavior.hasty ? std::min(knobs_.think_max, kHastyThinkMax)
                                                     : knobs_.think_max;
  int64_t wait = random_.between(knobs_.think_min.count(), most.count());
  if (knobs_.rest_max.count() > 0 && !client.behavior.churns && random_.chance(1, 50))
    wait += static_cast<int64_t>(random_.below(static_cast<uint64_t>(knobs_.rest_max.count())));
  scheduler_.after(env::Duration(wait), [this, &client] {
    client.asking = false;
    if (!stopped_) send_request(client);
  });
}

void Workload::send_request(Client& client) {
  if (random_.chance(1, client.behavior.loyal ? 50 : 5)) client.machine = random_.below(machines_.size());
  send(client, client.machine, draw_request(client), [this, &client](const KvResponse& result) {
    // Another member may know the leader.
    if (client.behavior.loyal) return send_request_later(client);
    if (result.outcome == Outcome::unknown || result.outcome == Outcome::refused)
      client.machine = random_.below(machines_.size());
    send_request_later(client);
  });
}

void Workload::probe(size_t machine, UniqueFunction<void(bool)> done) {
  Client& client = clients_.back();
  CHECK(!client.busy);
  KvOp put = draw_put();
  KvOp range{.kind = KvKind::range, .key = put.key};
  send(client, machine, {.op = std::move(put)},
       [this, &client, machine, range = std::move(range), done = std::move(done)](const KvResponse& result) mutable {
         if (result.outcome != Outcome::ok) return done(false);
         send(client, machine, {.op = std::move(range)},
              [done = std::move(done)](const KvResponse& result) mutable { done(result.outcome == Outcome::ok); });
       });
}

env::Duration Workload::travel() { return env::Duration(random_.between(20'000, 1'000'000)); }

void Workload::send(Client& client, size_t machine, Request request, UniqueFunction<void(const KvResponse&)> done) {
  CHECK(!client.busy);
  client.busy = true;
  ++counts_.operations;
  const auto lease = leases_.find(request.lease);
  const bool had_key = lease != leases_.end() && lease->second.has_key;
  // Counts from the request on, because it isn't known when it takes effect.
  if (request.kind == Kind::revoke && lease->second.record.revoked_by_client.nanoseconds < 0)
    lease->second.record.revoked_by_client = scheduler_.now();
  auto learning = [this, request, had_key, asked = scheduler_.now(),
                   done = std::move(done)](const KvResponse& result) mutable {
    learn_lease(request, asked, had_key, result);
    done(result);
  };
  auto call = std::make_shared<Call>(Call{client.id, ++client.call, 0, std::move(request), std::move(learning)});
  const bool kv = call->request.kind == Kind::kv;
  const bool balanced = client.library != nullptr && !client.behavior.loyal;
  if (kv) call->entry = recorder_.invoke(client.id, balanced ? MemberId() : machines_[machine]->id(), call->request.op);
  const env::Duration most =
      client.behavior.hasty ? std::min(knobs_.timeout_max, kHastyTimeoutMax) : knobs_.timeout_max;
  const env::Duration call_timeout(random_.between(knobs_.timeout_min.count(), most.count()));
  if (client.library != nullptr) return call_library(client, machine, call_timeout, std::move(call));
  scheduler_.after(call_timeout, [this, call, kv] {
    const KvOp& op = call->request.op;
    const bool may_have_happened = !kv || op.writes() || op.kind == KvKind::compact;
    finish(*call, {may_have_happened ? Outcome::unknown : Outcome::refused, {}, {}, 0});
  });
  if (strikes(knobs_.lost_request_ppm)) return;
  scheduler_.after(travel(), [this, machine, call] { arrive(machine, call); });
}

void Workload::call_library(Client& client, size_t machine, env::Duration call_timeout, std::shared_ptr<Call> call) {
  const Index began = rights_ != nullptr ? rights_->applied() : Index();
  client.library->call(encode_request(call->request),
                       {.timeout = call_timeout, .endpoint = client.behavior.loyal ? machines_[machine]->name() : ""},
                       [this, &client, call, began](const absl::StatusOr<std::string>& response) {
                         const Request& request = call->request;
                         KvResponse result = decode_kv_response(request, response);
                         if (rights_ != nullptr && request.kind == Kind::kv)
                           rights_->on_response(client.user, request.op, began, result);
                         finish(*call, std::move(result));
                       });
}

EncodedRequest Workload::encode_request(const Request& request) const {
  const int64_t lease = request.lease == 0 ? 0 : leases_.at(request.lease).record.id;
  if (request.kind == Kind::kv) return request_of(request.op, lease);
  if (request.kind == Kind::maintenance) return request.maintenance;
  if (request.kind == Kind::revoke) {
    etcdserverpb::LeaseRevokeRequest revoke;
    revoke.set_id(lease);
    return encode(revoke);
  }
  etcdserverpb::LeaseGrantRequest grant;
  // The library repeats grants. With a fixed ID, a delayed attempt could bring back a lease that has ended.
  if (!knobs_.library) grant.set_id(lease);
  grant.set_ttl(request.ttl_seconds);
  return encode(grant);
}

KvResponse Workload::decode_kv_response(const Request& request, const absl::StatusOr<std::string>& response) {
  if (request.kind == Kind::kv) return to_response(request.op, response);
  if (!response.ok()) return {.outcome = Outcome::unknown, .status = response.status()};
  if (request.kind != Kind::grant) return {.outcome = Outcome::ok};
  const auto granted = decode<etcdserverpb::LeaseGrantResponse>(*response);
  return {.outcome = Outcome::ok, .ttl_seconds = granted.ttl(), .lease_id = granted.id()};
}

void Workload::arrive(size_t at, std::shared_ptr<Call> call) {
  Machine& machine = *machines_[at];
  if (!machine.serving()) return respond(call, {Outcome::refused, {}, {}, 0});
  machine.rpc().post([this, &machine, call = std::move(call)] {
    auto on_reply = [this, &machine, call](const absl::StatusOr<std::string>& response) {
      if (strikes(knobs_.lost_response_ppm)) return;
      scheduler_.at(machine.process()->effect_time(),
                    [this, call, result = decode_kv_response(call->request, response)]() mutable {
                      respond(call, std::move(result));
                    });
    };
    EncodedRequest request = encode_request(call->request);
    api::CallContext context = machine.root_context();
    if (call->number % 2 == 0) context.refuse_at = scheduler_.now();  // as for a client with other endpoints
    serve_call(machine, context, request.path, std::move(request.message), std::move(on_reply));
  });
}

void Workload::respond(const std::shared_ptr<Call>& call, KvResponse result) {
  scheduler_.after(travel(), [this, call, result = std::move(result)]() mutable { finish(*call, std::move(result)); });
}

void Workload::finish(Call& call, KvResponse result) {
  Client& client = clients_[static_cast<size_t>(call.client)];
  if (client.call != call.number || !client.busy) return;  // too late
  client.busy = false;
  if (result.outcome == Outcome::ok) ++counts_.acknowledged;
  if (result.outcome == Outcome::unknown) ++counts_.unknown;
  lacks_space_ |= is_refused_for_space(result.status);
  if (call.request.kind == Kind::kv) {
    learn(call.request.op, result);
    recorder_.finish(call.entry, result.outcome, result.result);
  }
  scheduler_.note(static_cast<uint64_t>(result.outcome) + static_cast<uint64_t>(result.result.revision) * 8);
  auto done = std::move(call.done);
  done(result);
}

void Workload::learn(const KvOp& op, const KvResponse& result) {
  if (result.outcome != Outcome::ok) return;
  latest_revision_ = std::max(latest_revision_, result.result.revision);
  if (op.kind == KvKind::compact) compacted_ = std::max(compacted_, op.revision);
  const auto see = [this](const KvPair& pair) {
    if (recent_.size() < kRecentMax) {
      recent_.emplace_back(pair.key, pair);
    } else {
      recent_[random_.below(kRecentMax)] = {pair.key, pair};
    }
  };
  for (const KvPair& pair : result.result.pairs) see(pair);
  if (op.kind == KvKind::put) see({op.key, op.value, result.result.revision, result.result.revision, 1});
}

std::string Workload::draw_key() {
  const uint64_t number = random_.below(static_cast<uint64_t>(knobs_.keys));
  return fmt::format("k{}", number).append(number % 3 == 2 ? knobs_.key_padding : 0, '.');
}

KvOp Workload::draw_put() {
  KvOp op{.kind = KvKind::put, .key = draw_key()};
  // Every put has its own value.
  op.value = fmt::format("v{}", next_value_++);
  const size_t size =
      strikes(knobs_.big_value_ppm) ? knobs_.big_value_bytes : random_.below(knobs_.value_bytes_max + 1);
  if (size > 100 && next_value_ % 2 == 0) op.value += R"({"apiVersion":)";  // so that it may be compressed
  if (op.value.size() < size) op.value.resize(size, '.');
  op.prev_kv = random_.chance(1, 4);
  return op;
}

KvOp Workload::draw_range(bool in_txn) {
  KvOp op{.kind = KvKind::range, .key = draw_key()};
  switch (random_.below(4)) {
    case 0:
      break;
    case 1:
      op.end = draw_key();
      break;
    case 2:
      op.key = "k";
      op.end = "l";
      break;
    default:
      op.end = op.key + "\xff";
      break;
  }
  if (random_.chance(1, 3)) op.limit = random_.between(1, 5);
  op.descending = random_.chance(1, 6);
  if (random_.chance(1, 5)) op.sort_by = static_cast<KvCompare::Target>(random_.below(4));
  if (in_txn) return op;
  op.serializable = random_.chance(1, 4);
  // Usually a revision that exists.
  if (random_.chance(1, 4)) op.revision = draw_past_revision();
  return op;
}

int64_t Workload::draw_past_revision() {
  // Often at the limits of the existing revisions.
  int64_t revision = 0;
  switch (random_.below(4)) {
    case 0:
      revision = compacted_ + random_.between(-1, 1);
      break;
    case 1:
      revision = latest_revision_ + random_.between(-1, 1);
      break;
    default:
      revision = random_.between(compacted_ - 2, latest_revision_ + 1);
      break;
  }
  return std::max<int64_t>(1, revision);
}

KvOp Workload::draw_delete() {
  KvOp op{.kind = KvKind::delete_range, .key = draw_key()};
  if (random_.chance(1, 4)) op.end = draw_key() + "~";
  op.prev_kv = random_.chance(1, 3);
  return op;
}

KvCompare Workload::draw_compare() {
  KvCompare compare;
  compare.key = draw_key();
  compare.target = static_cast<KvCompare::Target>(random_.below(4));
  compare.result = static_cast<KvCompare::Result>(random_.below(4));
  compare.number = random_.between(0, 2);
  compare.value = "v1";
  if (recent_.empty() || random_.chance(1, 4)) return compare;
  // Compares with a recent pair, as a client's compare-and-swap does.
  const KvPair& pair = recent_[random_.below(recent_.size())].second;
  compare.key = pair.key;
  compare.result = random_.chance(3, 4) ? KvCompare::Result::equal : compare.result;
  compare.value = pair.value;
  switch (compare.target) {
    case KvCompare::Target::version:
      compare.number = pair.version;
      break;
    case KvCompare::Target::create:
      compare.number = pair.create_revision;
      break;
    case KvCompare::Target::mod:
      compare.number = pair.mod_revision;
      break;
    case KvCompare::Target::value:
      break;
  }
  return compare;
}

KvOp Workload::draw_txn() {
  KvOp op{.kind = KvKind::txn};
  for (uint64_t i = random_.below(3); i > 0; --i) op.compares.push_back(draw_compare());
  const auto fill = [this](std::vector<KvOp>& ops) {
    std::vector<std::string> changed;  // etcd refuses a key that is changed twice
    for (uint64_t i = random_.below(kTxnOpsMax); i > 0; --i) {
      KvOp child = random_.chance(1, 3) ? draw_range(true) : random_.chance(1, 4) ? draw_delete() : draw_put();
      if (child.kind != KvKind::range) {
        child.end.clear();
        if (std::find(changed.begin(), changed.end(), child.key) != changed.end()) continue;
        changed.push_back(child.key);
      }
      ops.push_back(std::move(child));
    }
    if (!strikes(knobs_.replacing_txn_ppm)) return;
    // A range without an end may overlap a later put. So one revision may change a key twice.
    KvOp erase = draw_delete();
    erase.end.assign(1, '\0');
    ops.insert(ops.begin(), std::move(erase));
  };
  fill(op.then_ops);
  fill(op.else_ops);
  return op;
}

std::vector<LeaseHistory> Workload::leases() const {
  std::vector<LeaseHistory> records;
  for (const auto& [id, lease] : leases_)
    if (!lease.record.renewals.empty()) records.push_back(lease.record);
  return records;
}

void Workload::learn_lease(const Request& request, env::Instant asked, bool had_key, const KvResponse& result) {
  const auto found = leases_.find(request.lease);
  if (found == leases_.end()) return;
  Lease& lease = found->second;
  const env::Instant now = scheduler_.now();
  lease.record.watched_until = now;
  if (request.kind == Kind::revoke) return;
  if (result.outcome != Outcome::ok) return;
  if (request.kind == Kind::grant) {
    lease.record.id = result.lease_id;
    lease.record.renewals.push_back({asked, now, result.ttl_seconds});
  } else if (request.op.kind == KvKind::put) {
    lease.has_key = true;
  } else if (had_key && result.result.count == 0 && lease.record.seen_gone.nanoseconds < 0) {
    lease.record.seen_gone = now;
  }
}

bool Workload::draw_lease_request(Request& request) {
  if (leases_.empty() || random_.chance(1, 6)) {
    request.kind = Kind::grant;
    request.lease = next_lease_++;
    request.ttl_seconds = random_.between(1, 12);
    Lease& lease = leases_[request.lease];
    lease.record.id = request.lease;
    KvOp end{.kind = KvKind::delete_range, .key = prefix_of(request.lease)};
    end.end = end.key + "~";
    (void)recorder_.invoke(-1, {}, std::move(end));
    return true;
  }
  // One of the last leases: older ones have ended.
  request.lease = next_lease_ - 1 - static_cast<int64_t>(random_.below(std::min<uint64_t>(4, leases_.size())));
  Lease& lease = leases_[request.lease];
  if (lease.record.renewals.empty()) return false;
  const std::string prefix = prefix_of(request.lease);
  switch (random_.below(12)) {
    case 0:
      request.kind = Kind::revoke;
      return true;
    case 1:
    case 2:
    case 3:
    case 4:
      request.op = draw_put();
      request.op.key = prefix + request.op.key;
      return true;
    default:
      request.op = {.kind = KvKind::range, .key = prefix};
      request.op.end = prefix + "~";
      return true;
  }
}

KvOp Workload::next_churn() {
  const int step = churn_steps_++ % kChurnStepsPerRound;
  if (step == 1) return {.kind = KvKind::delete_range, .key = "j", .end = "k"};
  if (step == 2) return {.kind = KvKind::compact, .revision = latest_revision_};
  KvOp txn{.kind = KvKind::txn};
  for (int i = 0; i < kChurnKeys; ++i) {
    const uint64_t number = next_value_++;
    txn.then_ops.push_back({.kind = KvKind::put,
                            .key = fmt::format("j{:.<{}}", number, kChurnKeyBytes),
                            .value = fmt::format("v{:.<{}}", number, kChurnValueBytes)});
  }
  return txn;
}

Workload::Request Workload::draw_request(const Client& client) {
  if (client.behavior.churns) return {.op = next_churn()};
  Request request;
  if (client.behavior.reader) {
    request.op = random_.chance(1, 8) ? KvOp{.kind = KvKind::txn, .compares = {draw_compare()}} : draw_range(false);
    return request;
  }
  const uint32_t others = knobs_.puts + knobs_.ranges + knobs_.deletes + knobs_.txns + knobs_.compactions;
  if (random_.below(others + knobs_.leases) < knobs_.leases && draw_lease_request(request)) return request;
  request = {};
  request.op = draw_operation();
  return request;
}

KvOp Workload::draw_operation() {
  uint64_t draw = random_.below(knobs_.puts + knobs_.ranges + knobs_.deletes + knobs_.txns + knobs_.compactions);
  const auto falls_into = [&draw](uint32_t share) {
    if (draw < share) return true;
    draw -= share;
    return false;
  };
  if (falls_into(knobs_.puts)) return draw_put();
  if (falls_into(knobs_.ranges)) return draw_range(false);
  if (falls_into(knobs_.deletes)) return draw_delete();
  if (falls_into(knobs_.txns)) return draw_txn();
  KvOp compact{.kind = KvKind::compact};
  compact.revision = std::max(compacted_, draw_past_revision());
  return compact;
}

}  // namespace holdfast::sim
