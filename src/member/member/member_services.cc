#include "member/member_services.h"

#include "jobs/space_monitor.h"

namespace holdfast::member {

namespace {

std::vector<env::Executor*> password_workers(const consensus::Executors& executors) {
  return executors.passwords.empty() ? std::vector<env::Executor*>{&executors.bulk} : executors.passwords;
}

// AUT-21.
int bcrypt_cost(const cluster::MemberConfig& config, Logger& log) {
  if (config.bcrypt_cost >= auth::kMinBcryptCost && config.bcrypt_cost <= auth::kMaxBcryptCost)
    return config.bcrypt_cost;
  log.warn("use default bcrypt cost instead of the invalid given cost", {{"min-cost", auth::kMinBcryptCost},
                                                                         {"max-cost", auth::kMaxBcryptCost},
                                                                         {"default-cost", auth::kDefaultBcryptCost},
                                                                         {"given-cost", config.bcrypt_cost}});
  return auth::kDefaultBcryptCost;
}

}  // namespace

MemberServices::MemberServices(const Member::Network& network, const consensus::MemberDependencies& dependencies,
                               consensus::MemberShared& shared, consensus::ReplicatedState& state,
                               consensus::Consensus& consensus)
    : proposer(*consensus.raft, *consensus.reads, shared.waits, shared.ids, shared.raft_state,
               dependencies.environment.clock, shared.request_metrics,
               consensus::RequestProposer::Options{
                   dependencies.config.max_request_bytes, dependencies.config.request_timeout(),
                   dependencies.config.priority_requests, dependencies.config.thresholds.apply_gap_entries,
                   dependencies.config.auditor}),
      timed_proposer(consensus.proposal_timer
                         ? std::make_unique<consensus::TimedProposer>(proposer, *consensus.proposal_timer)
                         : nullptr),
      auth_precheck(state.auth, state.machine->alarms()),
      mixed_cluster({.member = shared.view,
                     .releases = state.machine->releases(),
                     .alarms = state.machine->alarms(),
                     .leases = state.machine->leases(),
                     .auth = state.auth}),
      client_proposer({.proposer = timed_proposer ? *timed_proposer : proposer,
                       .reader = proposer,
                       .member = shared.view,
                       .auth = auth_precheck,
                       .mixed_cluster = mixed_cluster}),
      passwords(password_workers(dependencies.executors), dependencies.environment.secrets,
                bcrypt_cost(dependencies.config, dependencies.environment.log),
                {dependencies.config.limits.login_memory, dependencies.config.limits.hashed_password_cost}),
      authenticator({.proposer = proposer,
                     .reader = proposer,
                     .member = shared.view,
                     .users = state.auth,
                     .passwords = passwords,
                     .tokens = *state.tokens,
                     .signer = *password_workers(dependencies.executors).front(),
                     .metrics = dependencies.environment.metrics,
                     .log = dependencies.environment.log}),
      readers(dependencies.executors.readers, dependencies.config.thresholds),
      leadership(shared.raft_state, proposer, dependencies.config.election_timeout()),
      leases(server::LeaseRequests::Parts{.lessor = state.machine->leases(),
                                          .member = shared.view,
                                          .leadership = leadership,
                                          .reader = proposer,
                                          .proposer = proposer,
                                          .permissions = state.auth,
                                          .leader = network.leader_lessor != nullptr ? *network.leader_lessor
                                                                                     : no_leader_lessor,
                                          .readers = &readers,
                                          .memory = dependencies.config.client_memory},
             server::LeaseRequests::Options{dependencies.config.fast_lease_keep_alive,
                                            dependencies.config.request_timeout(),
                                            dependencies.config.election_timeout()}),
      membership(server::MembershipChanges::Parts{.proposer = proposer,
                                                  .reader = proposer,
                                                  .member = shared.view,
                                                  .permissions = state.auth,
                                                  .raft = *consensus.raft,
                                                  .peers = network.peers,
                                                  .remote = network.remote,
                                                  .clock = dependencies.environment.clock,
                                                  .metrics = dependencies.environment.metrics,
                                                  .log = dependencies.environment.log},
                 server::MembershipChanges::Options{
                     dependencies.config.strict_reconfig_check, dependencies.config.request_timeout(),
                     dependencies.config.election_timeout(), dependencies.config.has_peer_port}),
      transfer(server::LeaderTransfer::Parts{.raft = *consensus.raft,
                                             .member = shared.view,
                                             .permissions = state.auth,
                                             .peers = network.peers,
                                             .remote = network.remote,
                                             .log = dependencies.environment.log,
                                             .auditor = dependencies.config.auditor},
               server::LeaderTransfer::Options{dependencies.config.heartbeat_interval,
                                               dependencies.config.election_timeout(),
                                               dependencies.config.request_timeout()}),
      downgrades(server::Downgrades::Parts{.proposer = proposer,
                                           .reader = proposer,
                                           .member = shared.view,
                                           .permissions = state.auth,
                                           .log = dependencies.environment.log}),
      v3(server::V3Server::Parts{.proposer = client_proposer,
                                 .reader = proposer,
                                 .member = shared.view,
                                 .operations = shared.operations,
                                 .permissions = state.auth,
                                 .passwords = passwords,
                                 .random = dependencies.environment.random,
                                 .readers = readers,
                                 .leases = leases,
                                 .cluster = {membership, transfer, downgrades},
                                 .authenticator = authenticator,
                                 .clock = dependencies.environment.clock,
                                 .metrics = dependencies.environment.metrics,
                                 .log = dependencies.environment.log,
                                 .auditor = dependencies.config.auditor},
         server::V3Server::Options{dependencies.config.max_txn_ops, dependencies.config.max_request_bytes,
                                   dependencies.config.quota_backend_bytes, dependencies.config.warning_apply_duration,
                                   dependencies.config.thresholds, dependencies.config.limits}) {
  consensus.apply->on_no_space([this, &dependencies, &shared](Task then) {
    jobs::raise_space_alarm(shared.view, proposer, dependencies.executors.apply, dependencies.environment.log,
                            std::move(then));
  });
}

}  // namespace holdfast::member
