#include "datadir/bootstrap.h"

#include <algorithm>
#include <set>
#include <utility>

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/text.h"
#include "datadir/cluster_identity.h"
#include "datadir/data_check.h"
#include "datadir/data_format.h"
#include "datadir/member_identity.h"
#include "datadir/member_records.h"
#include "datadir/snapshot_import.h"
#include "datadir/takeover.h"
#include "fmt/format.h"
#include "membership/initial_cluster.h"
#include "raft/raftpb.h"
#include "wal/record.h"
#include "wal/snap_file.h"
#include "wal/wal.h"

namespace holdfast::datadir {

namespace {

absl::Status with_prefix(std::string_view prefix, const absl::Status& status) {
  return make_status(status.code(), fmt::format("{}: {}", prefix, message(status)));
}

// Creates the directory if it is missing and checks that it is writable, as etcd's fileutil.TouchDirAll does.
absl::Status touch_directory(env::FileSystem& files, const std::string& path) {
  RETURN_IF_ERROR(files.create_directories(path));
  const std::string probe = path + "/.touch";
  auto file = files.open(probe, env::OpenMode::create_or_open);
  if (absl::IsResourceExhausted(file.status())) return absl::OkStatus();  // a member can serve from a full disk
  if (!file.ok()) return file.status();
  file->reset();
  return files.remove(probe);
}

// Fsyncs the directory entries. Otherwise a power failure could remove a directory together with the fsynced files in
// it.
absl::Status sync_names(env::FileSystem& files, const cluster::MemberConfig& config) {
  for (const std::string& directory : {config.snap_dir(), config.member_dir(), config.data_dir})
    RETURN_IF_ERROR(files.sync_directory(directory));
  // The parent of the data directory may not be readable for this process.
  const absl::Status around = files.sync_directory(env::parent_of(config.data_dir));
  return absl::IsPermissionDenied(around) ? absl::OkStatus() : around;
}

absl::StatusOr<bool> exists(env::FileSystem& files, const std::string& path) { return files.exists(path); }

absl::Status database_without_log(const cluster::MemberConfig& config) {
  return make_needs_new_id(failed_precondition(fmt::format(
      "{} has a database, but there is no WAL in {}; check --wal-dir. If the WAL is lost, remove this member and add "
      "it again with an empty directory, or create a new cluster with `holdfastutl recover`. Nothing was changed",
      config.data_dir, config.wal_path())));
}

// A crash during the first start may leave a database to which nothing was applied.
absl::Status refuse_database_without_log(env::FileSystem& files, const cluster::MemberConfig& config,
                                         const std::string& path) {
  if (backend::format_of(files, path).value_or(backend::FileFormat::unknown) == backend::FileFormat::empty)
    return absl::OkStatus();
  const auto database = backend::open_database_file(files, path);
  const absl::StatusOr<Index> applied = database.ok() ? consistent_index_of(**database) : database.status();
  if (applied.value_or(Index(1)) == Index(0)) return absl::OkStatus();
  if (!applied.ok() && !absl::IsDataLoss(applied.status()) && !absl::IsFailedPrecondition(applied.status()))
    return applied.status();
  return database_without_log(config);
}

}  // namespace

wal::WalOptions wal_options(env::FileSystem& files, const cluster::MemberConfig& config) {
  const auto store_format = [&files, data_dir = config.data_dir] {
    const absl::Status status = store_data_format(files, {.data_dir = data_dir});
    return absl::IsResourceExhausted(status) ? absl::OkStatus() : status;  // a member must start on a full disk
  };
  return {.segment_bytes = config.wal_segment_bytes,
          .zero_ahead_bytes = config.wal_zero_ahead_bytes,
          .fsync = config.unsafe_no_fsync ? wal::Fsync::unsafe_no : wal::Fsync::yes,
          .buffered_bytes_max = config.thresholds.wal_buffered_bytes,
          .witness_path = config.witness_path(),
          .before_first_write = store_format};
}

absl::StatusOr<DataDirectory> prepare_data_directory(env::FileSystem& files, const cluster::MemberConfig& config) {
  const auto has_member = exists(files, config.member_dir());
  const auto has_proxy = exists(files, config.data_dir + "/proxy");
  if (!has_member.ok()) return with_prefix("cannot access data directory", has_member.status());
  if (!has_proxy.ok()) return with_prefix("cannot access data directory", has_proxy.status());
  if (*has_proxy)
    return failed_precondition(
        *has_member ? "invalid datadir; both member and proxy directories exist"
                    : fmt::format("data directory {} belongs to a proxy, which is not supported", config.data_dir));
  if (absl::Status s = touch_directory(files, config.data_dir); !s.ok())
    return with_prefix("cannot access data directory", s);
  if (absl::Status s = touch_directory(files, config.member_dir()); !s.ok())
    return with_prefix("cannot access member directory", s);
  if (absl::Status s = files.create_directories(config.snap_dir()); !s.ok())
    return with_prefix("cannot access snapshot directory", s);
  if (absl::Status s = sync_names(files, config); !s.ok()) return with_prefix("cannot sync data directory", s);

  auto found = inspect_data_directory(files, config);
  if (found.ok() && !found->has_log && !found->backend.empty())
    RETURN_IF_ERROR(refuse_database_without_log(files, config, found->backend));
  // Otherwise the takeover refuses it, but only after the member has given up its ID.
  if (found.ok() && !found->has_log && found->has_etcd_database && config.is_auto())
    return database_without_log(config);
  return found;
}

absl::StatusOr<cluster::ClusterOrigin> origin_by_flags(const cluster::MemberConfig& config) {
  if (config.initial_cluster_state != cluster::ClusterState::fresh)
    return failed_precondition("the members of an existing cluster must be asked before this one can join it");
  auto members = membership::bootstrap_members(config.initial_cluster, config.initial_cluster_token);
  if (!members.ok()) return members.status();
  const auto self =
      std::find_if(members->begin(), members->end(), [&](const auto& m) { return m.name == config.name; });
  if (self == members->end())
    return failed_precondition(
        fmt::format("couldn't find local name \"{}\" in the initial cluster configuration", config.name));
  return cluster::ClusterOrigin{
      .self = self->id, .cluster = membership::bootstrap_cluster_id(*members), .members = *members};
}

absl::StatusOr<StoredLog> begin_log(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                                    const cluster::ClusterOrigin& origin) {
  StoredLog log;
  log.member = origin.self;
  log.cluster = origin.cluster;
  log.known_members = origin.members;
  log.remotes = origin.remotes;
  if (origin.kind == cluster::ClusterOrigin::Kind::bootstrapped) {
    for (const membership::MemberRecord& member : origin.members) log.initial_members.push_back(member.id);
    log.contents.entries = membership::bootstrap_entries(origin.members);
    log.contents.hard_state = {.term = log.contents.entries.back().term, .commit = log.contents.entries.back().index};
  }
  // The cluster has seen this ID run, so its data was lost. A marker from an earlier attempt may be about another ID.
  const auto own = std::ranges::find(origin.remotes, origin.self, &membership::MemberRecord::id);
  RETURN_IF_ERROR(set_marker(environment.files, config, Marker::lacks_entries,
                             own != origin.remotes.end() && !own->client_urls.empty()));
  for (const Marker marker : {Marker::duplicate, Marker::retired, Marker::contradicted})
    RETURN_IF_ERROR(set_marker(environment.files, config, marker, false));
  RETURN_IF_ERROR(store_cluster_of_database(environment.files, config, {}));  // the file may outlast a deleted database
  auto wal = wal::Wal::create(environment, wal_options(environment.files, config), config.wal_path(),
                              wal::encode(wal::Metadata{log.member, log.cluster}), log.contents.hard_state,
                              log.contents.entries);
  if (!wal.ok()) return with_prefix("failed to create WAL", wal.status());
  log.wal = *std::move(wal);
  environment.logger.info("starting local member", {{"local-member-id", log.member}, {"cluster-id", log.cluster}});
  return log;
}

absl::StatusOr<StoredLog> reopen_log(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                                     raft::EntryId applied) {
  uint64_t bytes = 0;
  bool has_omitted = false;
  const auto omits_payload = [&](const raft::Entry& entry) {
    bytes += entry.data.size();
    if (entry.index > applied.index || bytes <= config.thresholds.snapshot_log_bytes) return false;
    has_omitted = true;
    return true;
  };
  auto opened = wal::Wal::open_newest(environment, wal_options(environment.files, config), config.wal_path(),
                                      wal::newest_snapshot_file(environment.files, config.snap_dir()), omits_payload);
  if (!opened.ok()) {
    const absl::Status status = with_prefix("failed to open WAL", opened.status());
    const wal::Fault fault = wal::fault_of(opened.status());
    return fault == wal::Fault::none ? status : wal::fault_status(fault, message(status));
  }
  auto metadata = wal::decode_metadata(opened->contents.metadata);
  if (!metadata.ok()) return with_prefix("failed to read WAL metadata", metadata.status());

  StoredLog log;
  log.reopened = true;
  log.member = metadata->node_id;
  log.cluster = metadata->cluster_id;
  log.wal = std::move(opened->wal);
  log.snapshot.index = opened->from.index;
  log.snapshot.term = opened->from.term;
  log.contents = std::move(opened->contents);
  environment.logger.info("restarting local member", {{"cluster-id", log.cluster},
                                                      {"local-member-id", log.member},
                                                      {"commit-index", log.contents.hard_state.commit},
                                                      {"snapshot-index", log.snapshot.index}});
  if (!has_omitted || applied.index <= log.snapshot.index) return log;

  std::vector<raft::Entry>& entries = log.contents.entries;
  const auto last = std::ranges::find(entries, applied.index, &raft::Entry::index);
  if (last == entries.end() || last->term != applied.term) {  // the WAL has lost writes, which later checks handle
    log = {};
    return reopen_log(environment, config);
  }
  coverage_probe<"datadir.applied_entries_trimmed">();
  entries.erase(entries.begin(), last + 1);
  log.snapshot = {.index = applied.index, .term = applied.term};
  log.contents.hard_state.commit = std::max(log.contents.hard_state.commit, applied.index);
  log.is_trimmed = true;
  return log;
}

namespace {

raft::Entry conf_change_entry(const raft::HardState& state, Index index, raft::ConfChange change) {
  return {.term = state.term,
          .index = index,
          .type = raft::EntryType::conf_change,
          .data = SharedBytes(raft::encoded(change))};
}

// `conf_state` is the configuration at `applied`.
bool is_learner_at(Index index, const StoredLog& log, const raft::ConfState& conf_state, Index applied) {
  if (std::ranges::count(conf_state.learners, log.member) == 0) return false;
  return std::ranges::none_of(log.contents.entries, [&](const raft::Entry& entry) {
    if (entry.type != raft::EntryType::conf_change || entry.index <= applied || entry.index > index) return false;
    const auto change = raft::decode_conf_change(entry.data);
    return change.ok() && change->node_id == log.member && change->type == raft::ConfChangeType::add_node;
  });
}

}  // namespace

std::set<MemberId> members_of(const raft::ConfState& conf_state, const std::vector<raft::Entry>& entries) {
  std::set<MemberId> ids(conf_state.voters.begin(), conf_state.voters.end());
  ids.insert(conf_state.learners.begin(), conf_state.learners.end());
  for (const raft::Entry& entry : entries) {
    if (entry.type != raft::EntryType::conf_change) continue;
    auto change = raft::decode_conf_change(entry.data);
    if (!change.ok()) continue;  // it was skipped when it was applied
    if (change->type == raft::ConfChangeType::remove_node)
      ids.erase(change->node_id);
    else if (change->type != raft::ConfChangeType::update_node)
      ids.insert(change->node_id);
  }
  return ids;
}

absl::Status force_new_cluster(StoredLog& log, Logger& logger, const raft::ConfState& conf_state,
                               Index consistent_index) {
  raft::HardState& state = log.contents.hard_state;
  std::vector<raft::Entry>& entries = log.contents.entries;
  const Index commit_by_log = state.commit;
  Index commit = std::max(state.commit, consistent_index);
  // The only voter has committed all that it has saved, but it stores the commit index later.
  if (conf_state.voters == std::vector{log.member})
    for (const raft::Entry& entry : entries) {
      if (entry.index > consistent_index && entry.type != raft::EntryType::normal) break;
      commit = std::max(commit, entry.index);
    }
  if (commit > last_index(log))
    return make_status(absl::StatusCode::kDataLoss,
                       fmt::format("adjusted commit index {} exceeds the last WAL entry index {}", commit.value,
                                   last_index(log).value));
  if (is_learner_at(commit, log, conf_state, consistent_index))
    return absl::FailedPreconditionError(
        "--force-new-cluster needs a voter, but this member is a learner; use `holdfastutl recover`");
  state.commit = commit;
  const auto uncommitted = std::find_if(entries.begin(), entries.end(),
                                        [&](const raft::Entry& entry) { return entry.index > state.commit; });
  if (uncommitted != entries.end())
    logger.audited(Audited::deletion, LogLevel::info, "discarding uncommitted WAL entries",
                   {{"entry-index", uncommitted->index},
                    {"commit-index-from-wal", state.commit},
                    {"number-of-discarded-entries", static_cast<int64_t>(entries.end() - uncommitted)}});
  entries.erase(uncommitted, entries.end());

  const std::set<MemberId> ids = members_of(conf_state, entries);
  std::vector<raft::Entry> forced;
  const auto append = [&](raft::ConfChange change) {
    forced.push_back(conf_change_entry(state, state.commit + 1 + forced.size(), std::move(change)));
  };
  // This member is added first, because raft must always have a voter.
  if (!ids.contains(log.member))
    append({.type = raft::ConfChangeType::add_node,
            .node_id = log.member,
            .context = SharedBytes(membership::to_json(
                membership::MemberRecord{.id = log.member, .peer_urls = {"http://localhost:2380"}}))});
  for (MemberId id : ids)
    if (id != log.member) append({.type = raft::ConfChangeType::remove_node, .node_id = id});
  if (!forced.empty()) {
    state.commit = forced.back().index;
    if (absl::Status s = log.wal->save(state, forced); !s.ok())
      return with_prefix("failed to save hard state and entries", s);
    entries.insert(entries.end(), forced.begin(), forced.end());
  }
  // A snapshot follows at once, and is valid only up to the commit index in the WAL.
  if (log.is_trimmed) RETURN_IF_ERROR(log.wal->save(state, {}));
  logger.audited(Audited::membership, LogLevel::info, "forcing restart member",
                 {{"cluster-id", log.cluster},
                  {"local-member-id", log.member},
                  {"wal-commit-index", commit_by_log},
                  {"commit-index", state.commit}});
  return absl::OkStatus();
}

absl::StatusOr<std::unique_ptr<raft::MemoryStorage>> make_raft_storage(const StoredLog& log,
                                                                       const raft::ConfState& conf_state,
                                                                       Index consistent_index,
                                                                       const std::string& backend_path) {
  RETURN_IF_ERROR(check_log_matches(log, consistent_index, backend_path));
  auto storage = std::make_unique<raft::MemoryStorage>();
  raft::Snapshot snapshot;
  snapshot.metadata = {conf_state, log.snapshot.index, log.snapshot.term};
  CHECK(storage->apply_snapshot(std::move(snapshot)));
  raft::HardState state = log.contents.hard_state;
  // The WAL stores the hard state after the entries that were saved with it. If a crash cut the write between them, the
  // last entry has a later term than the state. That term has begun, and this member hasn't voted in it.
  const Term last_term = log.contents.entries.empty() ? log.snapshot.term : log.contents.entries.back().term;
  if (state.term < last_term) {
    state.term = last_term;
    state.vote = raft::kNone;
  }
  storage->set_hard_state(state);
  if (!log.contents.entries.empty()) storage->append(log.contents.entries);
  return storage;
}

absl::StatusOr<OpenedStorage> open_storage(const cluster::MemberConfig& config, const cluster::Environment& environment,
                                           const cluster::OpenEngine& open_engine,
                                           std::optional<cluster::ClusterOrigin> origin) {
  if (!origin && config.is_auto() && !config.force_new_cluster)
    RETURN_IF_ERROR(check_markers(environment.files, config));
  auto directory = prepare_data_directory(environment.files, config);
  if (!directory.ok()) return directory.status();
  if (!directory->has_log && !origin) {
    auto by_flags = origin_by_flags(config);
    if (!by_flags.ok()) return by_flags.status();
    origin = *std::move(by_flags);
  }
  const wal::WalEnvironment wal_environment = environment.for_wal();
  absl::StatusOr<StoredLog> log;
  const auto open_log = [&](raft::EntryId applied) {
    log = directory->has_log ? reopen_log(wal_environment, config, applied)
                             : begin_log(wal_environment, config, origin.value_or(cluster::ClusterOrigin()));
    return log.status();
  };
  if (directory->has_etcd_database)
    RETURN_IF_ERROR(take_over_etcd_data(wal_environment, config, open_engine, open_log));
  RETURN_IF_ERROR(finish_conversion(wal_environment, config, open_engine));
  // Open the backend first: its lock keeps a second process out before anything is written.
  auto engine = open_engine(config.backend_path());
  if (!engine.ok()) return engine.status();
  // A WAL without a backend is rejected at startup, so the backend's name must be durable before the WAL exists.
  RETURN_IF_ERROR(environment.files.sync_directory(config.snap_dir()));
  if (!log.ok()) RETURN_IF_ERROR(open_log(last_applied_of(**engine)));
  log->has_bootstrapped =
      origin && (origin->kind == cluster::ClusterOrigin::Kind::bootstrapped || !config.restore_from_backup.empty());
  RETURN_IF_ERROR(forget_next_id(environment.files, config));
  if (config.force_new_cluster)
    for (const Marker marker : {Marker::lacks_entries, Marker::duplicate, Marker::retired, Marker::contradicted})
      RETURN_IF_ERROR(set_marker(environment.files, config, marker, false));
  engine = recover_snapshot_backend(environment.files, config, log->snapshot, *std::move(engine), environment.log);
  if (!engine.ok()) return engine.status();
  const absl::StatusOr<bool> corrected = correct_learners(**engine);
  if (!corrected.ok()) return corrected.status();
  if (*corrected) environment.log.warn("corrected the records of members that were promoted under etcd 3.5");
  RETURN_IF_ERROR(defragment_at_start(**engine, config.bootstrap_defragment_threshold_bytes, environment.log));
  return OpenedStorage{*std::move(log), *std::move(engine), directory->has_etcd_database};
}

absl::Status defragment_at_start(backend::Engine& engine, uint64_t threshold_bytes, Logger& log) {
  if (threshold_bytes == 0) return absl::OkStatus();
  const backend::EngineSizes sizes = engine.sizes();
  const auto freeable = static_cast<uint64_t>(sizes.file_bytes - sizes.in_use_bytes);
  if (freeable >= threshold_bytes) {
    log.audited(Audited::defragmentation, LogLevel::info, "defragmenting",
                {{"current-db-size-bytes", sizes.file_bytes}, {"current-db-size-in-use-bytes", sizes.in_use_bytes}});
    absl::Status status = engine.defragment();
    if (!absl::IsResourceExhausted(status)) return status;
    log.warn("failed to defragment", {{"error", message(status)}});
    return absl::OkStatus();
  }
  log.info("Skipping defragmentation",
           {{"current-db-size-bytes", sizes.file_bytes},
            {"current-db-size", human_bytes(sizes.file_bytes)},
            {"current-db-size-in-use-bytes", sizes.in_use_bytes},
            {"current-db-size-in-use", human_bytes(sizes.in_use_bytes)},
            {"bootstrap-defrag-threshold-bytes", threshold_bytes},
            {"bootstrap-defrag-threshold", human_bytes(static_cast<int64_t>(threshold_bytes))}});
  return absl::OkStatus();
}

}  // namespace holdfast::datadir
