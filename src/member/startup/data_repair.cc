#include "startup/data_repair.h"

#include <algorithm>
#include <utility>

#include "backend/lmdb/lmdb_file.h"
#include "base/check.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "datadir/bootstrap.h"
#include "datadir/member_identity.h"
#include "fmt/format.h"
#include "mvcc/store.h"
#include "wal/snap_file.h"

namespace holdfast::startup {

namespace {

using Kind = cluster::RepairRequest::Kind;

constexpr env::Duration kRepairWarningInterval = std::chrono::seconds(10);
constexpr int kPatienceElectionTimeouts = 10;
constexpr int kQueuedRequestsMax = 16;
constexpr size_t kDownloadAttempts = 3;
constexpr size_t kFetchedBytesMax = 1 << 30;

size_t bytes_in(const wal::LogFragments& fragments) {
  size_t bytes = 0;
  for (const auto& [id, entry] : fragments.entries) bytes += sizeof id + sizeof entry + entry.data.size();
  return bytes;
}

// Returns true if the log that has `entries` after the committed index `base` contains `entry`.
bool contains(Index base, std::span<const raft::Entry> entries, raft::EntryId entry) {
  if (entry.index <= base) return true;
  const uint64_t position = entry.index.value - base.value - 1;
  return position < entries.size() && entries[position].term == entry.term;
}

}  // namespace

std::string advice_without_peers(const cluster::MemberConfig& config) {
  return fmt::format(
      "Restore a backup, or stop the member and run `holdfastutl recover {}`. It reports what is lost; "
      "with --drop-damaged, it keeps the rest",
      config.data_dir);
}

bool is_repairable(const absl::Status& status) {
  const wal::Fault fault = wal::fault_of(status);
  return backend::is_corruption(status) || (fault != wal::Fault::none && fault != wal::Fault::metadata_conflict &&
                                            fault != wal::Fault::snapshot_mismatch);
}

absl::StatusOr<std::string> predict_log_repair(const wal::WalEnvironment& environment,
                                               const cluster::MemberConfig& config) {
  absl::StatusOr<LocalData> local = read_local_data(environment, config);
  RETURN_IF_ERROR(local.status());
  const wal::SalvagedLog& log = local->log;
  const std::vector<raft::EntryId> targets = cluster::plan_log_recovery(local->summary, {}).targets;
  for (const raft::EntryId target : targets)
    for (const raft::EntryId base : {raft::EntryId{log.snapshot.term, log.snapshot.index}, local->summary.committed})
      if ((base.index || local->may_replay_from_start) && !log.fragments.trace(base, target).missing)
        return local->has_older_log ? "continue WITHOUT THE LAST WRITES, because its WAL is older than its other files"
                                    : "repair its WAL by itself, because no needed entry is lost";
  if (local->peer_urls.empty())
    return absl::DataLossError("The readable data names no other member to repair the WAL from. " +
                               advice_without_peers(config));
  return targets.empty()
             ? "repair its WAL once every other voter responds, because its end is lost. They must all run Holdfast"
             : "repair its WAL once a Holdfast member that has the lost entries responds";
}

DataRepair::DataRepair(Parts parts, const cluster::MemberConfig& config)
    : parts_(std::move(parts)),
      config_(config),
      desired_(config, parts_.environment.logger),
      peers_(parts_.executor, parts_.remote, local_, config.election_timeout()),
      fetcher_(peers_, parts_.environment, config) {}

bool DataRepair::can_try(const absl::Status& error) const {
  return backend::is_corruption(error) ? !has_replaced_ : !has_recovered_log_;
}

env::Async<absl::Status> DataRepair::run(absl::Status error) {
  CHECK(!is_running_ && can_try(error));
  is_running_ = true;
  absl::Status status = begin(std::move(error));
  while (status.ok()) {
    const Outcome outcome = co_await run_round();
    const auto* const obstacle = std::get_if<Obstacle>(&outcome);
    status = obstacle != nullptr ? report_or_give_up(obstacle->text) : std::get<absl::Status>(outcome);
    if (obstacle == nullptr || !status.ok()) break;
    co_await env::delay(parts_.executor, backoff_.next(parts_.executor.now()));
  }
  has_recovered_log_ = has_recovered_log_ || is_for_log_;
  is_running_ = false;
  close_database();
  local_.log = {};
  co_return status;
}

absl::Status DataRepair::begin(absl::Status error) {
  error_ = std::move(error);
  backoff_.reset();
  lacked_database_ = !parts_.environment.files.exists(config_.backend_path()).value_or(true);
  absl::StatusOr<LocalData> local = read_local_data(parts_.environment, config_);
  began_ = unrepairable_since_ = next_warning_ = parts_.executor.now();
  if (!local.ok()) {
    const absl::Status both = make_status(local.status().code(), fmt::format("{}. The WAL can't be used either: {}",
                                                                             message(error_), message(local.status())));
    return datadir::needs_new_id(local.status()) ? datadir::make_needs_new_id(both) : both;
  }
  local_ = *std::move(local);
  {
    const MutexLock lock(mutex_);
    status_ = {.id = local_.self.node_id,
               .cluster = local_.self.cluster_id,
               .applied = local_.summary.applied,
               .members = local_.members};
  }
  wal::SalvagedLog& log = local_.log;
  // The WAL comes first, because it must record a fetched database.
  const bool is_database = backend::is_corruption(error_);
  if (!is_database) log.corruption.Update(error_);
  is_for_log_ = !has_recovered_log_ && !log.corruption.ok();
  if (is_for_log_) error_ = log.corruption;
  const char* const task = is_for_log_ ? "the WAL is corrupt; repairing it" : "the database is corrupt; repairing it";
  is_waiting_ = false;
  parts_.on_progress(task);
  parts_.environment.logger.audited(Audited::repair, LogLevel::warn, task,
                                    {{"error", message(error_)}, {"peer-urls", local_.peer_urls}});
  bases_ = {{.metadata = {log.snapshot.conf_state.value_or(raft::ConfState()), log.snapshot.index, log.snapshot.term}}};
  if (local_.applied.metadata.index > log.snapshot.index) bases_.push_back(local_.applied);
  return absl::OkStatus();
}

env::Async<DataRepair::Outcome> DataRepair::run_round() {
  const auto has_appeared = lacked_database_ ? parts_.environment.files.exists(config_.backend_path()) : false;
  if (has_appeared.ok() && *has_appeared)  // after an error, the next round looks again
    parts_.process.restart(fmt::format("{} has appeared, as after a late mount; restarting", config_.backend_path()));
  // All known peers may have been replaced, and --members-file may name their successors only now.
  desired_.reload();
  auto listed = local_.peer_urls.empty() ? std::set<std::string>() : urls_of_others(desired_.list(), config_);
  survey_ = co_await peers_.survey(std::move(listed));
  // For example, a peer that finishes its startup between the survey's two requests responds only to the second.
  has_failed_request_ = std::ranges::any_of(
      survey_.running, [this](const auto& peer) { return !std::ranges::contains(survey_.donors, peer.first); });
  co_return co_await (is_for_log_ ? recover_log() : rebuild_database());
}

bool DataRepair::has_timed_out(env::Instant since) const {
  return parts_.executor.now() - since >= kPatienceElectionTimeouts * config_.election_timeout();
}

// A whole database is expensive, so a peer that may have the lost data gets another chance first.
bool DataRepair::should_ask_again() const { return has_failed_request_ && !is_overdue(); }

absl::Status DataRepair::report_or_give_up(std::string obstacle) {
  if (survey_.has_other_history)
    obstacle = fmt::format(
        "other members lack entry {}, which was committed, as after a rollback of their disks. Copy all data "
        "directories before you choose a side (docs/volumes.md)",
        local_.summary.lineage.end().index.value);
  const bool is_unrepairable = is_for_log_ && plan_.targets.empty() && survey_.has_leader;
  if (!is_unrepairable) unrepairable_since_ = parts_.executor.now();
  if (local_.peer_urls.empty())
    return give_up(fmt::format("There is no other member to repair it from. {}", advice_without_peers(config_)));
  // With automatic membership, the member rejoins under a new ID. If the marker can't be checked, a later round decides.
  if (config_.is_auto() && !survey_.removed_by.empty() &&
      !datadir::has_marker(parts_.environment.files, config_, datadir::Marker::wrongly_removed).value_or(true))
    return give_up(survey_.removed_by + " has removed this member");
  if (config_.is_auto() && has_timed_out(unrepairable_since_)) return give_up(obstacle);
  is_waiting_ = true;
  parts_.on_progress(fmt::format("waiting to repair the {}: {}", is_for_log_ ? "WAL" : "database", obstacle));
  if (const env::Instant now = parts_.executor.now(); now >= next_warning_) {
    next_warning_ = now + kRepairWarningInterval;
    parts_.environment.logger.warn(
        survey_.has_other_history
            ? "can't repair this member, and it may have the only copy of some writes. Keep its data directory"
            : "can't repair this member yet; trying again. Start the other members, or list their replacements in "
              "--members-file. If the cluster has a quorum, you can replace this member instead. If it has none and "
              "the others are lost, use `holdfastutl recover`",
        {{"reason", obstacle},
         {"corruption", message(error_)},
         {"peer-error",
          survey_.etcd_urls != 0 ? "etcd members can't send data for a repair" : message(survey_.error)}});
  }
  return absl::OkStatus();
}

absl::Status DataRepair::give_up(std::string_view reason) const {
  const absl::Status status = make_status(error_.code(), fmt::format("{}. {}", message(error_), reason));
  return local_.peer_urls.empty() ? status : datadir::make_needs_new_id(status);
}

void DataRepair::close_database() {
  rebuild_.reset();
  original_ = absl::UnavailableError("not open");
}

std::vector<std::string> DataRepair::database_donors(Index needed) const {
  std::vector<std::string> urls;
  for (const auto& [url, applied] : survey_.running)
    if (applied >= needed) urls.push_back(url);
  return urls;
}

env::Async<std::variant<raft::Snapshot, DataRepair::Obstacle>> DataRepair::fetch_database(Index needed,
                                                                                          std::string obstacle) {
  const std::vector<std::string> urls = database_donors(needed);
  if (urls.empty() || parts_.executor.now() < next_download_) co_return Obstacle{obstacle};
  const std::string& url = urls[downloads_++ % urls.size()];
  is_waiting_ = false;
  parts_.on_progress("fetching the database from " + url);
  parts_.environment.logger.info("fetching the database", {{"peer-url", url}, {"reason", obstacle}});
  absl::StatusOr<raft::Snapshot> snapshot = co_await fetcher_.fetch(url, needed);
  if (snapshot.ok()) co_return *std::move(snapshot);
  if (absl::IsResourceExhausted(snapshot.status())) {
    next_warning_ = parts_.executor.now();
    next_download_ = next_warning_ + kRepairWarningInterval;
    if (rebuild_ != nullptr) next_rebuild_ = next_download_ + kRepairWarningInterval;
    rebuild_.reset();  // its copy takes space too
  }
  co_return Obstacle{fmt::format("failed to fetch a database from {}: {}", url, message(snapshot.status()))};
}

// --- the WAL ---

env::Async<DataRepair::Outcome> DataRepair::recover_log() {
  while (true) {
    plan_ = cluster::plan_log_recovery(local_.summary, survey_.logs);
    if (plan_.targets.empty()) co_return Obstacle{plan_.waits_for};
    missing_ = Index(UINT64_MAX);
    lacks_memory_ = false;
    for (size_t target = 0; target < plan_.targets.size(); ++target)
      if (const std::optional<absl::Status> written = co_await complete_log(target)) co_return *written;
    const std::string obstacle = fmt::format("no reachable member has an intact copy of entry {}{}", missing_.value,
                                             lacks_memory_ ? ", or this member has too little memory to fetch it" : "");
    if (should_ask_again()) co_return Obstacle{obstacle};
    auto fetched = co_await fetch_database(missing_, obstacle);
    if (const auto* const failure = std::get_if<Obstacle>(&fetched)) co_return *failure;
    coverage_probe<"startup.wal_repaired_with_snapshot">();
    // It plans again without a new survey, which would move the target by all that was written during the download.
    bases_ = {std::get<raft::Snapshot>(std::move(fetched))};
    auto& entries = local_.log.fragments.entries;
    entries.erase(entries.begin(), entries.lower_bound({bases_.front().metadata.index, Term()}));
    fetched_bytes_ = 0;
  }
}

// Fetches the entries of one target, from its end backwards, and writes the log. Returns nullopt if the peers don't
// have them. Each request covers more indexes, in case overwritten entries hide the size of the hole.
env::Async<std::optional<absl::Status>> DataRepair::complete_log(size_t target) {
  wal::LogFragments& fragments = local_.log.fragments;
  for (uint64_t requests = 0;; ++requests) {
    Index missing(1);
    for (const raft::Snapshot& base : bases_) {
      if (!base.metadata.index && !local_.may_replay_from_start) continue;
      const wal::LogFragments::Trace trace =
          fragments.trace({base.metadata.term, base.metadata.index}, plan_.targets[target]);
      missing = trace.missing;
      if (!missing && contains(base.metadata.index, trace.entries, local_.summary.lineage.end()))
        co_return write_log(base, trace.entries);
    }
    // The other members were rolled back, and this one may have the only copy (rule 9 of docs/decisions/0117).
    if (!missing) {
      survey_.has_other_history = true;
      co_return std::nullopt;
    }
    const uint64_t window = uint64_t{1} << std::min<uint64_t>(requests, 32);
    const auto above = fragments.entries.lower_bound({missing, Term()});
    const Index known = above == fragments.entries.begin() ? Index(0) : std::prev(above)->second.index;
    const Index after =
        std::max(bases_.back().metadata.index, std::min(known, missing - std::min(window, missing.value)));
    // A database needs less memory than many entries, and so may a later target. But the entries may be the only copy.
    const bool can_download = !database_donors(missing).empty() && downloads_ < kDownloadAttempts;
    const bool has_alternative = can_download || (target + 1 < plan_.targets.size() && !is_overdue());
    const Thresholds& thresholds = config_.thresholds;
    const bool has_memory =
        fetched_bytes_ < (has_alternative ? thresholds.fetched_entry_bytes()
                                          : std::min(thresholds.unapplied_entry_bytes(), kFetchedBytesMax));
    lacks_memory_ = lacks_memory_ || !has_memory;
    RepairPeers::Responses responses;
    if (has_memory)
      responses = co_await peers_.send(survey_.donors, {.kind = Kind::entries, .index = missing, .first = after + 1});
    bool has_grown = false;
    const size_t bytes_before = bytes_in(fragments);
    for (size_t i = responses.size(); i > 0; --i) {
      if (auto& response = responses[i - 1]; response.ok()) {
        has_grown |= fragments.merge(std::move(response->fragments));
        continue;
      }
      has_failed_request_ = true;
      // A hung peer must not cost more than one timeout in a round.
      survey_.donors.erase(survey_.donors.begin() + static_cast<ptrdiff_t>(i - 1));
    }
    fetched_bytes_ += bytes_in(fragments) - bytes_before;
    if (has_grown) continue;
    missing_ = std::min(missing_, missing);
    co_return std::nullopt;
  }
}

absl::Status DataRepair::write_log(const raft::Snapshot& base, std::span<const raft::Entry> entries) {
  const wal::WalEnvironment& environment = parts_.environment;
  const raft::SnapshotMetadata& at = base.metadata;
  const Index last = at.index + entries.size();
  raft::HardState state = local_.log.state;
  const Term term = std::max({state.term, plan_.term, entries.empty() ? at.term : entries.back().term});
  if (term != state.term) state = {.term = term, .commit = state.commit};
  if (plan_.term && !state.vote) state.vote = local_.self.node_id;  // it may have voted for any member
  state.commit = std::clamp(state.commit, at.index, last);
  if (!base.data.empty()) RETURN_IF_ERROR(wal::Snapshotter(environment, config_.snap_dir()).save_snap(base));
  const wal::SnapshotRecord record =
      base.data.empty() ? local_.log.snapshot : wal::SnapshotRecord{at.index, at.term, at.conf_state};
  RETURN_IF_ERROR(wal::Wal::rewrite(environment, datadir::wal_options(environment.files, config_), config_.wal_path(),
                                    local_.log, record, state, entries));
  coverage_probe<"startup.wal_repaired">();
  if (plan_.is_uncertain)
    environment.logger.audited(Audited::repair, LogLevel::error,
                               "a quorum has lost the end of its WALs. All entries known to have been fsynced are "
                               "recovered, but after a power failure later ones may be lost",
                               {{"last-index", last}});
  if (local_.has_older_log)
    environment.logger.audited(
        Audited::repair, LogLevel::error,
        "the WAL is older than the other files, as in a copy of a running member. The member "
        "continues without the later writes, and uses their revisions again; restart its clients",
        {{"last-index", last}});
  cluster::repairs_counter(environment.metrics, "wal").increment();
  environment.logger.audited(Audited::repair, LogLevel::warn, "repaired the WAL",
                             {{"snapshot-index", at.index}, {"last-index", last}, {"term", term}});
  return absl::OkStatus();
}

// --- the database ---

// Continues the rebuild. If it has gaps, asks the peers in turn. Leases change so often that no two members may have
// the same ones, so a second turn adjusts them.
env::Async<DataRepair::Outcome> DataRepair::rebuild_database() {
  const wal::WalEnvironment& environment = parts_.environment;
  if (has_rebuilt_ || parts_.executor.now() < next_rebuild_)
    co_return co_await replace_database("no member can send its database");
  absl::StatusOr<backend::RebuildProgress> progress;
  if (rebuild_ == nullptr) {
    auto begun = backend::begin_rebuild(parts_.database, mvcc::kRecordFormat, environment.files, environment.logger);
    if (begun.ok())
      rebuild_ = *std::move(begun);
    else
      progress = begun.status();
  }
  std::vector<backend::StoredRecord> offered;
  for (size_t donor = 0; rebuild_ != nullptr;) {
    progress = rebuild_->step(config_.thresholds.import_commit_bytes, std::exchange(offered, {}));
    if (!progress.ok() || progress->is_done) break;
    if (progress->gaps.empty()) {
      co_await env::delay(parts_.executor, {});  // so that other members' requests get a turn
      continue;
    }
    if (std::exchange(first_gap_, progress->gaps.front().from) != progress->gaps.front().from) donor = 0;  // progress
    const size_t donors = survey_.donors.size();
    const auto is_lease = [](const backend::Gap& gap) { return gap.bucket == backend::Bucket::lease; };
    if (donor >= (std::ranges::any_of(progress->gaps, is_lease) ? 2 * donors : donors)) {
      const std::string obstacle = fmt::format("no reachable member has the lost records of the bucket \"{}\"",
                                               backend::name(progress->gaps.front().bucket));
      if (should_ask_again()) co_return Obstacle{obstacle};
      co_return co_await replace_database(obstacle);
    }
    const bool aligns = donor >= donors;
    for (backend::Gap& gap : progress->gaps)
      if (aligns && is_lease(gap)) gap.records_max = UINT64_MAX;
    auto response =
        co_await peers_.send_to(survey_.donors[donor++ % donors], {.kind = Kind::gaps, .gaps = progress->gaps});
    has_failed_request_ |= !response.ok();
    if (response.ok()) offered = std::move(response->records);
    if (aligns) align_leases(local_, progress->gaps, offered);
  }
  if (progress.ok()) {
    coverage_probe<"startup.database_rebuilt">();
    has_rebuilt_ = true;
    cluster::repairs_counter(environment.metrics, "page").increment();
    environment.logger.audited(Audited::repair, LogLevel::warn, "rebuilt the corrupt database");
    co_return absl::OkStatus();
  }
  // Only corruption and a lack of space are reasons to take another member's database.
  const absl::Status error = progress.status();
  if (absl::IsUnknown(error) || absl::IsPermissionDenied(error) || absl::IsUnavailable(error)) co_return error;
  environment.logger.warn("can't rebuild the database", {{"error", message(error)}});
  rebuild_.reset();
  const bool lacks_space = absl::IsResourceExhausted(error);
  if (lacks_space && local_.peer_urls.empty()) co_return error;
  has_rebuilt_ = !lacks_space && (backend::is_corruption(error) || !absl::IsDataLoss(error));
  next_rebuild_ = parts_.executor.now() + kRepairWarningInterval;
  co_return co_await replace_database(std::string(message(error)));
}

env::Async<DataRepair::Outcome> DataRepair::replace_database(std::string obstacle) {
  const auto fetched = co_await fetch_database(std::max(local_.log.snapshot.index, Index(1)), std::move(obstacle));
  if (const auto* const failure = std::get_if<Obstacle>(&fetched)) co_return *failure;
  close_database();
  has_replaced_ = true;
  co_return fetcher_.replace_database();
}

// --- requests of other members ---

cluster::MemberStatus DataRepair::status() const {
  const MutexLock lock(mutex_);
  cluster::MemberStatus status = status_;
  if (config_.is_auto()) status.wanted = desired_.list();
  return status;
}

void DataRepair::respond(std::string_view bytes, UniqueFunction<void(absl::StatusOr<std::string>)> done) {
  std::optional<cluster::RepairRequest> request = cluster::decode_repair_request(bytes);
  if (!request) return done(invalid_argument("the request is malformed"));
  if (queued_requests_ >= kQueuedRequestsMax) return done(error(EtcdError::too_many_requests));
  ++queued_requests_;
  parts_.executor.post([this, request = *std::move(request), done = std::move(done)]() mutable {
    --queued_requests_;
    const absl::StatusOr<cluster::RepairResponse> response = donate(request);
    response.ok() ? done(cluster::encode(*response)) : done(response.status());
  });
}

absl::StatusOr<cluster::RepairResponse> DataRepair::donate(const cluster::RepairRequest& request) {
  if (!is_running_ || request.kind == Kind::open || request.kind == Kind::piece || mutant("repair.needs_intact_donor"))
    return absl::UnavailableError("this member is starting");
  if (request.cluster != local_.self.cluster_id) return error(EtcdError::cluster_id_mismatch);
  if (local_.removed.contains(request.member)) return error(EtcdError::member_not_found);
  RETURN_IF_ERROR(cluster::check_requester(request.kind, {.is_donor = request.member == local_.summary.member,
                                                          .is_member = local_.summary.voters.contains(request.member),
                                                          .may_be_new = !local_.peer_urls.empty()}));
  env::FileSystem& files = parts_.environment.files;
  if (request.kind == Kind::summary) {
    cluster::RepairResponse response{.summary = local_.summary};
    if (local_.lacks_entries) response.summary.end = wal::LogEnd::corrupt;
    return response;
  }
  coverage_probe<"startup.corrupt_member_donates">();
  if (request.kind == Kind::entries) return cluster::donate_entries(files, config_, request);
  if (local_.has_diverged) return error(EtcdError::corrupt);
  // The copy also has the records that were found in corrupt pages. It changes, so it is opened for each request.
  if (rebuild_ == nullptr && !original_.ok() && !backend::is_corruption(original_.status()))
    original_ = backend::open_donor_lmdb_file(files, config_.backend_path());
  const auto copy = rebuild_ != nullptr ? backend::open_corrupt_lmdb_file(files, rebuild_->copy_path()) : nullptr;
  const auto& file = rebuild_ != nullptr ? copy : original_;
  RETURN_IF_ERROR(file.status());
  return cluster::donate_records(request, config_.thresholds, [&](const backend::Gap& gap, backend::Visitor visit) {
    backend::scan_readable(**file, gap, visit);
  });
}

}  // namespace holdfast::startup
