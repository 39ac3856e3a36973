#include "cluster/log_recovery_plan.h"

#include <algorithm>

#include "fmt/format.h"

namespace holdfast::cluster {

namespace {

// More elections than can take place before the kernel writes a WAL witness to disk, which takes about 30 seconds.
constexpr uint64_t kForgottenTermsMax = 1000;

// The member knows what it has promised. Besides its own log, it may take one that a leader could have sent it. Any
// other could contradict the entries that the current leader believes it to have.
LogRecoveryPlan plan_with_known_end(const LogSummary& self, std::span<const LogSummary> peers) {
  std::set<raft::EntryId> targets{self.last};
  for (const LogSummary& peer : peers) {
    if (peer.committed > self.last) targets.insert(peer.committed);
    if (peer.last > self.last && (peer.last.term >= self.term || peer.last.term == self.last.term))
      targets.insert(peer.last);
  }
  return {.targets = {targets.begin(), targets.end()}};
}

// Each entry and vote that the member has forgotten was also stored by the leader or candidate that asked for it.
LogRecoveryPlan plan_with_unknown_end(const LogSummary& self, std::span<const LogSummary> peers) {
  std::vector<LogSummary> all(peers.begin(), peers.end());
  all.push_back(self);
  const std::set<MemberId>& voters = std::ranges::max_element(all, {}, [](const LogSummary& each) {
                                       return std::pair(!each.voters.empty(), each.applied);
                                     })->voters;
  if (voters.empty()) return {.waits_for = "no member that knows the voters has responded"};
  size_t lost_ends = 0;
  bool has_unknown_record = false;
  for (const MemberId id : voters) {
    const auto voter = std::ranges::find(all, id, &LogSummary::member);
    if (voter == all.end())
      return {.waits_for = fmt::format(
                  "the end of the WAL is unreadable, so every voter must report its log, and member {:x} hasn't",
                  id.value)};
    lost_ends += voter->end > wal::LogEnd::torn ? 1 : 0;
    has_unknown_record = has_unknown_record || voter->end == wal::LogEnd::corrupt;
  }
  if (2 * lost_ends > voters.size() && (has_unknown_record || voters.size() == 1))
    return {.waits_for =
                "the end of the WAL is unreadable on a quorum of the voters, so acknowledged writes may be lost"};
  // If both a candidate and its voter have lost their ends, nobody may remember their term. It must not be used again.
  const bool skips_terms = lost_ends > 1;
  const Term highest = std::ranges::max_element(all, {}, &LogSummary::term)->term;
  return {.targets = {std::ranges::max_element(all, {}, &LogSummary::last)->last},
          .term = skips_terms ? highest + kForgottenTermsMax : highest,
          .is_uncertain = 2 * lost_ends > voters.size()};
}

}  // namespace

LogRecoveryPlan plan_log_recovery(const LogSummary& self, std::span<const LogSummary> peers) {
  return self.end <= wal::LogEnd::torn ? plan_with_known_end(self, peers) : plan_with_unknown_end(self, peers);
}

}  // namespace holdfast::cluster
