// RequestProposer proposes a member's writes to raft, and adds its linearizable reads to the next read-index round. It
// implements the interfaces of request_path.h. For a write, it executes the steps up to the proposal (etcd
// processInternalRaftRequestOnce), and then passes it to RaftOwner. Thread-safe.
//
// RequestTimeouts fails proposals whose deadline has passed, and reads that have timed out or whose client has gone. It
// runs on the raft executor. TimedProposer proposes like RequestProposer, and also announces each proposal to a
// ProposalTimer for tracing.
#pragma once

#include <array>
#include <atomic>
#include <functional>
#include <optional>
#include <vector>

#include "api/auditor.h"
#include "base/thresholds.h"
#include "consensus/apply_lag.h"
#include "consensus/peers.h"
#include "consensus/proposal_timer.h"
#include "consensus/published_raft_state.h"
#include "consensus/raft_owner.h"
#include "consensus/read_index.h"
#include "consensus/request_path.h"
#include "consensus/wait_table.h"
#include "env/metrics.h"

namespace holdfast::consensus {

class RequestProposer : public Proposer, public ConfChangeProposer, public LinearizableReader {
 public:
  struct Options {
    uint64_t max_request_bytes = 1'572'864;
    env::Duration request_timeout;   // the longest that a write waits for its result (PUT-07)
    bool priority_requests = false;  // feature gate PriorityRequest: LeaseRevoke tolerates more apply lag (PUT-03)
    // Writes are refused if more than this many committed entries stay unapplied (ApplyLag).
    uint64_t apply_gap_max = Thresholds().apply_gap_entries;
    api::Auditor* auditor = nullptr;  // null: no audit log
  };
  RequestProposer(RaftOwner& raft, ReadIndex& reads, WaitTable& waits, RequestIdGenerator& ids,
                  const PublishedRaftState& raft_state, const env::Clock& clock, RequestMetrics& metrics,
                  Options options);

  void propose(const CallContext& context, api::Command command, std::string_view request, ProposalDone done) override;
  void wait_read(const CallContext& context, ReadDone done) override;
  void wait_for_quorum(const CallContext& context, ReadDone done) override;
  bool can_read_now() const override;

  void propose_put(const CallContext& context, const api::PutView& request, ProposalDone done) override;
  void propose_conf_change(const CallContext& context, raft::ConfChange change, ProposalDone done) override;

 private:
  friend class TimedProposer;
  // Calls `announce` with the request id before raft gets the proposal.
  template <class Announce>
  void submit(const CallContext& context, api::Command command, std::string_view request, ProposalDone& done,
              Announce announce);
  // The same for a request that all etcd releases parse identically (api::is_canonical()).
  template <class Announce>
  void submit_canonical(const CallContext& context, api::Command command, std::string_view request, ProposalDone& done,
                        Announce announce);
  WaitTable::Waiter make_waiter(const CallContext& context, api::Command command, env::Instant now,
                                ProposalDone& done) const;
  bool too_far_behind(api::Command command, env::Instant now);

  RaftOwner& raft_;
  ReadIndex& reads_;
  WaitTable& waits_;
  RequestIdGenerator& ids_;
  const PublishedRaftState& raft_state_;
  const env::Clock& clock_;
  RequestMetrics& metrics_;
  const Options options_;
  ApplyLag lag_;
};

// TimedProposer proposes like a RequestProposer, and announces each proposal to a ProposalTimer. Thread-safe.
class TimedProposer final : public Proposer {
 public:
  TimedProposer(RequestProposer& proposer, ProposalTimer& timer) : proposer_(proposer), timer_(timer) {}
  void propose(const CallContext& context, api::Command command, std::string_view request, ProposalDone done) override;

 private:
  RequestProposer& proposer_;
  ProposalTimer& timer_;
};

// RequestTimeouts fails proposals whose deadline has passed, with the timeout error that fits raft's state (etcd
// parseProposeCtxErr; PUT-07, PUT-09, PUT-10). It also decides whether the member is cut off, and then sends the
// clients of reads and of unproposed writes elsewhere (docs/failover.md). Runs on the raft executor.
class RequestTimeouts {
 public:
  struct Options {
    env::Duration election_timeout;
    MemberId self;
    // Returns the cluster's current voters.
    std::function<std::vector<MemberId>()> voters;
  };
  RequestTimeouts(RaftOwner& raft, ReadIndex& reads, WaitTable& waits, PublishedRaftState& raft_state,
                  const Peers& peers, Options options);
  ~RequestTimeouts();

  void start();
  void stop();
  // Returns the error for a request that began at `started` and has no result yet.
  absl::Status classify(env::Instant started) const;

 private:
  void check();
  bool is_cut_off(env::Instant now);
  bool connected_to_quorum_since(env::Instant since) const;

  RaftOwner& raft_;
  ReadIndex& reads_;
  WaitTable& waits_;
  PublishedRaftState& raft_state_;
  const Peers& peers_;
  const Options options_;
  env::TimerId timer_ = 0;
  std::optional<env::Instant> silent_since_;  // no check has found a leader since then
  bool stopped_ = false;
};

}  // namespace holdfast::consensus
