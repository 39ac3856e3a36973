// ProposalTimer records when selected proposals reach the log, are committed and are applied, for distributed tracing.
// RaftOwner's requests to LogWriter and ApplyOwner pass through it: it notes the time and forwards them unchanged. It
// exists only while tracing is on.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <utility>

#include "absl/container/flat_hash_map.h"
#include "absl/functional/function_ref.h"
#include "base/mutex.h"
#include "consensus/listeners.h"
#include "env/executor.h"

namespace holdfast::apply {
class StateMachine;
}

namespace holdfast::consensus {

// When a proposal reached each stage on this member. A field is zero until the proposal reaches that stage.
struct ProposalTimes {
  env::Instant proposed;
  env::Instant appended;   // passed to LogWriter; not yet on disk
  env::Instant committed;  // passed to ApplyOwner
  env::Instant applied;    // its result is sent back
};

// Thread-safe.
class ProposalTimer final : public AppendSink, public ApplySink, public ApplyListener {
 public:
  // All arguments must outlive the timer.
  ProposalTimer(const env::Clock& clock, AppendSink& append, ApplySink& apply, const apply::StateMachine& machine)
      : clock_(clock), append_(append), apply_(apply), machine_(machine) {}

  // Runs `work` synchronously, and starts timing the first proposal that `work` makes with `executor` as its
  // `reply_on`. Must be called on `executor`. Returns the proposal's request ID, or 0 if `work` proposed nothing. The
  // caller must later pass the ID to take(), which frees the record.
  uint64_t time(const env::Executor& executor, absl::FunctionRef<void()> work);
  // Returns the times recorded so far for request `id`, and stops timing it. All are zero for an unknown ID.
  ProposalTimes take(uint64_t id);

  // TimedProposer calls this for each proposal, before raft gets it. Proposals made outside time() are ignored.
  void on_proposed(const env::Executor& reply_on, uint64_t id);

  void append(raft::Message request) override;
  void write_commit_index() override { append_.write_commit_index(); }
  void apply(raft::Message request) override;
  void install(std::shared_ptr<const raft::Snapshot> snapshot) override { apply_.install(std::move(snapshot)); }
  void before_responses() override;

 private:
  void record(const raft::Entries& entries, env::Instant ProposalTimes::* step);

  const env::Clock& clock_;
  AppendSink& append_;
  ApplySink& apply_;
  const apply::StateMachine& machine_;

  Mutex mutex_;
  absl::flat_hash_map<const env::Executor*, uint64_t*> timing_ ABSL_GUARDED_BY(mutex_);  // where time() expects the id
  absl::flat_hash_map<uint64_t, ProposalTimes> times_ ABSL_GUARDED_BY(mutex_);           // by request id
  std::deque<std::pair<Index, uint64_t>> committed_ ABSL_GUARDED_BY(mutex_);  // not applied yet, in the log's order
};

}  // namespace holdfast::consensus
