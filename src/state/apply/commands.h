// Declares the functions that apply commands, one for each command, and the table in which StateMachine finds them. A
// new command needs a function, its declaration and a row. Conf changes are applied by apply_conf_change().
#pragma once

#include "api/raft_request.h"
#include "apply/result.h"
#include "apply/state.h"
#include "raft/raftpb.h"

namespace holdfast::apply {

// The command of one committed Raft log entry, as passed to the function that applies it.
struct Invocation {
  const api::ParsedRequest& request;
  bool has_waiter = false;  // a client of this member waits for the result
  // False if the entry is being replayed: the backend already contains its changes.
  bool should_apply = true;
};

// One row of the table: how to apply a command.
struct Handler {
  api::Command command;
  // Applies the command. Puts an error or the response into `result`; the response is needed only if there is a waiter.
  void (*apply)(State& state, const Invocation& call, Result& result);
  // The command changes nothing, so it is skipped unless Invocation::has_waiter is set (PUT-17).
  bool only_responds = false;
  // `apply` is called even if Invocation::should_apply is false, to update the state in memory (PUT-16).
  bool repeats = false;
  // The command fails during the CORRUPT alarm (MNT-03).
  bool refused_if_corrupt = false;
  // The command fails during the NOSPACE alarm.
  bool refused_if_full = false;
};
const Handler& handler_of(api::Command command);

// kv_commands.cc
void apply_range(State& state, const Invocation& call, Result& result);
void apply_put(State& state, const Invocation& call, Result& result);
void apply_delete_range(State& state, const Invocation& call, Result& result);
void apply_txn(State& state, const Invocation& call, Result& result);
// commands.cc
void apply_compaction(State& state, const Invocation& call, Result& result);
void apply_lease_grant(State& state, const Invocation& call, Result& result);
void apply_lease_revoke(State& state, const Invocation& call, Result& result);
void apply_lease_checkpoint(State& state, const Invocation& call, Result& result);
void apply_alarm(State& state, const Invocation& call, Result& result);
// auth.cc
void apply_auth_enable(State& state, const Invocation& call, Result& result);
void apply_auth_disable(State& state, const Invocation& call, Result& result);
void apply_auth_status(State& state, const Invocation& call, Result& result);
void apply_authenticate(State& state, const Invocation& call, Result& result);
void apply_user_add(State& state, const Invocation& call, Result& result);
void apply_user_delete(State& state, const Invocation& call, Result& result);
void apply_user_change_password(State& state, const Invocation& call, Result& result);
void apply_user_grant_role(State& state, const Invocation& call, Result& result);
void apply_user_revoke_role(State& state, const Invocation& call, Result& result);
void apply_user_get(State& state, const Invocation& call, Result& result);
void apply_user_list(State& state, const Invocation& call, Result& result);
void apply_role_add(State& state, const Invocation& call, Result& result);
void apply_role_delete(State& state, const Invocation& call, Result& result);
void apply_role_grant_permission(State& state, const Invocation& call, Result& result);
void apply_role_revoke_permission(State& state, const Invocation& call, Result& result);
void apply_role_get(State& state, const Invocation& call, Result& result);
void apply_role_list(State& state, const Invocation& call, Result& result);
// cluster.cc
void apply_cluster_version(State& state, const Invocation& call, Result& result);
void apply_member_attributes(State& state, const Invocation& call, Result& result);
void apply_downgrade(State& state, const Invocation& call, Result& result);
void apply_downgrade_version_test(State& state, const Invocation& call, Result& result);
void skip_v2_request(State& state, const Invocation& call, Result& result);

// The result of a conf change.
struct ConfChangeOutcome {
  enum class Effect : uint8_t { none, added, promoted, removed, updated };
  // The response for the proposer: OK, or why the change was rejected (CLU-05).
  absl::Status status;
  // If true, raft must apply `for_raft`. For a rejected change, `for_raft` has node_id 0 and changes nothing (MEM-06).
  // False for changes that the backend already contains (MEM-07).
  bool notify_raft = false;
  raft::ConfChange for_raft;
  // What the peer transport must do. Also set for changes that were applied before a restart.
  Effect effect = Effect::none;
  MemberId member;
  std::vector<std::string> peer_urls;  // of the added or updated member
  bool removed_self = false;           // this member was removed (MEM-15)
};

// Applies a committed membership change. `should_apply` is false if the backend already contains the change.
ConfChangeOutcome apply_conf_change(State& state, const raft::ConfChange& change, bool should_apply);

}  // namespace holdfast::apply
