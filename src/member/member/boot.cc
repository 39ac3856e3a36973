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
#include "member/founding.h"
#include "startup/copy_check.h"
#include "startup/forced_start.h"

namespace holdfast::member {

namespace {

using State = Boot::State;

constexpr env::Duration kPollInterval = std::chrono::milliseconds(100);
constexpr env::Duration kVersionTimeout = std::chrono::seconds(3);
constexpr env::Duration kFoundingCheckInterval = std::chrono::seconds(3), kWarningInterval = std::chrono::seconds(30);

absl::Status cancelled() { return absl::CancelledError("interrupted"); }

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

void Boot::open(UniqueFunction<void(absl::Status)> done) {
  parts_.executor.post([this, done = std::move(done)]() mutable { workflow_.start(run(std::move(done))); });
}

env::Async<> Boot::run(UniqueFunction<void(absl::Status)> done) {
  absl::Status status = co_await open_and_verify();
  if (const MutexLock lock(mutex_); !status.ok() && needs_operator(config_, state_, status))
    status = make_permanent(std::move(status));
  if (status.ok() || enter(State::failed)) done(std::move(status));
}

env::Async<absl::Status> Boot::open_and_verify() {
  using Step = startup::StartPlan::Step;
  co_await wait_for_volume();
  co_await wait_for_lock();
  if (!enter(State::inspecting)) co_return cancelled();
  CO_RETURN_IF_ERROR(co_await inspect());
  if (plan_.step == Step::take_over) CO_RETURN_IF_ERROR(co_await check_takeover());
  if (plan_.step == Step::find_cluster) CO_RETURN_IF_ERROR(co_await find_cluster());
  if (plan_.step == Step::wait_for_cluster)
    CO_RETURN_IF_ERROR(co_await wait_for_cluster(
        plan_.has_wal ? plan_.unusable : datadir::prepare_data_directory(parts_.environment.files, config_).status()));
  while (member_ == nullptr)
    if (absl::Status unusable = co_await open_or_repair(); !unusable.ok())
      CO_RETURN_IF_ERROR(co_await wait_for_cluster(std::move(unusable)));
  co_return co_await verify();
}

// DIR-05. The other process is usually this member's previous one, which is still shutting down.
env::Async<> Boot::wait_for_lock() {
  const auto is_locked = [&files = parts_.environment.files, this] {
    return backend::is_in_use(files, config_.backend_path()) ||
           backend::is_in_use(files, config_.interim_backend_path());
  };
  if (!is_locked()) co_return;
  parts_.on_progress("waiting for another process to close the database");
  parts_.environment.log.warn("db file is flocked by another process, or taking too long",
                              {{"path", config_.backend_path()}});
  do {
    co_await env::delay(parts_.executor, kPollInterval);
  } while (is_locked());
}

void Boot::report_wait(const std::string& what, const std::string& reason) {
  parts_.on_progress(fmt::format("{}: {}", what, reason));
  if (parts_.executor.now() < next_warning_) return;
  next_warning_ = parts_.executor.now() + kWarningInterval;
  parts_.environment.log.warn(what, {{"reason", reason}});
}

env::Async<> Boot::wait_for_volume() {
  for (std::string reason; !(reason = startup::find_missing_data_volume(parts_.environment.files, config_)).empty();) {
    report_wait("waiting for a volume", reason);
    co_await env::delay(parts_.executor, kPollInterval);
  }
}

env::Async<absl::Status> Boot::inspect() {
  const wal::WalEnvironment environment = parts_.environment.for_wal();
  if (has_force_flag_) {
    const absl::StatusOr<std::string> reason =
        co_await startup::find_reason_not_to_force({parts_.executor, *parts_.network.remote, environment, config_});
    CO_RETURN_IF_ERROR(reason.status());
    config_.force_new_cluster = reason->empty();
    if (!reason->empty()) environment.logger.warn("ignoring --force-new-cluster", {{"reason", *reason}});
  }
  const absl::StatusOr<startup::StartPlan> plan = startup::plan_start(environment, parts_.names, config_);
  CO_RETURN_IF_ERROR(plan.status());
  plan_ = *plan;
  if (plan_.discards_restore) CO_RETURN_IF_ERROR(datadir::discard_unfinished_restore(environment, config_));
  if (!has_force_flag_)
    CO_RETURN_IF_ERROR(datadir::set_marker(environment.files, config_, datadir::Marker::forced, false));
  co_return environment.files.remove_all(config_.restore_dir());
}

absl::Status Boot::check_founding_records() {
  env::FileSystem& files = parts_.environment.files;
  if (parts_.executor.now() >= next_founding_check_) {  // a store charges for each request
    if (constexpr char kStep[] = "checking whether the backup belongs to an earlier cluster";
        parts_.backup && founding_objection_.ok()) {
      parts_.on_progress(kStep);
      parts_.environment.log.info(kStep);
    }
    founding_objection_ = check_may_bootstrap({.files = files,
                                               .config = config_,
                                               .backup = parts_.backup ? &parts_.backup->bulk.store : nullptr,
                                               .restore = parts_.restore ? &*parts_.restore : nullptr});
    next_founding_check_ = parts_.executor.now() + kFoundingCheckInterval;
  }
  ASSIGN_OR_RETURN(const bool has_wal, wal::exists(files, config_.wal_path()));
  // `start-over` needs the directory, which must belong to the member's user.
  if (!founding_objection_.ok()) RETURN_IF_ERROR(files.create_directories(config_.data_dir));
  if (has_wal)
    parts_.environment.process.restart(
        fmt::format("{} has appeared, as after a late mount; restarting", config_.wal_path()));
  return founding_objection_;
}

env::Async<absl::Status> Boot::find_cluster() {
  if (!enter(State::finding_cluster)) co_return cancelled();
  parts_.on_progress("looking for the other members");
  startup::ClusterFinder finder(
      {.executor = parts_.executor,
       .remote = parts_.network.remote,
       .names = parts_.names,
       .discovery = parts_.discovery ? &parts_.discovery() : nullptr,
       .log = parts_.environment.log,
       .check_may_bootstrap = [this] { return check_founding_records(); },
       .on_wait = [this](const std::string& reason) { report_wait("waiting for a cluster", reason); }},
      config_);
  co_return set_origin(co_await finder.find());
}

absl::Status Boot::set_origin(const absl::StatusOr<cluster::ClusterOrigin>& origin) {
  RETURN_IF_ERROR(origin.status());
  origin_ = *origin;
  ASSIGN_OR_RETURN(config_.starts_over, datadir::may_start_over(parts_.environment.files, config_));
  const auto directory = datadir::prepare_data_directory(parts_.environment.files, config_);
  if (!directory.ok() || directory->has_log || directory->has_etcd_database) return directory.status();
  return startup::store_start_settings(parts_.environment.files, config_);
}

// `unusable` is OK for an empty data directory. Startup fails with it unless a new member ID can help.
env::Async<absl::Status> Boot::wait_for_cluster(absl::Status unusable) {
  const cluster::Environment& environment = parts_.environment;
  absl::StatusOr<datadir::ClusterIdentity> identity = datadir::ClusterIdentity();
  if (!unusable.ok()) {
    if (!config_.is_auto() || !datadir::needs_new_id(unusable) || auto_finder_ != nullptr) co_return unusable;
    identity = datadir::read_cluster_identity(environment.for_wal(), config_);
    CO_RETURN_IF_ERROR(identity.status());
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
          .on_wait = [this](const std::string& reason) { parts_.on_progress("waiting for a cluster: " + reason); },
          .check_may_bootstrap = [this] { return check_founding_records(); }},
      config_, std::move(unusable), *std::move(identity));
  if (!enter(State::waiting_for_cluster)) co_return cancelled();
  const startup::ClusterFinder::Result origin = co_await auto_finder_->find();
  CO_RETURN_IF_ERROR(set_origin(origin));
  const bool starts_alone = origin->kind == cluster::ClusterOrigin::Kind::bootstrapped && origin->members.size() == 1;
  if (!starts_alone || config_.restore_from_backup.empty()) co_return absl::OkStatus();
  co_return co_await restore(origin->members.front());
}

env::Async<absl::Status> Boot::restore(membership::MemberRecord self) {
  if (!enter(State::restoring)) co_return cancelled();
  CHECK(parts_.restore);
  restore_ = std::make_unique<BackupRestore>(*parts_.restore, parts_.backup, config_, parts_.environment,
                                             engine_opener(backend::Sync::no));
  absl::Status status = restore_->prepare([this](const std::string& step) {
    parts_.on_progress("restoring the backup: " + step);
    return is_cancelled() ? cancelled() : absl::OkStatus();
  });
  if (status.ok()) status = co_await auto_finder_->confirm_empty();  // the others may have formed a cluster meanwhile
  if (status.ok()) status = restore_->install(self);
  restore_->remove_temporary_files();
  co_return status.ok() ? status
                        : make_status(status.code(), fmt::format("--restore-from-backup: {}", message(status)));
}

env::Async<absl::Status> Boot::check_takeover() {
  if (!enter(State::checking_takeover)) co_return cancelled();
  coverage_probe<"member.etcd_data_taken_over">();
  const auto peers = datadir::read_stored_peers(parts_.environment.for_wal(), config_, config_.backend_path());
  if (absl::IsUnknown(peers.status())) co_return peers.status();
  // The takeover itself reports a corrupt database.
  if (!peers.ok() || !membership::is_too_old_for_a_peer(peers->cluster_version.value_or(membership::Version())))
    co_return absl::OkStatus();
  const cluster::VersionSurvey survey{parts_.executor, parts_.network.remote, parts_.environment.log, kVersionTimeout,
                                      LogLevel::debug};
  co_return cluster::check_none_too_old(
      co_await env::call<cluster::MemberVersions>(&cluster::VersionSurvey::query, survey, peers->members));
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

// Returns OK if the member is open, or if a repair has made another attempt worthwhile. After an error for which
// needs_new_id() is true, automatic membership sets the data aside.
env::Async<absl::Status> Boot::open_or_repair() {
  if (!enter(State::opening)) co_return cancelled();
  parts_.on_progress("reading the WAL and loading the key index");
  CO_RETURN_IF_ERROR(datadir::check_same_cluster(parts_.environment.for_wal(), config_));
  const absl::StatusOr<bool> is_alone =
      datadir::has_marker(parts_.environment.files, config_, datadir::Marker::restored_alone);
  CO_RETURN_IF_ERROR(is_alone.status());
  is_restored_alone_ = *is_alone;
  env::Pending<absl::Status> opening;
  parts_.member_executors.apply.post([this, done = opening.callback_via(parts_.executor)] {
    const auto& [clock, random, secrets, files, process, metrics, log] = parts_.environment;
    auto opened = Member::open(config_, {clock, random, secrets, member_files_, process, metrics, log},
                               parts_.member_executors, engine_opener(database_sync()), parts_.network, origin_);
    const absl::Status status = opened.status();
    if (status.ok()) member_ = *std::move(opened);
    done(status);
  });
  const absl::Status status = co_await opening;
  if (status.ok()) co_return status;
  // The takeover may have converted the database.
  const auto is_etcd = plan_.has_etcd_database ? startup::has_etcd_database(parts_.environment.files, config_) : false;
  CO_RETURN_IF_ERROR(is_etcd.status());
  if (!startup::is_repairable(status) || origin_ || *is_etcd) co_return status;
  if (repair_ != nullptr && !repair_->can_try(status))
    parts_.environment.process.restart(fmt::format("the data is corrupt again after its repair: {}", message(status)));
  co_return co_await repair(status);
}

env::Async<absl::Status> Boot::repair(absl::Status corruption) {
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
  if (!enter(State::repairing)) co_return cancelled();
  const absl::Status status = co_await repair_->run(std::move(corruption));
  if (wal::fault_of(status) != wal::Fault::none && startup::is_repairable(status))
    parts_.environment.process.restart(fmt::format("the data is corrupt again during its repair: {}", message(status)));
  co_return status;
}

env::Async<absl::Status> Boot::verify() {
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
  if (!enter(State::verifying)) co_return cancelled();
  // This release doesn't depend on these files, so a disk that is too full for them stops nothing.
  env::FileSystem& files = member_files_;
  for (const absl::Status& status :
       {datadir::store_data_format(files, config_),
        plan_.stores_settings ? startup::store_start_settings(files, config_) : absl::OkStatus(),
        has_force_flag_ ? datadir::set_marker(files, config_, datadir::Marker::forced, true) : absl::OkStatus(),
        startup::store_data_volume(files, config_),
        datadir::store_cluster_of_database(files, config_, member_->info().cluster_id())}) {
    if (status.ok()) continue;
    if (!absl::IsResourceExhausted(status)) co_return status;
    parts_.environment.log.warn(
        "no space for a marker file; restart this member once there is space, and don't "
        "downgrade it before",
        {{"error", message(status)}});
  }
  parts_.on_progress("comparing the data with the other members");
  env::Pending<absl::Status> compared;
  member_->check_for_corruption(compared.callback_via(parts_.executor));
  co_return co_await compared;
}

void Boot::start(Member::Events events) {
  if (!enter(State::waiting_for_leader)) return;
  report_wait_for_leader();
  ready_ = std::exchange(events.ready, [this] { parts_.executor.post([this] { workflow_.start(serve()); }); });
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

// After a restore, no lease expires and no new backup timeline begins until a second voter has the data.
env::Async<> Boot::serve() {
  constexpr char kStep[] = "waiting for a second member to get the restored data";
  if (!enter(is_restored_alone_ ? State::waiting_for_second_voter : State::serving)) co_return;
  // A read-only file is up to the deployment, as with the Helm chart.
  if (const absl::Status status = record_founding(parts_.environment.files, config_); !status.ok())
    parts_.environment.log.write(absl::IsPermissionDenied(status) ? LogLevel::info : LogLevel::warn,
                                 "can't create --founded-file", {{"error", message(status)}}, __FILE__, __LINE__);
  if (!is_restored_alone_) co_return ready_();
  for (uint64_t polls = 0; needs_second_voter(config_, member_->status()); ++polls) {
    coverage_probe<"member.waits_for_second_voter">();
    if (polls % (std::chrono::minutes(1) / kPollInterval) == 0) parts_.environment.log.warn(kStep);
    parts_.on_progress(kStep);
    co_await env::delay(parts_.executor, kPollInterval);
    if (is_cancelled()) co_return;
  }
  const absl::Status removed = datadir::set_marker(member_files_, config_, datadir::Marker::restored_alone, false);
  if (!removed.ok()) parts_.environment.process.die(message(removed));
  if (!enter(State::serving)) co_return;
  member_->resume_lease_expiry();
  if (uploader_) uploader_->start();
  ready_();
}

}  // namespace holdfast::member
