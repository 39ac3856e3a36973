// ProposalTimer records when selected proposals reach the log, are committed and are applied, for distributed tracing.
// It stands between RaftOwner and its sinks, and exists only while tracing is on, so that it costs nothing otherwise.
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

// Each is zero until the proposal has come that far on this member.
struct ProposalTimes {
  env::Instant proposed;
  env::Instant appended;   // handed to the log writer
  env::Instant committed;  // handed to the apply owner
  env::Instant applied;    // its result is sent back
};

// Thread-safe.
class ProposalTimer final : public AppendSink, public ApplySink, public ApplyListener {
 public:
  // All arguments must outlive the timer.
  ProposalTimer(const env::Clock& clock, AppendSink& append, ApplySink& apply, const apply::StateMachine& machine)
      : clock_(clock), append_(append), apply_(apply), machine_(machine) {}

  // Runs `work`, and times the first proposal that it makes for `executor`. Must be called there. Returns the
  // request id, which the caller must pass to take() later, or 0 if there was no proposal.
  uint64_t time(const env::Executor& executor, absl::FunctionRef<void()> work);
  // Returns the times so far, and forgets the proposal.
  ProposalTimes take(uint64_t id);

  // Must be called for each proposal before raft gets it.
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
