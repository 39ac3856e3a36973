#include "startup/database_fetcher.h"

#include <algorithm>
#include <set>
#include <utility>

#include "apply/database_check.h"
#include "backend/bbolt_reader.h"
#include "backend/lmdb_engine.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/text.h"
#include "datadir/bootstrap.h"
#include "datadir/data_check.h"
#include "datadir/member_identity.h"
#include "datadir/snapshot_import.h"
#include "fmt/format.h"
#include "membership/v2_store.h"
#include "wal/replay.h"
#include "wal/snap_file.h"

namespace holdfast::startup {

namespace {

constexpr env::Duration kTimeout = std::chrono::seconds(10);
// So that a member that is gone is noticed at once.
constexpr env::Duration kGreetingTimeout = std::chrono::seconds(2);
constexpr env::Duration kPause = std::chrono::milliseconds(250);
constexpr env::Duration kWarningInterval = std::chrono::seconds(10);
constexpr int kPieceRetries = 3;

}  // namespace

std::string advice_without_peers(const cluster::MemberConfig& config) {
  return fmt::format(
      "Restore a backup, or stop the member and run `holdfastutl recover {}`. That rebuilds a young database from the "
      "log; with --drop-damaged, it keeps the readable records",
      config.data_dir);
}

// The WAL determines the membership. Their URLs come from wherever they can still be read.
absl::StatusOr<RepairSources> find_repair_sources(const wal::WalEnvironment& environment,
                                                  const cluster::MemberConfig& config) {
  const auto self = wal::read_metadata(environment, config.wal_path());
  const auto from = wal::newest_snapshot_entry(environment, config.wal_path());
  RETURN_IF_ERROR(self.status());
  RETURN_IF_ERROR(from.status());
  const auto entries = wal::read_entries(environment, config.wal_path(), *from);
  RETURN_IF_ERROR(entries.status());
  RepairSources sources{.self = *self, .needed = std::max(from->index, Index(1))};

  std::vector<membership::MemberRecord> records =
      datadir::read_stored_peers(environment, config, config.backend_path()).value_or(datadir::StoredPeers()).members;
  raft::ConfState conf_state = from->conf_state.value_or(raft::ConfState());
  const auto snapshot = datadir::with_snap_file(environment.files, environment.logger, config.snap_dir(),
                                                {conf_state, from->index, from->term});
  if (snapshot.ok()) {
    conf_state = snapshot->metadata.conf_state;
    if (const auto cluster = membership::from_v2_store_json(snapshot->data.view(), self->cluster_id))
      for (const auto& [id, member] : cluster->members()) records.push_back(member);
  }
  for (const raft::Entry& entry : *entries) {
    if (entry.type != raft::EntryType::conf_change) continue;
    const auto change = raft::decode_conf_change(entry.data);
    const auto context = change.ok() ? membership::parse_conf_change_context(change->context.view()) : std::nullopt;
    if (context) records.push_back(context->member);
  }
  // A removal in the log may have been refused, or may not be committed. So a removed member is queried too, unless
  // nobody else is left.
  std::set<MemberId> others = datadir::members_of(conf_state, *entries);
  const bool knows_itself = others.erase(self->node_id) != 0;  // a member that has just joined doesn't
  if (config.force_new_cluster || (others.empty() && knows_itself)) return sources;
  const auto stored = env::list_if_present(environment.files, config.snap_dir());
  RETURN_IF_ERROR(stored.status());
  // If the data directory is empty, only the flags say which cluster is meant: --wal-dir may name another cluster's
  // WAL.
  if (config.is_auto() && !config.wal_dir.empty() && stored->empty()) {
    if (config.initial_cluster.size() <= 1)
      return failed_precondition("it has other members, but the list has none; check --wal-dir, or list them");
    records.clear();
  }
  std::set<std::string> urls;
  for (const membership::MemberRecord& record : records)
    if (record.id != self->node_id) urls.insert(record.peer_urls.begin(), record.peer_urls.end());
  for (const auto& [name, listed] : config.initial_cluster)
    if (name != config.name) urls.insert(listed.begin(), listed.end());
  for (const std::string& own : config.advertise_peer_urls) urls.erase(own);
  sources.urls.assign(urls.begin(), urls.end());
  return sources;
}

void DatabaseFetcher::fetch(absl::Status corruption, UniqueFunction<void(absl::Status)> done) {
  parts_.executor.post([this, corruption = std::move(corruption), done = std::move(done)]() mutable {
    corruption_ = std::move(corruption);
    done_ = std::move(done);
    absl::StatusOr<RepairSources> found = find_repair_sources(parts_.environment, config_);
    if (!found.ok()) {
      const absl::Status both = make_status(
          found.status().code(),
          fmt::format("{}. The log can't be used either: {}", message(corruption_), message(found.status())));
      return done_(datadir::needs_new_id(found.status()) ? datadir::make_needs_new_id(both) : both);
    }
    sources_ = *std::move(found);
    if (sources_.urls.empty())
      return done_(make_status(corruption_.code(), fmt::format("{}. There is no other member to repair it from. {}",
                                                               message(corruption_), advice_without_peers(config_))));
    parts_.environment.logger.warn("the database is damaged; fetching another member's",
                                   {{"error", message(corruption_)}, {"peer-urls", sources_.urls}});
    query_next_peer();
  });
}

void DatabaseFetcher::send_request(cluster::RepairRequest request,
                                   absl::Status (DatabaseFetcher::*take)(const cluster::RepairResponse&)) {
  request.cluster = sources_.self.cluster_id;
  request.member = sources_.self.node_id;
  parts_.remote.request_repair(
      {url_, kTimeout, &parts_.executor}, cluster::encode(request),
      [this, take](const absl::StatusOr<std::string>& bytes) {
        if (!bytes.ok() && file_ != nullptr) {
          const bool may_retry = retries_left_ > 0;
          --retries_left_;
          if (may_retry) return request_piece();
        }
        if (!bytes.ok()) return on_failure(bytes.status());
        const std::optional<cluster::RepairResponse> response = cluster::decode_repair_response(*bytes);
        absl::Status status = response ? (this->*take)(*response) : absl::DataLossError("the answer is malformed");
        retries_left_ = kPieceRetries;
        if (status.ok() && written_ < bytes_) return request_piece();
        if (status.ok()) status = place_download();
        if (!status.ok()) return on_failure(status);
        done_(replace_database());
      });
}

void DatabaseFetcher::query_next_peer() {
  url_ = sources_.urls[asked_++ % sources_.urls.size()];
  parts_.remote.get_versions({url_, kGreetingTimeout, &parts_.executor}, [this](const auto& versions) {
    if (!versions.ok()) return on_failure(versions.status());
    if (!versions->is_holdfast)
      return on_failure(absl::UnimplementedError("it runs etcd, which can't send its database"));
    send_request({.kind = cluster::RepairRequest::Kind::open, .index = sources_.needed},
                 &DatabaseFetcher::take_snapshot);
  });
}

void DatabaseFetcher::request_piece() {
  send_request({.kind = cluster::RepairRequest::Kind::piece, .index = snapshot_.metadata.index, .offset = written_},
               &DatabaseFetcher::take_piece);
}

// Deletes the corrupt files if their space is needed. Until another member's database has arrived, the local one may be
// the best remaining copy, so it is deleted only as a last resort, and only if that frees enough space.
absl::Status DatabaseFetcher::make_space(uint64_t bytes, bool has_replacement) {
  env::FileSystem& files = parts_.environment.files;
  const auto lacks = [&](bool with_reserve) {
    const absl::StatusOr<env::DiskSpace> space = files.disk_space(config_.snap_dir());
    const uint64_t wanted = space.ok() ? bytes + (with_reserve ? 2 * space->low_bytes() : 0) : 0;
    return space.ok() ? wanted - std::min(wanted, space->available_bytes) : 0;
  };
  const auto remove = [&](const std::string& path) {
    if (files.remove(path).ok())
      parts_.environment.logger.warn("deleted a damaged database to make room", {{"path", path}});
  };
  if (lacks(true) != 0) remove(config_.corrupt_backend_path());
  const uint64_t lacking = lacks(has_replacement);
  if (lacking == 0) return absl::OkStatus();
  if (!has_replacement) {
    const auto own = files.open(config_.backend_path(), env::OpenMode::read);
    if (!own.ok() || (*own)->allocated_bytes().value_or(0) < lacking)
      return absl::ResourceExhaustedError(fmt::format("no space left on device: its database needs {} more",
                                                      human_bytes(static_cast<int64_t>(lacking))));
  }
  remove(config_.backend_path());
  return absl::OkStatus();
}

absl::Status DatabaseFetcher::take_snapshot(const cluster::RepairResponse& response) {
  auto snapshot = raft::decode_snapshot(response.snapshot);
  if (!snapshot.ok()) return snapshot.status();
  if (snapshot->metadata.index < sources_.needed) return absl::DataLossError("its database is too old");
  snapshot_ = *std::move(snapshot);
  bytes_ = response.bytes;
  written_ = 0;
  RETURN_IF_ERROR(parts_.environment.files.remove_all(download_path()));
  RETURN_IF_ERROR(make_space(bytes_, false));
  auto file = parts_.environment.files.open(download_path(), env::OpenMode::create);
  if (!file.ok()) return file.status();
  file_ = *std::move(file);
  return absl::OkStatus();
}

absl::Status DatabaseFetcher::take_piece(const cluster::RepairResponse& response) {
  if (response.piece.empty() || response.piece.size() > bytes_ - written_)
    return absl::DataLossError("its database has another size than it has announced");
  return env::write_gradually(*file_, std::exchange(written_, written_ + response.piece.size()), response.piece);
}

void DatabaseFetcher::on_failure(const absl::Status& status) {
  const bool was_open = file_ != nullptr;
  file_ = nullptr;
  if (was_open || written_ != 0) parts_.environment.files.remove(download_path()).IgnoreError();
  written_ = 0;
  // If the marker can't be checked, the next attempt decides.
  if (config_.is_auto() && message(status).find(text(EtcdError::member_not_found)) != std::string_view::npos &&
      !datadir::has_marker(parts_.environment.files, config_, datadir::Marker::wrongly_removed).value_or(true))
    return done_(datadir::make_needs_new_id(
        make_status(corruption_.code(), fmt::format("{}. {} has removed this member", message(corruption_), url_))));
  if (const env::Instant now = parts_.executor.now(); asked_ <= sources_.urls.size() || now >= next_warning_) {
    next_warning_ = now + kWarningInterval;
    parts_.environment.logger.warn(
        "failed to fetch a database; trying again. If no member of Holdfast can send one, remove this member and add "
        "it anew with an empty data directory. If the others are lost, use `holdfastutl recover`",
        {{"peer-url", url_}, {"error", message(status)}, {"damage", message(corruption_)}});
  }
  parts_.executor.post_after(absl::IsResourceExhausted(status) ? kWarningInterval : kPause,
                             [this] { query_next_peer(); });
}

absl::Status DatabaseFetcher::place_download() {
  env::FileSystem& files = parts_.environment.files;
  RETURN_IF_ERROR(file_->sync());
  auto database = backend::BboltFile::open(std::move(file_), download_path());
  if (!database.ok()) return database.status();
  uint64_t imported_bytes = 0;
  RETURN_IF_ERROR(apply::check_database(**database, &imported_bytes));
  if (datadir::consistent_index_of(**database).value_or(Index(0)) != snapshot_.metadata.index)
    return absl::DataLossError("its database doesn't fit its snapshot");
  RETURN_IF_ERROR(make_space(imported_bytes, true));
  RETURN_IF_ERROR(datadir::check_space_for_import(files, download_path(), imported_bytes));
  backend::remove_imports(files, config_.backend_path());
  return env::rename_durably(files, download_path(),
                             config_.snap_dir() + "/" + wal::database_file_name(snapshot_.metadata.index));
}

// After a crash between the steps, the database is still corrupt or missing, and is fetched again.
absl::Status DatabaseFetcher::replace_database() {
  const wal::WalEnvironment& environment = parts_.environment;
  const raft::SnapshotMetadata& at = snapshot_.metadata;
  auto log = wal::Wal::open_newest(environment, datadir::wal_options(config_), config_.wal_path());
  if (!log.ok()) return log.status();
  if (at.index > log->from.index) {
    RETURN_IF_ERROR(wal::Snapshotter(environment, config_.snap_dir()).save_snap(snapshot_));
    // Entries after it stay if the log leads up to it. Otherwise they can never be committed (wal/replay.h).
    RETURN_IF_ERROR(log->wal->save_snapshot({at.index, at.term, at.conf_state}));
    raft::HardState state = log->contents.hard_state;
    if (state.term < at.term) state = {.term = at.term, .commit = state.commit};
    if (mutant("startup.repair_forgets_vote")) state.vote = {};
    state.commit = std::max(state.commit, at.index);
    RETURN_IF_ERROR(log->wal->save(state, {}, wal::Sync::always));
  }
  RETURN_IF_ERROR(log->wal->close());
  const absl::Status kept = environment.files.rename(config_.backend_path(), config_.corrupt_backend_path());
  if (!absl::IsNotFound(kept)) RETURN_IF_ERROR(kept);
  RETURN_IF_ERROR(backend::forget_corruption(environment.files, config_.backend_path()));
  RETURN_IF_ERROR(environment.files.open(config_.backend_path(), env::OpenMode::create).status());
  RETURN_IF_ERROR(environment.files.sync_directory(config_.snap_dir()));
  coverage_probe<"startup.database_fetched">();
  cluster::repairs_counter(environment.metrics, "database").increment();
  environment.logger.warn("replaced the damaged database by another member's",
                          {{"peer-url", url_},
                           {"snapshot-index", at.index},
                           {"kept-path", kept.ok() ? config_.corrupt_backend_path() : ""}});
  return absl::OkStatus();
}

}  // namespace holdfast::startup
