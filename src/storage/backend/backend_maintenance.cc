#include "backend/backend_maintenance.h"

#include <algorithm>
#include <utility>

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/text.h"

namespace holdfast::backend {

namespace {

constexpr env::Duration kTickInterval = std::chrono::seconds(1);
// After a defragmentation, which may have freed nothing because of a reader.
constexpr env::Duration kPause = std::chrono::seconds(5);
// For this long, the free space must not have shrunk before holes are punched without a request.
constexpr env::Duration kSteadyTime = std::chrono::seconds(3);

}  // namespace

BackendMaintenance::BackendMaintenance(Engine& engine, const BackendOptions& options,
                                       const BackendEnvironment& environment, std::function<void()> publish_sizes)
    : engine_(engine),
      options_(options),
      environment_(environment),
      publish_sizes_(std::move(publish_sizes)),
      defragment_seconds_(environment.metrics.histogram("etcd_disk_backend_defrag_duration_seconds",
                                                        "The latency distribution of backend defragmentation.",
                                                        env::exponential_buckets(0.1, 2, 13))),
      defragment_inflight_(environment.metrics.gauge(
          "etcd_disk_defrag_inflight", "Whether or not defrag is active on the member. 1 means active, 0 means not.")) {
}

void BackendMaintenance::defragment(std::function<void(absl::Status)> done) {
  if (stopped_) return done(absl::OkStatus());  // its successor is densely packed
  if (defragmenting_) return waiting_for_next_.push_back(std::move(done));
  waiting_.push_back(std::move(done));
  begin_defragmentation(Holes::allowed);
}

void BackendMaintenance::begin_defragmentation(Holes holes) {
  coverage_probe<"backend.defragmented">();
  defragmenting_ = holes;
  defragmentation_began_ = environment_.committer.now();
  defragment_inflight_.set(1);
  const EngineSizes before = engine_.sizes();
  environment_.log.info("defragmenting", {{"current-db-size-bytes", before.file_bytes},
                                          {"current-db-size", human_bytes(before.file_bytes)},
                                          {"current-db-size-in-use-bytes", before.in_use_bytes},
                                          {"current-db-size-in-use", human_bytes(before.in_use_bytes)}});
}

void BackendMaintenance::continue_defragmentation() {
  if (const absl::Status corruption = engine_.corruption().structure(); !corruption.ok())
    return end_defragmentation(corruption);
  if (defragmenting_ == Holes::being_punched) {
    const absl::StatusOr<bool> done = engine_.punch_step();
    if (absl::IsUnimplemented(done.status()))
      return end_defragmentation(absl::ResourceExhaustedError(
          "backend: no space left on device for a copy of the database, and the file system can't punch holes"));
    if (!done.ok()) return end_defragmentation(done.status());
    if (*done) defragmenting_ = Holes::punched;
    return;
  }
  const absl::StatusOr<bool> done = engine_.defragment_step(options_.thresholds.import_commit_bytes);
  if (!done.value_or(true)) return;
  if (!absl::IsResourceExhausted(done.status()) || defragmenting_ == Holes::forbidden)
    return end_defragmentation(done.status());
  if (defragmenting_ == Holes::allowed) {
    // Another process may have taken the last bytes, and would take these too.
    if (const std::optional<env::DiskSpace> space = engine_.disk_space();
        space && space->available_bytes < space->low_bytes() / 4 &&
        static_cast<uint64_t>(engine_.sizes().file_bytes) < space->total_bytes / 2)
      return end_defragmentation(done.status());
    coverage_probe<"backend.free_pages_punched">();
    defragmenting_ = Holes::being_punched;
    return;
  }
  environment_.log.warn("returned the free pages to the file system, but there is no room to repack the others",
                        {{"error", message(done.status())}});
  end_defragmentation(absl::OkStatus());
}

void BackendMaintenance::end_defragmentation(const absl::Status& outcome) {
  const env::Instant now = environment_.committer.now();
  defragmenting_.reset();
  spare_since_.reset();
  defragment_inflight_.set(0);
  defragment_seconds_.observe(env::in_seconds(now - defragmentation_began_));
  if (!stopped_) {
    publish_sizes_();
    const EngineSizes after = engine_.sizes();
    if (outcome.ok())
      environment_.log.info("finished defragmenting", {{"current-db-size-bytes", after.file_bytes},
                                                       {"current-db-size-in-use-bytes", after.in_use_bytes}});
    else
      environment_.log.warn("failed to defragment", {{"error", message(outcome)}});
  }
  next_attempt_ = now + (outcome.ok() ? kPause : std::chrono::milliseconds(options_.thresholds.spare_ms));
  const auto finished = std::exchange(waiting_, std::exchange(waiting_for_next_, {}));
  if (!waiting_.empty()) begin_defragmentation(Holes::allowed);
  for (const auto& done : finished) done(outcome);
}

void BackendMaintenance::defragment_if_due(env::Instant now) {
  const EngineSizes sizes = engine_.sizes();
  const auto free = static_cast<uint64_t>(sizes.file_bytes - sizes.in_use_bytes);
  const Thresholds& thresholds = options_.thresholds;
  if (free < std::max<uint64_t>(thresholds.spare_bytes, sizes.in_use_bytes))
    spare_since_.reset();
  else if (!spare_since_)
    spare_since_ = now;
  // If another process is filling the disk, it would take the freed space too. So the free pages stay in the file,
  // unless the free space is steady, and either releasing them would clear the NOSPACE alarm or the database is what
  // has filled the disk.
  const env::DiskSpace space = engine_.disk_space().value_or(env::DiskSpace{});
  const uint64_t trickle = space.low_bytes() / 1024;  // such as a log file
  if (std::exchange(available_bytes_, space.available_bytes) > space.available_bytes + trickle) shrunk_at_ = now;
  const bool is_steady = space.available_bytes >= space.low_bytes() / 4 && now - shrunk_at_ >= kSteadyTime;
  if (is_steady && space.available_bytes < 2 * space.low_bytes() && free >= space.low_bytes() / 4 &&
      (space.available_bytes + free >= 2 * space.low_bytes() ||
       static_cast<uint64_t>(sizes.file_bytes) > space.total_bytes / 4)) {
    environment_.log.audited(Audited::defragmentation, LogLevel::info,
                             "the disk is nearly full, and the database has free pages");
    return begin_defragmentation(Holes::allowed);
  }
  if (spare_since_ && now - *spare_since_ >= std::chrono::milliseconds(thresholds.spare_ms)) {
    environment_.log.audited(Audited::defragmentation, LogLevel::info, "much of the database file has stayed unused");
    begin_defragmentation(Holes::forbidden);
  }
}

// They may also have been compacted.
void BackendMaintenance::forget_repaired_records() {
  const std::unique_ptr<Engine::Reader> reader = engine_.make_reader();
  reader->begin();
  constexpr size_t kRecordsPerTick = 4096;
  const std::vector<std::string> keys = engine_.corruption().records(kRecordsPerTick, last_rechecked_);
  last_rechecked_ = keys.size() < kRecordsPerTick ? "" : keys.back();
  for (const std::string& key : keys) {
    std::string_view value;
    reader->get(Bucket::key, key, value);
    if (reader->take_error().ok()) engine_.corruption().remove_record(key);
  }
  reader->end();
}

std::optional<env::Duration> BackendMaintenance::step() {
  if (defragmenting_) continue_defragmentation();
  if (!stopped_ && options_.maintains_itself) {
    const env::Instant now = environment_.committer.now();
    if (now >= next_tick_) {
      next_tick_ = now + kTickInterval;
      engine_.tick();
      if (!engine_.corruption().empty()) forget_repaired_records();
      if (!defragmenting_ && now >= next_attempt_ && engine_.corruption().structure().ok()) defragment_if_due(now);
    }
    if (!defragmenting_) return std::max(env::Duration(1), next_tick_ - now);
  }
  return defragmenting_ ? std::optional(env::Duration(0)) : std::nullopt;
}

void BackendMaintenance::stop(const absl::Status& outcome) {
  stopped_ = true;
  while (defragmenting_) end_defragmentation(outcome);
}

}  // namespace holdfast::backend
