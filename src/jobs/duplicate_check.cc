#include "jobs/duplicate_check.h"

#include <algorithm>
#include <utility>

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "datadir/member_identity.h"

namespace holdfast::jobs {

DuplicateCheck::DuplicateCheck(Parts parts)
    : PeriodicJob(parts.executor, std::chrono::seconds(1), FirstRun::at_start), parts_(std::move(parts)) {
  const absl::StatusOr<bool> is_marked =
      datadir::has_marker(parts_.environment.files, parts_.config, datadir::Marker::duplicate);
  if (!is_marked.ok()) parts_.environment.process.die(message(is_marked.status()));
  is_duplicate_ = *is_marked;
  if (is_duplicate_) parts_.impose_fence(consensus::Fence::duplicate);
}

void DuplicateCheck::run() {
  if (is_querying_ || (has_checked_ && !is_duplicate_ && !parts_.reports.is_refused())) return;
  cluster::MemberStatus self = parts_.own_status();
  // The copy of a single member is a cluster of its own, as in etcd.
  has_checked_ = !self.members.empty();
  if (self.members.size() <= 1 && !is_duplicate_) return;
  for (membership::MemberRecord& member : self.members)
    if (member.id == self.id && !stored_urls_.empty()) member.peer_urls = stored_urls_;
  is_querying_ = true;
  cluster::StatusSurvey{parts_.executor, &parts_.remote, parts_.config.election_timeout()}.query_members(
      self.members, [this, self](const cluster::MemberStatuses& statuses) {
        is_querying_ = false;
        if (!stopped()) conclude(self, statuses);
      });
}

void DuplicateCheck::conclude(const cluster::MemberStatus& self, const cluster::MemberStatuses& statuses) {
  const bool was_duplicate = is_duplicate_;
  Index newest = self.applied;
  stored_urls_.clear();
  for (const auto& [id, status] : statuses) {
    if (!status.ok() || !status->is_running() || status->cluster != self.cluster || status->id != id) continue;
    if (id == self.id) is_duplicate_ = status->incarnation != self.incarnation;
    const auto own = std::ranges::find(status->members, self.id, &membership::MemberRecord::id);
    if (own == status->members.end() || status->applied <= newest) continue;
    newest = status->applied;
    stored_urls_ = own->peer_urls;
  }
  Logger& log = parts_.environment.log;
  if (is_duplicate_ && parts_.executor.now() >= next_message_) {
    coverage_probe<"jobs.clone_fences_itself">();
    next_message_ = parts_.executor.now() + std::chrono::minutes(1);
    log.error(
        "this process is a clone, because another one has responded as this member at its stored peer URL; waiting "
        "until that URL leads here. "
        "If the original is gone for good and this machine can't reach its own URL, delete the marker and restart",
        {{"marker", datadir::marker_path(parts_.config, datadir::Marker::duplicate)}});
  }
  if (is_duplicate_ == was_duplicate) return;
  if (!is_duplicate_) log.info("the stored peer URL now leads to this process; continuing as the member");
  parts_.impose_fence(is_duplicate_ ? consensus::Fence::duplicate : consensus::Fence::none);
  parts_.bulk.post([&config = parts_.config, &environment = parts_.environment, value = is_duplicate_] {
    const absl::Status status = datadir::set_marker(environment.files, config, datadir::Marker::duplicate, value);
    if (!status.ok()) environment.log.warn("failed to store a marker", {{"error", message(status)}});
  });
}

}  // namespace holdfast::jobs
