#include "jobs/duplicate_check.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "datadir/member_identity.h"
#include "jobs/awaitables.h"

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
  const env::Instant now = parts_.executor.now();
  const bool is_due = !has_verdict_ && now >= next_attempt_;
  if (is_busy() || !(is_due || is_duplicate_ || parts_.reports.is_refused())) return;
  cluster::MemberStatus self = parts_.own_status();
  if (self.members.size() <= 1 && !is_duplicate_) {
    has_verdict_ = !self.members.empty();  // the copy of a single member is a cluster of its own, as in etcd
    return;
  }
  // Some machines can never reach their own URL.
  next_attempt_ = now + std::min<env::Duration>((now - started_) / 4, std::chrono::minutes(1));
  for (membership::MemberRecord& member : self.members)
    if (member.id == self.id && stored_at_ > self.applied) member.peer_urls = stored_urls_;
  spawn(check(std::move(self)));
}

env::Async<> DuplicateCheck::check(cluster::MemberStatus self) {
  const cluster::MemberStatuses statuses =
      co_await query_members({parts_.executor, &parts_.remote, parts_.config.election_timeout()}, self.members);
  const auto own_urls = [&](const cluster::MemberStatus& status) {
    const auto own = std::ranges::find(status.members, self.id, &membership::MemberRecord::id);
    return own == status.members.end() ? std::vector<std::string>() : own->peer_urls;
  };
  std::optional<cluster::Incarnation> at_own_url;
  for (const auto& [id, status] : statuses) {
    if (!status.ok() || !status->is_running() || status->cluster != self.cluster || status->id != id) continue;
    if (id == self.id) at_own_url = status->incarnation;
    if (status->applied <= stored_at_ || own_urls(*status).empty()) continue;
    stored_at_ = status->applied;
    stored_urls_ = own_urls(*status);
  }
  const bool was_duplicate = is_duplicate_;
  has_verdict_ = at_own_url && (stored_at_ <= self.applied || stored_urls_ == own_urls(self));
  if (has_verdict_) is_duplicate_ = at_own_url != self.incarnation;
  Logger& log = parts_.environment.log;
  if (is_duplicate_ && parts_.executor.now() >= next_message_) {
    coverage_probe<"jobs.clone_fences_itself">();
    next_message_ = parts_.executor.now() + std::chrono::minutes(1);
    log.error(
        "this process is a clone, because another one has responded as this member at its stored peer URL; waiting "
        "until that URL leads here. If the original is permanently gone and that isn't possible, delete the marker, "
        "and restart this member and its peers",
        {{"marker", datadir::marker_path(parts_.config, datadir::Marker::duplicate)}});
  }
  if (is_duplicate_ == was_duplicate) co_return;
  if (!is_duplicate_) log.info("the stored peer URL now leads to this process; continuing as the member");
  parts_.impose_fence(is_duplicate_ ? consensus::Fence::duplicate : consensus::Fence::none);
  datadir::set_marker_later(parts_.bulk, parts_.environment, parts_.config, datadir::Marker::duplicate, is_duplicate_);
}

}  // namespace holdfast::jobs
