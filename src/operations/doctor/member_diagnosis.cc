// The findings about which members run, and which reach each other (diagnosis.h).
#include <algorithm>
#include <set>

#include "absl/strings/str_join.h"
#include "base/check.h"
#include "base/errors.h"
#include "base/quoting.h"
#include "base/text.h"
#include "cluster/membership_plan.h"
#include "doctor/diagnosis.h"
#include "fmt/format.h"

namespace holdfast::doctor {

namespace {

using Reports = std::vector<const MemberReport*>;

constexpr std::string_view kAdviceForTwoClusters =
    "If an endpoint or a listed URL is wrong, correct it. Otherwise save a snapshot of each cluster, choose the "
    "cluster to keep, and add the other machines to it with empty data directories.";

constexpr std::string_view kAdviceForStall =
    "Keep all data directories. A member that is catching up only needs time. Otherwise check that large packets pass "
    "between the members (the MTU), check their disks and load, and read their server logs. If a majority was started "
    "with empty or older directories, follow docs/lost-majority.md.";

std::string names_of(const Reports& members) {
  return absl::StrJoin(members, ", ", [](std::string* out, const MemberReport* m) { out->append(m->name()); });
}

bool is_auto(const ClusterReport& cluster) {
  return std::ranges::any_of(cluster.members, [](const MemberReport& m) { return m.view && m.view->is_auto; });
}

bool mentions(const std::string& cause, std::initializer_list<std::string_view> words) {
  return std::ranges::any_of(words, [&](std::string_view word) { return cause.contains(word); });
}

// `reason` is what a member waits for.
std::string advice_to_proceed(const std::string& reason) {
  const std::pair<std::string_view, std::string_view> kAdvice[] = {
      {"the other members lack entry",
       "Don't replace this member: it may have the only copy of some writes. Follow docs/volumes.md."},
      {cluster::kNeededByBackup,
       "Restore access to the backup store, and keep the member running. To give up the restore points of the outage "
       "instead, remove it with `member remove`."},
      {"waiting to repair",
       "Keep its data directory, and start all other members, even corrupt ones. If the repair still waits, replace "
       "this member if the cluster has a quorum; otherwise follow docs/lost-majority.md."},
      {"holdfastutl start-over",
       "Check the machines' mounts (`findmnt`). If the volumes are lost, restore the backup (docs/volumes.md)."},
      {"Mount its volume",
       "Check the machine's mounts (`findmnt`). Remove the member only if its volume is permanently lost."},
      {"is left alone",
       "Check the member's --data-dir and --wal-dir. If the cluster was recovered or restored since the member last "
       "ran, stop the member, move its data aside, and start it."},
      {"--wal-dir", "Check the member's --wal-dir, and that its disk is mounted."},
      {"--leader-priority",
       "If this persists, check that the leader is in the member's list and can be reached, and that a running member "
       "has --initial-cluster-state=auto and a --leader-priority above 0."},
      {"--members-file", "Correct the members file."},
      {"token", "Give all members the same --initial-cluster-token."},
      {"another cluster", kAdviceForTwoClusters},
      {"x509", "Check the peer certificates of both machines."},
      {"tls:", "Check the peer certificates of both machines."},
      {"has moved from", "Start a majority of the members at their former peer URLs. Then move one at a time."},
      {"still stored for",
       "Two members can't swap their peer URLs at once. If this persists, move one of them to a free URL first."},
      {"member update", "If the member has moved, store its new URL with `member update`. Otherwise correct the list."},
      {"client port",
       "Check that the list has peer URLs. If all other members run etcd, add this member with `member add` or `member "
       "replace`, and start it once with --initial-cluster-state=existing."},
      {"has the URL of", "Give each listed member its own peer URL."},
      {"no other member has data",
       "The data of all members is lost or corrupt. Follow docs/lost-majority.md, or restore a backup "
       "(docs/backup.md)."},
      {"list", "Give all members the same member list, with the right names and URLs."},
      {"doesn't respond", "Start that member, and check its URL and the network."},
      {"catching up", "Wait for the member to catch up."}};
  for (const auto& [word, advice] : kAdvice)
    if (mentions(reason, {word})) return std::string(advice);
  return "Keep all data directories. If members are down, start them. If all are running, check that each has its own "
         "data directory and peer URL, and read their server logs.";
}

std::string advice_to_connect(const absl::Status& error) {
  if (is_refusal(error))
    return "This member rejects credentials that the others accept, so it may belong to another cluster. Run doctor "
           "against its endpoint alone, with --user=root.";
  const std::string cause = cause_of(error);
  if (const auto advice = advice_for_tls(cause)) return std::string(*advice);
  if (mentions(cause, {"for learner"})) return "Learners don't accept logins. Set --endpoints to a voting member.";
  if (mentions(cause, {"gRPC proxy"})) return "Set --endpoints to the members' own client URLs.";
  if (mentions(cause, {"answers there"})) return "Give each member its own --advertise-client-urls.";
  return "Check the address, port and scheme (http:// or https://) in --endpoints, or run doctor on a member's "
         "machine.";
}

bool tells(const MemberReport& m) { return m.is_own_view; }
const cluster::MemberStatus& view_of(const MemberReport& m) {
  CHECK(m.view.has_value());
  return *m.view;
}
bool abstains(const MemberReport& m) { return tells(m) && !view_of(m).can_vote(); }

// Returns nothing if the member doesn't say.
std::optional<uint64_t> leader_of(const MemberReport& m) {
  if (tells(m)) return view_of(m).leader.value;
  if (m.responds() && !m.status.version().empty()) return m.status.leader();
  return m.has_own_metrics() && m.metrics_show_leader() == false ? std::optional<uint64_t>(0) : std::nullopt;
}

// Returns nothing if `from` can't tell. etcd counts a peer as connected for minutes after it has fallen silent.
std::optional<bool> reaches(const MemberReport& from, const MemberReport& to) {
  if (!from.connected || (from.is_etcd() && from.connected->contains(to.id()))) return std::nullopt;
  return from.connected->contains(to.id());
}

// A connection outlives a machine without power for some seconds, so a failed call counts more.
bool runs(const ClusterReport& cluster, const MemberReport& m) {
  if (m.responds() || tells(m) || (!m.view && m.has_own_metrics())) return true;
  return !m.view && std::ranges::any_of(cluster.members, [&](const MemberReport& other) {
    const bool follows = other.serves() && other.is_etcd() && other.status.leader() == m.member.id();
    const auto error = other.dial_errors.find(m.id());
    return follows || (reaches(other, m) == true &&
                       (error == other.dial_errors.end() || mentions(error->second, {"x509", "tls:"})));
  });
}

// True if a leader can count on the member. One that knows no leader may be cut off, and one that serves only its
// metrics may lack the login's Raft entry.
bool takes_part(const ClusterReport& cluster, const MemberReport& m) {
  if (!m.responds() && m.has_own_metrics()) return false;
  return runs(cluster, m) && !abstains(m) && leader_of(m) != 0 && m.stall.empty();
}

class MemberChecks {
 public:
  MemberChecks(const ClusterReport& cluster, const AdviceCommand& command) : cluster_(cluster), command_(command) {}

  std::vector<Finding> run() {
    if (!cluster_.error.ok()) {
      explain_failure();
      return std::move(findings_);
    }
    has_leader_ = !having([&](const MemberReport& m) { return knows_leader(m); }).empty();
    for (const MemberReport& member : cluster_.members) {
      if (member.member.islearner()) continue;
      ++voters_;
      voters_up_ += (has_leader_ ? takes_part(cluster_, member) : runs(member) && !abstains(member)) ? 1 : 0;
    }
    check_non_members();
    for (const MemberReport& member : cluster_.members) {
      const size_t first = findings_.size();
      check_member(member);
      if (findings_.size() > first) findings_.back().member = member.name();
    }
    check_majority();
    check_links();
    check_wanted();
    check_directories();
    check_duplicates();
    return std::move(findings_);
  }

 private:
  template <class Condition>
  Reports having(Condition condition) const {
    Reports found;
    for (const MemberReport& member : cluster_.members)
      if (condition(member)) found.push_back(&member);
    return found;
  }
  void add(Severity severity, std::string id, std::string problem, std::string meaning, std::string advice) {
    findings_.push_back({severity, std::move(id), std::move(problem), std::move(meaning), std::move(advice)});
  }
  size_t majority() const { return voters_ / 2 + 1; }

  bool runs(const MemberReport& member) const { return doctor::runs(cluster_, member); }

  // A learner never campaigns, so it remembers a leader that has died or stepped down.
  bool knows_leader(const MemberReport& member) const {
    const uint64_t leader = leader_of(member).value_or(0);
    if (leader == 0 || !member.member.islearner()) return leader != 0;
    return std::ranges::any_of(cluster_.members, [&](const MemberReport& m) {
      return m.member.id() == leader && runs(m) && leader_of(m).value_or(leader) == leader;
    });
  }

  // No endpoint has listed the members.
  void explain_failure() {
    if (is_refusal(cluster_.error))
      return add(Severity::critical, "not-permitted",
                 fmt::format("The cluster denied access: {}.", cause_of(cluster_.error)),
                 "Authentication is enabled, so no checks could run.",
                 "Run doctor again with --user=root, and check the password.");
    for (const MemberReport* each : having([](const MemberReport& m) { return !m.starting.empty(); }))
      add(Severity::critical, "member-waits",
          fmt::format("The member at {} is starting: {}.", each->endpoint, each->starting),
          "It isn't serving clients yet, and no other checks could run.", advice_to_proceed(each->starting));
    const Reports leaderless = having([](const MemberReport& m) { return m.metrics_show_leader() == false; });
    if (!leaderless.empty())
      add(Severity::critical, "no-leader", fmt::format("These members have no leader: {}.", names_of(leaderless)),
          "They can't reach a quorum. Writes, linearizable reads and logins fail there, so no other checks could run. "
          "Other members may still be available: add them to --endpoints.",
          "Start the members that are down, and check connectivity on the peer port. Follow docs/lost-majority.md only "
          "if their data is permanently lost.");
    for (const MemberReport* each : having([](const MemberReport& m) {
           return m.metrics_show_leader() == true && absl::IsDeadlineExceeded(m.error);
         }))
      add(Severity::critical, "member-stalled",
          fmt::format("The member at {} has a leader, but requests time out.", each->endpoint),
          "Its clients are blocked. No other checks could run.", std::string(kAdviceForStall));
    if (!findings_.empty()) {
      for (const MemberReport* each :
           having([](const MemberReport& m) { return !m.responds() && m.starting.empty() && m.metrics.empty(); }))
        add(Severity::warning, "endpoint-down",
            fmt::format("The endpoint {} isn't responding: {}.", each->endpoint, cause_of(each->error)),
            "Its member may be down, or just unreachable from this machine.",
            "Start the member. If it is running: " + advice_to_connect(each->error));
      return;
    }
    std::vector<std::string> causes;
    causes.reserve(cluster_.members.size());
    for (const MemberReport& each : cluster_.members)
      causes.push_back(fmt::format("{} ({})", each.endpoint, cause_of(each.responds() ? cluster_.error : each.error)));
    add(Severity::critical, "no-answer", fmt::format("No endpoint is responding: {}.", absl::StrJoin(causes, ", ")),
        "No checks could run. The members may be down, or just unreachable from this machine.",
        advice_to_connect(cluster_.error));
  }

  void add_other_cluster(std::string problem) {
    add(Severity::critical, "separate-clusters", std::move(problem),
        "Clients see different data at different endpoints.", std::string(kAdviceForTwoClusters));
  }

  void check_non_members() {
    for (const MemberReport& each : cluster_.non_members) {
      const pb::ResponseHeader& header = each.status.header();
      const Reports twins = having([&](const MemberReport& m) {
        return m.responds() && m.member.id() == header.member_id() &&
               m.status.header().cluster_id() == header.cluster_id();
      });
      if (!twins.empty())
        add(Severity::critical, "separate-clusters",
            fmt::format("{} and {} are different processes with the ID of {}.", twins.front()->endpoint, each.endpoint,
                        twins.front()->name()),
            "A data directory was copied, or both were bootstrapped separately with the same flags. Acknowledged "
            "writes may be lost.",
            "Save a snapshot of each. Then stop the copy, and add its machine with an empty data directory.");
      else if (each.responds())
        add_other_cluster(fmt::format(
            "{} isn't in the same cluster as {}: it identifies itself as member {:x} of cluster {:x}.", each.endpoint,
            names_of(having([](const MemberReport&) { return true; })), header.member_id(), header.cluster_id()));
      else if (!each.starting.empty())
        add(Severity::warning, "member-waits",
            fmt::format("The member at {} is starting: {}.", each.endpoint, each.starting),
            "It isn't serving clients yet.", advice_to_proceed(each.starting));
      else
        add(Severity::warning, "endpoint-down",
            fmt::format("The endpoint {} isn't responding: {}.", each.endpoint, cause_of(each.error)),
            "No member advertises this URL. Clients that try it may be delayed.", advice_to_connect(each.error));
    }
    for (const MemberReport* leader : having([](const MemberReport& m) { return tells(m) && view_of(m).leads(); }))
      for (const MemberReport* other : having([&](const MemberReport& m) { return leader_of(m) == m.member.id(); }))
        if (view_of(*leader).removed.contains(other->id()))
          add_other_cluster(fmt::format("{} and {} are both leaders, which can happen after --force-new-cluster.",
                                        leader->name(), other->name()));
  }

  std::string consequence(const MemberReport& member) const {
    if (member.member.islearner()) return "It is a learner, so quorum is not affected.";
    if (voters_up_ < majority()) return "Too few voting members are available for a quorum.";
    return voters_up_ == majority() ? "If one more member fails, the cluster loses quorum."
                                    : "The cluster tolerates fewer failures.";
  }

  void check_member(const MemberReport& member) {
    const Severity severity =
        voters_up_ <= majority() && !member.member.islearner() ? Severity::critical : Severity::warning;
    const std::string at = member.endpoint.empty() ? "" : " at " + member.endpoint;
    const bool can_replace = has_leader_ && voters_up_ >= majority();
    const bool has_successor = member.view && member.view->is_running() && !tells(member);
    if (abstains(member) && view_of(member).has_other_history)
      return add(
          Severity::critical, "other-history",
          fmt::format("{} has a different history from other members, and has stopped serving.", member.name()),
          "Disks were rolled back or restored. Each side may have writes that the other lacks.",
          "Copy its data directory before you replace it. Its server log has the evidence; see docs/volumes.md.");
    if (abstains(member) && view_of(member).lacks_entries)
      return add(severity, "lost-entries",
                 fmt::format("{} has lost Raft entries that it acknowledged, and has stopped voting.", member.name()),
                 "Its data directory was emptied, or replaced by an older copy. " + consequence(member),
                 can_replace
                     ? advice_to_replace(cluster_, member, command_)
                     : "Start the other members. If a majority has lost entries, follow docs/lost-majority.md.");
    if (!member.stall.empty() && knows_leader(member))
      return add(member.member.islearner() ? Severity::warning : Severity::critical, "member-stalled",
                 fmt::format("{} has a leader, but {}.", member.name(), member.stall),
                 "Its clients are blocked or see stale data. " + consequence(member), std::string(kAdviceForStall));
    if (runs(member) && !member.responds() && member.has_own_metrics())
      return add(severity, "member-unreachable",
                 fmt::format("{}{} is running, but doesn't respond to requests: {}.", member.name(), at,
                             cause_of(member.error)),
                 "Its data, disk and clients weren't checked. A member that is partitioned or lagging can't "
                 "authenticate clients.",
                 "Check its connectivity to the other members (including the MTU), its disk and its server log.");
    if (runs(member) && !member.responds() && member.starting.empty())
      return add(Severity::warning, "member-unreachable",
                 fmt::format("This machine can't reach {}{}: {}.", member.name(), at, cause_of(member.error)),
                 "It is running, and other members can reach it. Its data, disk and clients weren't checked.",
                 cluster_.is_from_member ? "Check its peer URL, its peer certificate and the firewall."
                                         : advice_to_connect(member.error));
    if (member.responds()) return;
    const auto is_in_same_cluster = [&](const MemberReport& m) {
      return tells(m) && m.view->cluster == member.view->cluster;
    };
    if (has_successor && !having(is_in_same_cluster).empty())
      return add(
          severity, "member-waits",
          fmt::format("{} is starting: it has a new ID, which the queried member doesn't list yet.", member.name()),
          consequence(member), "Run doctor again.");
    if (has_successor)
      return add_other_cluster(fmt::format("The peer URL of {} is served by member {:x} of cluster {:x}.",
                                           member.name(), member.view->id.value, member.view->cluster.value));
    if (member.view || !member.starting.empty()) {
      const std::string& reason = member.starting.empty() ? view_of(member).waits_for : member.starting;
      const Reports failing = having([&](const MemberReport& m) { return m.dial_errors.contains(member.id()); });
      if (failing.empty())
        return add(severity, "member-waits", fmt::format("{} is starting: {}.", member.name(), reason),
                   consequence(member), advice_to_proceed(reason));
      return add(severity, "member-waits",
                 fmt::format("{} is starting: {}. {} can't connect to it: {}.", member.name(), reason,
                             failing.front()->name(), failing.front()->dial_errors.at(member.id())),
                 consequence(member),
                 "If this persists, check its peer certificate, and the firewall on its peer port.");
    }
    if (member.member.name().empty())
      return add(
          severity, "member-down", fmt::format("Member {} was added, but never started.", member.name()),
          consequence(member),
          fmt::format("Start it at {}{}.", absl::StrJoin(member.member.peerurls(), ","),
                      can_replace ? ". If that URL is wrong, or the member isn't wanted, run " +
                                        command_("member remove " + member.name())
                                  : ". Removing it requires a quorum, so start the other members. If they can't form a "
                                    "quorum without it and that URL is wrong, follow docs/lost-majority.md"));
    std::string seen;
    for (const MemberReport* other : having([&](const MemberReport& m) { return reaches(m, member).has_value(); })) {
      const auto error = other->dial_errors.find(member.id());
      if (seen.empty() || error != other->dial_errors.end())
        seen = fmt::format(" {} can't reach it either{}.", other->name(),
                           error == other->dial_errors.end() ? "" : ": " + error->second);
    }
    add(severity, "member-down",
        fmt::format("Member {}{} isn't responding: {}.{}", member.name(), at, cause_of(member.error),
                    cluster_.is_from_member ? std::string() : seen),
        seen.empty() ? "It is unknown whether the other members can reach it." : consequence(member),
        fmt::format("Start the member, or restore its network connection.{}",
                    seen.empty()  ? " If it is running: " + advice_to_connect(member.error)
                    : can_replace ? " Only if its data is lost: " + advice_to_replace(cluster_, member, command_)
                                  : ""));
  }

  void check_majority() {
    const Reports leaderless = having([](const MemberReport& m) { return leader_of(m) == 0 && !abstains(m); });
    if (!has_leader_ && voters_up_ < majority())
      add(Severity::critical, "no-majority",
          fmt::format("Only {} of {} voting members are known to be running, and there is no leader.", voters_up_,
                      voters_),
          fmt::format("Writes and linearizable reads fail until {} members can reach each other. In a network "
                      "partition, the other side may still have a quorum.",
                      majority()),
          "Start the members that are down, or repair the network; this loses no data. Follow docs/lost-majority.md "
          "only if their data is permanently lost or was rolled back.");
    else if (!leaderless.empty())
      add(Severity::critical, "no-leader", fmt::format("These members have no leader: {}.", names_of(leaderless)),
          "Writes and linearizable reads through them fail.",
          "Check connectivity between the members on the peer port, and check their disks.");
  }

  void check_links() {
    // Peers refuse a member with another history, however good the network is.
    const Reports running =
        having([&](const MemberReport& m) { return runs(m) && !(tells(m) && view_of(m).has_other_history); });
    for (size_t i = 0; i < running.size(); ++i)
      for (size_t j = i + 1; j < running.size(); ++j) check_link(*running[i], *running[j]);
    const Reports unsure = having([&](const MemberReport& m) { return runs(m) && (m.is_etcd() || !m.connected); });
    if (unsure.size() > 1)
      add(Severity::unknown, "not-examined",
          fmt::format("The links between {} couldn't be fully checked.", names_of(unsure)),
          "Only Holdfast members report unresponsive peers.",
          "Request /version at each peer URL from each of these machines.");
  }

  void check_link(const MemberReport& a, const MemberReport& b) {
    std::vector<std::string> causes;
    bool is_known = false, is_connected = false;
    for (const auto& [from, to] : {std::pair(&a, &b), {&b, &a}}) {
      if (const auto error = from->dial_errors.find(to->id()); error != from->dial_errors.end())
        causes.push_back(
            fmt::format(" {} to {}: {}.", from->name(), absl::StrJoin(to->member.peerurls(), ","), error->second));
      is_known = is_known || reaches(*from, *to).has_value();
      is_connected = is_connected || reaches(*from, *to) == true;
    }
    if (causes.empty() && (is_connected || !is_known)) return;
    const bool is_cut = !is_connected || causes.size() == 2;
    add(is_cut && !a.member.islearner() && !b.member.islearner() ? Severity::critical : Severity::warning,
        "broken-link",
        fmt::format("{} and {} {}.{}", a.name(), b.name(),
                    is_cut ? "are running, but can't reach each other" : "can connect only in one direction",
                    absl::StrJoin(causes, "")),
        is_cut ? "If either is the leader, the other is cut off, and one more failure may cause quorum loss."
               : "Snapshot transfers and forwarded lease requests may fail.",
        "Check firewalls, routes and peer certificates between these two machines.");
  }

  void check_duplicates() {
    for (const MemberReport& member : cluster_.members) {
      const Reports witnesses = having([&](const MemberReport& m) {
        return tells(m) && view_of(m).duplicates.contains(MemberId(member.member.id()));
      });
      if (!witnesses.empty())
        add(Severity::critical, "duplicate-member",
            fmt::format("Two processes are running as member {}.", member.name()),
            "Its machine or data directory was cloned. The clone may take over if the original can't be reached.",
            fmt::format("Stop the clone. The server log of {} has its address.", witnesses.front()->name()));
    }
  }

  void check_directories() {
    for (const MemberReport* each : having([](const MemberReport& m) { return tells(m) && view_of(m).is_detached; }))
      add(Severity::critical, "directory-replaced",
          fmt::format("The data directory of {} was replaced while the member was running.", each->name()),
          "It was mounted over, unmounted or moved. The member won't find its data at its next start.",
          fmt::format(
              "Run {}, then restore the mount or replace the member. Its server log says why it doesn't restart.",
              command_("snapshot save --consistency=s backup.db", each->endpoint)));
  }

  void check_wanted() {
    const Reports telling = having(tells);
    for (const auto& [name, status] : cluster_.outsiders) {
      if (!status.is_running() || telling.empty()) continue;
      const cluster::MemberStatus& own = view_of(*telling.front());
      if (status.cluster != own.cluster)
        add_other_cluster(
            fmt::format("{} is in the member list, but belongs to cluster {:x}.", name, status.cluster.value));
      else if (status.leads() && own.removed.contains(status.id))
        add_other_cluster(fmt::format(
            "{} was removed, but still acts as a leader, which can happen after --force-new-cluster.", name));
    }
    for (const MemberReport* each :
         having([](const MemberReport& m) { return tells(m) && !view_of(m).waits_for.empty(); }))
      add(Severity::warning, "members-differ",
          fmt::format("{} can't apply its configured member list: {}.", each->name(), view_of(*each).waits_for),
          "This is expected for about a minute after a change. The current membership stays in effect.",
          advice_to_proceed(view_of(*each).waits_for));
  }

  const ClusterReport& cluster_;
  const AdviceCommand& command_;
  size_t voters_ = 0, voters_up_ = 0;
  bool has_leader_ = false;
  std::vector<Finding> findings_;
};

std::string objection_of_backup(const ClusterReport& report, MemberId old, const Reports& remaining) {
  const auto member = std::ranges::find(report.members, old, &MemberReport::id);
  if (member == report.members.end()) return "";
  const auto& view = member->view;
  std::vector<const cluster::MemberStatus*> others;
  for (const MemberReport* each : remaining)
    if (each->view) others.push_back(&*each->view);
  if (!cluster::is_needed_by_backup(view ? &*view : nullptr, others)) return "";
  if (view) return fmt::format("{} is still needed: {}", member->name(), cluster::kNeededByBackup);
  if (std::ranges::none_of(others, [](const auto* other) { return static_cast<bool>(other->backup_end); })) return "";
  return fmt::format(
      "no running member has the writes that aren't in the backup yet. Start {}, or if its data is lost, remove it "
      "with "
      "`member remove`",
      member->name());
}

}  // namespace

std::string AdviceCommand::operator()(std::string_view arguments, const std::string& endpoint) const {
  const std::string to = endpoint.empty() ? endpoints : endpoint;
  if (has_endpoints_variable && !endpoint.empty())
    return fmt::format("`ETCDCTL_ENDPOINTS={} {} {}{}`", shell_quote(to), program, arguments, flags);
  return fmt::format("`{} {}{}{}`", program, arguments,
                     to.empty() || has_endpoints_variable ? "" : " --endpoints=" + shell_quote(to), flags);
}

std::string cause_of(const absl::Status& status) {
  return absl::IsDeadlineExceeded(status) ? "timed out" : std::string(message(status));
}

bool is_refusal(const absl::Status& status) {
  return std::ranges::any_of(std::array{EtcdError::user_empty, EtcdError::auth_failed, EtcdError::invalid_auth_token,
                                        EtcdError::permission_denied},
                             [&](EtcdError refusal) { return is(status, refusal); });
}

std::string advice_to_replace(const ClusterReport& report, const MemberReport& member, const AdviceCommand& command) {
  if (report.is_from_member)
    return fmt::format("Run {}, which checks whether {} can be replaced safely.", command("doctor"), member.name());
  size_t voters = 0, others = 0;
  for (const MemberReport& each : report.members) {
    if (each.member.islearner()) continue;
    ++voters;
    others += &each != &member && takes_part(report, each) ? 1 : 0;
  }
  if (others <= voters / 2)
    return fmt::format(
        "Don't stop {} or change its data while the quorum needs it. First start, reconnect or add other members; "
        "if there are none, follow docs/lost-majority.md.",
        member.name());
  const std::string first = fmt::format("Stop {}, and move its data directory aside.", member.name());
  if (is_auto(report)) return first + " Then start it with --initial-cluster-state=auto: it rejoins automatically.";
  const auto other =
      std::ranges::find_if(report.members, [&](const MemberReport& each) { return &each != &member && each.serves(); });
  return fmt::format(
      "{} Then run {}.", first,
      command(fmt::format("member replace {:x} {} --peer-urls={}", member.member.id(), shell_quote(member.name()),
                          shell_quote(absl::StrJoin(member.member.peerurls(), ","))),
              other != report.members.end() ? other->endpoint : ""));
}

std::string removal_rejection_reason(const ClusterReport& report, MemberId old, MemberId successor) {
  if (!report.error.ok()) return fmt::format("the members can't be checked: {}", cause_of(report.error));
  Reports present, absent;
  for (const MemberReport& each : report.members)
    if (!each.member.islearner() && each.id() != old && each.id() != successor)
      (takes_part(report, each) ? present : absent).push_back(&each);
  if (successor) {
    const auto learner = std::ranges::find(report.members, successor, &MemberReport::id);
    if (learner == report.members.end() || !runs(report, *learner))
      return "the new member is down or unreachable from this machine";
    if (!learner->stall.empty() || leader_of(*learner) == 0) return fmt::format("{} hasn't caught up", learner->name());
    for (const MemberReport* voter : present)
      if (reaches(*learner, *voter) == false || reaches(*voter, *learner) == false ||
          (learner->dial_errors.contains(voter->id()) && voter->dial_errors.contains(successor)))
        return fmt::format("{} and {} can't reach each other", learner->name(), voter->name());
    present.push_back(&*learner);
  }
  if (present.size() > absent.size()) return objection_of_backup(report, old, present);
  if (absent.empty()) return "no other voter would remain";
  return fmt::format("the quorum needs members that are down, stalled or unreachable from this machine: {}",
                     names_of(absent));
}

std::vector<Finding> diagnose_members(const ClusterReport& report, const AdviceCommand& command) {
  return MemberChecks(report, command).run();
}

std::optional<std::string_view> advice_for_tls(const std::string& cause) {
  if (mentions(cause, {"remote error", " alert ", "certificate required"}))
    return "The server requires a client certificate that it trusts. Pass one with --cert and --key.";
  if (mentions(cause, {"x509", "certificate"}))
    return "Pass the CA that signed the server certificate with --cacert, and connect to a name or address listed in "
           "the certificate.";
  if (mentions(cause, {"tls:", "TLS", "preface"}))
    return "Check the endpoint's scheme (http:// or https://), and whether it requires --cert.";
  return std::nullopt;
}

}  // namespace holdfast::doctor
