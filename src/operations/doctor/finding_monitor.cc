#include "doctor/finding_monitor.h"

#include <algorithm>
#include <utility>

#include "base/errors.h"
#include "cluster/membership_plan.h"

namespace holdfast::doctor {

namespace {

constexpr env::Duration kRoundInterval = std::chrono::seconds(5), kPeerTimeout = std::chrono::seconds(2);
constexpr env::Duration kFirstRoundDelay = std::chrono::seconds(3);  // for the connections and an election
constexpr env::Duration kFindingsAgeMax = 4 * kRoundInterval;

double unix_seconds(const env::Executor& executor) {
  return static_cast<double>(executor.clock().unix_nanoseconds()) / 1e9;
}

Finding checks_missing(std::string problem, std::string member = {}) {
  return {Severity::unknown,
          "not-examined",
          std::move(problem),
          "Other findings may be missing or out of date.",
          "If this persists, check the member's disks and mounts, and read its server log.",
          std::move(member)};
}

void adopt_view(MemberReport& report, const cluster::MemberStatus& view) {
  report.view = view;
  report.is_own_view = true;
  report.connected = view.connected;
  report.status.set_leader(view.leader.value);
  report.status.set_version(view.server_version);
  report.status.set_raftappliedindex(view.applied.value);
}

// Adds the report of a peer. Those of etcd members have no more than whether they respond.
void add_peer(ClusterReport& report, const cluster::MemberStatus& self, const membership::MemberRecord& record,
              const absl::StatusOr<cluster::MemberStatus>& status) {
  MemberReport& peer = report.members.emplace_back(MemberReport{.member = to_message(record)});
  if (!record.client_urls.empty()) peer.endpoint = record.client_urls.front();
  if (cluster::runs_etcd(status)) {
    peer.status.set_raftappliedindex(report.members.front().status.raftindex());
  } else if (!status.ok()) {
    peer.error = status.status();
    report.members.front().dial_errors[record.id] = message(status.status());
  } else if (!status->is_running() || status->id != record.id || status->cluster != self.cluster) {
    peer.error = absl::UnavailableError("the process at its peer URL isn't running as this member");
    peer.view = *status;
  } else {
    adopt_view(peer, *status);
    peer.inspection.set_version(status->health.release);
    peer.inspection.set_rules_digest(status->health.rules_digest);
    if (status->health.release.empty()) peer.inspection_error = absl::UnavailableError("it has just started");
  }
}

bool contains_finding(const std::vector<Finding>& findings, const Finding& wanted) {
  return std::ranges::any_of(findings, [&](const Finding& each) {
    return each.id == wanted.id && each.member == wanted.member && each.severity == wanted.severity;
  });
}

}  // namespace

void RestartHistory::observe(cluster::Incarnation incarnation, env::Instant now) {
  const cluster::Incarnation before = std::exchange(incarnation_, incarnation);
  if (before != incarnation && before != cluster::Incarnation::unknown) restarts_.push_back(now);
  if (restarts_.size() > kLoopRestarts) restarts_.pop_front();
}

bool RestartHistory::is_looping(env::Instant now) const {
  if (restarts_.size() < kLoopRestarts) return false;
  const env::Duration span = restarts_.back() - restarts_.front();
  return span <= std::chrono::hours(2) && now - restarts_.back() <= span;
}

FindingMonitor::FindingMonitor(Parts parts) : parts_(std::move(parts)) {
  parts_.executor.post([this] { parts_.executor.post_after(kFirstRoundDelay, [this] { begin_round(); }); });
}

void FindingMonitor::begin_round() {
  parts_.executor.post_periodic(kRoundInterval, [this] { begin_round(); });
  if (is_inspecting_) return survey();
  is_inspecting_ = true;
  parts_.inspector.post([this] {
    parts_.executor.post([this, inspected = parts_.inspect()]() mutable {
      inspected_ = std::move(inspected);
      is_inspecting_ = false;
      survey();
    });
  });
}

void FindingMonitor::survey() {
  if (is_stopped_ || is_surveying_) return;
  is_surveying_ = true;
  MemberReport own = inspected_;
  parts_.observe(own);
  cluster::MemberStatus self = own.view.value_or(cluster::MemberStatus());
  self.health = inspected_.view.value_or(self).health;
  adopt_view(own, self);
  own.clock_ahead = 0;
  if (!own.findings) own.findings.emplace();
  if (is_inspecting_)
    own.findings->push_back(checks_missing(fmt::format("The local checks of {} are stalled.", own.name())));
  self.health.findings.clear();
  for (const Finding& finding : check_locally(own)) {
    Severity& worst = self.health.findings.try_emplace(finding.id, finding.severity).first->second;
    worst = std::min(worst, finding.severity);
  }
  parts_.publish(self.health);

  std::vector<cluster::Participant> others = cluster::list_participants(self.wanted, self.members);
  std::erase_if(others, [&](const cluster::Participant& each) { return each.member == self.id; });
  std::vector<std::vector<std::string>> urls(others.size());
  std::ranges::transform(others, urls.begin(), &cluster::Participant::urls);
  cluster::StatusSurvey{parts_.executor, &parts_.remote, kPeerTimeout}.query(
      std::move(urls), [this, own, self, others,
                        began = unix_seconds(parts_.executor)](const cluster::StatusSurvey::Responses& statuses) {
        is_surveying_ = false;
        if (is_stopped_) return;
        ClusterReport report{.members = {with_restart_loops(own)}, .is_from_member = true};
        for (size_t i = 0; i < others.size(); ++i) {
          const auto record = std::ranges::find(self.members, others[i].member, &membership::MemberRecord::id);
          if (record == self.members.end()) {
            if (statuses[i].ok()) report.outsiders[others[i].name] = *statuses[i];
            continue;
          }
          add_peer(report, self, *record, statuses[i]);
          MemberReport& peer = report.members.back();
          if (const double time = peer.view ? static_cast<double>(peer.view->unix_ms) / 1e3 : 0; time != 0)
            peer.clock_ahead = least_difference(time, time, began, unix_seconds(parts_.executor));
        }
        find_stalls(report);
        note_restarts(report);
        replace_findings(diagnose(report, {}));
        const MutexLock lock(mutex_);
        report_ = std::move(report);
      });
}

// Heartbeats can get through while entries don't.
void FindingMonitor::find_stalls(ClusterReport& report) {
  const env::Instant now = parts_.executor.now();
  uint64_t newest = 0;
  for (const MemberReport& each : report.members)
    newest = std::max({newest, each.status.raftindex(), each.status.raftappliedindex()});
  const std::map<MemberId, Stall> before = std::exchange(stalls_, {});
  for (MemberReport& each : report.members) {
    const uint64_t applied = each.status.raftappliedindex();
    const auto pending = each.metrics.find("etcd_server_proposals_pending");
    const bool has_proposals = pending != each.metrics.end() && pending->second > 0 && !is_inspecting_;
    if (!each.is_own_view || (applied == newest && !has_proposals)) continue;
    const auto last = before.find(each.id());
    const Stall stall = last != before.end() && last->second.applied == applied ? last->second : Stall{applied, now};
    stalls_.emplace(each.id(), stall);
    if (now - stall.since >= kRoundInterval / 2)
      each.stall = fmt::format("it is stuck at Raft entry {} with writes pending", applied);
  }
}

// These count as local findings of this member, because only it has the evidence.
void FindingMonitor::note_restarts(const ClusterReport& report) {
  const env::Instant now = parts_.executor.now();
  std::map<MemberId, RestartHistory> before = std::exchange(restarts_, {});
  const MutexLock lock(mutex_);
  restart_loops_.clear();
  for (const MemberReport& each : report.members) {
    RestartHistory& history = restarts_[each.id()] = std::move(before[each.id()]);
    if (each.view && each.is_own_view) history.observe(each.view->incarnation, now);
    if (history.is_looping(now))
      restart_loops_.push_back({Severity::warning, "peer-restarts",
                                fmt::format("{} has recently seen {} restart at least {} times.",
                                            report.members.front().name(), each.name(), RestartHistory::kLoopRestarts),
                                "While it is down, the cluster tolerates one fewer failure.",
                                "Read the end of its previous server log. Look for the OOM killer (`dmesg`), and for "
                                "failing liveness probes."});
  }
}

MemberReport FindingMonitor::with_restart_loops(MemberReport inspected) const {
  const MutexLock lock(mutex_);
  if (!inspected.findings) inspected.findings.emplace();
  inspected.findings->insert(inspected.findings->end(), restart_loops_.begin(), restart_loops_.end());
  return inspected;
}

void FindingMonitor::replace_findings(const std::vector<Finding>& findings) {
  MutexLock lock(mutex_);
  const std::vector<Finding> before = std::exchange(findings_, findings);
  diagnosed_at_ = parts_.executor.now();
  lock.unlock();
  for (const Finding& each : before)
    if (!contains_finding(findings, each))
      parts_.log.info("finding cleared", {{"id", each.id}, {"member", each.member}});
  const auto count = [](const std::vector<Finding>& list, const Finding& each) {
    return std::ranges::count(list, each.id, &Finding::id);
  };
  for (const Finding& each : findings) {
    const LogLevel level = each.severity == Severity::note ? LogLevel::info : LogLevel::warn;
    const bool is_additional =
        count(findings, each) > count(before, each) && std::ranges::count(before, each.problem, &Finding::problem) == 0;
    if ((is_additional || !contains_finding(before, each)) && parts_.log.enabled(level))
      parts_.log.write(level, "finding raised",
                       {{"id", each.id},
                        {"severity", name_of(each.severity)},
                        {"member", each.member},
                        {"problem", each.problem},
                        {"advice", each.advice}},
                       __FILE__, __LINE__);
  }
}

std::vector<Finding> FindingMonitor::findings() const {
  const MutexLock lock(mutex_);
  std::vector<Finding> findings = findings_;
  if (!diagnosed_at_ || parts_.executor.now() - *diagnosed_at_ > kFindingsAgeMax)
    findings.insert(std::ranges::find(findings, Severity::note, &Finding::severity),
                    report_.members.empty()
                        ? checks_missing("This member has just started.")
                        : checks_missing("This member's checks are overdue.", report_.members.front().name()));
  return findings;
}

// The advice depends on the other members, as they were in the last round.
std::vector<Finding> FindingMonitor::check_locally(const MemberReport& inspected) const {
  MutexLock lock(mutex_);
  ClusterReport report = report_;
  lock.unlock();
  report.is_from_member = true;
  report.members.resize(std::max<size_t>(report.members.size(), 1));
  return diagnose_locally(report, report.members.front() = with_restart_loops(inspected));
}

void FindingMonitor::export_to(env::Metrics& metrics) const {
  for (const Finding& each : findings())
    metrics
        .gauge("holdfast_finding", "The number of current findings with this ID; see docs/runbooks.md.",
               {{"id", each.id}, {"severity", std::string(name_of(each.severity))}, {"member", each.member}})
        .add(1);
}

}  // namespace holdfast::doctor
