#include "recovery/offline_machine.h"

#include "base/check.h"
#include "base/errors.h"

namespace holdfast::recovery {

namespace {
absl::Status out_of_space() { return absl::ResourceExhaustedError("the disk has no room for the new database"); }
}  // namespace

env::TimerId OfflineMachine::TaskQueue::post_at(env::Instant when, Task task) {
  if (when <= now()) post(std::move(task));
  return 1;
}

bool OfflineMachine::TaskQueue::run() {
  const bool has_tasks = !tasks_.empty();
  while (!tasks_.empty()) {
    Task task = std::move(tasks_.front());
    tasks_.pop_front();
    task();
  }
  return has_tasks;
}

absl::StatusOr<std::unique_ptr<OfflineMachine>> OfflineMachine::open(const wal::WalEnvironment& environment,
                                                                     env::Process& process,
                                                                     std::unique_ptr<backend::Engine> engine,
                                                                     ClusterId cluster, Compactions compactions) {
  std::unique_ptr<OfflineMachine> self(new OfflineMachine(compactions));
  self->backend_ = std::make_unique<backend::Backend>(
      std::move(engine), backend::BackendOptions(),
      backend::BackendEnvironment{self->tasks_, self->tasks_, process, environment.metrics, environment.logger});
  auto machine = apply::StateMachine::open(
      *self->backend_, membership::RaftCluster::provisional(cluster, {}),
      {.max_learners = INT32_MAX, .store = {.compaction_batch_limit = 10'000, .compaction_sleep_interval = {}}},
      {self->tasks_, self->background_, process, environment.metrics, self->quiet_, self->users_, self->tokens_});
  RETURN_IF_ERROR(machine.status());
  self->machine_ = *std::move(machine);
  RETURN_IF_ERROR(self->run_tasks());
  return self;
}

OfflineMachine::~OfflineMachine() = default;

absl::Status OfflineMachine::run_tasks() {
  do tasks_.run();
  while (compactions_ == Compactions::at_once && background_.run());
  return backend_->waits_for_space() ? out_of_space() : absl::OkStatus();
}

absl::Status OfflineMachine::apply(const raft::Entry& entry) {
  CHECK(!is_closed_);
  const bool should_apply = machine_->begin_entry(entry.index, entry.term, entry.data.view());
  if (entry.type == raft::EntryType::conf_change) {
    if (const auto change = raft::decode_conf_change(entry.data); change.ok())
      machine_->apply_conf_change(*change, should_apply);
  } else if (entry.type == raft::EntryType::normal && !entry.data.empty()) {
    if (const api::ParsedRequest* request = machine_->parse(entry)) machine_->apply(*request, {should_apply});
  }
  backend_->entry_boundary();
  return run_tasks();
}

absl::Status OfflineMachine::close() {
  CHECK(!is_closed_);
  is_closed_ = true;
  // Commit first: on a full disk, Backend::close() drops the batches, which a member would replay from its WAL.
  backend_->force_commit({});
  RETURN_IF_ERROR(run_tasks());
  backend_->close({});
  tasks_.run();
  return absl::OkStatus();
}

}  // namespace holdfast::recovery
