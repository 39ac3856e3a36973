// WatchCatchUp sends lagging watchers the events that they have missed (docs/decisions/0122). It plans a watcher's
// events from the key index, and reads them in slices of one response each. What takes long or needs the disk runs on a
// reader thread, while the watcher's stream waits. Use it on the hub's executor. Private to watch/.
#pragma once

#include <atomic>
#include <memory>

#include "absl/container/btree_map.h"
#include "watch/watch_pieces.h"
#include "watch/watch_sender.h"

namespace holdfast::watch {

class WatchCatchUp {
 public:
  struct Parts {
    WatcherTable& table;
    WatchSender& sender;
    env::Executor& executor;
    const WatchHubOptions& options;
    std::function<void()> wake;  // asks the hub to call run()
  };
  explicit WatchCatchUp(Parts parts) : parts_(std::move(parts)) {}

  // Serves watchers for one turn of the event loop.
  void run(const std::shared_ptr<mvcc::Store>& store);
  // Drops the watcher's plan, and the result of a read for it. Must be called before a watcher is removed.
  void forget(uint32_t watcher);
  // Call it when a client has stopped reading, so that the others can have longer plans.
  void drop_plans(const WatchStream& stream);

 private:
  using Plan = std::shared_ptr<const mvcc::ChangePlan>;           // shared by watchers of the same range
  using Work = UniqueFunction<absl::Status(limits::StopToken&)>;  // is repeated if it exceeds its budget
  struct CountedPlan;
  struct Slice;
  struct State {
    Plan plan;
    // Set while a reader thread works for the watcher. Its task has a weak reference.
    std::shared_ptr<const uint32_t> ticket;
  };

  void serve(uint32_t watcher, const std::shared_ptr<mvcc::Store>& store, limits::StopToken& budget);
  Plan find_plan(uint32_t watcher, const std::shared_ptr<mvcc::Store>& store, limits::StopToken& budget);
  void read_slice(uint32_t watcher, const Plan& plan, mvcc::ReadTxn& txn, limits::StopToken& budget);
  void send_slice(uint32_t watcher, std::shared_ptr<Slice> slice);
  void measure(uint32_t watcher, const std::shared_ptr<LargeWatchResponse>& response, Revision to);
  void advance(uint32_t watcher, Revision to);
  // Runs `work` on a reader thread. If that succeeds and the watcher still exists, runs `done` on the hub's executor.
  void run_on_reader(uint32_t watcher, Work work, Task done, limits::ReadLength length = limits::ReadLength::medium);
  void end_reading(uint32_t watcher, const absl::Status& status, Task done);

  const Parts parts_;
  std::weak_ptr<mvcc::Store> store_;         // to which the plans belong
  absl::btree_map<uint32_t, State> states_;  // ordered, so that simulations repeat
  // Shared with the plans, which reader threads may hold.
  const std::shared_ptr<std::atomic<size_t>> planned_runs_ = std::make_shared<std::atomic<size_t>>();
  // Watchers of one range often fall behind together. These are kept for them until nobody can catch up.
  Plan last_plan_;
  std::shared_ptr<Slice> last_slice_;
};

}  // namespace holdfast::watch
