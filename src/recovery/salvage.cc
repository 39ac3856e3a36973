#include "recovery/salvage.h"

#include <deque>
#include <span>

#include "apply/state_machine.h"
#include "base/errors.h"
#include "startup/snapshot_import.h"

namespace holdfast::recovery {

namespace {

// Runs tasks on the thread that calls run(). Timers never fire: nothing here has to wait for time.
class TaskQueue final : public env::Executor {
 public:
  explicit TaskQueue(const env::Clock& clock) : clock_(clock) {}
  void post(Task task) override { tasks_.push_back(std::move(task)); }
  env::TimerId post_at(env::Instant, Task) override { return 1; }
  void cancel(env::TimerId) override {}
  const env::Clock& clock() const override { return clock_; }
  bool running_here() const override { return true; }

  void run() {
    while (!tasks_.empty()) {
      Task task = std::move(tasks_.front());
      tasks_.pop_front();
      task();
    }
  }

 private:
  const env::Clock& clock_;
  std::deque<Task> tasks_;
};

absl::Status copy_database(env::FileSystem& files, const Survivor& survivor, backend::Engine& to) {
  if (!survivor.data.bbolt_file.empty()) {
    raft::SnapshotMetadata at;
    at.index = survivor.data.applied;
    return startup::import_snapshot(files, survivor.data.bbolt_file, at, to, [] { return false; });
  }
  const auto file = survivor.open_backend(survivor.data.backend_file);
  if (!file.ok()) return file.status();
  int64_t indexed_bytes = 0;
  return (*file)->confirm(
      backend::import_database(**file, to, [&] { return mvcc::index_imported_records(to, indexed_bytes); }));
}

struct ChangeRecorder : apply::StateObserver {
  void on_changes(Revision revision, std::span<const mvcc::Change> changes) override {
    for (const mvcc::Change& change : changes)
      recorded.push_back({revision, std::string(change.pair.key), change.deleted});
  }
  std::vector<Salvage::Change> recorded;
};

void apply_entry(apply::StateMachine& machine, const raft::Entry& entry) {
  const bool should_apply = machine.begin_entry(entry.index, entry.term);
  if (entry.type == raft::EntryType::conf_change) {
    if (const auto change = raft::decode_conf_change(entry.data); change.ok())
      machine.apply_conf_change(*change, should_apply);
  } else if (entry.type == raft::EntryType::normal && !entry.data.empty()) {
    if (const api::ParsedRequest* request = machine.parse(entry)) machine.apply(*request, {should_apply});
  }
  machine.backend().entry_boundary();
}

Salvage apply_entries(apply::StateMachine& machine, TaskQueue& tasks, const Plan& plan) {
  ChangeRecorder unconfirmed;
  mvcc::Store& store = *machine.store();
  Revision confirmed = store.current_revision();
  for (const raft::Entry& entry : plan.entries) {
    if (entry.index > plan.committed) machine.set_observer(&unconfirmed);
    apply_entry(machine, entry);
    tasks.run();
    if (entry.index <= plan.committed) confirmed = store.current_revision();
  }
  machine.set_observer(nullptr);
  constexpr std::string_view kAllKeys("\0", 1);
  return {.confirmed = confirmed,
          .unconfirmed = std::move(unconfirmed.recorded),
          .revision = store.current_revision(),
          .keys = store.read().range(kAllKeys, kAllKeys, {.kind = mvcc::RangeKind::count_only})->count,
          .cluster = *machine.cluster(),
          .alarms = machine.alarms().list()};
}

}  // namespace

absl::StatusOr<Salvage> salvage(const wal::WalEnvironment& environment, env::Process& process,
                                const startup::OpenEngine& open_engine, const Plan& plan, const std::string& path) {
  auto engine = open_engine(path);
  if (!engine.ok()) return engine.status();
  if (plan.database != nullptr) {
    RETURN_IF_ERROR(copy_database(environment.files, *plan.database, **engine));
    if (startup::consistent_index_of(**engine) != plan.database->data.applied)
      return absl::AbortedError(plan.database->paths.data_dir + " has changed since it was examined");
  }
  NullLogger quiet;  // requests that fail here also failed in the old cluster
  auth::AuthStore users;
  auth::NoTokens tokens;
  TaskQueue tasks(environment.clock);
  TaskQueue compactions(environment.clock);  // never run: the new member resumes them
  backend::Backend backend(*std::move(engine), {}, {tasks, tasks, process, environment.metrics, environment.logger});
  const auto machine =
      apply::StateMachine::open(backend, membership::RaftCluster::provisional(plan.best->data.identity.cluster_id, {}),
                                {.quota_backend_bytes = -1, .max_learners = INT32_MAX},
                                {tasks, compactions, process, environment.metrics, quiet, users, tokens});
  if (!machine.ok()) return machine.status();
  Salvage result = apply_entries(**machine, tasks, plan);
  result.has_auth = users.enabled();
  bool committed = false;
  backend.close([&committed] { committed = true; });
  tasks.run();
  if (!committed) return absl::ResourceExhaustedError("the disk has no room for " + path);
  return result;
}

}  // namespace holdfast::recovery
