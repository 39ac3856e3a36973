#include "jobs/space_monitor.h"

#include <algorithm>
#include <utility>

#include "apply/alarm_store.h"
#include "base/coverage_probe.h"
#include "base/text.h"
#include "jobs/corruption_monitor.h"
#include "membership/cluster.h"

namespace holdfast::jobs {

namespace {

// How often to check whether the etcd members are gone.
constexpr env::Duration kQueryInterval = std::chrono::seconds(5);
// How often a member with a full disk checks whether the others can still continue without it.
constexpr env::Duration kDecisionInterval = std::chrono::seconds(1);

// False for a member that is down, or whose process responds while it waits for its volume or for a repair.
bool is_member_running(MemberId id, const absl::StatusOr<cluster::MemberStatus>& status) {
  return status.ok() && status->is_running() && status->id == id;
}

bool has_own_alarm(const consensus::MemberInfo& member) {
  return std::ranges::contains(member.alarms(), apply::Alarm{member.member_id(), apply::AlarmType::nospace});
}

}  // namespace

void raise_space_alarm(const consensus::MemberInfo& member, consensus::Proposer& proposer, env::Executor& reply_on,
                       Logger& log, Task then) {
  if (has_own_alarm(member)) return then();
  coverage_probe<"jobs.quota_exceeded">();
  log.audited(Audited::alarm, LogLevel::warn, "message exceeded backend quota; raising alarm");
  proposer.propose({.reply_on = &reply_on}, api::Command::alarm,
                   alarm_request(etcdserverpb::AlarmRequest::ACTIVATE, member.member_id(), etcdserverpb::NOSPACE),
                   [then = std::move(then)](auto) mutable { then(); });
}

SpaceMonitor::SpaceMonitor(Parts parts)
    : PeriodicJob(parts.executor, parts.config.space_check_interval, FirstRun::at_start),
      parts_(std::move(parts)),
      used_ratio_(parts_.metrics.gauge("holdfast_server_quota_used_ratio",
                                       "Fraction of the backend quota in use. At 1, writes are rejected.")),
      warning_(
          parts_.metrics.gauge("holdfast_server_space_warning",
                               "1 if at least 80% of the backend quota is in use, or a disk is full. 0 otherwise.")) {}

void SpaceMonitor::run() {
  const double used = quota_ > 0 ? static_cast<double>(parts_.member.quota_size()) / static_cast<double>(quota_) : 0;
  used_ratio_.set(used);
  warn_about_quota(used);
  const bool disk_full = is_disk_full();
  stops_puts_ = disk_full && (stops_puts_ || has_own_alarm(parts_.member));
  parts_.publish(disk_full, stops_puts_);
  warning_.set(disk_full || warned_percent_ > 0 ? 1 : 0);
  if (is_busy() || !parts_.member.leader()) return;
  if (!disk_full) {
    gave_up_leadership_ = has_missed_responses_ = false;
    const MemberId owner =
        has_own_alarm(parts_.member) ? parts_.member.member_id() : orphaned_alarms_.find(apply::AlarmType::nospace);
    const bool searches = leads() && parts_.member.lacks_space() && parts_.executor.now() >= next_search_at_;
    if ((owner || searches) && may_clear_alarms()) spawn(clear_alarm_without_etcd(owner));
  } else if (parts_.executor.now() >= next_decision_ || parts_.member.waits_for_space()) {
    spawn(decide_about_full_disk());
  }
}

// Each member publishes its own state before it queries the others, so two of them can't both count on the other.
env::Async<> SpaceMonitor::decide_about_full_disk() {
  const auto statuses = co_await env::call<cluster::MemberStatuses>(parts_.get_statuses);
  if (!disk_was_full_) co_return;
  const std::vector<MemberId> voters = parts_.member.cluster()->voters();
  size_t holdfast_with_space = 0, etcd = 0, silent = 0;
  for (const auto& [id, status] : statuses) {
    if (std::ranges::count(voters, id) == 0) continue;
    if (cluster::runs_etcd(status))
      ++etcd;
    else if (!is_member_running(id, status) || status->is_stopping || !status->can_vote())
      ++silent;
    else if (!status->has_full_disk)
      ++holdfast_with_space;
  }
  const size_t with_space = holdfast_with_space + etcd;
  // One late response must not stop the whole cluster.
  const bool depends_on_silent = with_space <= voters.size() / 2 && with_space + silent > voters.size() / 2;
  const bool had_missed_responses = has_missed_responses_;
  has_missed_responses_ = depends_on_silent;
  if (!had_missed_responses && depends_on_silent) co_return;
  next_decision_ = parts_.executor.now() + kDecisionInterval;
  // etcd members don't report their free space, so they are no reason to end an alarm.
  const bool alarm = has_own_alarm(parts_.member);
  if (alarm && holdfast_with_space <= voters.size() / 2) co_return;
  // If this member leads again, the others may have no space either, but run etcd and not say so.
  const bool doubts_etcd = leads() && gave_up_leadership_ && holdfast_with_space <= voters.size() / 2 && etcd > 0;
  stops_puts_ = with_space <= voters.size() / 2 || doubts_etcd;
  if (stops_puts_) {
    parts_.log.audited(Audited::alarm, LogLevel::warn, "a disk is full; raising the NOSPACE alarm");
    // After an error, the next check tries again.
    co_return (co_await raise_alarm(parts_.proposer, parts_.executor, parts_.member.member_id(), etcdserverpb::NOSPACE))
        .IgnoreError();
  }
  if (parts_.member.waits_for_space())
    parts_.process.die("no space left on device; the other members continue without this one");
  if (alarm && may_clear_alarms()) co_return co_await clear_alarm_without_etcd(parts_.member.member_id());
  if (!leads()) co_return;
  const auto stepped_down = co_await env::call<absl::Status>(parts_.step_down, cluster::StepDownReason::full_disk);
  gave_up_leadership_ = gave_up_leadership_ || stepped_down.ok();
}

// Warns once at each of these levels, and again after the usage was clearly lower.
void SpaceMonitor::warn_about_quota(double used) {
  constexpr int kLevels[] = {80, 90, 95};
  constexpr int kForget = 75;
  const int percent = static_cast<int>(used * 100);
  if (percent < kForget) warned_percent_ = 0;
  int reached = 0;
  for (const int level : kLevels)
    if (percent >= level) reached = level;
  if (reached <= warned_percent_) return;
  warned_percent_ = reached;
  const int64_t in_use = parts_.member.db_size_in_use();
  parts_.log.warn("the database has nearly reached its quota; delete keys and compact, or raise --quota-backend-bytes",
                  {{"used-percent", percent},
                   {"quota-size-bytes", quota_},
                   {"quota-size", human_bytes(quota_)},
                   {"current-db-size-in-use-bytes", in_use},
                   {"current-db-size-in-use", human_bytes(in_use)}});
}

bool SpaceMonitor::is_disk_full() {
  bool full = parts_.member.disk_full();
  if (full && !disk_was_full_) parts_.log.error("the disk of the database is full");
  for (const std::string& directory : {parts_.config.snap_dir(), parts_.config.wal_path()}) {
    const absl::StatusOr<env::DiskSpace> space = parts_.files.disk_space(directory);
    if (!space.ok()) continue;
    // A compaction that waits for slow clients must free its space before the disk is full.
    if (const auto store = parts_.member.store();
        store->is_compacting() && space->available_bytes < 4 * space->low_bytes())
      store->expedite_compactions(mvcc::CompactionUrgency::urgent);
    // Once full, a disk must have twice as much free space. The WAL and the database have reserved some space of their
    // own for deletes and compactions (wal::SegmentPreparer, backend::LmdbEngine).
    const uint64_t wanted = space->low_bytes() * (disk_was_full_ ? 2 : 1);
    if (space->available_bytes >= wanted) continue;
    if (!full && !disk_was_full_)
      parts_.log.error("the disk is nearly full", {{"path", directory}, {"available-bytes", space->available_bytes}});
    full = true;
  }
  if (disk_was_full_ && !full) parts_.log.info("the disk has space again");
  disk_was_full_ = full;
  return full;
}

bool SpaceMonitor::may_clear_alarms() const {
  return !parts_.config.quota_like_etcd && parts_.executor.now() >= next_query_at_ &&
         has_space_again(parts_.member.quota_size(), quota_);
}

env::Async<> SpaceMonitor::clear_alarm_without_etcd(MemberId owner) {
  const auto statuses = co_await env::call<cluster::MemberStatuses>(parts_.get_statuses);
  // A member that doesn't respond keeps its previous classification.
  for (const auto& [id, status] : statuses)
    if (status.ok())
      etcd_members_.erase(id);
    else if (cluster::runs_etcd(status))
      etcd_members_.insert(id);
  std::erase_if(etcd_members_, [&](MemberId id) { return !statuses.contains(id); });
  if (!etcd_members_.empty()) {
    next_query_at_ = parts_.executor.now() + kQueryInterval;
    co_return;
  }
  if (!owner) {
    next_search_at_ = parts_.executor.now() + kDecisionInterval;
    const MemberId before = std::exchange(silent_owner_, {});
    for (const apply::Alarm& alarm : parts_.member.alarms())
      if (alarm.type == apply::AlarmType::nospace && statuses.contains(alarm.member) &&
          !is_member_running(alarm.member, statuses.at(alarm.member)))
        silent_owner_ = alarm.member;
    if (!silent_owner_ || silent_owner_ != before) co_return;
    owner = std::exchange(silent_owner_, {});
    parts_.log.audited(Audited::alarm, LogLevel::info, "the member that has raised the NOSPACE alarm isn't running",
                       {{"member-id", owner}});
  }
  coverage_probe<"jobs.space_alarm_cleared">();
  if ((co_await clear_alarm(parts_.proposer, parts_.executor, owner, etcdserverpb::NOSPACE)).ok())
    parts_.log.audited(Audited::alarm, LogLevel::info, "cleared the NOSPACE alarm: there is room again",
                       {{"member-id", owner}});
}

}  // namespace holdfast::jobs
