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

// Writes are accepted again when this fraction of the quota is free, and a large request fits. Otherwise the alarm
// would come back with the next writes. For a tiny quota, half of it is enough.
constexpr double kFreePartAgain = 0.05;
constexpr double kFreePartOfTinyQuota = 0.5;
constexpr double kLargeRequestBytes = 2 << 20;
// How often to check whether the etcd members are gone.
constexpr env::Duration kQueryInterval = std::chrono::seconds(5);
// How often a member with a full disk checks whether the others can still continue without it.
constexpr env::Duration kDecisionInterval = std::chrono::seconds(1);

// False for a member that is down, or whose process responds while it waits for its volume or for a repair.
bool is_member_running(MemberId id, const absl::StatusOr<cluster::MemberStatus>& status) {
  return status.ok() && status->is_running() && status->id == id;
}

}  // namespace

int64_t size_to_end_alarm(int64_t quota) {
  const auto bytes = static_cast<double>(quota);
  return quota -
         static_cast<int64_t>(std::clamp(kLargeRequestBytes, kFreePartAgain * bytes, kFreePartOfTinyQuota * bytes));
}

SpaceMonitor::SpaceMonitor(Parts parts, Options options)
    : PeriodicJob(parts.executor, options.interval, FirstRun::at_start),
      parts_(std::move(parts)),
      options_(std::move(options)),
      quota_(options_.quota_backend_bytes),
      used_ratio_(parts_.metrics.gauge("holdfast_server_quota_used_ratio",
                                       "Fraction of the backend quota in use. At 1, writes are rejected.")),
      warning_(
          parts_.metrics.gauge("holdfast_server_space_warning",
                               "1 if at least 80% of the backend quota is in use, or a disk is full. 0 otherwise.")) {}

void SpaceMonitor::run() {
  const double used = used_part_of_quota();
  used_ratio_.set(used);
  warn_about_quota(used);
  const bool disk_full = is_disk_full();
  stops_puts_ = disk_full && (stops_puts_ || has_alarm());
  parts_.publish(disk_full, stops_puts_);
  warning_.set(disk_full || warned_percent_ > 0 ? 1 : 0);
  expedite_compactions(used, disk_full);
  if (busy_ || !parts_.member.leader()) return;
  if (!disk_full) {
    gave_up_leadership_ = has_missed_responses_ = false;
    const MemberId owner = has_alarm() ? parts_.member.member_id() : orphaned_alarms_.find(apply::AlarmType::nospace);
    const bool searches = leads() && parts_.member.lacks_space() && parts_.executor.now() >= next_search_at_;
    if ((owner || searches) && may_clear_alarms()) clear_alarm_without_etcd(owner);
  } else if (parts_.executor.now() >= next_decision_ || parts_.member.waits_for_space()) {
    busy_ = true;
    parts_.get_statuses([this](const cluster::MemberStatuses& statuses) {
      busy_ = false;
      if (!stopped() && disk_was_full_) decide_about_full_disk(statuses);
    });
  }
}

// A compaction that waits for slow clients must free its space before the alarm, not after it.
void SpaceMonitor::expedite_compactions(double used, bool disk_full) {
  constexpr double kCriticalPartOfQuota = 0.9;
  constexpr uint64_t kDiskMarginFactor = 4;
  const auto is_almost_low = [this](const std::string& directory) {
    const absl::StatusOr<env::DiskSpace> space = parts_.files.disk_space(directory);
    return space.ok() && space->available_bytes < kDiskMarginFactor * space->low_bytes();
  };
  const std::shared_ptr<mvcc::Store> store = parts_.member.store();
  if (!store->is_compacting()) return;
  if (disk_full || used >= kCriticalPartOfQuota || std::ranges::any_of(options_.directories, is_almost_low))
    store->expedite_compactions(mvcc::CompactionUrgency::critical);
  else if (warned_percent_ > 0)
    store->expedite_compactions(mvcc::CompactionUrgency::needs_space);
}

// Each member publishes its own state before it queries the others, so two of them can't both count on the other.
void SpaceMonitor::decide_about_full_disk(const cluster::MemberStatuses& statuses) {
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
  if (!had_missed_responses && depends_on_silent) return;
  next_decision_ = parts_.executor.now() + kDecisionInterval;
  // etcd members don't report their free space, so they are no reason to end an alarm.
  const bool alarm = has_alarm();
  if (alarm && holdfast_with_space <= voters.size() / 2) return;
  // If this member leads again, the others may have no space either, but run etcd and not say so.
  const bool doubts_etcd = leads() && gave_up_leadership_ && holdfast_with_space <= voters.size() / 2 && etcd > 0;
  stops_puts_ = with_space <= voters.size() / 2 || doubts_etcd;
  if (stops_puts_) return raise();
  if (parts_.member.waits_for_space())
    parts_.process.die("no space left on device; the other members continue without this one");
  if (alarm && may_clear_alarms()) clear_alarm_without_etcd(parts_.member.member_id());
  if (!busy_ && leads()) step_down();
}

void SpaceMonitor::raise() {
  busy_ = true;
  parts_.log.audited(Audited::alarm, LogLevel::warn, "a disk is full; raising the NOSPACE alarm");
  raise_alarm(parts_.proposer, parts_.executor, parts_.member.member_id(), etcdserverpb::NOSPACE,
              [this](const absl::Status&) { busy_ = false; });  // after an error, the next check tries again
}

void SpaceMonitor::step_down() {
  busy_ = true;
  parts_.step_down(cluster::StepDownReason::full_disk, [this](const absl::Status& status) {
    busy_ = false;
    gave_up_leadership_ = gave_up_leadership_ || status.ok();
  });
}

double SpaceMonitor::used_part_of_quota() const {
  if (quota_.limit_bytes() <= 0) return 0;
  return static_cast<double>(parts_.member.quota_size()) / static_cast<double>(quota_.limit_bytes());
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
                   {"quota-size-bytes", quota_.limit_bytes()},
                   {"quota-size", human_bytes(quota_.limit_bytes())},
                   {"current-db-size-in-use-bytes", in_use},
                   {"current-db-size-in-use", human_bytes(in_use)}});
}

bool SpaceMonitor::is_disk_full() {
  bool full = parts_.member.disk_full();
  if (full && !disk_was_full_) parts_.log.error("the disk of the database is full");
  for (const std::string& directory : options_.directories) {
    const absl::StatusOr<env::DiskSpace> space = parts_.files.disk_space(directory);
    if (!space.ok()) continue;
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

bool SpaceMonitor::has_alarm() const {
  const std::vector<apply::Alarm> alarms = parts_.member.alarms();
  return std::find(alarms.begin(), alarms.end(), apply::Alarm{parts_.member.member_id(), apply::AlarmType::nospace}) !=
         alarms.end();
}

bool SpaceMonitor::may_clear_alarms() const {
  return !options_.quota_like_etcd && has_space_again(parts_.member.quota_size(), quota_.limit_bytes());
}

void SpaceMonitor::clear_alarm_without_etcd(MemberId owner) {
  if (parts_.executor.now() < next_query_at_) return;
  busy_ = true;
  parts_.get_statuses([this, owner](const cluster::MemberStatuses& statuses) {
    busy_ = false;
    if (stopped()) return;
    // A member that doesn't respond keeps its previous classification.
    for (const auto& [id, status] : statuses)
      if (status.ok())
        etcd_members_.erase(id);
      else if (cluster::runs_etcd(status))
        etcd_members_.insert(id);
    std::erase_if(etcd_members_, [&](MemberId id) { return !statuses.contains(id); });
    if (!etcd_members_.empty()) return void(next_query_at_ = parts_.executor.now() + kQueryInterval);
    if (owner) return clear_alarm(owner);
    next_search_at_ = parts_.executor.now() + kDecisionInterval;
    const MemberId before = std::exchange(silent_owner_, {});
    for (const apply::Alarm& alarm : parts_.member.alarms())
      if (alarm.type == apply::AlarmType::nospace && statuses.contains(alarm.member) &&
          !is_member_running(alarm.member, statuses.at(alarm.member)))
        silent_owner_ = alarm.member;
    if (!silent_owner_ || silent_owner_ != before) return;
    parts_.log.audited(Audited::alarm, LogLevel::info, "the member that has raised the NOSPACE alarm isn't running",
                       {{"member-id", before}});
    clear_alarm(std::exchange(silent_owner_, {}));
  });
}

void SpaceMonitor::clear_alarm(MemberId owner) {
  coverage_probe<"jobs.space_alarm_cleared">();
  busy_ = true;
  holdfast::jobs::clear_alarm(
      parts_.proposer, parts_.executor, owner, etcdserverpb::NOSPACE, [this, owner](const absl::Status& status) {
        busy_ = false;
        if (status.ok())
          parts_.log.audited(Audited::alarm, LogLevel::info, "cleared the NOSPACE alarm: there is room again",
                             {{"member-id", owner}});
      });
}

}  // namespace holdfast::jobs
