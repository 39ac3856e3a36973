#include "doctor/member_replacement.h"

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "absl/cleanup/cleanup.h"
#include "absl/strings/str_join.h"
#include "base/advice.h"
#include "base/errors.h"
#include "base/quoting.h"
#include "doctor/diagnosis.h"
#include "fmt/format.h"

namespace holdfast::doctor {

namespace {

// Attempts to add or remove a member, one a second. The cluster's health check looks at the last 5 seconds.
constexpr int kChangeAttempts = 15;

bool is_temporary(const absl::Status& status) {
  return absl::IsUnavailable(status) || absl::IsDeadlineExceeded(status) ||
         is(status, EtcdError::member_not_enough_started);
}

// Waits until the learner runs, and can form a quorum with the members that remain. The leader checks only its own
// link.
absl::Status wait_until_connected(MembershipCalls& calls, env::Dialog& dialog, MemberId old, MemberId learner) {
  auto report = [&dialog, last = std::string()](const std::string& reason) mutable {
    if (std::exchange(last, reason) != reason) dialog.print(fmt::format("Waiting, because {}.\n", reason));
  };

  for (;; dialog.pause(std::chrono::seconds(1))) {
    const auto list = calls.list(Consistency::linearizable, "");
    if (!list.ok() && !is_temporary(list.status())) return list.status();
    if (!list.ok()) {
      report("the members can't be listed: " + cause_of(list.status()));
      continue;
    }
    const auto found = std::ranges::find(list->members(), learner.value, &pb::Member::id);
    if (found == list->members().end() || !found->islearner()) return absl::OkStatus();  // the promotion reports that
    if (found->name().empty()) continue;
    const std::string objection = removal_rejection_reason(calls.survey(), old, learner);
    if (objection.empty()) return absl::OkStatus();
    report(objection);
  }
}

// Waits until the learner has received the data, and promotes it.
absl::Status promote_when_ready(MembershipCalls& calls, env::Dialog& dialog, MemberId old, const pb::Member& learner,
                                const std::string& name) {
  for (bool may_have_succeeded = false;;) {
    RETURN_IF_ERROR(wait_until_connected(calls, dialog, old, MemberId(learner.id())));
    absl::Status status = calls.promote(learner.id());
    if (status.ok() || (may_have_succeeded && is(status, EtcdError::member_not_learner))) return absl::OkStatus();
    // Two runs with the same new member would remove two old ones.
    if (is(status, EtcdError::member_not_learner))
      return with_advice(failed_precondition(fmt::format("somebody else has promoted {}", name)),
                         "Check `member list`, and remove the old member yourself if necessary.");
    may_have_succeeded = absl::IsUnavailable(status) || absl::IsDeadlineExceeded(status);
    const bool temporary = is(status, EtcdError::learner_not_ready) || is_temporary(status);
    if (!temporary) return status;
    dialog.pause(std::chrono::seconds(1));
  }
}

bool responds(MembershipCalls& calls, const pb::Member& member) {
  return std::any_of(member.clienturls().begin(), member.clienturls().end(), [&](const std::string& url) {
    const auto status = calls.status(url);
    return status.ok() && status->header().member_id() == member.id();
  });
}

// Returns an empty string if it is unknown.
std::string client_url_of(MembershipCalls& calls, uint64_t id) {
  const auto members = calls.list(Consistency::serializable, "");
  if (!members.ok()) return {};
  for (const pb::Member& member : members->members())
    if (member.id() == id && !member.clienturls().empty()) return member.clienturls(0);
  return {};
}

// If it `may_be_removed`, nobody needs to respond, because it may have been the only endpoint.
absl::Status require_quorum_without(MembershipCalls& calls, env::Dialog& dialog, const pb::Member& old,
                                    bool may_be_removed) {
  constexpr int kSurveys = 3;  // one may coincide with an election
  for (int attempt = 1;; ++attempt) {
    const ClusterReport report = calls.survey();
    const std::string objection = removal_rejection_reason(report, MemberId(old.id()));
    const bool is_listed =
        report.error.ok() && std::ranges::count(report.members, MemberId(old.id()), &MemberReport::id) > 0;
    if (objection.empty() || (may_be_removed && !is_listed)) return absl::OkStatus();
    if (attempt == kSurveys)
      return with_advice(
          failed_precondition(fmt::format("member {:x} can't be removed, because {}", old.id(), objection)),
          "Run `holdfastctl doctor`. Then run this command again, with all running members in --endpoints.");
    dialog.pause(std::chrono::seconds(1));
  }
}

// The old member may be the only endpoint, and exit before it has responded. So every other attempt goes to
// `other_url`, unless that is empty.
absl::Status remove_old(MembershipCalls& calls, env::Dialog& dialog, const pb::Member& old,
                        const pb::ResponseHeader& header, const std::string& other_url = {}) {
  bool may_be_removed = false;
  for (int attempt = 1;; ++attempt) {
    if (!old.islearner()) RETURN_IF_ERROR(require_quorum_without(calls, dialog, old, may_be_removed));
    absl::Status status = calls.remove(old.id(), attempt % 2 == 0 ? other_url : "");
    if (status.ok() || is(status, EtcdError::member_not_found)) {
      dialog.print(change_text(old.id(), "removed from", header));
      return absl::OkStatus();
    }
    may_be_removed =
        may_be_removed || !(is(status, EtcdError::unhealthy) || is(status, EtcdError::member_not_enough_started));
    if (!is_temporary(status) || attempt == kChangeAttempts) return status;
    dialog.pause(std::chrono::seconds(1));
  }
}

// If the old member is the leader, transfers leadership, so that its removal doesn't stop writes for an election. Other
// members reject the request.
void transfer_leadership(MembershipCalls& calls, const pb::Member& old, uint64_t successor) {
  if (!old.clienturls().empty()) calls.move_leader(old.clienturls(0), successor).IgnoreError();
}

absl::Status refuse_another_learner() {
  return with_advice(failed_precondition(message(error(EtcdError::too_many_learners))),
                     "Promote or remove another learner, or raise --max-learners. Then run this command again.");
}

// Adds the new member. The cluster accepts none while a member is down or has just started, so this is tried again, and
// `make_way` is called before each new attempt.
absl::StatusOr<pb::MemberAddResponse> add_learner(MembershipCalls& calls, env::Dialog& dialog,
                                                  const pb::MemberAddRequest& request,
                                                  const std::function<absl::Status()>& make_way) {
  const absl::Cleanup end_progress = [&] { dialog.show_progress(""); };
  for (int attempt = 1;; ++attempt) {
    auto added = calls.add(request);
    if (added.ok()) return added;
    if (is(added.status(), EtcdError::too_many_learners)) return refuse_another_learner();
    if (!is(added.status(), EtcdError::unhealthy) || attempt == kChangeAttempts) return added.status();
    RETURN_IF_ERROR(make_way());
    dialog.show_progress("waiting until all members are connected");
    dialog.pause(std::chrono::seconds(1));
  }
}

std::string describe(const pb::Member& member) {
  return fmt::format("{}{:x} at {}", member.name().empty() ? "" : printable_text(member.name()) + ", ", member.id(),
                     escape_controls(absl::StrJoin(member.peerurls(), ",")));
}

// The variables are read by shells and by systemd. Like etcdctl, this uses double quotes, unless they would be unsafe.
std::string variable_value(const std::string& value) {
  const std::string quoted = quote_text(value);
  return quoted.size() == value.size() + 2 ? quoted : shell_quote(value);
}

template <class Condition>
absl::StatusOr<std::optional<pb::Member>> only_member_with(const Members& members, std::string_view what,
                                                           Condition condition) {
  if (std::ranges::count_if(members, condition) > 1)
    return with_advice(invalid_argument(fmt::format("several members have {}", what)),
                       "Run `member list` to see the IDs.");
  const auto found = std::ranges::find_if(members, condition);
  return found == members.end() ? std::nullopt : std::optional(*found);
}

// `member remove` has only the server's check, and etcd considers an unresponsive machine connected.
std::string advice_to_finish(MembershipCalls& calls, const std::string& program, const pb::Member& old,
                             MemberId successor) {
  const std::string objection = removal_rejection_reason(calls.survey(), MemberId(old.id()), successor);
  if (!objection.empty())
    return fmt::format("Check the names. Don't remove {} now, because {}. Run `holdfastctl doctor`.", describe(old),
                       objection);
  return fmt::format(
      "Check the names. Only if an interrupted run has added it, finish with `{} member remove {:x}`, which removes {} "
      "permanently.",
      program, old.id(), describe(old));
}

// Finds the old member, and what an earlier run has done. Refuses what a mistake could produce as well.
absl::Status find_members(MembershipCalls& calls, const std::optional<cluster::MemberStatus>& view, Replacement& plan) {
  const std::string& old_text = plan.old_text;
  const Members& members = plan.members.members();
  const uint64_t old_id = plan.old_id;
  ASSIGN_OR_RETURN(const auto at_url, only_member_with(members, "these peer URLs", [&](const pb::Member& member) {
                     return std::ranges::find_first_of(member.peerurls(), plan.peer_urls) != member.peerurls().end();
                   }));
  // An earlier run may have given the old name to the new member.
  const bool may_be_new = at_url && old_text == plan.name &&
                          (at_url->islearner() || std::ranges::count(members, old_text, &pb::Member::name) > 1);
  ASSIGN_OR_RETURN(plan.old, only_member_with(members, "this name or ID", [&](const pb::Member& member) {
                     return member.id() == old_id || (!old_text.empty() && member.name() == old_text &&
                                                      !(may_be_new && member.id() == at_url->id()));
                   }));
  plan.keeps_address = plan.old && at_url && plan.old->id() == at_url->id();
  const bool may_be_removed =
      old_text == plan.name || (old_id != 0 && (!view || view->removed.contains(MemberId(old_id))));
  if (!plan.old && !may_be_removed)
    return with_advice(error(EtcdError::member_not_found),
                       "Run `member list` to see the members. To continue an earlier run, give the old member's ID.");
  if (at_url && !plan.keeps_address) {
    if (!at_url->name().empty() && at_url->name() != plan.name)
      return invalid_argument(fmt::format("this peer URL belongs to the member {}", printable_text(at_url->name())));
    if (!at_url->islearner())
      return with_advice(
          failed_precondition(fmt::format("{} is a voting member already; nothing was changed", describe(*at_url))),
          plan.old
              ? advice_to_finish(calls, plan.program, *plan.old, MemberId(at_url->id()))
              : fmt::format("There is no member {}. If an earlier run has removed it, the replacement is complete.",
                            printable_text(old_text)));
    plan.added = at_url;
  }
  if (!plan.old && !plan.added)
    return with_advice(
        error(EtcdError::member_not_found),
        fmt::format("If an earlier run has removed it, run `{} member add {} --learner --peer-urls={}`, "
                    "and then this command again.",
                    plan.program, shell_quote(plan.name), shell_quote(absl::StrJoin(plan.peer_urls, ","))));
  for (const pb::Member& member : members)
    if (member.name() == plan.name && member.id() != plan.old.value_or(pb::Member()).id() &&
        member.id() != plan.added.value_or(pb::Member()).id())
      return invalid_argument(
          fmt::format("the name {} belongs to another member, {}", printable_text(plan.name), describe(member)));
  return absl::OkStatus();
}

}  // namespace

absl::StatusOr<Replacement> plan_replacement(MembershipCalls& calls, const ReplacementRequest& request) {
  Replacement plan{request};
  ASSIGN_OR_RETURN(plan.members, calls.list(Consistency::linearizable, ""));
  // This machine may be unable to reach a member that the others reach.
  const std::optional<cluster::MemberStatus> view = calls.view();
  if (view && view->is_auto)
    return with_advice(
        failed_precondition("this cluster has --initial-cluster-state=auto, and replaces members automatically"),
        "Start the member with an empty data directory. To change its address, edit the desired member "
        "list (--members-file).");
  RETURN_IF_ERROR(find_members(calls, view, plan));
  // The cluster would refuse only after the old member may have been removed.
  const auto learners = std::ranges::count_if(plan.members.members(), &pb::Member::islearner);
  if (view && view->max_learners > 0 && std::cmp_greater_equal(learners, view->max_learners) && !plan.added &&
      plan.old && !plan.old->islearner())
    return refuse_another_learner();
  const uint64_t leader = calls.status("").value_or(pb::StatusResponse()).leader();
  const auto runs = [&](const pb::Member& member) {
    const MemberId id(member.id());
    if (member.id() == plan.members.header().member_id() || member.id() == leader) return true;
    return (view && (view->id == id || view->connected.contains(id))) || responds(calls, member);
  };
  plan.old_runs = plan.old && runs(*plan.old);
  // The leader would promote it based on stale replication progress.
  if (plan.added && !plan.added->name().empty() && !runs(*plan.added))
    return with_advice(
        invalid_argument(fmt::format("the learner {} doesn't respond", describe(*plan.added))),
        fmt::format("Start it. If its data is lost, give its ID as the old member: {:x}.", plan.added->id()));
  if (plan.keeps_address && plan.old_runs)
    return with_advice(invalid_argument("the old member still runs at this peer URL"),
                       "If an earlier run has finished, this is the new member, and the replacement is complete. "
                       "Otherwise stop it first.");
  return plan;
}

std::string plan_text(const Replacement& plan) {
  const std::string name = printable_text(plan.name);
  std::vector<std::string> steps;
  const std::string removal = plan.old
                                  ? fmt::format("Remove {}, which {}. It can never return with its data.",
                                                describe(*plan.old), plan.old_runs ? "is running" : "doesn't respond")
                                  : "";
  if (!plan.old)
    steps.push_back(fmt::format("Remove nobody, because there is no old member {}.", printable_text(plan.old_text)));
  if (plan.keeps_address) steps.push_back(removal);
  if (!plan.added) steps.push_back(fmt::format("Add {} at {} as a learner.", name, absl::StrJoin(plan.peer_urls, ",")));
  steps.push_back(
      fmt::format("Wait until {} has the data, and let it vote.", plan.added ? describe(*plan.added) : name));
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
                      describe(other), name);
  return text;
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
      variable_value(name), variable_value(absl::StrJoin(cluster, ",")), variable_value(peer_urls));
}

absl::StatusOr<NewVoter> replace_member(MembershipCalls& calls, env::Dialog& dialog, const Replacement& plan) {
  dialog.print(fmt::format("If this command is interrupted, run it again{}: it continues.\n",
                           plan.old ? fmt::format(" with the old member's ID, {:x}", plan.old->id()) : ""));
  const pb::ResponseHeader& header = plan.members.header();
  bool has_old = plan.old.has_value();
  const auto remove_first = [&] {
    if (!has_old || !plan.old) return absl::OkStatus();
    has_old = false;
    return remove_old(calls, dialog, *plan.old, header);
  };
  if (plan.keeps_address) RETURN_IF_ERROR(remove_first());

  pb::Member member = plan.added.value_or(pb::Member());
  Members members = plan.members.members();
  if (!plan.added) {
    pb::MemberAddRequest request;
    request.mutable_peerurls()->Add(plan.peer_urls.begin(), plan.peer_urls.end());
    request.set_islearner(true);
    const auto make_way = [&] { return plan.old_runs ? absl::OkStatus() : remove_first(); };
    ASSIGN_OR_RETURN(const pb::MemberAddResponse added, add_learner(calls, dialog, request, make_way));
    member = added.member();
    members = added.members();
    dialog.print(change_text(member.id(), "added as learner to", header));
  }
  if (member.name().empty())
    dialog.print(
        variables_for(members, member.id(), plan.name, absl::StrJoin(plan.peer_urls, ",")) +
        "\nStart the new member with these environment variables, or with the same settings in its --config-file.\n");
  dialog.print(fmt::format("Waiting until {} has started and received the data.\n", printable_text(plan.name)));
  RETURN_IF_ERROR(
      promote_when_ready(calls, dialog, MemberId(plan.old ? plan.old->id() : 0), member, printable_text(plan.name)));
  dialog.print(change_text(member.id(), "promoted in", header));
  const std::string url = client_url_of(calls, member.id());
  if (has_old && plan.old) {
    transfer_leadership(calls, *plan.old, member.id());
    RETURN_IF_ERROR(remove_old(calls, dialog, *plan.old, header, url));
  }
  return NewVoter{member.id(), url};
}

absl::Status check_replacement(MembershipCalls& calls, const Replacement& plan, const NewVoter& added) {
  // The old member may have been the only endpoint.
  auto now = calls.list(Consistency::linearizable, added.url);
  if (!now.ok()) now = calls.list(Consistency::linearizable, "");
  RETURN_IF_ERROR(now.status());
  const auto votes = [&](const pb::Member& member) { return member.id() == added.id && !member.islearner(); };
  const auto is_old = [&](const pb::Member& member) { return plan.old && member.id() == plan.old->id(); };
  if (std::ranges::any_of(now->members(), votes) && std::ranges::none_of(now->members(), is_old))
    return absl::OkStatus();
  return with_advice(absl::AbortedError("somebody else has changed the members meanwhile"),
                     "Run `member list` to see them.");
}

}  // namespace holdfast::doctor
