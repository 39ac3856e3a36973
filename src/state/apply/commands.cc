#include "apply/commands.h"

#include <algorithm>
#include <iterator>
#include <vector>

#include "api/checks.h"
#include "base/check.h"
#include "base/errors.h"
#include "base/mutex.h"
#include "raft_internal.pb.h"

namespace holdfast::apply {

namespace {

using api::Command;

// The most frequent commands come first, because the table is searched from its beginning.
constexpr Handler kHandlers[] = {
    {.command = Command::put, .apply = apply_put, .refused_if_corrupt = true, .refused_if_full = true},
    // Refused by the NOSPACE alarm only if it puts: see apply_txn().
    {.command = Command::txn, .apply = apply_txn, .refused_if_corrupt = true},
    {.command = Command::delete_range, .apply = apply_delete_range, .refused_if_corrupt = true},
    {.command = Command::range, .apply = apply_range, .only_responds = true, .refused_if_corrupt = true},
    {.command = Command::lease_grant, .apply = apply_lease_grant, .refused_if_corrupt = true, .refused_if_full = true},
    {.command = Command::lease_revoke, .apply = apply_lease_revoke, .refused_if_corrupt = true},
    {.command = Command::lease_checkpoint, .apply = apply_lease_checkpoint},
    {.command = Command::compaction, .apply = apply_compaction, .refused_if_corrupt = true},
    {.command = Command::alarm, .apply = apply_alarm},
    {.command = Command::cluster_version_set, .apply = apply_cluster_version, .repeats = true},
    {.command = Command::cluster_member_attr_set, .apply = apply_member_attributes, .repeats = true},
    {.command = Command::downgrade_info_set, .apply = apply_downgrade, .repeats = true},
    {.command = Command::downgrade_version_test, .apply = apply_downgrade_version_test, .repeats = true},
    {.command = Command::v2, .apply = skip_v2_request, .repeats = true},
    {.command = Command::auth_enable, .apply = apply_auth_enable},
    {.command = Command::auth_disable, .apply = apply_auth_disable},
    {.command = Command::auth_status, .apply = apply_auth_status, .only_responds = true},
    {.command = Command::authenticate, .apply = apply_authenticate},
    {.command = Command::auth_user_add, .apply = apply_user_add},
    {.command = Command::auth_user_delete, .apply = apply_user_delete},
    {.command = Command::auth_user_change_password, .apply = apply_user_change_password},
    {.command = Command::auth_user_grant_role, .apply = apply_user_grant_role},
    {.command = Command::auth_user_revoke_role, .apply = apply_user_revoke_role},
    {.command = Command::auth_user_get, .apply = apply_user_get, .only_responds = true},
    {.command = Command::auth_user_list, .apply = apply_user_list},
    {.command = Command::auth_role_add, .apply = apply_role_add},
    {.command = Command::auth_role_delete, .apply = apply_role_delete},
    {.command = Command::auth_role_grant_permission, .apply = apply_role_grant_permission},
    {.command = Command::auth_role_revoke_permission, .apply = apply_role_revoke_permission},
    {.command = Command::auth_role_get, .apply = apply_role_get, .only_responds = true},
    {.command = Command::auth_role_list, .apply = apply_role_list},
};

}  // namespace

const Handler& handler_of(Command command) {
  const Handler* handler = std::ranges::find(kHandlers, command, &Handler::command);
  CHECK(handler != std::end(kHandlers), "no function applies the command {}", name(command));
  return *handler;
}

// Applies the Alarm command (MNT-01). The response has no header: as in etcd, the RPC layer adds it.

namespace pb = etcdserverpb;

void apply_alarm(State& state, const Invocation& call, Result& result) {
  const pb::AlarmRequest& command = call.request.message().alarm();
  const Alarm alarm{MemberId(command.memberid()), static_cast<AlarmType>(command.alarm())};
  const bool restricts = alarm.type == AlarmType::nospace || alarm.type == AlarmType::corrupt;
  auto response = std::make_unique<pb::AlarmResponse>();
  const auto tell = [&](const Alarm& which) {
    pb::AlarmMember& member = *response->add_alarms();
    member.set_memberid(which.member.value);
    member.set_alarm(static_cast<pb::AlarmType>(which.type));
  };
  switch (command.action()) {
    case pb::AlarmRequest::GET:
      for (const Alarm& active : state.alarms.list(alarm.type)) tell(active);
      break;
    case pb::AlarmRequest::ACTIVATE:
      if (alarm.type == AlarmType::none) break;
      if (restricts && state.alarms.list(alarm.type).empty()) state.releases.last_alarm = alarm.type;
      state.alarms.activate(alarm, *state.backend);
      tell(alarm);
      break;
    case pb::AlarmRequest::DEACTIVATE:
      if (!state.alarms.deactivate(alarm, *state.backend)) break;
      if (restricts && state.alarms.list(alarm.type).empty()) state.releases.last_alarm = AlarmType::none;
      tell(alarm);
      break;
    default:
      break;
  }
  if (call.has_waiter) result.response = std::move(response);
}

// Applies the lease commands (LEA-01, LEA-02, LEA-04, LEA-15).

namespace pb = etcdserverpb;
using backend::Bucket;

namespace {

template <class Response>
std::unique_ptr<Response> make_response(bool has_waiter, const mvcc::Store& store) {
  if (!has_waiter) return nullptr;
  auto response = std::make_unique<Response>();
  response->mutable_header()->set_revision(store.current_revision().value);
  return response;
}

}  // namespace

void apply_lease_grant(State& state, const Invocation& call, Result& result) {
  const pb::LeaseGrantRequest& grant = call.request.message().lease_grant();
  auto record = state.leases.grant(LeaseId(grant.id()), grant.ttl(), state.environment.owner.now());
  result.status = record.status();
  if (!record.ok()) return;
  state.backend->put(Bucket::lease, lease::record_key(record->id), lease::record_value(*record));
  auto response = make_response<pb::LeaseGrantResponse>(call.has_waiter, *state.store);
  if (response) {
    response->set_id(record->id.value);
    response->set_ttl(record->ttl);
  }
  result.response = std::move(response);
}

void apply_lease_revoke(State& state, const Invocation& call, Result& result) {
  const LeaseId id(call.request.message().lease_revoke().id());
  result.status = api::check_lease_keys(state.permissions(), state.leases.key_finder(), call.request.caller(), id);
  if (!state.follows(api::Rule::root_always_revokes))
    if (const std::optional<std::string> key = state.leases.key_finder()(id, ""))
      result.status.Update(state.permissions().may_put(call.request.caller(), *key));
  if (!result.status.ok()) return;
  if (!state.leases.contains(id)) {
    result.status = error(EtcdError::lease_not_found);
    return;
  }
  // Sorted, so that the deletions get the same sub revisions on all members (TRP-28).
  const std::vector<std::string> keys = state.leases.keys_of(id);
  if (api::Auditor* auditor = state.environment.auditor)
    auditor->on_lease_revoked(Index(state.consistent.index),
                              {.method = api::method_of(api::Command::lease_revoke),
                               .user = call.request.caller().username,
                               .request = &call.request.message().lease_revoke(),
                               .id = call.request.id()},
                              keys);
  mvcc::WriteTxn txn = state.store->write();
  for (const std::string& key : keys) txn.delete_range(key, {});
  state.leases.revoke(id);
  state.backend->erase(Bucket::lease, lease::record_key(id));
  state.end(txn);
  result.response = make_response<pb::LeaseRevokeResponse>(call.has_waiter, *state.store);
}

void apply_lease_checkpoint(State& state, const Invocation& call, Result& result) {
  const bool persist = state.options.lease_checkpoint_persist ||
                       (state.cluster.version() && *state.cluster.version() >= membership::Version{3, 6, 0, {}});
  for (const pb::LeaseCheckpoint& checkpoint : call.request.message().lease_checkpoint().checkpoints()) {
    const auto record = state.leases.with([&](lease::Lessor& lessor) {
      return lessor.checkpoint(LeaseId(checkpoint.id()), checkpoint.remaining_ttl(), state.environment.owner.now());
    });
    if (record && persist)
      state.backend->put(Bucket::lease, lease::record_key(record->id), lease::record_value(*record));
  }
  result.response = make_response<pb::LeaseCheckpointResponse>(call.has_waiter, *state.store);
}

// Applies the Compaction command (KV-27..31). Reads at older revisions fail immediately. The deletion continues in the
// background; a client that requested a physical compaction waits for it with a barrier.

namespace pb = etcdserverpb;

namespace {

class Barrier : public CompactionBarrier {
 public:
  void on_done(env::Executor& executor, Task done) override {
    {
      MutexLock lock(mutex_);
      if (!open_) {
        waiters_.push_back({&executor, std::move(done)});
        return;
      }
    }
    executor.post(std::move(done));
  }

  bool is_finished() const override { return is_finished_; }

  void finish() { is_finished_ = true; }
  void open() {
    std::vector<Waiter> waiters;
    {
      MutexLock lock(mutex_);
      open_ = true;
      waiters.swap(waiters_);
    }
    for (Waiter& waiter : waiters) waiter.executor->post(std::move(waiter.done));
  }

 private:
  struct Waiter {
    env::Executor* executor;
    Task done;
  };
  std::atomic<bool> is_finished_ = false;
  Mutex mutex_;
  bool open_ ABSL_GUARDED_BY(mutex_) = false;
  std::vector<Waiter> waiters_ ABSL_GUARDED_BY(mutex_);
};

// A task that opens the barrier when it is destroyed: after the store has finished the deletion, or when the store is
// closed before that.
class BarrierOpener {
 public:
  explicit BarrierOpener(std::shared_ptr<Barrier> barrier) : barrier_(std::move(barrier)) {}
  BarrierOpener(BarrierOpener&&) noexcept = default;
  ~BarrierOpener() {
    if (barrier_) barrier_->open();
  }
  void operator()() { barrier_->finish(); }

 private:
  std::shared_ptr<Barrier> barrier_;  // shared with the waiting request
};

}  // namespace

void apply_compaction(State& state, const Invocation& call, Result& result) {
  const pb::CompactionRequest& compaction = call.request.message().compaction();
  std::shared_ptr<Barrier> barrier;
  Task physically_done;
  if (call.has_waiter && compaction.physical()) {
    barrier = std::make_shared<Barrier>();
    physically_done = BarrierOpener(barrier);
  }
  result.status = state.store->compact(Revision(compaction.revision()), std::move(physically_done));
  if (is(result.status, EtcdError::future_rev)) return;
  if (compaction.physical()) state.store->expedite_compactions(mvcc::CompactionUrgency::physical);
  result.compaction = std::move(barrier);
  if (!result.status.ok() || !call.has_waiter) return;
  auto response = std::make_unique<pb::CompactionResponse>();
  response->mutable_header()->set_revision(state.store->current_revision().value);
  result.response = std::move(response);
}

}  // namespace holdfast::apply
