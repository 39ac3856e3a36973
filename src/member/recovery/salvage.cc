#include "recovery/salvage.h"

#include <algorithm>
#include <map>
#include <span>

#include "api/entry_references.h"
#include "base/errors.h"
#include "datadir/snapshot_import.h"
#include "lease/lessor.h"
#include "recovery/offline_machine.h"

namespace holdfast::recovery {

namespace {

absl::Status copy_database(env::FileSystem& files, const Survivor& survivor, backend::Engine& to) {
  if (!survivor.data.bbolt_file.empty()) {
    raft::SnapshotMetadata at;
    at.index = survivor.data.applied;
    return datadir::import_snapshot(files, survivor.data.bbolt_file, at, to, [] { return false; });
  }
  const auto file = survivor.open_backend(survivor.data.backend_file);
  if (!file.ok()) return file.status();
  int64_t indexed_bytes = 0;
  return (*file)->confirm(
      backend::import_database(**file, to, [&] { return mvcc::index_imported_records(to, indexed_bytes); }));
}

// A request that names a lost lease would fail as a whole, although the old cluster has probably applied it. So such
// leases are created again, with the longest TTL.
absl::Status replace_lost_leases(const Plan& plan, backend::Engine& engine) {
  if (plan.database->corruption == nullptr || plan.database->corruption->lease_gaps.empty()) return absl::OkStatus();
  std::map<LeaseId, api::Command> first_uses;
  api::ParsedRequest request;
  for (const raft::Entry& entry : plan.entries)
    if (entry.type == raft::EntryType::normal && !entry.data.empty() && request.parse(entry.data.view()))
      for (const api::LeaseReference& lease : api::lease_references(request))
        first_uses.emplace(lease.id, request.command());
  const auto file = plan.database->open_backend(plan.database->data.backend_file);
  RETURN_IF_ERROR(file.status());
  return engine.commit([&](backend::Engine::Writer& writer) {
    for (const auto& [id, command] : first_uses) {
      const std::string key = lease::record_key(id);
      const auto has_it = [&](const backend::Gap& gap) { return gap.contains(key); };
      if (id && command != api::Command::lease_grant &&
          std::ranges::any_of(plan.database->corruption->lease_gaps, has_it) &&
          !(*file)->get(backend::Bucket::lease, key).value_or(std::nullopt))
        writer.put(backend::Bucket::lease, key, lease::record_value({id, lease::kTtlMax}));
    }
  });
}

struct ChangeRecorder : apply::StateObserver {
  void on_changes(Revision revision, std::span<const mvcc::Change> changes) override {
    for (const mvcc::Change& change : changes)
      recorded.push_back({revision, std::string(change.pair.key), change.deleted});
  }
  std::vector<Salvage::Change> recorded;
};

absl::StatusOr<Salvage> apply_entries(OfflineMachine& offline, const Plan& plan) {
  apply::StateMachine& machine = offline.state();
  ChangeRecorder unconfirmed;
  mvcc::Store& store = *machine.store();
  Revision confirmed = store.current_revision();
  for (const raft::Entry& entry : plan.entries) {
    if (entry.index > plan.committed) machine.set_observer(&unconfirmed);
    RETURN_IF_ERROR(offline.apply(entry));
    if (entry.index <= plan.committed) confirmed = store.current_revision();
  }
  machine.set_observer(nullptr);
  constexpr std::string_view kAllKeys("\0", 1);
  return Salvage{.confirmed = confirmed,
                 .unconfirmed = std::move(unconfirmed.recorded),
                 .revision = store.current_revision(),
                 .keys = store.read().range(kAllKeys, kAllKeys, {.kind = mvcc::RangeKind::count_only})->count,
                 .has_auth = offline.has_auth(),
                 .cluster = *machine.cluster(),
                 .alarms = machine.alarms().list()};
}

}  // namespace

absl::StatusOr<Salvage> salvage(const wal::WalEnvironment& environment, env::Process& process,
                                const cluster::OpenEngine& open_engine, const Plan& plan, const std::string& path) {
  auto engine = open_engine(path);
  if (!engine.ok()) return engine.status();
  if (plan.database != nullptr) {
    RETURN_IF_ERROR(copy_database(environment.files, *plan.database, **engine));
    if (datadir::consistent_index_of(**engine) != plan.database->data.applied)
      return absl::AbortedError(plan.database->paths.data_dir + " has changed since it was examined");
    RETURN_IF_ERROR(replace_lost_leases(plan, **engine));
  }
  const auto machine =
      OfflineMachine::open(environment, process, *std::move(engine), plan.best->data.identity.cluster_id,
                           OfflineMachine::Compactions::postponed);
  RETURN_IF_ERROR(machine.status());
  absl::StatusOr<Salvage> result = apply_entries(**machine, plan);
  if (!result.ok() || !(*machine)->close().ok())
    return absl::ResourceExhaustedError("the disk has no room for " + path);
  return result;
}

}  // namespace holdfast::recovery
