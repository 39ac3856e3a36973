#include "apply/state_machine.h"

#include <array>

#include "api/request_text.h"
#include "apply/commands.h"
#include "apply/entry_faults.h"
#include "apply/state.h"
#include "base/check.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/text.h"
#include "fmt/format.h"
#include "raft_internal.pb.h"

namespace holdfast::apply {

namespace {

using backend::Bucket;

// Destroys the store before its backend, both on the owner's executor.
struct Dropped {
  std::shared_ptr<backend::Backend> backend;  // shared with those who read it directly
  std::unique_ptr<mvcc::Store> store;
};

std::shared_ptr<mvcc::Store> share(std::unique_ptr<mvcc::Store> store, backend::Backend& backend,
                                   env::Executor& owner) {
  return {store.release(), [&owner, keep = backend.shared_or_null()](mvcc::Store* last) mutable {
            Dropped dropped{std::move(keep), std::unique_ptr<mvcc::Store>(last)};
            if (!owner.running_here()) owner.post([dropped = std::move(dropped)] {});
          }};
}

}  // namespace

StateMachine::StateMachine(membership::RaftCluster members, const Options& options, const Environment& environment)
    : state_(std::move(members), options, environment) {}

StateMachine::~StateMachine() {
  if (replaced_timer_ != 0) state_.environment.owner.cancel(replaced_timer_);
  if (state_.backend != nullptr) state_.backend->set_commit_hook({});
}

absl::StatusOr<std::unique_ptr<StateMachine>> StateMachine::open(backend::Backend& backend,
                                                                 membership::RaftCluster members,
                                                                 const Options& options,
                                                                 const Environment& environment) {
  auto machine = std::unique_ptr<StateMachine>(new StateMachine(std::move(members), options, environment));
  RETURN_IF_ERROR(machine->load(backend));
  if (environment.auditor != nullptr) environment.auditor->on_started(machine->consistent_index());
  return machine;
}

absl::Status StateMachine::install(backend::Backend& backend) {
  state_.backend->set_commit_hook({});
  const std::shared_ptr<mvcc::Store> old = state_.store;
  const bool old_backend_is_shared = state_.backend->shared_or_null() != nullptr;
  const Index applied = consistent_index();
  RETURN_IF_ERROR(load(backend));
  if (api::Auditor* auditor = state_.environment.auditor) auditor->on_snapshot_installed(applied, consistent_index());
  if (state_.observer != nullptr) state_.observer->on_store_installed(state_.store);
  if (!old_backend_is_shared || !old->has_unread_responses()) return absl::OkStatus();
  old->retire();
  const std::chrono::milliseconds delay(state_.options.store.compaction_delay_ms.value);
  replaced_.push_back({old, state_.environment.owner.now() + delay});
  if (replaced_timer_ == 0) close_replaced_stores();
  return absl::OkStatus();
}

void StateMachine::close_replaced_stores() {
  env::Executor& owner = state_.environment.owner;
  std::erase_if(replaced_, [&](const ReplacedStore& each) {
    if (!each.store->has_unread_responses()) return true;
    if (owner.now() < each.keep_until) return false;
    state_.options.store.compaction_delay_ms.count_action();
    return true;
  });
  replaced_timer_ =
      replaced_.empty() ? 0 : owner.post_after(std::chrono::seconds(1), [this] { close_replaced_stores(); });
}

// Loads the leases first, because the store attaches keys to them (BKT-16). Permission checks must see neither a lease
// without its keys nor new keys under old permissions, so the leases are published last.
absl::Status StateMachine::load(backend::Backend& backend) {
  RETURN_IF_ERROR([&] {
    backend::ReadView view = backend.view();
    state_.consistent = backend::read_consistent_index(view);
    membership::Lineage lineage = membership::Lineage::of_state(
        view.get(Bucket::meta, backend::kLineageKey).value_or(""), {consistent_term(), consistent_index()});
    {
      const MutexLock lock(mutex_);
      lineage_ = std::move(lineage);
    }
    return load_leases(view);
  }());
  auto store = mvcc::Store::open(backend, state_.leases, state_.options.store,
                                 {.background = state_.environment.background,
                                  .metrics = state_.environment.metrics,
                                  .log = state_.environment.log});
  if (!store.ok()) return store.status();
  state_.store = share(*std::move(store), backend, state_.environment.owner);
  state_.backend = &backend;
  {
    backend::ReadView view = backend.view();
    RETURN_IF_ERROR(state_.alarms.restore(view));
    state_.releases.load(view);
    RETURN_IF_ERROR(load_members(view));
    state_.releases.set_cluster_version(state_.cluster.version());
  }
  RETURN_IF_ERROR(load_auth(backend));
  state_.leases.finish_restore();
  state_.conf_state_changed = false;
  backend.set_commit_hook([this](backend::Backend& b) { save_progress(b); });
  state_.publish_cluster();
  return absl::OkStatus();
}

absl::Status StateMachine::load_leases(backend::ReadView& view) {
  std::vector<lease::LeaseRecord> records;
  bool understood = true;
  view.scan(Bucket::lease, {}, {}, [&](std::string_view, std::string_view value) {
    auto record = lease::parse_record(value);
    understood = record.has_value();
    if (understood) records.push_back(*record);
    return understood;
  });
  if (!understood) return make_status(absl::StatusCode::kDataLoss, "a lease record is corrupt");
  state_.leases.begin_restore(records);
  return absl::OkStatus();
}

absl::Status StateMachine::load_members(backend::ReadView& view) {
  membership::StoredRecords records;
  view.scan(Bucket::members, {}, {}, [&](std::string_view key, std::string_view value) {
    records.members.emplace_back(key, value);
    return true;
  });
  view.scan(Bucket::members_removed, {}, {}, [&](std::string_view key, std::string_view) {
    records.members_removed.emplace_back(key);
    return true;
  });
  records.cluster_version = view.get(Bucket::cluster, membership::kClusterVersionKey);
  records.downgrade = view.get(Bucket::cluster, membership::kDowngradeKey);
  if (!records.members.empty() || !records.members_removed.empty()) {
    auto cluster = membership::RaftCluster::from_records(state_.cluster.id(), records);
    if (!cluster.ok()) return cluster.status();
    state_.cluster = *std::move(cluster);
  }
  if (!state_.cluster.version()) return absl::OkStatus();
  return membership::check_not_older(state_.options.server_version, *state_.cluster.version());
}

absl::Status StateMachine::load_auth(backend::Backend& backend) {
  auth::AuthRecords records;
  {
    backend::ReadView view = backend.view();
    records.enabled = view.get(Bucket::auth, auth::kEnabledKey);
    records.revision = view.get(Bucket::auth, auth::kRevisionKey);
    const auto collect = [](std::vector<std::string>& values) {
      return [&values](std::string_view, std::string_view value) {
        values.emplace_back(value);
        return true;
      };
    };
    view.scan(Bucket::auth_users, {}, {}, collect(records.users));
    view.scan(Bucket::auth_roles, {}, {}, collect(records.roles));
  }
  const uint64_t before = state_.environment.auth.revision();
  auto changes = state_.environment.auth.load(records);
  if (!changes.ok()) return changes.status();
  state_.new_auth_records = *std::move(changes);
  state_.metrics->export_metrics(state_.environment.auth);
  // A snapshot replaces entries that may have revoked tokens, even if it has the same users (AUT-02, AUT-11, AUT-12).
  if (state_.environment.auth.revision() != before || !state_.environment.auth.enabled())
    state_.environment.tokens.clear();
  return absl::OkStatus();
}

// The commit hook. It stores the index, term, lineage and confState in the same batch as the changes (TRP-54).
void StateMachine::save_progress(backend::Backend& backend) {
  backend::ConsistentIndex progress = state_.consistent;
  // Simulates a bug of etcd 3.5.0 to 3.5.2: an entry's index could be committed before its changes.
  if (mutant("apply.index_before_its_entry")) ++progress.index;
  backend::put_consistent_index(backend, progress);
  if (const std::string rows = lineage().encode(); !rows.empty()) backend.put(Bucket::meta, backend::kLineageKey, rows);
  state_.write(std::exchange(state_.new_auth_records, {}));
  state_.releases.save(backend);
  if (!std::exchange(state_.conf_state_changed, false)) return;
  backend.put(Bucket::meta, backend::kConfStateKey, membership::to_json(state_.cluster.conf_state()));
}

// --- entries ---

bool StateMachine::begin_entry(Index index, Term term, std::string_view payload) {
  if (index.value <= state_.consistent.index && !mutant("apply.twice_after_restart")) return false;
  state_.consistent = {.index = index.value, .term = term.value};
  const MutexLock lock(mutex_);
  lineage_.add({term, index}, payload);
  return true;
}

membership::Lineage StateMachine::lineage() const {
  const MutexLock lock(mutex_);
  return lineage_;
}

void StateMachine::expect(const raft::Entry* entries, size_t count) {
  CHECK(count <= kExpectedMax);
  std::array<std::string_view, kExpectedMax> keys;
  size_t known = 0;
  for (size_t i = 0; i < count; ++i) {
    keys[known] =
        entries[i].type == raft::EntryType::normal ? api::expected_key(entries[i].data.view()) : std::string_view();
    if (!keys[known].empty()) ++known;
  }
  if (known > 1) state_.store->expect(keys.data(), known);
}

const api::ParsedRequest* StateMachine::parse(const raft::Entry& entry) {
  const auto& version = state_.cluster.version();
  const bool may_be_old = !version || version->minor < 7;  // VD-51
  const std::string_view fault =
      request_.parse(entry.data.view(), may_be_old) ? find_fault(request_) : "the request can't be read";
  if (fault.empty()) return &request_;
  state_.environment.log.error(
      "skipping a log entry that can't be applied",
      {{"index", entry.index}, {"term", entry.term}, {"size", entry.data.size()}, {"error", fault}});
  return nullptr;
}

std::unique_ptr<Result> StateMachine::apply(const api::ParsedRequest& request, const ApplyOptions& options) {
  // Members before 3.6 set the cluster's version and their attributes with v2 requests. New requests are applied,
  // because such members may be in the cluster. Old ones are skipped, because the backend contains their changes. etcd
  // 3.7.4 skips all of them (MEM-10).
  const bool is_old_v2 = request.v2_request() && !options.should_apply;
  const Handler& handler = handler_of(is_old_v2 ? api::Command::v2 : request.command());
  if (handler.only_responds && !options.has_waiter) return nullptr;
  if (!handler.repeats && !options.should_apply) return nullptr;
  const env::Instant began = state_.environment.owner.now();
  Result result;
  result.status = refuse(handler);
  if (result.status.ok())
    handler.apply(state_, {.request = request, .has_waiter = options.has_waiter, .should_apply = options.should_apply},
                  result);
  report(request, state_.environment.owner.now() - began, result);
  if (!options.should_apply) return nullptr;
  if (api::Auditor* auditor = state_.environment.auditor) audit(*auditor, request, options.has_waiter, result.status);
  if (!options.has_waiter) return nullptr;
  return std::make_unique<Result>(std::move(result));
}

void StateMachine::audit(api::Auditor& auditor, const api::ParsedRequest& request, bool has_waiter,
                         const absl::Status& status) const {
  const api::Command command = request.command();
  if (command == api::Command::lease_revoke && !status.ok()) auditor.on_lease_revoked({}, {.id = request.id()}, {});
  const bool is_refused = !status.ok() && api::is_refusal(status, state_.environment.auth, request.caller());
  // A refusal is reported by the member that proposed the entry: with the response, or here if its client has given up.
  if (is_refused ? has_waiter || !api::is_request_of(state_.options.self, request.id())
                 : !api::is_audited_change(command))
    return;
  api::Auditor::Event event{
      .method = api::method_of(command), .user = request.caller().username, .status = status, .id = request.id()};
  if (api::is_audited_change(command)) {
    const etcdserverpb::InternalRaftRequest& all = request.message();
    if (command == api::Command::alarm && all.alarm().action() == etcdserverpb::AlarmRequest::GET) return;
    event.request =
        &all.GetReflection()->GetMessage(all, all.GetDescriptor()->FindFieldByNumber(static_cast<int>(command)));
  }
  is_refused ? auditor.on_refused(event) : auditor.on_applied(consistent_index(), event);
}

ConfChangeOutcome StateMachine::apply_conf_change(const raft::ConfChange& change, bool should_apply) {
  ConfChangeOutcome outcome = apply::apply_conf_change(state_, change, should_apply);
  using Type = raft::ConfChangeType;
  const bool bootstraps_cluster = change.id == 0 && change.type == Type::add_node;
  if (state_.environment.auditor == nullptr || !should_apply || bootstraps_cluster) return outcome;
  const auto context = membership::parse_conf_change_context(change.context.view());
  const std::string_view method = change.type == Type::remove_node   ? "/etcdserverpb.Cluster/MemberRemove"
                                  : change.type == Type::update_node ? "/etcdserverpb.Cluster/MemberUpdate"
                                  : context && context->is_promote   ? "/etcdserverpb.Cluster/MemberPromote"
                                                                     : "/etcdserverpb.Cluster/MemberAdd";
  etcdserverpb::MemberAddRequest request;
  if (context) request.mutable_peerurls()->Add(context->member.peer_urls.begin(), context->member.peer_urls.end());
  request.set_islearner(change.type == Type::add_learner_node);
  state_.environment.auditor->on_applied(
      consistent_index(),
      {.method = method, .status = outcome.status, .request = &request, .member = change.node_id, .id = change.id});
  return outcome;
}

// Returns an error if an alarm forbids the command. The CORRUPT alarm takes precedence over NOSPACE (MNT-03).
absl::Status StateMachine::refuse(const Handler& handler) const {
  if (handler.refused_if_corrupt && state_.is_restricted_by(AlarmType::corrupt)) return error(EtcdError::corrupt);
  if (handler.refused_if_full && state_.is_restricted_by(AlarmType::nospace)) return error(EtcdError::no_space);
  return absl::OkStatus();
}

void StateMachine::report(const api::ParsedRequest& request, env::Duration took, const Result& result) {
  const bool success = result.status.ok() || is(result.status, EtcdError::compacted);
  state_.metrics->observe_apply(request.command(), success, took);
  const bool slow = took > state_.options.warning_apply_duration;
  if (slow) state_.metrics->slow.increment();
  if ((success && !slow) || !state_.environment.log.enabled(LogLevel::warn)) return;

  const std::string text = api::loggable(request);
  const std::string response = result.response ? fmt::format("size:{}", result.response->ByteSizeLong()) : "";
  std::vector<LogField> fields = {{"took", go_duration(took)}, {"request", text}, {"response", response}};
  if (!result.status.ok()) fields.emplace_back("error", message(result.status));
  if (!success) state_.environment.log.write(LogLevel::warn, "failed to apply request", fields, __FILE__, __LINE__);
  if (!slow) return;
  fields.emplace_back("expected-duration", go_duration(state_.options.warning_apply_duration));
  fields.emplace_back("prefix", "");
  state_.environment.log.write(LogLevel::warn, "apply request took too long", fields, __FILE__, __LINE__);
}

}  // namespace holdfast::apply
