#include "jobs/emergency_compactor.h"

#include <algorithm>
#include <utility>

#include "api/quota.h"
#include "base/errors.h"
#include "base/wire.h"
#include "jobs/awaitables.h"
#include "mvcc/key_index.h"

namespace holdfast::jobs {

namespace {

constexpr std::string_view kIsNotFull = "no majority of the voters confirms that it is out of space";
constexpr int64_t kDiskReliefBytesMin = 16 << 20;
constexpr env::Duration kDiskStepInterval = std::chrono::seconds(5);
// Writes must work again before Kubernetes' leaders give up their leases, which takes 10 s. So the steps don't wait for
// the next period, or for a member that hangs.
constexpr env::Duration kStepInterval = std::chrono::milliseconds(50), kStatusesMaxAge = std::chrono::seconds(2);

// The database of another member may be slightly larger.
int64_t largest_size(const SpaceReport& report) { return report.size + report.size / 50; }

}  // namespace

uint64_t compacts_at_bytes(const cluster::MemberConfig& config) {
  return config.quota_like_etcd ? 0 : std::max<int64_t>(api::Quota(config.quota_backend_bytes).limit_bytes(), 0);
}

std::string_view reason_to_keep_history(const SpaceReport& report) {
  if (std::ranges::any_of(report.statuses, [](const auto& each) { return cluster::runs_etcd(each.second); }))
    return "a member runs etcd, so only an operator can clear the alarm";
  const int64_t size = largest_size(report);
  // The overhead of a revision may be fixed or proportional.
  const int64_t history = report.usage.bytes - report.usage.live_bytes;
  const double part = static_cast<double>(history) / static_cast<double>(std::max<int64_t>(report.usage.bytes, 1));
  const int64_t freed = std::max(history, static_cast<int64_t>(part * static_cast<double>(size)));
  size_t full = 0, relieved = 0;
  for (const auto& [id, status] : report.statuses) {
    if (!status.ok() || status->id != id || status->compacts_at_bytes == 0 ||
        std::ranges::count(report.voters, id) == 0)
      continue;
    const auto quota = static_cast<int64_t>(status->compacts_at_bytes);
    if (!status->has_full_disk && has_space_again(size, quota)) continue;
    ++full;
    const bool relieves_disk = freed >= std::max(size / 2, kDiskReliefBytesMin);
    if (has_space_again(size - freed, quota) && (!status->has_full_disk || relieves_disk)) ++relieved;
  }
  if (2 * full <= report.voters.size()) return kIsNotFull;
  return 2 * relieved > report.voters.size() ? "" : "there is too little history; delete keys, or add space";
}

EmergencyCompactor::EmergencyCompactor(Parts parts)
    : PeriodicJob(parts.executor, std::chrono::seconds(1), FirstRun::at_start),
      parts_(std::move(parts)),
      compactions_(
          parts_.metrics.counter("holdfast_emergency_compactions_total",
                                 "Compactions that this member ran to clear the NOSPACE alarm under Kubernetes.")) {}

void EmergencyCompactor::run() {
  // The alarm also stops lease renewals, so it is better to start just before it.
  const auto quota = static_cast<int64_t>(compacts_at_bytes(parts_.config));
  const bool is_full = parts_.member.lacks_space() || (quota > 0 && parts_.member.quota_size() > quota - quota / 50);
  if (!is_full) logged_reason_ = {};
  if (!is_full || parts_.member.leader() != parts_.member.member_id()) return;
  const std::shared_ptr<mvcc::Store> store = parts_.member.store();
  if (!store->is_used_by_kubernetes()) return;
  store->expedite_compactions(mvcc::CompactionUrgency::urgent);
  if (is_busy() || store->is_compacting()) return run_after(kStepInterval);
  spawn(parts_.executor.now() < statuses_expire_ ? compact() : refresh_statuses());
}

env::Async<> EmergencyCompactor::refresh_statuses() {
  statuses_ = co_await env::call<cluster::MemberStatuses>(parts_.get_statuses);
  statuses_expire_ = parts_.executor.now() + kStatusesMaxAge;
  run_after({});
}

// Each step discards the older half of the history, so that lists and watches that lag a little can continue.
env::Async<> EmergencyCompactor::compact() {
  std::shared_ptr<mvcc::Store> store = parts_.member.store();
  const MemberId self = parts_.member.member_id();
  statuses_[self] = cluster::MemberStatus{
      .id = self, .has_full_disk = parts_.member.has_low_disk(), .compacts_at_bytes = compacts_at_bytes(parts_.config)};
  const SpaceReport report{parts_.member.quota_size(), store->index().usage_of_prefix(""),
                           parts_.member.cluster()->voters(), statuses_};
  if (const std::string_view reason = reason_to_keep_history(report); !reason.empty()) {
    if (logged_reason_ != reason) parts_.log.warn("not compacting the full database", {{"reason", reason}});
    logged_reason_ = reason;
    co_return;
  }
  const int64_t oldest = store->compacted_revision().value, current = store->current_revision().value;
  store = nullptr;  // a snapshot may replace it
  if (oldest == current) co_return;
  // A disk stays full until the defragmentation, so the steps for it wait for that.
  const auto quota = static_cast<int64_t>(compacts_at_bytes(parts_.config));
  const env::Duration pause = has_space_again(largest_size(report), quota) ? kDiskStepInterval : kStepInterval;
  const int64_t revision = current - (current - oldest) / 2;
  logged_reason_ = kIsNotFull;  // the expected end
  parts_.log.audited(
      Audited::compaction, LogLevel::warn,
      "compacting, because history fills the database and Kubernetes can't compact during the NOSPACE alarm",
      {{"revision", revision},
       {"current-revision", current},
       {"size-bytes", report.size},
       {"history-bytes", report.usage.bytes - report.usage.live_bytes}});
  std::string request;
  wire::Writer(request).put_nonzero_int64(etcdserverpb::CompactionRequest::kRevisionFieldNumber, revision);
  const absl::Status status =
      co_await propose(parts_.proposer, {.reply_on = &parts_.executor}, api::Command::compaction, request);
  run_after(status.ok() ? pause : kStatusesMaxAge);
  if (status.ok()) co_return compactions_.increment();
  parts_.log.warn("failed to compact", {{"error", message(status)}});
}

}  // namespace holdfast::jobs
