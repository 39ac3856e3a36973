#include "member/boot.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/permanent_error.h"
#include "datadir/data_check.h"
#include "datadir/data_format.h"
#include "datadir/member_identity.h"
#include "fmt/format.h"
#include "jobs/scrubber.h"
#include "startup/copy_check.h"

namespace holdfast::member {

namespace {

using State = Boot::State;

constexpr env::Duration kPollInterval = std::chrono::milliseconds(100);
constexpr env::Duration kVersionTimeout = std::chrono::seconds(3);

bool is_valid_transition(State from, State to) {
  using enum State;
  switch (from) {
    case waiting_for_lock:
      return to == inspecting;
    case inspecting:
      return to == finding_cluster || to == waiting_for_cluster || to == checking_takeover || to == opening ||
             to == failed;
    case waiting_for_cluster:
      return to == restoring || to == opening || to == failed;
    case finding_cluster:
    case restoring:
    case checking_takeover:
      return to == opening || to == failed;
    case opening:
      return to == verifying || to == repairing || to == waiting_for_cluster || to == failed;
    case repairing:
      return to == opening || to == waiting_for_cluster || to == failed;
    case verifying:
      return to == waiting_for_leader || to == failed;
    case waiting_for_leader:
      return to == waiting_for_second_voter || to == serving;
    case waiting_for_second_voter:
      return to == serving;
    case serving:
    case failed:
      break;
  }
  return false;
}

// A member that was restored alone must not serve clients yet. The others still look empty, so they would restore the
// backup again if this member were cut off and replaced.
bool needs_second_voter(const cluster::MemberConfig& config, const cluster::MemberStatus& status) {
  return !config.restore_from_backup.empty() && status.wanted.size() != 1 &&
         std::ranges::count(status.members, false, &membership::MemberRecord::is_learner) < 2;
}

// Returns true if an error in `state` is a verdict on the data that another start would only repeat.
bool needs_operator(const cluster::MemberConfig& config, State state, const absl::Status& status) {
  if (state != State::inspecting && state != State::opening && state != State::repairing) return false;
  if (!datadir::needs_new_id(status)) return absl::IsFailedPrecondition(status);
  // Automatic membership can replace the data in its next run, and one of two volumes may just be late.
  return !config.is_auto() && config.wal_dir.empty();
}

}  // namespace

bool Boot::enter(State next) {
  MutexLock lock(mutex_);
  if (is_cancelled_) return false;
  const State previous = std::exchange(state_, next);
  lock.unlock();
  CHECK(is_valid_transition(previous, next), "from {} to {}", static_cast<int>(previous), static_cast<int>(next));
  parts_.on_transition(previous, next);
  return true;
}

bool Boot::cancel() {
  const MutexLock lock(mutex_);
  is_cancelled_ = state_ != State::opening && state_ != State::verifying;
  return is_cancelled_;
}

bool Boot::is_cancelled() const {
  const MutexLock lock(mutex_);
  return is_cancelled_;
}

bool Boot::is_processing_data() const {
  using enum State;
  const MutexLock lock(mutex_);
  return state_ == restoring || state_ == checking_takeover || state_ == opening ||
         (state_ == repairing && !repair_->is_waiting()) || state_ == verifying;
}

void Boot::fail(absl::Status status) {
  CHECK(!status.ok());
  if (const MutexLock lock(mutex_); needs_operator(config_, state_, status)) status = make_permanent(std::move(status));
  if (enter(State::failed)) opened_(std::move(status));
}

void Boot::open(UniqueFunction<void(absl::Status)> done) {
  opened_ = std::move(done);
  parts_.executor.post([this] { wait_for_lock(0); });
}

// DIR-05. The other process is usually this member's previous one, which is still shutting down.
void Boot::wait_for_lock(uint64_t polls) {
  env::FileSystem& files = parts_.environment.files;
  if (backend::is_in_use(files, config_.backend_path()) || backend::is_in_use(files, config_.interim_backend_path())) {
    if (polls == 0) {
      parts_.on_progress("waiting for another process to close the database");
      parts_.environment.log.warn("db file is flocked by another process, or taking too long",
                                  {{"path", config_.backend_path()}});
    }
    parts_.executor.post_after(kPollInterval, [this, polls] { wait_for_lock(polls + 1); });
    return;
  }
  if (!enter(State::inspecting)) return;
  if (absl::Status status = inspect(); !status.ok())
    return absl::IsFailedPrecondition(status) ? wait_for_cluster(std::move(status)) : fail(std::move(status));
  if (had_wal_) return has_etcd_database_ ? check_takeover() : open_member();
  if (!config_.is_auto()) return find_cluster();
  wait_for_cluster(datadir::prepare_data_directory(files, config_).status());
}

absl::Status Boot::inspect() {
  RETURN_IF_ERROR(datadir::check_data_format(parts_.environment.files, config_));
  RETURN_IF_ERROR(datadir::discard_unfinished_restore(parts_.environment.for_wal(), config_));
  const absl::StatusOr<bool> has_wal = wal::exists(parts_.environment.files, config_.wal_path());
  RETURN_IF_ERROR(has_wal.status());
  had_wal_ = *has_wal;
  const absl::StatusOr<bool> stores = had_wal_ ? startup::check_for_copy(parts_.environment.for_wal(), config_) : false;
  RETURN_IF_ERROR(stores.status());
  stores_settings_ = *stores;
  RETURN_IF_ERROR(read_database_format());
  return parts_.environment.files.remove_all(config_.restore_dir());
}

absl::Status Boot::read_database_format() {
  const auto format = backend::format_of(parts_.environment.files, config_.backend_path());
  if (!absl::IsDataLoss(format.status())) RETURN_IF_ERROR(format.status());  // opening reports corruption
  has_etcd_database_ = format.ok() && *format == backend::FileFormat::bbolt;
  return absl::OkStatus();
}

void Boot::find_cluster() {
  if (!enter(State::finding_cluster)) return;
  parts_.on_progress("looking for the other members");
  cluster_finder_ = std::make_unique<startup::ClusterFinder>(
      startup::ClusterFinder::Parts{.executor = parts_.executor,
                                    .remote = parts_.network.remote,
                                    .names = parts_.names,
                                    .discovery = parts_.discovery ? &parts_.discovery() : nullptr,
                                    .log = parts_.environment.log},
      config_);
  cluster_finder_->find([this](const absl::StatusOr<cluster::ClusterOrigin>& origin) {
    const absl::Status status = set_origin(origin);
    status.ok() ? open_member() : fail(status);
  });
}

absl::Status Boot::set_origin(const absl::StatusOr<cluster::ClusterOrigin>& origin) {
  RETURN_IF_ERROR(origin.status());
  origin_ = *origin;
  const auto directory = datadir::prepare_data_directory(parts_.environment.files, config_);
  if (!directory.ok() || directory->has_log || directory->has_etcd_database) return directory.status();
  return startup::store_start_settings(parts_.environment.files, config_);
}

// `unusable` is OK for an empty data directory. Startup fails with it unless a new member ID can help.
void Boot::wait_for_cluster(absl::Status unusable) {
  const cluster::Environment& environment = parts_.environment;
  absl::StatusOr<datadir::ClusterIdentity> identity = datadir::ClusterIdentity();
  if (!unusable.ok()) {
    if (!config_.is_auto() || !datadir::needs_new_id(unusable) || auto_finder_ != nullptr)
      return fail(std::move(unusable));
    identity = datadir::read_cluster_identity(environment.for_wal(), config_);
    if (!identity.ok()) return fail(identity.status());
  }
  auto_finder_ = std::make_unique<startup::AutoFinder>(
      startup::AutoFinder::Parts{
          .executor = parts_.executor,
          .remote = *parts_.network.remote,
          .names = parts_.names,
          .files = environment.files,
          .random = environment.random,
          .process = environment.process,
          .log = environment.log,
          .on_wait = [this](const std::string& reason) { parts_.on_progress("waiting for a cluster: " + reason); }},
      config_, std::move(unusable), *std::move(identity));
  if (!enter(State::waiting_for_cluster)) return;
  auto_finder_->find([this](const absl::StatusOr<cluster::ClusterOrigin>& origin) {
    if (absl::Status status = set_origin(origin); !status.ok()) return fail(std::move(status));
    const bool starts_alone = origin->kind == cluster::ClusterOrigin::Kind::bootstrapped && origin->members.size() == 1;
    starts_alone && !config_.restore_from_backup.empty() ? restore() : open_member();
  });
}

void Boot::restore() {
  if (!enter(State::restoring)) return;
  CHECK(parts_.restore && origin_);
  restore_ = std::make_unique<BackupRestore>(*parts_.restore, parts_.backup, config_, parts_.environment,
                                             engine_opener(backend::Sync::no));
  const auto finish = [this, self = origin_->members.front()](absl::Status status) {
    if (status.ok()) status = restore_->install(self);
    restore_->remove_temporary_files();
    if (status.ok()) return open_member();
    fail(make_status(status.code(), fmt::format("--restore-from-backup: {}", message(status))));
  };
  absl::Status prepared = restore_->prepare([this](const std::string& step) {
    parts_.on_progress("restoring the backup: " + step);
    return is_cancelled() ? absl::CancelledError("interrupted") : absl::OkStatus();
  });
  if (!prepared.ok()) return finish(std::move(prepared));
  auto_finder_->confirm_empty(finish);  // the others may have formed a cluster meanwhile
}

void Boot::check_takeover() {
  if (!enter(State::checking_takeover)) return;
  coverage_probe<"member.etcd_data_taken_over">();
  const auto peers = datadir::read_stored_peers(parts_.environment.for_wal(), config_, config_.backend_path());
  if (absl::IsUnknown(peers.status())) return fail(peers.status());
  // The takeover itself reports a corrupt database.
  if (!peers.ok() || !membership::is_too_old_for_a_peer(peers->cluster_version.value_or(membership::Version())))
    return open_member();
  const cluster::VersionSurvey survey{parts_.executor, parts_.network.remote, parts_.environment.log, kVersionTimeout,
                                      LogLevel::debug};
  survey.query(peers->members, [this](const cluster::MemberVersions& versions) {
    absl::Status status = cluster::check_none_too_old(versions);
    status.ok() ? open_member() : fail(std::move(status));
  });
}

cluster::OpenEngine Boot::engine_opener(backend::Sync sync) {
  return [this, sync](const std::string& path) {
    backend::LmdbOptions options = parts_.database;
    options.path = path;
    options.sync = sync;
    options.page_repairs = &cluster::repairs_counter(parts_.environment.metrics, "page");
    return backend::open_lmdb_engine(options, member_files_, parts_.environment.process, parts_.environment.log);
  };
}

void Boot::open_member() {
  if (!enter(State::opening)) return;
  parts_.on_progress("reading the WAL and loading the key index");
  if (absl::Status status = datadir::check_same_cluster(parts_.environment.for_wal(), config_); !status.ok())
    return wait_for_cluster(std::move(status));
  const absl::StatusOr<bool> is_alone =
      datadir::has_marker(parts_.environment.files, config_, datadir::Marker::restored_alone);
  if (!is_alone.ok()) return fail(is_alone.status());
  is_restored_alone_ = *is_alone;
  parts_.member_executors.apply.post([this] {
    cluster::MemberConfig config = config_;
    config.keeps_torn_tail = repair_ == nullptr && !has_etcd_database_ && !origin_;
    const auto& [clock, random, secrets, files, process, metrics, log] = parts_.environment;
    auto opened = Member::open(config, {clock, random, secrets, member_files_, process, metrics, log},
                               parts_.member_executors, engine_opener(database_sync()), parts_.network, origin_);
    const absl::Status status = opened.status();
    if (status.ok()) member_ = *std::move(opened);
    parts_.executor.post([this, status] { status.ok() ? verify() : on_open_failed(status); });
  });
}

void Boot::on_open_failed(absl::Status status) {
  if (has_etcd_database_)  // the takeover may have converted it before the error
    if (absl::Status read = read_database_format(); !read.ok()) return fail(std::move(read));
  const bool is_repairable = startup::is_repairable(status) && !origin_ && !has_etcd_database_;
  if (!is_repairable) return wait_for_cluster(std::move(status));
  if (repair_ != nullptr && !repair_->can_try(status))
    parts_.environment.process.restart(fmt::format("the data is corrupt again after its repair: {}", message(status)));
  repair(std::move(status));
}

void Boot::repair(absl::Status corruption) {
  backend::LmdbOptions database = parts_.database;
  database.path = config_.backend_path();
  database.sync = database_sync();
  if (repair_ == nullptr)
    repair_ =
        std::make_unique<startup::DataRepair>(startup::DataRepair::Parts{.executor = parts_.executor,
                                                                         .remote = *parts_.network.remote,
                                                                         .environment = parts_.environment.for_wal(),
                                                                         .process = parts_.environment.process,
                                                                         .database = std::move(database),
                                                                         .on_progress = parts_.on_progress},
                                              config_);
  if (!enter(State::repairing)) return;
  repair_->run(std::move(corruption), [this](absl::Status status) {
    if (wal::fault_of(status) != wal::Fault::none && startup::is_repairable(status))
      parts_.environment.process.restart(
          fmt::format("the data is corrupt again during its repair: {}", message(status)));
    status.ok() ? open_member() : wait_for_cluster(std::move(status));
  });
}

void Boot::verify() {
  member_files_.enable();
  // The forced removals aren't applied yet.
  if (config_.force_new_cluster && member_->info().cluster()->members().size() > 1)
    if (const absl::Status noted = backup::note_forced_cluster(member_files_, config_.member_dir()); !noted.ok())
      parts_.environment.log.warn("can't record --force-new-cluster for the backup", {{"error", message(noted)}});
  const auto request_scrub = [this] {
    if (jobs::Scrubber* const scrubber = member_->scrubber()) scrubber->suspect_corruption();
  };
  if (const auto& backup = parts_.backup)
    uploader_ = std::make_unique<backup::Uploader>(backup::Uploader::Parts{.source = member_->backup_source(),
                                                                           .environment = parts_.environment,
                                                                           .config = config_,
                                                                           .member_files = member_files_,
                                                                           .time = member_->time_keeper(),
                                                                           .remote = parts_.network.remote,
                                                                           .log = backup->log,
                                                                           .bulk = backup->bulk,
                                                                           .request_scrub = request_scrub},
                                                   backup->options);
  if (!enter(State::verifying)) return;
  // This release doesn't depend on these files, so a disk that is too full for them stops nothing.
  env::FileSystem& files = member_files_;
  for (const absl::Status& status :
       {datadir::store_data_format(files, config_),
        stores_settings_ ? startup::store_start_settings(files, config_) : absl::OkStatus(),
        datadir::store_cluster_of_database(files, config_, member_->info().cluster_id())}) {
    if (status.ok()) continue;
    if (!absl::IsResourceExhausted(status)) return fail(status);
    parts_.environment.log.warn(
        "no space for a marker file; restart this member once there is space, and don't "
        "downgrade it before",
        {{"error", message(status)}});
  }
  parts_.on_progress("comparing the data with the other members");
  member_->check_for_corruption([this](absl::Status status) {
    parts_.executor.post([this, status = std::move(status)] { status.ok() ? opened_(status) : fail(status); });
  });
}

void Boot::start(Member::Events events) {
  if (!enter(State::waiting_for_leader)) return;
  report_wait_for_leader();
  ready_ = std::exchange(events.ready, [this] { parts_.executor.post([this] { on_member_ready(); }); });
  member_->start(std::move(events), is_restored_alone_ ? Member::LeaseExpiry::suspended : Member::LeaseExpiry::running);
  if (uploader_ && !is_restored_alone_) uploader_->start();
}

void Boot::report_wait_for_leader() {
  if (const MutexLock lock(mutex_); is_cancelled_ || state_ != State::waiting_for_leader) return;
  const consensus::Fence fence =
      member_->status().lacks_entries ? consensus::Fence::lost_entries : member_->info().fence();
  parts_.on_progress(fence == consensus::Fence::none ? "applying the Raft log and waiting for a leader"
                                                     : fmt::format("waiting, because {}", describe(fence)));
  parts_.executor.post(
      [this] { parts_.executor.post_after(std::chrono::seconds(1), [this] { report_wait_for_leader(); }); });
}

void Boot::on_member_ready() {
  if (!enter(is_restored_alone_ ? State::waiting_for_second_voter : State::serving)) return;
  is_restored_alone_ ? wait_for_second_voter(0) : ready_();
}

// Until then, no lease expires and no new backup timeline begins.
void Boot::wait_for_second_voter(uint64_t polls) {
  constexpr char kStep[] = "waiting for a second member to get the restored data";
  if (is_cancelled()) return;
  Logger& log = parts_.environment.log;
  if (needs_second_voter(config_, member_->status())) {
    coverage_probe<"member.waits_for_second_voter">();
    if (polls % (std::chrono::minutes(1) / kPollInterval) == 0) log.warn(kStep);
    parts_.on_progress(kStep);
    parts_.executor.post_after(kPollInterval, [this, polls] { wait_for_second_voter(polls + 1); });
    return;
  }
  const absl::Status removed = datadir::set_marker(member_files_, config_, datadir::Marker::restored_alone, false);
  if (!removed.ok()) parts_.environment.process.die(message(removed));
  if (!enter(State::serving)) return;
  member_->resume_lease_expiry();
  if (uploader_) uploader_->start();
  ready_();
}

}  // namespace holdfast::member
