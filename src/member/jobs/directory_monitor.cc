#include "jobs/directory_monitor.h"

#include <utility>

#include "cluster/identity_rules.h"
#include "fmt/format.h"
#include "jobs/awaitables.h"
#include "wal/replay.h"

namespace holdfast::jobs {

namespace {

// By then, other members with the same problem report it too.
constexpr uint64_t kFailedChecksMin = 3;
// A cluster that has run for longer than this was not created by accident.
constexpr env::Duration kLateMountMax = std::chrono::minutes(5);

}  // namespace

DirectoryMonitor::DirectoryMonitor(Parts parts)
    : PeriodicJob(parts.executor, std::chrono::seconds(parts.config.maintains_database ? 1 : 0),
                  FirstRun::after_interval),
      parts_(std::move(parts)),
      began_(parts_.executor.now()),
      probe_(parts_.environment.files, parts_.config) {
  if (parts_.config.maintains_database) probe_.enable();
}

void DirectoryMonitor::run() {
  failed_checks_ = find_detached_path().empty() ? 0 : failed_checks_ + 1;
  if (failed_checks_ >= kFailedChecksMin && !is_busy()) spawn(restart_if_spared());
}

env::Async<> DirectoryMonitor::restart_if_spared() {
  cluster::MemberStatus self = parts_.own_status();
  std::erase_if(self.members, [&](const membership::MemberRecord& member) { return member.id == self.id; });
  const cluster::MemberStatuses others = co_await query_members(
      {parts_.executor, parts_.remote, parts_.config.election_timeout()}, std::move(self.members));
  const cluster::Environment& environment = parts_.environment;
  const std::string path = find_detached_path();
  const absl::StatusOr<bool> finds_wal = wal::exists(environment.files, parts_.config.wal_path());
  if (path.empty() || !finds_wal.ok()) co_return;
  const absl::StatusOr<wal::Metadata> found =
      *finds_wal ? wal::read_metadata(environment.for_wal(), parts_.config.wal_path()) : wal::Metadata();
  const std::string problem = path + " is no longer the directory that this member has opened";
  const std::string reason =
      !found.ok() ? "the WAL there is unreadable"
                  : cluster::reason_to_stay(
                        {.self = parts_.own_status(),
                         .found_cluster = found->cluster_id,
                         .has_bootstrapped = parts_.has_bootstrapped && parts_.executor.now() - began_ < kLateMountMax,
                         .found_mount_points = parts_.config.mount_points()},
                        others);
  if (reason.empty()) environment.process.restart(problem + "; restarting with what is there now");
  if (parts_.executor.now() < next_message_) co_return;
  next_message_ = parts_.executor.now() + std::chrono::seconds(30);
  environment.log.error(
      problem +
          ", and its next start won't find its data. Save a snapshot now, then restore the mount or replace the member",
      {{"not-restarting-because", reason}});
}

}  // namespace holdfast::jobs
