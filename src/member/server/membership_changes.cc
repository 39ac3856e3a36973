#include "server/membership_changes.h"

#include <algorithm>
#include <memory>

#include "base/errors.h"
#include "fmt/format.h"
#include "membership/initial_cluster.h"
#include "server/leader_call.h"

namespace holdfast::server {

namespace {

// How long a member must have been connected to count as healthy (CLU-04).
constexpr env::Duration kHealthInterval = std::chrono::seconds(5);
// How much of the leader's log a learner must have to be promoted (CLU-09).
constexpr double kReadyShare = 0.9;

// Conservative, because JSON needs up to six bytes for a character.
bool are_too_long(const std::vector<std::string>& urls) {
  size_t bytes = 0;
  for (const std::string& url : urls) bytes += url.size() + 1;
  return bytes > membership::kMemberChangeBytesMax / 8;
}

size_t quorum(size_t members) { return members / 2 + 1; }

std::string_view type_name(raft::ConfChangeType type) {
  switch (type) {
    case raft::ConfChangeType::add_node:
      return "ConfChangeAddNode";
    case raft::ConfChangeType::remove_node:
      return "ConfChangeRemoveNode";
    case raft::ConfChangeType::update_node:
      return "ConfChangeUpdateNode";
    case raft::ConfChangeType::add_learner_node:
      return "ConfChangeAddLearnerNode";
  }
  return "";
}

}  // namespace

MembershipChanges::MembershipChanges(Parts parts, Options options) : parts_(parts), options_(options) {
  parts_.metrics.counter("etcd_server_learner_promote_successes", "Learners promoted by this member as the leader.");
}

MembershipChanges::Members MembershipChanges::members() const {
  Members members;
  const auto cluster = parts_.member.cluster();
  for (const auto& [id, member] : cluster->members()) members.push_back(member);
  return members;
}

size_t MembershipChanges::connected_since(env::Instant since, const std::vector<MemberId>& voters) const {
  return static_cast<size_t>(std::count_if(voters.begin(), voters.end(), [&](MemberId id) {
    const env::Instant active = parts_.peers.active_since(id);
    return id == parts_.member.member_id() || (active != env::Instant{} && active < since);
  }));
}

void MembershipChanges::configure(consensus::CallContext context, raft::ConfChange change,
                                  std::function<absl::Status()> check, MembersDone done) {
  if (absl::Status status = check(); !status.ok()) return done(std::move(status));
  parts_.proposer.propose_conf_change(
      context, change,
      [this, context, change, check = std::move(check),
       done = std::move(done)](std::unique_ptr<apply::Result> result) mutable {
        if (is(result->status, EtcdError::leader_changed))
          return configure(std::move(context), std::move(change), std::move(check), std::move(done));
        if (!result->status.ok()) return done(std::move(result->status));
        parts_.log.info("applied a configuration change through raft", {{"local-member-id", parts_.member.member_id()},
                                                                        {"raft-conf-change", type_name(change.type)},
                                                                        {"raft-conf-change-node-id", change.node_id}});
        done(members());
      });
}

// --- add ---

absl::Status MembershipChanges::may_add(const membership::MemberRecord& member) const {
  if (!options_.strict_reconfig_check) return absl::OkStatus();
  const auto cluster = parts_.member.cluster();
  const auto refuse = [&](std::string_view reason, EtcdError why) {
    parts_.log.warn(reason, {{"local-member-id", parts_.member.member_id()},
                             {"requested-member-add", membership::to_json(member)},
                             {"error", text(why)}});
    return error(why);
  };
  if (!member.is_learner && !cluster->is_ready_to_add_voter())
    return refuse("rejecting member add request; not enough healthy members", EtcdError::member_not_enough_started);
  // The quorum is that of the larger cluster, in which the new member isn't connected yet (3.7).
  const std::vector<MemberId> voters = cluster->voters();
  if (voters.size() > 1 && connected_since(parts_.clock.now() - kHealthInterval, voters) < quorum(voters.size() + 1))
    return refuse(
        "rejecting member add request; local member has not been connected to majority peers, "
        "reconfigure breaks active quorum",
        EtcdError::unhealthy);
  return absl::OkStatus();
}

void MembershipChanges::add(const consensus::CallContext& context, const std::vector<std::string>& peer_urls, Role role,
                            UniqueFunction<void(absl::StatusOr<Added>)> done) {
  if (are_too_long(peer_urls)) return done(error(EtcdError::member_bad_urls));
  auto urls = membership::parse_urls(peer_urls);
  if (!urls.ok()) return done(error(EtcdError::member_bad_urls));
  if (absl::Status status = parts_.permissions.require_admin(context.caller); !status.ok())
    return done(std::move(status));
  if (!options_.has_peer_port)
    return done(
        failed_precondition("this member has no peer port. Set listen-peer-urls, restart it, and store its peer URL "
                            "with `member update` before you add a member"));
  membership::MemberRecord member{.peer_urls = *std::move(urls), .is_learner = role == Role::learner};
  member.id = membership::member_id(member.peer_urls, "", parts_.clock.unix_nanoseconds() / 1'000'000'000);
  raft::ConfChange change;
  change.type = member.is_learner ? raft::ConfChangeType::add_learner_node : raft::ConfChangeType::add_node;
  change.node_id = member.id;
  change.context = SharedBytes(membership::to_json(member));
  const auto check = [this, member] { return may_add(member); };
  configure(context, std::move(change), check,
            [member, done = std::move(done)](absl::StatusOr<Members> members) mutable {
              if (!members.ok()) return done(members.status());
              done(Added{std::move(member), *std::move(members)});
            });
}

// --- remove ---

absl::Status MembershipChanges::may_remove(MemberId id) const {
  if (!options_.strict_reconfig_check) return absl::OkStatus();
  const auto cluster = parts_.member.cluster();
  const membership::MemberRecord* member = cluster->find(id);
  if (member != nullptr && member->is_learner) return absl::OkStatus();
  if (!cluster->is_ready_to_remove_voter(id)) {
    parts_.log.warn("rejecting member remove request; not enough healthy members",
                    {{"local-member-id", parts_.member.member_id()},
                     {"requested-member-remove-id", id},
                     {"error", text(EtcdError::member_not_enough_started)}});
    return error(EtcdError::member_not_enough_started);
  }
  // Removing a member that isn't connected can't break the active quorum.
  if (id != parts_.member.member_id() && parts_.peers.active_since(id) == env::Instant{}) return absl::OkStatus();
  const std::vector<MemberId> voters = cluster->voters();
  const size_t active = connected_since(parts_.clock.now() - kHealthInterval, voters);
  if (active - 1 < 1 + (voters.size() - 1) / 2) {
    parts_.log.warn(
        "rejecting member remove request; local member has not been connected to all peers, "
        "reconfigure breaks active quorum",
        {{"local-member-id", parts_.member.member_id()},
         {"requested-member-remove", id},
         {"active-peers", static_cast<uint64_t>(active)},
         {"error", text(EtcdError::unhealthy)}});
    return error(EtcdError::unhealthy);
  }
  return absl::OkStatus();
}

void MembershipChanges::remove(const consensus::CallContext& context, MemberId id, MembersDone done) {
  if (absl::Status status = parts_.permissions.require_admin(context.caller); !status.ok())
    return done(std::move(status));
  raft::ConfChange change;
  change.type = raft::ConfChangeType::remove_node;
  change.node_id = id;
  configure(context, std::move(change), [this, id] { return may_remove(id); }, std::move(done));
}

// --- update ---

void MembershipChanges::update(const consensus::CallContext& context, MemberId id,
                               const std::vector<std::string>& peer_urls, MembersDone done) {
  if (absl::Status status = parts_.permissions.require_admin(context.caller); !status.ok())
    return done(std::move(status));
  // etcd accepts any text, and its members then exit when they apply the change.
  if (peer_urls.empty() || are_too_long(peer_urls)) return done(error(EtcdError::member_bad_urls));
  std::vector<std::string> urls;  // in the given order
  for (const std::string& url : peer_urls) {
    const auto parsed = membership::parse_urls({url});
    if (!parsed.ok()) return done(error(EtcdError::member_bad_urls));
    urls.push_back(parsed->front());
  }
  // Old releases take the learner flag from the change (VD-45). A learner may just have been promoted.
  const auto is_learner = [this, id] {
    const auto cluster = parts_.member.cluster();
    return cluster->find(id) != nullptr && cluster->find(id)->is_learner;
  };
  consensus::ReadDone propose = [this, context, id, is_learner, urls = std::move(urls),
                                 done = std::move(done)](absl::Status read) mutable {
    if (!read.ok()) return done(std::move(read));
    const membership::MemberRecord record{.id = id, .peer_urls = std::move(urls), .is_learner = is_learner()};
    configure(
        context,
        {.type = raft::ConfChangeType::update_node, .node_id = id, .context = SharedBytes(membership::to_json(record))},
        [is_learner, record] {
          return is_learner() == record.is_learner ? absl::OkStatus() : error(EtcdError::leader_changed);
        },
        std::move(done));
  };
  if (is_learner()) return parts_.reader.wait_read(context, std::move(propose));
  propose(absl::OkStatus());
}

// --- promote ---

absl::Status MembershipChanges::is_ready(MemberId id, const consensus::RaftControl::Match& match) const {
  const double share =
      static_cast<double>(match.member.value) / static_cast<double>(std::max<uint64_t>(match.leader.value, 1));
  if (share >= kReadyShare) return absl::OkStatus();
  parts_.log.error("rejecting promote learner: learner is not ready", {{"requested-member-promote-id", id},
                                                                       {"learner-ready-percent", share},
                                                                       {"ready-percent-threshold", kReadyShare}});
  return error(EtcdError::learner_not_ready);
}

absl::Status MembershipChanges::may_promote(MemberId id) const {
  if (!options_.strict_reconfig_check || parts_.member.cluster()->is_ready_to_promote()) return absl::OkStatus();
  parts_.log.warn("rejecting member promote request; not enough healthy members",
                  {{"local-member-id", parts_.member.member_id()},
                   {"requested-member-remove-id", id},
                   {"error", text(EtcdError::member_not_enough_started)}});
  return error(EtcdError::member_not_enough_started);
}

void MembershipChanges::promote_here(const consensus::CallContext& context, MemberId id, MembersDone done) {
  if (absl::Status status = parts_.permissions.require_admin(context.caller); !status.ok())
    return done(std::move(status));
  if (parts_.member.leader() != parts_.member.member_id()) return done(error(EtcdError::not_leader));
  parts_.reader.wait_read(context, [this, context, id, done = std::move(done)](absl::Status applied) mutable {
    if (!applied.ok()) return done(std::move(applied));
    parts_.raft.query_match_index(
        id, *context.reply_on,
        [this, context, id, done = std::move(done)](absl::StatusOr<consensus::RaftControl::Match> match) mutable {
          if (!match.ok()) return done(match.status());
          if (absl::Status status = is_ready(id, *match); !status.ok()) return done(std::move(status));
          raft::ConfChange change;
          change.type = raft::ConfChangeType::add_node;
          change.node_id = id;
          change.context =
              SharedBytes(membership::to_json(membership::ConfChangeContext{{.id = id}, /*is_promote=*/true}));
          // Only the leader knows whether the learner is still ready.
          const auto check = [this, id] {
            return parts_.member.leader() == parts_.member.member_id() ? may_promote(id) : error(EtcdError::not_leader);
          };
          configure(context, std::move(change), check, std::move(done));
        });
  });
}

void MembershipChanges::promote(const consensus::CallContext& context, MemberId id, std::string token,
                                MembersDone done) {
  promote_here(
      context, id,
      [this, context, id, token = std::move(token), done = std::move(done)](absl::StatusOr<Members> members) mutable {
        if (members.ok()) {
          parts_.metrics.counter("etcd_server_learner_promote_successes", "").increment();
          return done(std::move(members));
        }
        if (!is(members.status(), EtcdError::not_leader)) {
          parts_.metrics
              .counter("etcd_server_learner_promote_failures", "Learners that could not be promoted.",
                       {{"Reason", std::string(message(members.status()))}})
              .increment();
          return done(std::move(members));
        }
        forward_to_leader(context, id, std::move(token), std::move(done));
      });
}

// FWD-01, FWD-02.
void MembershipChanges::forward_to_leader(consensus::CallContext context, MemberId id, std::string token,
                                          MembersDone done) {
  env::Executor& executor = *context.reply_on;
  context.deadline = std::min(context.deadline, executor.now() + options_.request_timeout);
  const env::Instant deadline = context.deadline;
  LeaderCall<Members>{
      .member = parts_.member,
      .client = *context.client,
      .executor = executor,
      .deadline = deadline,
      .election_timeout = options_.election_timeout,
      .send_request =
          [this, &executor, id, token = std::move(token)](const std::string& url, env::Duration timeout,
                                                          MembersDone done) {
            if (parts_.remote == nullptr) return done(error(EtcdError::no_leader));
            parts_.remote->promote({url, timeout, &executor}, id, token, std::move(done));
          },
      .is_final =
          [](const absl::Status& status) {
            return is(status, EtcdError::learner_not_ready) || is(status, EtcdError::member_not_found) ||
                   is(status, EtcdError::member_not_learner);
          },
      .serve_here =
          [this, context = std::move(context), id](MembersDone& done) {
            promote_here(context, id, std::move(done));
            return true;
          },
  }
      .run(std::move(done));
}

}  // namespace holdfast::server
