#include "jobs/purger.h"

#include <algorithm>

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "datadir/kept_databases.h"
#include "wal/segments.h"

namespace holdfast::jobs {

namespace {
// The purger checks the disk more often than it usually purges, because the WAL can grow by gigabytes in 30 s.
constexpr env::Duration kCheckInterval = std::chrono::seconds(2);
constexpr int kChecksPerPurge = 15;
// For a follower that doesn't respond, keep as many WAL bytes as the database's size, but at least this much.
constexpr uint64_t kKeptBytesMin = uint64_t{2} << 30;
}  // namespace

Purger::Purger(env::Executor& executor, env::FileSystem& files, env::Process& process, Logger& log, Options options)
    : PeriodicJob(executor, kCheckInterval, FirstRun::at_start),
      files_(files),
      process_(process),
      log_(log),
      options_(std::move(options)) {}

// Beyond --max-wals, the segments may use at most half of their own size plus the free space, and never trigger the
// NOSPACE alarm.
size_t Purger::segments_for_followers(const absl::StatusOr<env::DiskSpace>& space) const {
  const std::vector<consensus::RetentionRequest> needs =
      options_.needs ? options_.needs() : std::vector<consensus::RetentionRequest>();
  if (needs.empty()) return 0;
  NullLogger quiet;
  const auto segments = wal::list_segments(files_, quiet, options_.wal_dir).value_or(std::vector<wal::SegmentName>());
  uint64_t free_bytes = UINT64_MAX;
  if (space.ok()) {
    const uint64_t shared = space->available_bytes + segments.size() * options_.segment_bytes;
    free_bytes = std::min(shared / 2, shared - std::min(shared, 4 * space->low_bytes()));
  }
  size_t most = 0;
  for (const consensus::RetentionRequest& need : needs) {
    const auto first =
        std::find_if(segments.rbegin(), segments.rend(), [&](const auto& s) { return s.first_index <= need.index; });
    const auto count = static_cast<size_t>(first - segments.rbegin()) + 1;
    const uint64_t wanted = std::max(kKeptBytesMin, static_cast<uint64_t>(options_.database_bytes()));
    // With only a part of its entries, a follower needs a snapshot anyway.
    const uint64_t budget = need.is_catching_up ? free_bytes : std::min(free_bytes, wanted);
    if (first != segments.rend() && (count <= options_.keep_wals || count * options_.segment_bytes <= budget))
      most = std::max(most, count);
  }
  return most;
}

void Purger::run() {
  const bool is_due = runs_++ % kChecksPerPurge == 0;
  // Received databases are not purged here: one may still wait to be installed while later ones arrive.
  // Snapshotter::release_databases() deletes those that aren't needed any more.
  if (is_due) purge(options_.snap_dir, {".snap", options_.keep_snaps, wal::Locks::ignored});
  if (is_due && options_.database_bytes && !(options_.is_detached && options_.is_detached()))
    datadir::purge_kept_databases(files_, log_, options_.snap_dir, static_cast<uint64_t>(options_.database_bytes()));
  const absl::StatusOr<env::DiskSpace> space = files_.disk_space(options_.wal_dir);
  const bool is_short = space.ok() && space->available_bytes < 4 * space->low_bytes();
  // The NOSPACE alarm ends only with twice the low mark, and the next segment is allocated at once.
  const bool is_low = space.ok() && space->available_bytes < (2 * space->low_bytes()) + options_.segment_bytes;
  if (options_.keep_wals == 0) return;
  if (!is_due && !is_short && !is_low && !keeps_more_) return;
  const size_t needed = segments_for_followers(space);
  keeps_more_ = needed > options_.keep_wals;
  if (keeps_more_) coverage_probe<"jobs.segments_kept_for_follower">();
  const bool is_full = space.ok() && space->available_bytes < space->low_bytes();
  purge(options_.wal_dir, {".wal", is_full ? 1 : std::max(is_low ? 1 : options_.keep_wals, needed),
                           is_due && !is_low ? wal::Locks::respected : wal::Locks::expected});
}

void Purger::purge(const std::string& directory, const wal::PurgeRule& rule) {
  if (options_.is_detached && options_.is_detached()) return;
  const absl::StatusOr<size_t> gone = wal::purge(files_, log_, directory, rule);
  if (!gone.ok()) process_.die(message(gone.status()));
}

}  // namespace holdfast::jobs
