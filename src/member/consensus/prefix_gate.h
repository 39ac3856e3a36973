// PrefixGate performs admission control and fair queuing for a member's writes before they are proposed to Raft
// (docs/decisions/0109, 0118, 0120). While too many bytes are proposed but not yet applied, it queues writes, and serves
// clients and prefixes in turn. It holds back or refuses a write that limits::judge() finds no room for, in a shared
// resource or under a rule of --prefix-quotas-file. Must be used on the raft executor.
#pragma once

#include <array>
#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/container/node_hash_map.h"
#include "consensus/request_path.h"
#include "consensus/wait_table.h"
#include "limits/fair_queue.h"
#include "limits/limit_table.h"
#include "limits/prefix_rules.h"
#include "limits/write_flows.h"
#include "limits/write_room.h"
#include "mvcc/store.h"
#include "mvcc/usage.h"

namespace holdfast::consensus {

// A request or membership change that waits to be proposed to raft.
struct Proposal {
  uint64_t id;  // the request ID under which its caller waits in the WaitTable
  raft::EntryType type;
  SharedBytes data;
  bool only_as_leader = false;  // on a follower, fail with not_leader instead of forwarding it
  bool has_waited = false;      // for a leader, or for an earlier conf change
  // Set once it finds no room: the result of catching up with the leader. Shared with that read.
  std::shared_ptr<std::optional<absl::Status>> caught_up = nullptr;
  env::Instant held_since = {};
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
    std::function<limits::ByResource<limits::Room>()> rooms;  // the gate adds that of the disk
    // Stores the result of LinearizableReader::wait_before_write(), and has filter() called again.
    std::function<void(const std::shared_ptr<std::optional<absl::Status>>&)> catch_up;
    std::function<void(Task then)> raise_alarm;  // this member's NOSPACE, unless it is active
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
    limits::Limit index_memory = limits::Limits().index_memory;
  };
  PrefixGate(Parts parts, Options options);

  // On entry, `proposals` holds the new proposals; on return, those to pass to raft now, which may include proposals
  // queued earlier. The others are refused or queued. While is_holding(), call it again
  // whenever entries were applied, and at each tick.
  void filter(std::vector<Proposal>& proposals, env::Instant now);
  bool is_holding() const { return !queue_.empty() || !blocked_.empty(); }  // true while writes are queued
  // Must be called before a proposal that was lost in a leader change goes through filter() again, so that its bytes
  // aren't counted twice.
  void on_lost(uint64_t id);
  // Sets the bytes that are left for the WAL, if they are few.
  void set_log_space(std::optional<uint64_t> bytes) { log_space_ = bytes; }
  // Empties the queue into `proposals`, without checking quotas. Used when the gate is replaced or the leader changes.
  void release(std::vector<Proposal>& proposals);

 private:
  // A prefix with a limit, or the shared resources.
  struct Account {
    int64_t proposed = 0;                         // bytes of the batches in flight
    int64_t largest_put = 0;                      // among them, at most
    std::list<Proposal> undecided;                // they wait for a verdict; others may overtake them
    bool may_retry = false;                       // the verdict on the first of them may have changed
    limits::PrefixUsage measured = {.used = -1};  // when KeyIndex::written_bytes() was `written`; negative: unknown
    int64_t written = 0;
    uint64_t measured_round = 0;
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
  struct Effect {
    limits::WriteKind kind = limits::WriteKind::vital;
    limits::ByResource<int64_t> needs = {};
  };
  // The worst verdict on a write, and what it is about: a prefix, or else a shared resource.
  struct Decision {
    limits::Verdict verdict = limits::Verdict::fits;
    const Claim* claim = nullptr;
    limits::Resource resource = {};
  };

  void measure_rooms();
  void finish_batches(env::Instant now);
  bool admit_unchecked(const std::vector<Proposal>& proposals, size_t bytes, size_t index_bytes, env::Instant now);
  Share share_of(const Proposal& proposal) const;
  void schedule(Proposal& proposal, std::vector<Proposal>& admitted);
  void enqueue_undecided(const Proposal& proposal, Account& account);
  bool has_ample_room(size_t bytes, size_t index_bytes) const {
    return std::cmp_less_equal(bytes + (2 * index_bytes), least_room_);
  }
  bool has_rules() const { return !accounts_.empty(); }
  bool has_capacity() const {
    return proposed_index_bytes_ < index_window_ &&
           proposed_bytes_ - quiet_bytes_ <
               std::max<size_t>(options_.proposed_bytes.value,
                                has_rules() ? 0 : std::min(flows_.window(), options_.window_bytes_max));
  }
  void retry_undecided(Account& account, std::vector<Proposal>& admitted);
  void hold(Proposal& proposal, Account& account, bool may_retry);
  void admit(Proposal& proposal, std::vector<Proposal>& admitted);
  bool claim(std::string_view key, int64_t bytes, size_t branch, bool keeps_value);
  Effect effect_of(const Proposal& proposal);
  bool surely_fits(const Claim& claim) const;
  limits::Room room_of(const Claim& claim, limits::WriteKind kind);
  limits::Compaction compaction_for(const Proposal& proposal, const Effect& effect, mvcc::SpaceIn where) const;
  Decision decide(const Proposal& proposal, bool is_estimate);
  void hold_or_refuse(Proposal& proposal, const Decision& decision);
  void forget_measurements();

  const Parts parts_;
  const Options options_;
  limits::FairQueue<Waiting> queue_;
  std::vector<Account*> blocked_;  // those with undecided writes, unless the first one waits in queue_
  std::vector<Batch> batches_;
  size_t proposed_bytes_ = 0, quiet_bytes_ = 0, proposed_index_bytes_ = 0;
  limits::WriteFlows flows_{options_.proposed_bytes.value, options_.flow_period};

  std::optional<uint64_t> log_space_;
  Account shared_account_;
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
  std::array<Revision, 2> freed_;  // by mvcc::SpaceIn; read before anything is measured
  limits::ByResource<limits::Room> rooms_;
  int64_t least_room_ = 0;
  size_t index_window_ = 0;  // for what writes in flight add to the index, which the rooms don't reflect
  std::optional<bool> may_refuse_;
  const mvcc::KeyIndex* index_ = nullptr;
  std::vector<Claim> claims_;
};

}  // namespace holdfast::consensus
