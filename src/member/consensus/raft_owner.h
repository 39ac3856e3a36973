// RaftOwner runs the event loop of a member's Raft state machine (the node). It passes proposals, peer messages, ticks
// and storage responses to the node, and executes the node's output in run_ready(). Only the raft executor touches the
// node. Its tasks never wait for the disk, so other threads may run them (docs/decisions/0080).
#pragma once

#include <atomic>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "base/log.h"
#include "base/mutex.h"
#include "consensus/guarded_node.h"
#include "consensus/listeners.h"
#include "consensus/peers.h"
#include "consensus/prefix_gate.h"
#include "consensus/published_raft_state.h"
#include "consensus/read_index.h"
#include "consensus/request_path.h"
#include "consensus/wait_table.h"
#include "env/executor.h"
#include "env/metrics.h"
#include "raft/storage.h"

namespace holdfast::consensus {

class RaftOwner : public ReadIndexRequester, public RaftControl {
 public:
  struct Options {
    raft::Config config;  // RaftOwner sets storage, logger, and the settings for asynchronous writes
    env::Duration heartbeat_interval;
    LogRetention::Options retention;
    // Limits the memory of entries that are waiting for the WAL or for apply. Above it, a leader delays proposals, and a
    // follower drops appends, which the leader sends again.
    size_t backlog_bytes_max = SIZE_MAX;
    // Limits the followers' proposals that a leader delays. It drops further ones, and their requests time out.
    size_t delayed_bytes_max = SIZE_MAX / 2;
    // True if an earlier run found that the log has lost acknowledged entries. The member then doesn't vote until it
    // has received them again (RollbackGuard).
    bool lacks_entries = false;
    AppliedLineage applied_lineage = {};
    // Called to persist each change of `lacks_entries`. Must not block.
    std::function<void(bool)> store_lacks_entries = {};
    // Called once, when RollbackGuard::needs_replacement() becomes true. Must not block.
    std::function<void()> on_needs_replacement = {};
    // Returns the bytes left for the WAL, or nullopt if space isn't low. A leader refuses writes that don't fit.
    std::function<std::optional<uint64_t>()> free_log_space_if_low =
        {};  // wal::Wal::free_space_if_low(); runs on log_executor
  };
  struct Parts {
    env::Executor& executor;
    env::Executor& log_executor;
    raft::MemoryStorage& storage;
    raft::TextLogger& raft_log;
    Logger& log;
    env::Metrics& metrics;
    PublishedRaftState& raft_state;
    WaitTable& waits;
    RequestIdGenerator& ids;
    Peers& peers;
  };
  RaftOwner(Parts parts, Options options);
  ~RaftOwner() override;
  // Counts the entries that the storage began with towards Options::retention. Call it before start().
  void count_replayed(const std::vector<raft::Entry>& entries);

  // Sets where the node's output goes. Call it before start().
  void connect(AppendSink& append, ApplySink& apply, SnapshotSink& snapshots, ReadIndex& reads);
  // Calls `publish` with the node's status at every tick, on the raft executor (HTTP-09).
  void publish_status_to(std::function<void(raft::Status)> publish) { publish_status_ = std::move(publish); }
  void add_listener(LeadershipListener& listener) { listeners_.push_back(&listener); }

  // The methods below may be called before start(), but take effect only after it. Call them on the raft executor,
  // except for post_*(), begin_transfer() and query_match_index(), which are thread-safe.
  void start();
  // Advances the election timer by `ticks`, when the member needn't wait for a possible leader (OPS-09).
  void advance_ticks(int ticks);
  void stop();

  // Queues `data` to be proposed. The result goes to the waiter `id` in the WaitTable. If `only_as_leader` is set, the
  // proposal fails with not_leader unless this member leads when raft gets it. `caller` is an optional hint that can
  // save a thread switch: the executor on which this call probably runs.
  void post_proposal(uint64_t id, SharedBytes data, bool only_as_leader = false, env::Executor* caller = nullptr);
  // Passes a peer's message to raft. `stepped` then runs on the raft executor.
  void post_message(raft::Message message, Task stepped = {});
  // `taken` runs on the raft executor after raft has processed all messages, possibly inside the call.
  void post_messages(std::vector<raft::Message> messages, Task taken);
  // A conf change is proposed at most once, and only without a delay, because its checks would be out of date. One that
  // had to wait for a leader or another change fails with leader_changed when its turn comes, and has had no effect.
  void post_conf_change(const raft::ConfChange& change, bool only_as_leader = false);
  void begin_transfer(MemberId to) override;
  void query_match_index(MemberId id, env::Executor& reply_on,
                         UniqueFunction<void(absl::StatusOr<Match>)> done) override;
  // Reports that LogWriter has persisted `request`. Adds its entries to raft's storage and passes its responses to
  // raft.
  void on_append_done(raft::Message request);
  // Reports that ApplyOwner has applied a MsgStorageApply. Passes its `responses` to raft, and compacts the log in
  // memory.
  void on_apply_done(std::vector<raft::Message> responses);
  // Re-proposes requests that were proposed before `applied_term` and still have a waiter: a former leader has lost
  // them (docs/decisions/0101). Call it only after an entry of `applied_term` is applied, and the waiters of all
  // applied requests have left the WaitTable.
  void repeat_lost_proposals(Term applied_term);
  // False without a leader, or if it has been silent for half an election timeout. Proposals stay queued then.
  bool hears_leader() const;
  // Drops the queued proposals that WaitTable::refuse_if_due() refuses. None of them is in any member's log.
  void refuse_queued_proposals(env::Instant now);
  void apply_conf_change(const raft::ConfChange& change, Index entry);
  // Unlike begin_transfer(), this also works on a follower, which forwards the request to its leader.
  void transfer_leader(MemberId to);
  // Sets the filter that admits proposals. Null admits all.
  void set_gate(std::unique_ptr<PrefixGate> gate);
  // Submits the queued proposals and processes raft's output soon.
  void schedule_ready();
  void campaign();
  void set_sole_voter_check(GuardedNode::SoleVoterCheck result);
  void request_read_index(uint64_t request_id) override;
  void impose_fence(Fence fence);  // see GuardedNode
  void report_unknown_peer(MemberId id, bool leads);
  void report_committed(raft::EntryId entry, Term peer_term);
  void report_unreachable(MemberId id);
  void report_snapshot(MemberId id, raft::SnapshotStatus status);

  const raft::RawNode& node() const { return node_.raw(); }
  const GuardedNode& guarded_node() const { return node_; }
  const RollbackGuard& rollback_guard() const { return node_.rollback_guard(); }
  env::Executor& executor() { return executor_; }
  // When this member last became leader. RequestTimeouts uses it to choose the timeout error (PUT-10).
  env::Instant leader_elected_at() const { return leader_elected_at_; }

 private:
  // Proposals that went to the leader of `term` together.
  struct Submitted {
    Term term;
    std::vector<Proposal> proposals;
  };
  static raft::Config with_parts(raft::Config config, Parts& parts);
  void tick();
  void step_from_peer(raft::Message message);
  void publish_rollback();
  void add_to_backlog(const raft::Entries& entries);
  bool is_backlog_full();
  bool must_delay_proposals();
  void step_delayed_proposals();
  void arm_tick();
  void restart_ticks();
  void run_ready();
  void post(Proposal proposal, env::Executor* caller = nullptr);
  void take_arrived();
  absl::StatusOr<Match> match_of(MemberId id) const;
  std::vector<Proposal> take_early_changes();
  void drop_abandoned(std::vector<Proposal>& proposals);
  void submit_proposals();
  void drop_proposals_of_a_leader();
  void publish_alone_since();
  void publish(const raft::SoftState& state);
  void dispatch(std::vector<raft::Message> messages);

  env::Executor& executor_;
  env::Executor& log_executor_;
  raft::MemoryStorage& storage_;
  Logger& log_;
  PublishedRaftState& raft_state_;
  WaitTable& waits_;
  Peers& peers_;
  const Options options_;
  GuardedNode node_;
  LogRetention retention_;

  AppendSink* append_ = nullptr;
  ApplySink* apply_ = nullptr;
  ReadIndex* reads_ = nullptr;
  SnapshotSink* snapshots_ = nullptr;
  std::vector<LeadershipListener*> listeners_;
  std::function<void(raft::Status)> publish_status_;

  std::deque<std::pair<Index, size_t>> backlog_;  // the last index and the bytes of each append
  size_t backlog_bytes_ = 0;
  std::deque<raft::Message> delayed_proposals_;  // from followers
  size_t delayed_bytes_ = 0;
  Index alone_since_;  // as in PublishedRaftState
  Mutex mutex_;
  std::vector<Proposal> arrived_ ABSL_GUARDED_BY(mutex_);  // not yet moved to proposals_
  std::vector<Proposal> proposals_;
  std::unique_ptr<PrefixGate> gate_;
  std::deque<Submitted> submitted_;             // until a tick finds that no client waits for them
  std::atomic<bool> is_idle_follower_ = false;  // its log writer has nothing to do
  bool were_waiting_ = false;                   // proposals_ had to wait for a leader
  bool has_requested_replacement_ = false;
  bool ready_scheduled_ = false;
  bool started_ = false;
  bool stopped_ = false;
  env::TimerId tick_timer_ = 0;
  env::Instant next_tick_;
  env::Instant last_tick_;
  env::Instant leader_elected_at_;

  struct {
    env::Gauge* has_leader;
    env::Gauge* is_leader;
    env::Counter* leader_changes;
    env::Gauge* committed;
    env::Counter* heartbeat_failures;
  } metrics_;
};

}  // namespace holdfast::consensus
