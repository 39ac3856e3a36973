#include "recovery/new_cluster.h"

#include "base/check.h"
#include "base/errors.h"
#include "base/wire.h"
#include "datadir/data_owner.h"
#include "membership/cluster.h"
#include "membership/initial_cluster.h"
#include "membership/v2_store.h"
#include "wal/snap_file.h"

namespace holdfast::recovery {

namespace {

using backend::Bucket;

struct Founding {
  wal::Metadata self;
  membership::RaftCluster cluster;
  membership::RecordChanges records;  // member records
  std::vector<raft::Entry> entries;   // one per member, all committed
  raft::SnapshotMetadata at;          // index and term of the last entry
};

Founding found(const cluster::MemberConfig& config, const std::vector<membership::MemberRecord>& members) {
  std::vector<MemberId> ids;
  ids.reserve(members.size());
  for (const membership::MemberRecord& member : members) ids.push_back(member.id);
  Founding founding;
  founding.self.cluster_id = membership::cluster_id(ids);
  founding.cluster = *membership::RaftCluster::from_records(founding.self.cluster_id, {});
  for (const membership::MemberRecord& member : members) {
    if (member.name == config.name) founding.self.node_id = member.id;
    founding.cluster.add(member, founding.records);
  }
  founding.entries = membership::founding_entries(members);
  founding.at.term = founding.entries.back().term;
  founding.at.index = founding.entries.back().index;
  founding.at.conf_state = founding.cluster.conf_state();
  return founding;
}

absl::Status write_log(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                       const Founding& founding) {
  RETURN_IF_ERROR(environment.files.create_directories(config.wal_path()));
  const raft::HardState state{founding.at.term, founding.at.conf_state.voters.front(), founding.at.index};
  auto log = wal::Wal::create(environment, {}, config.wal_path(), wal::encode(founding.self), state, founding.entries);
  if (!log.ok()) return log.status();
  wal::Snapshotter snapshotter(environment, config.snap_dir());
  const raft::Snapshot snapshot{SharedBytes(membership::to_v2_store_json(founding.cluster)), founding.at};
  RETURN_IF_ERROR(snapshotter.save_snap(snapshot));
  RETURN_IF_ERROR((*log)->save_snapshot({founding.at.index, founding.at.term, founding.at.conf_state}));
  RETURN_IF_ERROR(datadir::store_cluster_of_database(environment.files, config, founding.self.cluster_id));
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

absl::Status write_database(backend::Engine& database, const Founding& founding, Revision revision) {
  const std::vector<std::string> members = keys_of(database, Bucket::members);
  const std::vector<std::string> removed = keys_of(database, Bucket::members_removed);
  const absl::Status status = database.commit([&](backend::Engine::Writer& writer) {
    for (const std::string& key : members) writer.erase(Bucket::members, key);
    for (const std::string& key : removed) writer.erase(Bucket::members_removed, key);
    for (const membership::RecordChange& record : founding.records)
      writer.put(Bucket::members, record.key, record.value.value_or(""));
    std::string index, term;
    wire::append_be64(index, founding.at.index.value);
    wire::append_be64(term, founding.at.term.value);
    writer.put(Bucket::meta, backend::kConsistentIndexKey, index);
    writer.put(Bucket::meta, backend::kTermKey, term);
    if (revision) raise_revision(writer, revision);
  });
  RETURN_IF_ERROR(status);
  RETURN_IF_ERROR(database.settle());  // the commit before has the old cluster's members
  return database.sync();
}

}  // namespace

absl::Status create_cluster(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                            backend::Engine& database, Revision revision) {
  const auto members = membership::founding_members(config.initial_cluster, config.initial_cluster_token);
  RETURN_IF_ERROR(members.status());
  return create_cluster(environment, config, database, revision, *members);
}

absl::Status create_cluster(const wal::WalEnvironment& environment, const cluster::MemberConfig& config,
                            backend::Engine& database, Revision revision,
                            const std::vector<membership::MemberRecord>& members) {
  CHECK(!members.empty());
  const Founding founding = found(config, members);
  RETURN_IF_ERROR(write_database(database, founding, revision));
  RETURN_IF_ERROR(environment.files.sync_directory(config.snap_dir()));
  return write_log(environment, config, founding);
}

void raise_revision(backend::Engine::Writer& writer, Revision revision) {
  const backend::RevisionKeyBytes at(backend::RevisionPair{revision.value, 0});
  writer.put(Bucket::key, at, "");
  writer.put(Bucket::meta, backend::kScheduledCompactKey, at);
}

}  // namespace holdfast::recovery
