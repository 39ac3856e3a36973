#include "jobs/emergency_compactor.h"

#include <algorithm>
#include <utility>

#include "base/errors.h"
#include "base/wire.h"
#include "mvcc/key_index.h"

namespace holdfast::jobs {

namespace {

// kube-apiserver first writes compact_rev_key after five minutes. Events may have a cluster of their own.
bool is_used_by_kubernetes(const mvcc::KeyIndex& index) {
  constexpr std::string_view kPrefixes[] = {"compact_rev_key", "/registry/namespaces/kube-system", "/registry/events/"};
  return std::ranges::any_of(kPrefixes,
                             [&](std::string_view prefix) { return index.usage_of_prefix(prefix).revisions > 0; });
}

}  // namespace

uint64_t compacts_at_bytes(const cluster::MemberConfig& config) {
  return config.quota_like_etcd ? 0 : std::max<int64_t>(api::Quota(config.quota_backend_bytes).limit_bytes(), 0);
}

std::string_view reason_to_keep_history(const SpaceReport& report) {
  if (std::ranges::any_of(report.statuses, [](const auto& each) { return cluster::runs_etcd(each.second); }))
    return "a member runs etcd, so only an operator can clear the alarm";
  const auto is_full_for_majority = [&](int64_t own_size) {
    const int64_t size = own_size + own_size / 50;  // the database of another member may be slightly larger
    const auto is_full = [&](MemberId id) {
      const auto found = report.statuses.find(id);
      return found != report.statuses.end() && found->second.ok() && found->second->id == id &&
             !has_space_again(size, static_cast<int64_t>(found->second->compacts_at_bytes));
    };
    return 2 * std::ranges::count_if(report.voters, is_full) > std::ssize(report.voters);
  };
  if (!is_full_for_majority(report.size)) return "no majority of the voters confirms that its quota is used up";
  // The overhead of a revision may be fixed or proportional.
  const auto& [keys, revisions, live_bytes, bytes] = report.usage;
  const double live_part = static_cast<double>(live_bytes) / static_cast<double>(std::max<int64_t>(bytes, 1));
  const int64_t remainder =
      std::min(report.size - (bytes - live_bytes), static_cast<int64_t>(live_part * static_cast<double>(report.size)));
  return is_full_for_majority(remainder)
             ? "current values fill the database; delete keys or raise --quota-backend-bytes"
             : "";
}

EmergencyCompactor::EmergencyCompactor(Parts parts)
    : PeriodicJob(parts.executor, std::chrono::seconds(1), FirstRun::at_start),
      parts_(std::move(parts)),
      compactions_(
          parts_.metrics.counter("holdfast_emergency_compactions_total",
                                 "Compactions that this member has made to end the NOSPACE alarm under Kubernetes.")) {}

void EmergencyCompactor::run() {
  if (!parts_.member.lacks_space()) logged_reason_ = {};
  if (is_busy_ || !is_needed()) return;
  is_busy_ = true;
  parts_.get_statuses([this](cluster::MemberStatuses statuses) {
    is_busy_ = false;
    if (!stopped() && is_needed()) decide(std::move(statuses));
  });
}

bool EmergencyCompactor::is_needed() const {
  if (!parts_.member.lacks_space() || parts_.member.leader() != parts_.member.member_id()) return false;
  const std::shared_ptr<mvcc::Store> store = parts_.member.store();
  return !store->is_compacting() && is_used_by_kubernetes(store->index());
}

// Each step discards the older half of the history, so that lists and watches that lag a little can continue.
void EmergencyCompactor::decide(cluster::MemberStatuses statuses) {
  const std::shared_ptr<mvcc::Store> store = parts_.member.store();
  const MemberId self = parts_.member.member_id();
  statuses[self] = cluster::MemberStatus{.id = self, .compacts_at_bytes = compacts_at_bytes(parts_.config)};
  const SpaceReport report{parts_.member.quota_size(), store->index().usage_of_prefix(""),
                           parts_.member.cluster()->voters(), std::move(statuses)};
  if (const std::string_view reason = reason_to_keep_history(report); !reason.empty()) {
    if (logged_reason_ != reason) parts_.log.warn("not compacting during the NOSPACE alarm", {{"reason", reason}});
    logged_reason_ = reason;
    return;
  }
  const int64_t oldest = store->compacted_revision().value, current = store->current_revision().value;
  if (oldest == current) return;
  const int64_t revision = current - (current - oldest) / 2;
  parts_.log.warn(
      "compacting, because history fills the database and Kubernetes can't compact during the NOSPACE alarm",
      {{"revision", revision},
       {"current-revision", current},
       {"size-bytes", report.size},
       {"history-bytes", report.usage.bytes - report.usage.live_bytes}});
  std::string request;
  wire::Writer(request).put_nonzero_int64(etcdserverpb::CompactionRequest::kRevisionFieldNumber, revision);
  is_busy_ = true;
  parts_.proposer.propose({.reply_on = &parts_.executor}, api::Command::compaction, request,
                          [this](std::unique_ptr<apply::Result> result) {
                            is_busy_ = false;
                            if (result->status.ok()) return compactions_.increment();
                            parts_.log.warn("failed to compact", {{"error", message(result->status)}});
                          });
}

}  // namespace holdfast::jobs
