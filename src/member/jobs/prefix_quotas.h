// PrefixQuotas reloads --prefix-quotas-file when it changes, and measures how much space the prefixes in it use
// (docs/quotas.md). It passes the rules to a consensus::PrefixGate, which enforces them on proposals. A rule with a
// wildcard, such as /tenants/*/, matches many prefixes and limits each of them separately.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "apply/guarded_lessor.h"
#include "base/mutex.h"
#include "cluster/member_config.h"
#include "consensus/member_info.h"
#include "consensus/raft_owner.h"
#include "jobs/peer_cache.h"
#include "jobs/periodic_job.h"
#include "limits/prefix_rules.h"
#include "server/auth_precheck.h"

namespace holdfast::jobs {

class PrefixQuotas final : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;  // may block
    const cluster::MemberConfig& config;
    const consensus::MemberInfo& member;
    const PeerCache& peers;
    const apply::GuardedLessor& leases;
    consensus::RaftOwner& raft;
    consensus::Proposer& proposer;
    consensus::LinearizableReader& reader;
    consensus::WaitTable& waits;
    server::AuthPrecheck& auth_precheck;
    Logger& log;
  };
  // Enforces the rules that were read at startup. Without --prefix-quotas-file, the job never runs.
  explicit PrefixQuotas(Parts parts);

  struct RuleState {
    std::string fullest;                    // the largest prefix that the rule covers; may be truncated
    int64_t bytes = 0;                      // size of `fullest` when it was last measured
    uint64_t refusals = 0;                  // writes rejected by the rule
    std::optional<env::Instant> warned_at;  // when a rejection was last logged; at most once a minute
    std::string problem;                    // why the rule probably doesn't do what was intended, or empty
  };
  struct State {
    std::shared_ptr<const limits::PrefixRules> rules;  // never null; shared with the gate
    std::map<std::string, RuleState> by_pattern;
    std::string file_error;  // why the file can't be used, or empty; the last valid rules stay in force
  };
  // Any thread.
  State state() const;
  std::shared_ptr<const limits::PrefixRules> rules() const;
  limits::ByResource<limits::Room> rooms() const;
  // Of the member that has the least room, because each must apply what this one accepts.
  limits::IndexUsage index_usage() const;
  uint64_t own_fragmented_percent() const { return fragmented_percent(index_bytes()); }
  // Writes the metrics holdfast_prefix_quota_*. Rules come and go, so `metrics` must be a new registry for each scrape.
  // A rule's label is its pattern if `names_prefixes` is true or it is from a preset, and otherwise its line number.
  void export_to(env::Metrics& metrics, bool names_prefixes) const;

 private:
  void run() override;
  void reload();
  void enforce(const absl::StatusOr<std::string>& text);
  void install_gate(std::shared_ptr<const limits::PrefixRules> rules);
  uint64_t index_bytes() const;
  uint64_t fragmented_percent(uint64_t used) const;
  void measure();
  std::string find_problem(const limits::PrefixRule& rule, int64_t used_bytes, const mvcc::KeyIndex& index) const;
  void on_refused(const limits::PrefixRule& rule, std::string_view prefix, int64_t bytes);

  const Parts parts_;
  absl::StatusOr<std::string> last_read_, last_used_;
  env::Instant next_measurement_;
  size_t next_rule_ = 0;  // to measure, modulo their number

  // The last measurement of the fragmentation. Threads may repeat each other's measurement, which does no harm.
  mutable std::atomic<uint64_t> fragmented_percent_ = 0, measured_index_bytes_ = 0;
  mutable std::atomic<env::Instant> fragmentation_expires_ = env::Instant();

  mutable Mutex mutex_;
  State state_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::jobs
