// Applies the commands and conf changes that change the cluster (CLU-05, CLU-08, MEM-06..09, VER-01, VER-07, VER-08).
// Changes that the backend already contains aren't stored again. But versions, attributes and downgrades still
// update the state in memory, as in etcd.
#include <algorithm>

#include "apply/commands.h"
#include "base/check.h"
#include "base/errors.h"
#include "base/log.h"
#include "fmt/format.h"
#include "raft_internal.pb.h"

namespace holdfast::apply {

using membership::RecordChanges;

void apply_cluster_version(State& state, const Invocation& call, Result&) {
  const auto version = membership::parse_version(call.request.message().cluster_version_set().ver());
  CHECK(version, "parse() skips invalid versions");
  if (absl::Status status = membership::check_not_older(state.options.server_version, *version); !status.ok())
    state.environment.process.die(message(status));
  const std::optional<membership::Version> previous = state.cluster.version();
  if (previous)
    state.environment.log.info("updated cluster version", {{"cluster-id", state.cluster.id()},
                                                           {"local-member-id", state.options.self},
                                                           {"from", previous->major_minor()},
                                                           {"to", version->major_minor()}});
  else
    state.environment.log.info("set initial cluster version", {{"cluster-id", state.cluster.id()},
                                                               {"local-member-id", state.options.self},
                                                               {"cluster-version", version->major_minor()}});
  RecordChanges records;
  state.cluster.set_version(*version, records);
  if (call.should_apply) state.releases.set_cluster_version(version);
  if (call.should_apply) state.write(records);
  state.publish_cluster();
  if (previous && *version < *previous) {
    state.environment.log.info(
        "Cluster version downgrade detected, forcing snapshot",
        {{"prev-cluster-version", previous->to_string()}, {"new-cluster-version", version->to_string()}});
    if (state.observer != nullptr) state.observer->on_cluster_version_lowered();
  }
}

namespace {

// Every member announces itself before it serves, so the first announcement precedes all requests of clients. A release
// that ignores the mark may have served already.
void begin_restored_cluster(State& state, Revision first) {
  if (!state.is_restored()) return;
  state.backend->erase(backend::Bucket::meta, backend::kRestoredKey);
  const auto has_served = [](const auto& member) { return !member.second.client_urls.empty(); };
  if (!first || std::ranges::any_of(state.cluster.members(), has_served)) return;
  state.store->skip_to(std::max(first, state.store->current_revision() + 1));
  state.write(state.environment.auth.expire_tokens(first.value));
  if (state.observer != nullptr) state.observer->on_store_installed(state.store);
  state.environment.log.info("the restored cluster starts at a new revision; all older ones are compacted",
                             {{"revision", state.store->current_revision()}});
}

}  // namespace

void apply_member_attributes(State& state, const Invocation& call, Result&) {
  const auto& command = call.request.message().cluster_member_attr_set();
  if (call.should_apply) begin_restored_cluster(state, Revision(command.first_revision()));
  const auto& urls = command.member_attributes().client_urls();
  const MemberId id(command.member_id());
  RecordChanges records;
  if (state.cluster.update_attributes(id, command.member_attributes().name(), {urls.begin(), urls.end()}, records)) {
    if (call.should_apply) state.write(records);
    state.publish_cluster();
    return;
  }
  // etcd panics if it has never known the member.
  if (!state.cluster.is_removed(id))
    return state.environment.log.error(
        "skipped attributes update of an unknown member",
        {{"cluster-id", state.cluster.id()}, {"local-member-id", state.options.self}, {"updated-peer-id", id}});
  state.environment.log.warn(
      "skipped attributes update of removed member",
      {{"cluster-id", state.cluster.id()}, {"local-member-id", state.options.self}, {"updated-peer-id", id}});
}

void apply_downgrade(State& state, const Invocation& call, Result&) {
  const auto& command = call.request.message().downgrade_info_set();
  membership::DowngradeInfo info;
  if (command.enabled()) info = {.enabled = true, .target_version = command.ver()};
  RecordChanges records;
  state.cluster.set_downgrade(std::move(info), records);
  if (call.should_apply) state.write(records);
  state.publish_cluster();
}

void apply_downgrade_version_test(State&, const Invocation&, Result&) {}  // VER-10

void skip_v2_request(State& state, const Invocation& call, Result&) {
  const membership::V2Request& request = *call.request.v2_request();
  const std::string text =
      fmt::format("RequestV2{{ID:{} Method:\"{}\" Path:\"{}\"}}", request.id, request.method, request.path);
  if (membership::writes_v2_user_data(request))
    state.environment.log.warn("keys of etcd's v2 API are not supported; skipping a request", {{"request", text}});
  else
    state.environment.log.info("dropping legacy v2 WAL request", {{"request", text}});
}

namespace {

void apply_added(State& state, const raft::ConfChange& change, bool should_apply, ConfChangeOutcome& outcome) {
  const auto context = membership::parse_conf_change_context(change.context.view());
  if (!context || context->member.id != change.node_id) return;  // validate() rejected it when the entry was new
  const membership::MemberRecord& member = context->member;
  outcome.effect = context->is_promote ? ConfChangeOutcome::Effect::promoted : ConfChangeOutcome::Effect::added;
  outcome.peer_urls = member.peer_urls;
  if (!should_apply) return;
  RecordChanges records;
  if (context->is_promote)
    state.cluster.promote(member.id, records);
  else
    state.cluster.add(member, records);
  state.write(records);
  state.environment.log.info(context->is_promote ? "promote member" : "added member",
                             {{"cluster-id", state.cluster.id()},
                              {"local-member-id", state.options.self},
                              {"added-peer-id", member.id},
                              {"added-peer-peer-urls", member.peer_urls},
                              {"added-peer-is-learner", member.is_learner}});
}

void apply_removed(State& state, const raft::ConfChange& change, bool should_apply, ConfChangeOutcome& outcome) {
  outcome.effect = ConfChangeOutcome::Effect::removed;
  outcome.removed_self = change.node_id == state.options.self;
  if (!should_apply) return;
  RecordChanges records;
  state.cluster.remove(change.node_id, records);
  state.write(records);
  state.environment.log.info("removed member", {{"cluster-id", state.cluster.id()},
                                                {"local-member-id", state.options.self},
                                                {"removed-remote-peer-id", change.node_id}});
}

void apply_updated(State& state, const raft::ConfChange& change, bool should_apply, ConfChangeOutcome& outcome) {
  const auto member = membership::parse_member(change.context.view());
  if (!member || member->id != change.node_id) return;  // validate() rejected it when the entry was new
  RecordChanges records;
  const bool known = state.cluster.update_peer_urls(member->id, member->peer_urls, records);
  outcome.effect = ConfChangeOutcome::Effect::updated;
  outcome.peer_urls = member->peer_urls;
  if (!known || !should_apply) return;
  state.write(records);
  if (member->is_learner)
    state.releases.mistaken_learners.erase(member->id);
  else if (state.cluster.find(member->id)->is_learner && !state.follows(api::Rule::update_keeps_learner))
    state.releases.mistaken_learners.insert(member->id);
  state.environment.log.info("updated member", {{"cluster-id", state.cluster.id()},
                                                {"local-member-id", state.options.self},
                                                {"updated-remote-peer-id", member->id},
                                                {"updated-remote-peer-urls", member->peer_urls}});
}

// Validates a change as the oldest member does (VD-45, VD-46).
absl::Status validate(State& state, const raft::ConfChange& change) {
  std::set<MemberId>& mistaken = state.releases.mistaken_learners;
  std::erase_if(mistaken, [&](MemberId id) {
    const membership::MemberRecord* member = state.cluster.find(id);
    return member == nullptr || !member->is_learner || state.releases.oldest() == api::kOwnRelease;
  });
  // The cluster's version says this, so all members agree on it.
  const int limit =
      api::has(state.releases.oldest_possible(), api::Rule::several_learners) ? state.options.max_learners : 1;
  RETURN_IF_ERROR(state.cluster.validate(change, limit + static_cast<int>(mistaken.size())));
  const bool promotes = change.type == raft::ConfChangeType::add_node && mistaken.contains(change.node_id);
  return promotes ? error(EtcdError::member_not_learner) : absl::OkStatus();
}

// The Raft log doesn't say whether a change was refused when it was new. The stored cluster has the result of all
// replayed changes, so one that contradicts it was refused, or replaced by a later one.
bool is_in_effect(const membership::RaftCluster& cluster, const raft::ConfChange& change) {
  if (change.type == raft::ConfChangeType::remove_node) return cluster.is_removed(change.node_id);
  const membership::MemberRecord* stored = cluster.find(change.node_id);
  const auto member = membership::parse_member(change.context.view());
  return stored != nullptr && member && member->peer_urls == stored->peer_urls;
}

}  // namespace

ConfChangeOutcome apply_conf_change(State& state, const raft::ConfChange& change, bool should_apply) {
  ConfChangeOutcome outcome;
  outcome.for_raft = change;
  if (!should_apply && !is_in_effect(state.cluster, change)) return outcome;
  if (should_apply) {
    outcome.notify_raft = true;
    outcome.status = validate(state, change);
    if (!outcome.status.ok()) {
      state.environment.log.error("Validation on configuration change failed", {{"error", message(outcome.status)}});
      outcome.for_raft.node_id = MemberId(0);
      return outcome;
    }
  }
  outcome.member = change.node_id;
  switch (change.type) {
    case raft::ConfChangeType::add_node:
    case raft::ConfChangeType::add_learner_node:
      apply_added(state, change, should_apply, outcome);
      break;
    case raft::ConfChangeType::remove_node:
      apply_removed(state, change, should_apply, outcome);
      break;
    case raft::ConfChangeType::update_node:
      apply_updated(state, change, should_apply, outcome);
      break;
  }
  if (should_apply) {
    state.conf_state_changed = true;
    state.publish_cluster();
  }
  return outcome;
}

}  // namespace holdfast::apply
