#include "recovery/new_cluster.h"

#include <algorithm>
#include <chrono>

#include "auth/auth_store.h"
#include "base/check.h"
#include "base/errors.h"
#include "base/wire.h"
#include "datadir/cluster_identity.h"
#include "datadir/data_format.h"
#include "membership/cluster.h"
#include "membership/initial_cluster.h"
#include "membership/v2_store.h"
#include "recovery/user_records.h"
#include "wal/snap_file.h"

namespace holdfast::recovery {

namespace {

using backend::Bucket;

struct BootstrapState {
  wal::Metadata self;
  membership::RaftCluster cluster;
  membership::RecordChanges records;  // member records
  std::vector<raft::Entry> entries;   // one per member, all committed
  raft::SnapshotMetadata at;          // index and term of the last entry
};

BootstrapState found(const cluster::MemberConfig& config, const std::vector<membership::MemberRecord>& members) {
  std::vector<MemberId> ids;
  ids.reserve(members.size());
  for (const membership::MemberRecord& member : members) ids.push_back(member.id);
  BootstrapState bootstrap_state;
  bootstrap_state.self.cluster_id = membership::cluster_id(ids);
  bootstrap_state.cluster = *membership::RaftCluster::from_records(bootstrap_state.self.cluster_id, {});
  for (const membership::MemberRecord& member : members) {
    if (member.name == config.name) bootstrap_state.self.node_id = member.id;
    bootstrap_state.cluster.add(member, bootstrap_state.records);
  }
  bootstrap_state.entries = membership::bootstrap_entries(members);
  bootstrap_state.at.term = bootstrap_state.entries.back().term;
  bootstrap_state.at.index = bootstrap_state.entries.back().index;
  bootstrap_state.at.conf_state = bootstrap_state.cluster.conf_state();
  return bootstrap_state;
}

absl::Status write_log(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                       const BootstrapState& bootstrap_state) {
  RETURN_IF_ERROR(environment.files.create_directories(config.wal_path()));
  const raft::HardState state{bootstrap_state.at.term, bootstrap_state.at.conf_state.voters.front(),
                              bootstrap_state.at.index};
  auto log = wal::Wal::create(environment, {}, config.wal_path(), wal::encode(bootstrap_state.self), state,
                              bootstrap_state.entries);
  if (!log.ok()) return log.status();
  wal::Snapshotter snapshotter(environment, config.snap_dir());
  const raft::Snapshot snapshot{SharedBytes(membership::to_v2_store_json(bootstrap_state.cluster)), bootstrap_state.at};
  RETURN_IF_ERROR(snapshotter.save_snap(snapshot));
  RETURN_IF_ERROR(
      (*log)->save_snapshot({bootstrap_state.at.index, bootstrap_state.at.term, bootstrap_state.at.conf_state}));
  RETURN_IF_ERROR(datadir::store_cluster_of_database(environment.files, config, bootstrap_state.self.cluster_id));
  return (*log)->close();
}

std::vector<std::string> keys_of(backend::Engine& database, Bucket bucket) {
  std::vector<std::string> keys;
  const auto state = database.make_reader();
  state->begin();
  state->scan(bucket, {}, {}, [&](std::string_view key, std::string_view) {
    keys.emplace_back(key);
    return true;
  });
  state->end();
  return keys;
}

absl::Status write_database(backend::Engine& database, const BootstrapState& bootstrap_state, Revision revision) {
  if (revision > Revision(0)) RETURN_IF_ERROR(start_at_revision(database, revision));
  const std::vector<std::string> members = keys_of(database, Bucket::members);
  const std::vector<std::string> removed = keys_of(database, Bucket::members_removed);
  const absl::Status status = database.commit([&](backend::Engine::Writer& writer) {
    for (const std::string& key : members) writer.erase(Bucket::members, key);
    for (const std::string& key : removed) writer.erase(Bucket::members_removed, key);
    for (const membership::RecordChange& record : bootstrap_state.records)
      writer.put(Bucket::members, record.key, record.value.value_or(""));
    std::string index, term;
    wire::append_be64(index, bootstrap_state.at.index.value);
    wire::append_be64(term, bootstrap_state.at.term.value);
    writer.put(Bucket::meta, backend::kConsistentIndexKey, index);
    writer.put(Bucket::meta, backend::kTermKey, term);
    writer.erase(Bucket::meta, backend::kLineageKey);
    writer.erase(Bucket::meta, backend::kRestoredKey);
    if (revision == kRevisionFromFirstStart) writer.put(Bucket::meta, backend::kRestoredKey, "");
  });
  RETURN_IF_ERROR(status);
  RETURN_IF_ERROR(database.settle());  // the commit before has the old cluster's members
  return database.sync();
}

}  // namespace

Revision revision_after_restore(Revision known, int64_t unix_nanoseconds) {
  using namespace std::chrono;
  const sys_time<nanoseconds> now{nanoseconds(unix_nanoseconds)};
  const int64_t clock = std::max(floor<microseconds>(now - sys_days(2026y / 1 / 1)), 0us).count();
  return clock > known.value ? Revision(clock) : known + kLostRevisionsMax + clock;
}

absl::Status create_cluster(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                            backend::Engine& database, Revision revision) {
  const auto members = membership::bootstrap_members(config.initial_cluster, config.initial_cluster_token);
  RETURN_IF_ERROR(members.status());
  return create_cluster(environment, config, database, revision, *members);
}

absl::Status create_cluster(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                            backend::Engine& database, Revision revision,
                            const std::vector<membership::MemberRecord>& members) {
  CHECK(!members.empty());
  const BootstrapState bootstrap_state = found(config, members);
  RETURN_IF_ERROR(datadir::store_data_format(environment.files, config));
  RETURN_IF_ERROR(write_database(database, bootstrap_state, revision));
  RETURN_IF_ERROR(environment.files.sync_directory(config.snap_dir()));
  return write_log(environment, config, bootstrap_state);
}

absl::Status raise_revision(backend::Engine& database, Revision revision) {
  const backend::RevisionKeyBytes at(backend::RevisionPair{revision.value, 0});
  return database.commit([&](backend::Engine::Writer& writer) {
    writer.put(Bucket::key, at, "");
    writer.put(Bucket::meta, backend::kScheduledCompactKey, at);
  });
}

absl::Status start_at_revision(backend::Engine& database, Revision revision) {
  RETURN_IF_ERROR(raise_revision(database, revision));
  std::string value;
  wire::append_be64(value, auth::revision_in_next_epoch(read_users(database).revision(), revision.value));
  return database.commit([&](backend::Engine::Writer& writer) { writer.put(Bucket::auth, auth::kRevisionKey, value); });
}

}  // namespace holdfast::recovery
