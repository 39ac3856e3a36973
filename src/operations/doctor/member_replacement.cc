#include "doctor/member_replacement.h"

#include <algorithm>
#include <optional>
#include <vector>

#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "apps/holdfastctl/cluster_report.h"
#include "apps/holdfastctl/ctl_commands.h"
#include "apps/holdfastctl/terminal.h"
#include "base/errors.h"
#include "base/text.h"
#include "base/url.h"
#include "doctor/diagnosis.h"
#include "fmt/format.h"

namespace holdfast::ctl {

namespace {

// Attempts to add or remove a member, one a second. The cluster's health check looks at the last 5 seconds.
constexpr int kChangeAttempts = 15;

bool is_temporary(const absl::Status& status) {
  return absl::IsUnavailable(status) || absl::IsDeadlineExceeded(status) ||
         is(status, EtcdError::member_not_enough_started);
}

// A call to a member that is down takes the whole timeout, so a long --command-timeout doesn't apply.
env::Duration probe_timeout(CommandContext& session) {
  return std::min<env::Duration>(session.options().command_timeout, std::chrono::seconds(5));
}

doctor::ClusterReport survey(CommandContext& session) {
  const env::Duration timeout = session.exchange_command_timeout(probe_timeout(session));
  doctor::ClusterReport report = survey_members(session);
  session.exchange_command_timeout(timeout);
  return report;
}

// Waits until the learner runs, and can form a quorum with the members that remain. The leader checks only its own
// link.
void wait_until_connected(CommandContext& session, MemberId old, MemberId learner) {
  auto report = [last = std::string()](const std::string& reason) mutable {
    if (std::exchange(last, reason) != reason) write(fmt::format("Waiting, because {}.\n", reason));
  };
  pb::MemberListRequest request;
  request.set_linearizable(true);
  for (;; wait_for(std::chrono::seconds(1))) {
    const auto list = session.client().call(request, session.short_call());
    if (!list.ok() && !is_temporary(list.status())) session.fail(list.status());
    if (!list.ok()) {
      report("the members can't be listed: " + doctor::cause_of(list.status()));
      continue;
    }
    const auto found = std::ranges::find(list->members(), learner.value, &pb::Member::id);
    if (found == list->members().end() || !found->islearner()) return;  // the promotion reports that
    if (found->name().empty()) continue;
    const std::string objection = doctor::removal_rejection_reason(survey(session), old, learner);
    if (objection.empty()) return;
    report(objection);
  }
}

// Waits until the learner has received the data, and promotes it.
void promote_when_ready(CommandContext& session, MemberId old, const pb::Member& learner, const std::string& name) {
  pb::MemberPromoteRequest request;
  request.set_id(learner.id());
  for (bool may_have_succeeded = false;;) {
    wait_until_connected(session, old, MemberId(learner.id()));
    const absl::Status status = session.client().call(request, session.short_call()).status();
    if (status.ok() || (may_have_succeeded && is(status, EtcdError::member_not_learner))) return;
    // Two runs with the same new member would remove two old ones.
    if (is(status, EtcdError::member_not_learner))
      throw cli::Exit{cli::kExitError, fmt::format("somebody else has promoted {}", name),
                      "Check `member list`, and remove the old member yourself if necessary."};
    may_have_succeeded = absl::IsUnavailable(status) || absl::IsDeadlineExceeded(status);
    const bool temporary = is(status, EtcdError::learner_not_ready) || is_temporary(status);
    if (!temporary) session.fail(status);
    wait_for(std::chrono::seconds(1));
  }
}

client::CallOptions call_to_old_member(CommandContext& session, const std::string& url) {
  return {.timeout = probe_timeout(session), .endpoint = url};
}

bool responds(CommandContext& session, const pb::Member& member) {
  return std::any_of(member.clienturls().begin(), member.clienturls().end(), [&](const std::string& url) {
    const auto status = session.client().call(pb::StatusRequest(), call_to_old_member(session, url));
    return status.ok() && status->header().member_id() == member.id();
  });
}

// Returns an empty string if it is unknown.
std::string client_url_of(CommandContext& session, uint64_t id) {
  const auto members = session.client().call(pb::MemberListRequest(), session.short_call());
  if (!members.ok()) return {};
  for (const pb::Member& member : members->members())
    if (member.id() == id && !member.clienturls().empty()) return member.clienturls(0);
  return {};
}

// If it `may_be_removed`, nobody needs to respond, because it may have been the only endpoint.
void require_quorum_without(CommandContext& session, const pb::Member& old, bool may_be_removed) {
  constexpr int kSurveys = 3;  // one may coincide with an election
  for (int attempt = 1;; ++attempt) {
    const doctor::ClusterReport report = survey(session);
    const std::string objection = doctor::removal_rejection_reason(report, MemberId(old.id()));
    const bool is_listed =
        report.error.ok() && std::ranges::count(report.members, MemberId(old.id()), &doctor::MemberReport::id) > 0;
    if (objection.empty() || (may_be_removed && !is_listed)) return;
    if (attempt == kSurveys)
      throw cli::Exit{
          cli::kExitError, fmt::format("member {:x} can't be removed, because {}", old.id(), objection),
          "Run `holdfastctl doctor`. Then run this command again, with all running members in --endpoints."};
    wait_for(std::chrono::seconds(1));
  }
}

// The old member may be the only endpoint, and exit before it has responded. So every other attempt goes to
// `other_url`, unless that is empty.
void remove_old(CommandContext& session, const pb::Member& old, const pb::ResponseHeader& header,
                const std::string& other_url = {}) {
  pb::MemberRemoveRequest request;
  request.set_id(old.id());
  bool may_be_removed = false;
  for (int attempt = 1;; ++attempt) {
    if (!old.islearner()) require_quorum_without(session, old, may_be_removed);
    client::CallOptions options = session.short_call();
    if (attempt % 2 == 0 && !other_url.empty()) options.endpoint = other_url;
    const absl::Status status = session.client().call(request, options).status();
    if (status.ok() || is(status, EtcdError::member_not_found))
      return write(change_text(old.id(), "removed from", header));
    may_be_removed =
        may_be_removed || !(is(status, EtcdError::unhealthy) || is(status, EtcdError::member_not_enough_started));
    if (!is_temporary(status) || attempt == kChangeAttempts) session.fail(status);
    wait_for(std::chrono::seconds(1));
  }
}

// If the old member is the leader, transfers leadership, so that its removal doesn't stop writes for an election. Other
// members reject the request.
void transfer_leadership(CommandContext& session, const pb::Member& old, uint64_t successor) {
  if (old.clienturls().empty()) return;
  pb::MoveLeaderRequest request;
  request.set_targetid(successor);
  session.client().call(request, call_to_old_member(session, old.clienturls(0))).IgnoreError();
}

// Adds the new member. The cluster accepts none while a member is down or has just started, so this is tried again, and
// `make_way` is called before each new attempt.
pb::MemberAddResponse add_learner(CommandContext& session, const pb::MemberAddRequest& request,
                                  const std::function<void()>& make_way) {
  ProgressLine progress;
  for (int attempt = 1;; ++attempt) {
    auto added = session.client().call(request, session.short_call());
    if (added.ok()) return *std::move(added);
    if (is(added.status(), EtcdError::too_many_learners))
      throw cli::Exit{cli::kExitError, std::string(message(added.status())),
                      "Promote or remove another learner, or raise --max-learners. Then run this command again."};
    if (!is(added.status(), EtcdError::unhealthy) || attempt == kChangeAttempts) session.fail(added.status());
    make_way();
    progress.show("waiting until all members are connected");
    wait_for(std::chrono::seconds(1));
  }
}

struct Replacement {
  std::string old_text;
  std::string name;
  pb::MemberAddRequest add;
  pb::MemberListResponse members;
  std::optional<pb::Member> old;    // none: an earlier run has removed it
  std::optional<pb::Member> added;  // by an earlier run
  bool keeps_address = false;
  bool old_runs = false;
};

std::string describe(const pb::Member& member) {
  return fmt::format("{}{:x} at {}", member.name().empty() ? "" : member.name() + ", ", member.id(),
                     absl::StrJoin(member.peerurls(), ","));
}

template <class Condition>
std::optional<pb::Member> only_member_with(const Members& members, std::string_view what, Condition condition) {
  if (std::ranges::count_if(members, condition) > 1)
    refuse_arguments(fmt::format("several members have {}", what), "Run `member list` to see the IDs.");
  const auto found = std::ranges::find_if(members, condition);
  return found == members.end() ? std::nullopt : std::optional(*found);
}

pb::MemberListResponse current_members(CommandContext& session) {
  pb::MemberListRequest list;
  list.set_linearizable(true);
  return session.call(list);
}

// `member remove` has only the server's check, and etcd considers an unresponsive machine connected.
std::string advice_to_finish(CommandContext& session, const pb::Member& old, MemberId successor) {
  const std::string objection = doctor::removal_rejection_reason(survey(session), MemberId(old.id()), successor);
  if (!objection.empty())
    return fmt::format("Check the names. Don't remove {} now, because {}. Run `holdfastctl doctor`.", describe(old),
                       objection);
  return fmt::format(
      "Check the names. Only if an interrupted run has added it, finish with `{} member remove {:x}`, which removes {} "
      "permanently.",
      session.program(), old.id(), describe(old));
}

// Finds the old member, and what an earlier run has done. Refuses what a mistake could produce as well.
void find_members(CommandContext& session, const std::optional<cluster::MemberStatus>& view, Replacement& plan) {
  const std::string& old_text = plan.old_text;
  const Members& members = plan.members.members();
  const uint64_t old_id = cli::parse_uint(old_text, 16).value_or(0);
  const auto at_url = only_member_with(members, "these peer URLs", [&](const pb::Member& member) {
    return std::ranges::find_first_of(member.peerurls(), plan.add.peerurls()) != member.peerurls().end();
  });
  // An earlier run may have given the old name to the new member.
  const bool may_be_new = at_url && old_text == plan.name &&
                          (at_url->islearner() || std::ranges::count(members, old_text, &pb::Member::name) > 1);
  plan.old = only_member_with(members, "this name or ID", [&](const pb::Member& member) {
    return member.id() == old_id ||
           (!old_text.empty() && member.name() == old_text && !(may_be_new && member.id() == at_url->id()));
  });
  plan.keeps_address = plan.old && at_url && plan.old->id() == at_url->id();
  const bool may_be_removed =
      old_text == plan.name || (old_id != 0 && (!view || view->removed.contains(MemberId(old_id))));
  if (!plan.old && !may_be_removed)
    throw cli::Exit{cli::kExitError, std::string(text(EtcdError::member_not_found)),
                    "Run `member list` to see the members. To continue an earlier run, give the old member's ID."};
  if (at_url && !plan.keeps_address) {
    if (!at_url->name().empty() && at_url->name() != plan.name)
      refuse_arguments(fmt::format("this peer URL belongs to the member {}", at_url->name()));
    if (!at_url->islearner())
      throw cli::Exit{
          cli::kExitError, fmt::format("{} is a voting member already; nothing was changed", describe(*at_url)),
          plan.old
              ? advice_to_finish(session, *plan.old, MemberId(at_url->id()))
              : fmt::format("There is no member {}. If an earlier run has removed it, the replacement is complete.",
                            old_text)};
    plan.added = at_url;
  }
  if (!plan.old && !plan.added)
    throw cli::Exit{cli::kExitError, std::string(text(EtcdError::member_not_found)),
                    fmt::format("If an earlier run has removed it, run `{} member add {} --learner --peer-urls={}`, "
                                "and then this command again.",
                                session.program(), plan.name, absl::StrJoin(plan.add.peerurls(), ","))};
  for (const pb::Member& member : members)
    if (member.name() == plan.name && member.id() != plan.old.value_or(pb::Member()).id() &&
        member.id() != plan.added.value_or(pb::Member()).id())
      refuse_arguments(fmt::format("the name {} belongs to another member, {}", plan.name, describe(member)));
}

Replacement make_plan(CommandContext& session, const cli::Arguments& arguments, const std::string& peer_urls) {
  if (arguments.size() != 2)
    refuse_arguments("member replace needs the old member's name or ID, and the new member's name",
                     "Run `member list` to see the members.");
  Replacement plan{.old_text = arguments[0], .name = arguments[1]};
  *plan.add.mutable_peerurls() = peer_urls_of(peer_urls);
  plan.add.set_islearner(true);
  plan.members = current_members(session);
  // This machine may be unable to reach a member that the others reach.
  const auto peers = session.client().call(holdfastpb::PeersRequest(), session.short_call());
  const auto view = peers.ok() ? cluster::parse_member_status(peers->status()) : std::nullopt;
  if (view && view->is_auto)
    throw cli::Exit{cli::kExitError,
                    "this cluster has --initial-cluster-state=auto, and replaces members automatically",
                    "Start the member with an empty data directory. To change its address, edit the desired member "
                    "list (--members-file)."};
  find_members(session, view, plan);
  const uint64_t leader =
      session.client().call(pb::StatusRequest(), session.short_call()).value_or(pb::StatusResponse()).leader();
  const auto runs = [&](const pb::Member& member) {
    const MemberId id(member.id());
    if (member.id() == plan.members.header().member_id() || member.id() == leader) return true;
    return (view && (view->id == id || view->connected.contains(id))) || responds(session, member);
  };
  plan.old_runs = plan.old && runs(*plan.old);
  // The leader would promote it based on stale replication progress.
  if (plan.added && !plan.added->name().empty() && !runs(*plan.added))
    refuse_arguments(
        fmt::format("the learner {} doesn't respond", describe(*plan.added)),
        fmt::format("Start it. If its data is lost, give its ID as the old member: {:x}.", plan.added->id()));
  if (plan.keeps_address && plan.old_runs)
    refuse_arguments("the old member still runs at this peer URL",
                     "If an earlier run has finished, this is the new member, and the replacement is complete. "
                     "Otherwise stop it first.");
  return plan;
}

std::string plan_text(const Replacement& plan) {
  std::vector<std::string> steps;
  const std::string removal = plan.old
                                  ? fmt::format("Remove {}, which {}. It can never return with its data.",
                                                describe(*plan.old), plan.old_runs ? "is running" : "doesn't respond")
                                  : "";
  if (!plan.old) steps.push_back(fmt::format("Remove nobody, because there is no old member {}.", plan.old_text));
  if (plan.keeps_address) steps.push_back(removal);
  if (!plan.added)
    steps.push_back(fmt::format("Add {} at {} as a learner.", plan.name, absl::StrJoin(plan.add.peerurls(), ",")));
  steps.push_back(
      fmt::format("Wait until {} has the data, and let it vote.", plan.added ? describe(*plan.added) : plan.name));
  if (plan.old && !plan.keeps_address)
    steps.push_back(removal + (plan.old_runs || plan.added
                                   ? ""
                                   : " This comes first if the cluster accepts no learner otherwise."));
  std::string text = fmt::format("Plan for cluster {:x}:\n", plan.members.header().cluster_id());
  for (size_t i = 0; i < steps.size(); ++i) text += fmt::format("{}. {}\n", i + 1, steps[i]);
  for (const pb::Member& other : plan.members.members())
    if (other.islearner() && !plan.added && plan.old && !plan.old->islearner())
      text +=
          fmt::format("WARNING: {} is a learner already. Unless --max-learners allows another, {} can't be added.\n",
                      describe(other), plan.name);
  return text;
}

void check_outcome(CommandContext& session, const Replacement& plan, const pb::Member& added, const std::string& url) {
  pb::MemberListRequest list;
  list.set_linearizable(true);
  // The old member may have been the only endpoint.
  auto now = session.client().call(list, session.short_call(url));
  if (!now.ok()) now = session.client().call(list, session.short_call());
  const pb::MemberListResponse members =
      session.value(std::move(now), cli::kExitError, "all steps are complete, but the members can't be listed: {}");
  const auto votes = [&](const pb::Member& member) { return member.id() == added.id() && !member.islearner(); };
  const auto is_old = [&](const pb::Member& member) { return plan.old && member.id() == plan.old->id(); };
  if (std::ranges::none_of(members.members(), votes) || std::ranges::any_of(members.members(), is_old))
    throw cli::Exit{cli::kExitError, "somebody else has changed the members meanwhile",
                    "Run `member list` to see them."};
}

}  // namespace

google::protobuf::RepeatedPtrField<std::string> peer_urls_of(const std::string& flag) {
  if (flag.empty()) refuse_arguments("member peer urls not provided", "Specify them with --peer-urls=URL[,URL...].");
  const auto parsed = parse_urls(flag);
  if (!parsed.ok()) throw cli::Exit{cli::kExitError, std::string(message(parsed.status())), ""};
  const std::vector<std::string> urls = absl::StrSplit(flag, ',');
  return {urls.begin(), urls.end()};
}

std::string change_text(uint64_t id, std::string_view did, const pb::ResponseHeader& header) {
  return fmt::format("Member {:16x} {} cluster {:16x}\n", id, did, header.cluster_id());
}

std::string variables_for(const Members& members, uint64_t id, const std::string& name, const std::string& peer_urls) {
  std::vector<std::string> cluster;
  for (const pb::Member& member : members)
    for (const std::string& url : member.peerurls())
      // Entries with the same name would count as one member.
      cluster.push_back(fmt::format("{}={}",
                                    member.id() == id       ? name
                                    : member.name() == name ? hex_id(member.id())
                                                            : member.name(),
                                    url));
  return fmt::format(
      "\nETCD_NAME={}\nETCD_INITIAL_CLUSTER={}\nETCD_INITIAL_ADVERTISE_PEER_URLS={}\n"
      "ETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
      go_quote(name), go_quote(absl::StrJoin(cluster, ",")), go_quote(peer_urls));
}

void replace_member(CommandContext& session, const cli::Arguments& arguments, const std::string& peer_urls,
                    bool is_confirmed) {
  const Replacement plan = make_plan(session, arguments, peer_urls);
  write(plan_text(plan));
  if (!is_confirmed) cli::confirm("Continue?");
  write(fmt::format("If this command is interrupted, run it again{}: it continues.\n",
                    plan.old ? fmt::format(" with the old member's ID, {:x}", plan.old->id()) : ""));
  const pb::ResponseHeader& header = plan.members.header();
  bool has_old = plan.old.has_value();
  const auto remove_first = [&] {
    if (std::exchange(has_old, false)) remove_old(session, *plan.old, header);
  };
  if (plan.keeps_address) remove_first();

  pb::Member member = plan.added.value_or(pb::Member());
  Members members = plan.members.members();
  if (!plan.added) {
    const pb::MemberAddResponse added = add_learner(session, plan.add, [&] {
      if (!plan.old_runs) remove_first();
    });
    member = added.member();
    members = added.members();
    write(change_text(member.id(), "added as learner to", header));
  }
  if (member.name().empty())
    write(variables_for(members, member.id(), plan.name, peer_urls) +
          "\nStart the new member with these environment variables, or with the same settings in its --config-file.\n");
  write(fmt::format("Waiting until {} has started and received the data.\n", plan.name));
  promote_when_ready(session, MemberId(plan.old ? plan.old->id() : 0), member, plan.name);
  write(change_text(member.id(), "promoted in", header));
  const std::string url = client_url_of(session, member.id());
  if (has_old) {
    transfer_leadership(session, *plan.old, member.id());
    remove_old(session, *plan.old, header, url);
  }
  check_outcome(session, plan, member, url);
}

}  // namespace holdfast::ctl
