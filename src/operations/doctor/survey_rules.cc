#include "doctor/survey_rules.h"

#include <algorithm>
#include <cstdlib>
#include <ctime>

#include "base/check.h"
#include "base/errors.h"
#include "client/client.h"
#include "doctor/diagnosis.h"

namespace holdfast::doctor {

namespace {

// etcd exports a series for a peer only once that peer has connected.
std::optional<std::set<MemberId>> connected_by_metrics(const std::map<std::string, double>& metrics) {
  if (!metrics.contains("etcd_server_has_leader")) return std::nullopt;
  constexpr std::string_view kRemote = "Remote=\"";
  std::set<MemberId> connected;
  for (const auto& [name, value] : metrics)
    if (const size_t at = name.find(kRemote);
        name.starts_with("etcd_network_active_peers{") && at != std::string::npos && value > 0)
      connected.insert(MemberId(std::strtoull(&name[at + kRemote.size()], nullptr, 16)));
  return connected;
}

bool is_response_of(const MemberReport& report, const pb::Member& member, uint64_t cluster) {
  return report.responds() && report.status.header().member_id() == member.id() &&
         report.status.header().cluster_id() == cluster;
}

// Members that were started alone with the same name and peer URL have the same IDs.
bool are_different_processes(const MemberReport& a, const MemberReport& b) {
  constexpr const char* kStart = "process_start_time_seconds";
  if (!a.metrics.contains(kStart) || !b.metrics.contains(kStart)) return false;
  return a.metrics.at(kStart) != b.metrics.at(kStart);
}

// Heartbeats can get through while entries don't, so knowing a leader proves little. Listing the alarms needs a Raft
// log entry, as a write does, but changes nothing. Reads take another path, and need no role.
void probe_voter(MemberQueries& queries, MemberReport& voter) {
  const auto call = [&](auto query, std::string_view name) {
    auto response = (queries.*query)(voter.endpoint);
    if (absl::IsUnavailable(response.status()))  // the leader may just have changed
      response = (queries.*query)(voter.endpoint);
    const absl::Status& status = response.status();
    if (absl::IsDeadlineExceeded(status) || absl::IsUnavailable(status) || is(status, EtcdError::too_many_requests))
      voter.stall = fmt::format("{} through it fails: {}", name, cause_of(with_cause(status)));
    return response;
  };
  voter.alarms = call(&MemberQueries::alarms, "a proposal");
  if (voter.stall.empty()) call(&MemberQueries::read, "a linearizable read").IgnoreError();
}

// A learner serves neither call, but it must apply entries while it is behind.
void probe_learner(const ProgressProbe& probe, uint64_t committed, MemberReport& learner) {
  const uint64_t applied = learner.status.raftappliedindex();
  if (applied >= committed) return;
  for (const auto began = probe.clock.now(); probe.clock.now() - began < probe.timeout;) {
    const auto status = probe.queries.status(learner.endpoint);
    if (status.ok() && status->raftappliedindex() > applied) return;
    probe.dialog.pause(std::chrono::milliseconds(100));
  }
  learner.stall = fmt::format("it is stuck at Raft entry {} of {}", applied, committed);
}

}  // namespace

std::optional<double> clock_ahead_by_date(const std::string& date, double requested_at, double responded_at) {
  std::tm parts{};
  if (strptime(date.c_str(), "%a, %d %b %Y %H:%M:%S GMT", &parts) == nullptr) return std::nullopt;
  const auto earliest = static_cast<double>(timegm(&parts));
  return least_difference(earliest, earliest + 1, requested_at, responded_at);
}

absl::Status with_cause(const absl::Status& status) {
  const std::string reason = client::connection_error(status);
  return reason.empty() ? status : absl::UnavailableError(reason);
}

bool add_metrics(std::string page, MemberReport& report) {
  if (report.responds() && page.contains("etcd_server_id{") &&
      !page.contains(id_metric(report.status.header().member_id())))
    return false;
  report.metrics_page = std::move(page);
  report.metrics = parse_metrics(report.metrics_page);
  report.connected = connected_by_metrics(report.metrics);
  return true;
}

bool may_be_full(const pb::StatusResponse& status) {
  return !status.errors().empty() || (status.dbsizequota() > 0 && status.dbsize() >= status.dbsizequota() / 2);
}

bool may_need_own_login(const MemberReport& report) {
  return !report.responds() && !is(report.error, EtcdError::auth_failed) &&
         report.metrics_show_leader().value_or(false);
}

void sort_by_knowledge(std::vector<MemberReport>& given) {
  std::ranges::stable_sort(given, std::greater(), [](const MemberReport& each) {
    return std::tuple(each.responds(), !absl::IsUnavailable(each.error), each.status.leader() != 0,
                      each.status.raftappliedindex());
  });
}

MemberReport reach_member(const pb::Member& member, uint64_t cluster, const std::vector<MemberReport>& given,
                          ProbeUrl probe) {
  std::optional<MemberReport> first;
  for (const MemberReport& each : given) {
    if (!is_response_of(each, member, cluster)) continue;
    if (!each.metrics.empty()) return each;
    first = each;
  }
  for (const std::string& url : member.clienturls()) {
    const auto known = std::ranges::find(given, url, &MemberReport::endpoint);
    MemberReport report = known != given.end() ? *known : probe(url);
    if (is_response_of(report, member, cluster)) return report;
    const pb::ResponseHeader& header = report.status.header();
    if (report.responds())
      report = {
          .endpoint = url,
          .error = absl::UnavailableError(fmt::format("member {:x} of {} cluster answers there", header.member_id(),
                                                      header.cluster_id() == cluster ? "this" : "another"))};
    if (!first) first = std::move(report);
  }
  return first.value_or(MemberReport{.error = absl::UnavailableError("it has published no client URL")});
}

void add_views(const std::vector<holdfastpb::PeersResponse>& responses, ClusterId cluster, ClusterReport& report) {
  std::vector<MemberReport>& members = report.members;
  CHECK(responses.size() == members.size());
  for (size_t i = 0; i < members.size(); ++i) members[i].view = cluster::parse_member_status(responses[i].status());
  for (size_t i = 0; i < members.size(); ++i)
    for (const holdfastpb::PeersResponse::Peer& peer : responses[i].peers()) {
      const auto other = std::ranges::find(members, MemberId(peer.member_id()), &MemberReport::id);
      const auto status = cluster::parse_member_status(peer.status());
      if (other == members.end()) {
        if (status) report.outsiders[peer.name()] = *status;
        continue;
      }
      if (!peer.error().empty()) members[i].dial_errors[other->id()] = peer.error();
      if (!other->view) other->view = status;
    }
  for (MemberReport& member : members) {
    if (!member.view || !member.view->is_running()) continue;
    member.is_own_view = member.view->id == member.id() && member.view->cluster == cluster;
    if (member.is_own_view) member.connected = member.view->connected;
  }
}

bool is_non_member(const MemberReport& given, const std::vector<MemberReport>& members, uint64_t cluster) {
  return std::ranges::none_of(members, [&](const MemberReport& each) {
    if (!given.responds()) return each.endpoint == given.endpoint;
    return is_response_of(given, each.member, cluster) && !are_different_processes(given, each);
  });
}

void probe_progress(const ProgressProbe& probe, uint64_t committed, MemberReport& member) {
  if (member.status.leader() == 0) return;
  if (member.member.islearner() || member.status.islearner())
    probe_learner(probe, committed, member);
  else
    probe_voter(probe.queries, member);
  // The member or its leader may have stopped meanwhile.
  const auto status = probe.queries.status(member.endpoint);
  if (status.ok()) member.status.set_leader(status->leader());
  if (status.ok() && status->raftterm() != member.status.raftterm() && member.alarms && !member.stall.empty()) {
    member.stall.clear();  // an etcd member doesn't retry requests that a former leader has lost
    probe_voter(probe.queries, member);
  }
  if (!client::connection_error(status.status()).empty())
    member = {.member = member.member, .endpoint = member.endpoint, .error = with_cause(status.status())};
}

std::vector<std::string> endpoints_for_advice(const ClusterReport& report) {
  const bool has_service = std::ranges::any_of(report.members, &MemberReport::serves);
  std::vector<std::string> endpoints;
  for (const MemberReport& member : report.members)
    if (member.responds() && !member.member.islearner() && (member.serves() || !has_service))
      endpoints.push_back(member.endpoint);
  return endpoints;
}

}  // namespace holdfast::doctor
