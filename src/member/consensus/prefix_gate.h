// PrefixGate performs admission control and fair queuing for a member's writes before they are proposed to Raft
// (docs/decisions/0109, 0118, 0120). While too many bytes are proposed but not yet applied, it queues writes, and serves
// clients and prefixes in turn. It refuses a write that would exceed a quota in --prefix-quotas-file, the
// limits::DatabaseRoom or the limits::IndexRoom. Must be used on the raft executor.
#pragma once

#include <array>
#include <functional>
#include <list>
#include <memory>
#include <string>
#include <vector>

#include "absl/container/node_hash_map.h"
#include "consensus/wait_table.h"
#include "limits/fair_queue.h"
#include "limits/limit_table.h"
#include "limits/prefix_rules.h"
#include "limits/write_flows.h"
#include "mvcc/store.h"
#include "mvcc/usage.h"

namespace holdfast::consensus {

// A request or membership change that waits to be proposed to raft.
struct Proposal {
  uint64_t id;  // the request ID under which its caller waits in the WaitTable
  raft::EntryType type;
  SharedBytes data;
  bool only_as_leader = false;                     // on a follower, fail with not_leader instead of forwarding it
  bool has_waited = false;                         // for a leader, or for an earlier conf change
  std::optional<mvcc::SpaceWait> space_wait = {};  // set once it waits for a compaction to free its prefix
};

// Returns what counts towards the limit of `prefix`: its keys, except for those under longer reserved prefixes.
mvcc::Usage charged_usage(const mvcc::KeyIndex& index, const limits::PrefixRules& rules, std::string_view prefix);

class PrefixGate {
 public:
  struct Parts {
    std::shared_ptr<const limits::PrefixRules> rules;  // shared with the job that has read them
    std::function<std::shared_ptr<mvcc::Store>()> store;
    WaitTable& waits;
    // Called for each write that is refused because it would exceed the quota of `prefix`.
    std::function<void(const limits::PrefixRule&, std::string_view prefix, int64_t used_bytes)> on_refused;
    std::function<limits::DatabaseRoom()> database_room;
    std::function<limits::IndexRoom()> index_room = [] { return limits::IndexRoom(); };
    // Called with true well before a write can be refused because of its keys, and with false once none can.
    std::function<void(bool)> on_may_refuse = [](bool) {};
  };
  struct Options {
    limits::Limit proposed_bytes;  // writes are queued while this many bytes are proposed but not yet applied
    // A batch (the writes that one filter() call lets through) counts towards `proposed_bytes` for at most this long,
    // because it may have been lost on its way to the leader.
    env::Duration batch_timeout;
    env::Duration flow_period;           // see limits::WriteFlows
    size_t window_bytes_max = SIZE_MAX;  // for a writer that is alone; `proposed_bytes` applies if it is higher
    limits::Limit index_memory = limits::Limits().index_memory;  // the limit to which Parts::index_room refers
  };
  PrefixGate(Parts parts, Options options);

  // On entry, `proposals` holds the new proposals; on return, those to pass to raft now, which may include proposals
  // queued earlier. Writes over quota fail with limits::is_quota_refusal(), and the rest are queued. While is_holding(), call it again
  // whenever entries were applied, and at each tick.
  void filter(std::vector<Proposal>& proposals, env::Instant now);
  bool is_holding() const { return !queue_.empty() || !blocked_.empty(); }  // true while writes are queued
  // Must be called before a proposal that was lost in a leader change goes through filter() again, so that its bytes
  // aren't counted twice.
  void on_lost(uint64_t id);
  // Empties the queue into `proposals`, without checking quotas. Used when the gate is replaced or the leader changes.
  void release(std::vector<Proposal>& proposals);

 private:
  // A prefix with a limit.
  struct Account {
    int64_t proposed = 0;           // bytes of the batches in flight
    int64_t largest_put = 0;        // among them, at most
    std::list<Proposal> undecided;  // they fit only after failed writes or a compaction; others may overtake them
    bool may_retry = false;         // the verdict on the first of them may have changed
    // The prefix had `measured` bytes when KeyIndex::written_bytes() was `written`. Negative: unknown.
    int64_t measured = -1, written = 0;
    int64_t measured_live = 0;  // the part of `measured` that no compaction removes
    uint64_t measured_round = 0;
    // The smallest sizes measured, without and with history. They exceed the limit if the rule came too late.
    int64_t least_live = INT64_MAX, least_total = INT64_MAX;
    bool uses_headroom = false;
    std::array<int64_t, 2> needed = {};  // by the write that is being checked, for each branch
  };
  struct Claim {
    Account* account;
    std::string_view prefix;
    const limits::PrefixRule* rule;
    int64_t bytes = 0;
  };
  struct Batch {
    env::Instant expires;
    uint64_t first_id = 0, last_id = 0;
    size_t bytes = 0;
    size_t quiet_bytes = 0;  // those of `bytes` that have skipped the queue
    size_t index_bytes = 0;  // like `charges`, they count until the response, even after `expires`
    std::vector<std::pair<Account*, int64_t>> charges = {};
  };
  struct Waiting {
    Proposal proposal;
    double turns;
    Account* account;  // if the proposal stands for the first of its undecided writes
  };
  struct Share {
    std::string_view key;
    size_t bytes = 0;
    uint64_t group = 0;  // of its prefix, if that has a rule
    double weight = 1;
    double turns() const;
  };
  enum class Verdict : uint8_t { fits, undecided, exceeds_with_history, exceeds };

  void finish_batches(env::Instant now);
  bool admit_unchecked(const std::vector<Proposal>& proposals, size_t bytes, size_t index_bytes, env::Instant now);
  Share share_of(const Proposal& proposal) const;
  void schedule(Proposal& proposal, std::vector<Proposal>& admitted);
  void enqueue_undecided(const Proposal& proposal, Account& account);
  bool has_rules() const { return !accounts_.empty(); }
  // IndexRoom knows only applied writes. This limits what each member's unapplied writes can add to the index.
  size_t index_window() const { return options_.index_memory.value / 32; }
  bool has_capacity() const {
    return proposed_index_bytes_ < index_window() &&
           proposed_bytes_ - quiet_bytes_ <
               std::max<size_t>(options_.proposed_bytes.value,
                                has_rules() ? 0 : std::min(flows_.window(), options_.window_bytes_max));
  }
  void retry_undecided(Account& account, std::vector<Proposal>& admitted);
  bool waits_for_compaction(Proposal& proposal);
  void hold(Proposal& proposal, Account& account, bool may_retry);
  void admit(Proposal& proposal, std::vector<Proposal>& admitted);
  bool claim(std::string_view key, int64_t bytes, size_t branch, bool keeps_value);
  limits::WriteKind classify(const Proposal& proposal);
  bool fits_database(const Proposal& proposal) const;
  bool fits_index(const Proposal& proposal, const limits::IndexRoom& index_room) const;
  Verdict judge(const Claim& claim, limits::WriteKind kind);
  void forget_measurements();

  const Parts parts_;
  const Options options_;
  limits::FairQueue<Waiting> queue_;
  std::vector<Account*> blocked_;  // those with undecided writes, unless the first one waits in queue_
  std::vector<Batch> batches_;
  size_t proposed_bytes_ = 0, quiet_bytes_ = 0, proposed_index_bytes_ = 0;
  limits::WriteFlows flows_{options_.proposed_bytes.value, options_.flow_period};

  std::vector<Account> accounts_;  // by rule, for those without wildcards
  absl::node_hash_map<std::string, Account> wildcard_accounts_;
  size_t new_account_bytes_ = 0;  // since unused ones were removed
  std::weak_ptr<mvcc::Store> measured_store_;
  // By the hash of a terminating object's key: its number of revisions when it first needed headroom since `compacted_`.
  absl::node_hash_map<size_t, int64_t> terminating_;
  Revision compacted_;

  // Valid during filter().
  uint64_t round_ = 0;
  env::Instant now_;
  mvcc::CompactionProgress compaction_progress_;  // read before the prefixes are measured
  limits::DatabaseRoom room_;
  limits::IndexRoom index_room_;
  std::optional<bool> may_refuse_;
  const mvcc::KeyIndex* index_ = nullptr;
  std::vector<Claim> claims_;
};

}  // namespace holdfast::consensus
