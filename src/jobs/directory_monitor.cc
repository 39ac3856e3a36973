#include "jobs/directory_monitor.h"

#include <algorithm>
#include <utility>

#include "cluster/identity_rules.h"
#include "fmt/format.h"
#include "wal/replay.h"

namespace holdfast::jobs {

namespace {

// By then, other members with the same problem report it too.
constexpr uint64_t kFailedChecksMin = 3;
// A cluster that has run for longer than this was not created by accident.
constexpr env::Duration kLateMountMax = std::chrono::minutes(5);

std::string guard_path(const cluster::MemberConfig& config) { return config.backend_path() + ".guard"; }

// A copy has no lock, even if it has the same inode number. An error is no evidence.
bool is_unlocked(env::FileSystem& files, const std::string& path) {
  const auto file = files.open(path, env::OpenMode::read);
  if (!file.ok()) return absl::IsNotFound(file.status());
  const auto lock = (*file)->find_lock();
  return lock.ok() && !*lock;
}

}  // namespace

DirectoryMonitor::DirectoryMonitor(Parts parts)
    : PeriodicJob(parts.executor, std::chrono::seconds(parts.config.maintains_database ? 1 : 0),
                  FirstRun::after_interval),
      parts_(std::move(parts)),
      began_(parts_.executor.now()) {
  if (!parts_.config.maintains_database) return;
  // A separate file tells whether this file system reports locks, because the volume may have arrived already.
  env::FileSystem& files = parts_.environment.files;
  const std::string path = parts_.config.member_dir() + "/.touch";
  if (const auto probe = files.open(path, env::OpenMode::create_or_open); probe.ok()) {
    sees_locks_ = (*probe)->try_lock().ok() && !is_unlocked(files, path);
    files.remove(path).IgnoreError();  // the next start reuses it
  } else {
    sees_locks_ = !is_unlocked(files, guard_path(parts_.config));
  }
}

std::string DirectoryMonitor::find_detached_path() const {
  if (!sees_locks_) return "";
  env::FileSystem& files = parts_.environment.files;
  const cluster::MemberConfig& config = parts_.config;
  const bool lacks_guard = is_unlocked(files, guard_path(config));
  if (!lacks_guard && config.wal_dir.empty()) return "";
  if (lacks_guard && !config.wal_dir.empty()) return config.data_dir;
  // In one directory, both locks must be gone, because somebody may have deleted a single file.
  const auto names = env::list_if_present(files, config.wal_path());
  const auto is_own = [&](const std::string& name) {
    return name.ends_with(".wal") && !is_unlocked(files, config.wal_path() + "/" + name);
  };
  if (!names.ok() || std::any_of(names->rbegin(), names->rend(), is_own)) return "";
  return lacks_guard ? config.data_dir : config.wal_dir;
}

void DirectoryMonitor::run() {
  failed_checks_ = find_detached_path().empty() ? 0 : failed_checks_ + 1;
  if (failed_checks_ < kFailedChecksMin || is_querying_) return;
  is_querying_ = true;
  cluster::MemberStatus self = parts_.own_status();
  std::erase_if(self.members, [&](const membership::MemberRecord& member) { return member.id == self.id; });
  cluster::StatusSurvey{parts_.executor, parts_.remote, parts_.config.election_timeout()}.query_members(
      std::move(self.members), [this](const cluster::MemberStatuses& others) {
        is_querying_ = false;
        if (!stopped()) decide(others);
      });
}

void DirectoryMonitor::decide(const cluster::MemberStatuses& others) {
  const cluster::Environment& environment = parts_.environment;
  const std::string path = find_detached_path();
  const absl::StatusOr<bool> finds_wal = wal::exists(environment.files, parts_.config.wal_path());
  if (path.empty() || !finds_wal.ok()) return;
  const absl::StatusOr<wal::Metadata> found =
      *finds_wal ? wal::read_metadata(environment.for_wal(), parts_.config.wal_path()) : wal::Metadata();
  const std::string problem = path + " is no longer the directory that this member has opened";
  const std::string reason =
      !found.ok() ? "the WAL there is unreadable"
                  : cluster::reason_to_stay(
                        {.self = parts_.own_status(),
                         .found_cluster = found->cluster_id,
                         .has_bootstrapped = parts_.has_bootstrapped && parts_.executor.now() - began_ < kLateMountMax},
                        others);
  if (reason.empty()) environment.process.restart(problem + "; restarting with what is there now");
  if (parts_.executor.now() < next_message_) return;
  next_message_ = parts_.executor.now() + std::chrono::seconds(30);
  environment.log.error(
      problem +
          ", and its next start won't find its data. Save a snapshot now, then restore the mount or replace the member",
      {{"not-restarting-because", reason}});
}

}  // namespace holdfast::jobs
