// plan_log_recovery() decides which log a member with a corrupt WAL may continue with (docs/decisions/0115). It
// does no I/O and keeps no state.
#pragma once

#include <set>
#include <span>
#include <string>
#include <vector>

#include "membership/lineage.h"
#include "wal/salvaged_log.h"

namespace holdfast::cluster {

// What a member knows about its own Raft log. A running member includes the entries that aren't durable yet.
struct LogSummary {
  MemberId member;
  Term term = {};
  raft::EntryId last = {};
  wal::LogEnd end = wal::LogEnd::intact;  // unless it is intact or torn, `term` and `last` are lower bounds
  raft::EntryId committed = {};
  Index applied = {};
  std::set<MemberId> voters = {};    // at `applied`; empty if unknown
  membership::Lineage lineage = {};  // of the entries that it knows to be committed
};

struct LogRecoveryPlan {
  // The member may continue with the complete log that ends at any of these entries. The first is the best.
  std::vector<raft::EntryId> targets = {};
  // If set, the member must move to this term, and cast no new vote in it.
  Term term = {};
  bool is_uncertain = false;   // a quorum knows its last entry only from the witnesses
  std::string waits_for = {};  // why there is no target, for the operator
};

// `peers` are the members that have responded since `self` stopped writing its WAL.
LogRecoveryPlan plan_log_recovery(const LogSummary& self, std::span<const LogSummary> peers);

}  // namespace holdfast::cluster
