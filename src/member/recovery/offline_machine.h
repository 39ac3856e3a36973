// An OfflineMachine applies log entries to a database without a running member. It uses the member's own state machine,
// on the caller's thread, and blocks on the disk.
#pragma once

#include <deque>
#include <memory>

#include "apply/state_machine.h"
#include "wal/wal.h"

namespace holdfast::recovery {

class OfflineMachine {
 public:
  // When the records that a Compact entry makes obsolete are deleted. `at_once`: before apply() returns. `postponed`:
  // when a member is later started on the database.
  enum class Compactions : uint8_t { postponed, at_once };
  // `environment` and `process` must outlive the result. Errors: those of apply::StateMachine::open().
  static absl::StatusOr<std::unique_ptr<OfflineMachine>> open(const wal::WalEnvironment& environment,
                                                              env::Process& process,
                                                              std::unique_ptr<backend::Engine> engine,
                                                              ClusterId cluster, Compactions compactions);
  ~OfflineMachine();

  // An entry that the database contains already changes nothing. ResourceExhausted if the disk is full.
  absl::Status apply(const raft::Entry& entry);
  // Commits everything; only reads may follow. ResourceExhausted if the disk is full.
  absl::Status close();

  apply::StateMachine& state() { return *machine_; }
  mvcc::Store& store() { return *machine_->store(); }
  bool has_auth() const { return users_.enabled(); }

 private:
  // Runs tasks on the thread that calls run(). Only timers that are due at once fire.
  class TaskQueue final : public env::Executor {
   public:
    explicit TaskQueue(const env::Clock& clock) : clock_(clock) {}
    void post(Task task) override { tasks_.push_back(std::move(task)); }
    env::TimerId post_at(env::Instant when, Task task) override;
    void cancel(env::TimerId) override {}
    const env::Clock& clock() const override { return clock_; }
    bool running_here() const override { return true; }
    bool run();  // false if there was no task

   private:
    const env::Clock& clock_;
    std::deque<Task> tasks_;
  };
  // Nothing here has to wait for time.
  struct StoppedClock final : env::Clock {
    env::Instant now() const override { return {}; }
    int64_t unix_nanoseconds() const override { return 0; }
  };

  explicit OfflineMachine(Compactions compactions) : compactions_(compactions) {}
  absl::Status run_tasks();

  const Compactions compactions_;
  bool is_closed_ = false;
  StoppedClock clock_;
  NullLogger quiet_;  // requests that fail here also failed in the old cluster
  auth::AuthStore users_;
  auth::NoTokens tokens_;
  TaskQueue tasks_{clock_}, background_{clock_};
  std::unique_ptr<backend::Backend> backend_;
  std::unique_ptr<apply::StateMachine> machine_;
};

}  // namespace holdfast::recovery
