// Tests which log a member with a corrupt WAL may continue with (docs/decisions/0115).
#include "cluster/log_recovery_plan.h"

#include "fmt/format.h"
#include "gtest/gtest.h"

namespace holdfast::cluster {
namespace {

using enum wal::LogEnd;

// `last` has the term as its first digit, and the index as its second.
LogSummary log_of(uint64_t member, uint64_t term, uint64_t last, wal::LogEnd end = intact, uint64_t committed = 0) {
  return {.member = MemberId(member),
          .term = Term(term),
          .last = {Term(last / 10), Index(last % 10)},
          .end = end,
          .committed = {Term(committed / 10), Index(committed % 10)},
          .voters = {MemberId(1), MemberId(2), MemberId(3)}};
}

std::string plan_for(const LogSummary& self, const std::vector<LogSummary>& peers) {
  const LogRecoveryPlan plan = plan_log_recovery(self, peers);
  std::string text;
  for (const raft::EntryId& target : plan.targets) text += fmt::format("{}{} ", target.term.value, target.index.value);
  return text.empty() ? "waits" : fmt::format("{}term {}", text, plan.term.value);
}

TEST(LogRecoveryPlan, WithAKnownEnd) {
  EXPECT_EQ(plan_for(log_of(1, 4, 25), {}), "25 term 0");
  EXPECT_EQ(plan_for(log_of(1, 4, 25), {log_of(2, 4, 24), log_of(3, 4, 19)}), "25 term 0") << "it gives nothing up";
  EXPECT_EQ(plan_for(log_of(1, 4, 25), {log_of(2, 4, 27), log_of(3, 4, 46)}), "25 27 46 term 0");
  EXPECT_EQ(plan_for(log_of(1, 4, 25), {log_of(2, 4, 35)}), "25 term 0") << "the leader of term 4 may rely on 25";
  EXPECT_EQ(plan_for(log_of(1, 4, 25), {log_of(2, 4, 35, intact, 34)}), "25 34 term 0");
  EXPECT_EQ(plan_for(log_of(1, 2, 25, torn), {log_of(2, 2, 26, torn)}), "25 26 term 0") << "a tear was never promised";
}

TEST(LogRecoveryPlan, WithALostEnd) {
  EXPECT_EQ(plan_for(log_of(1, 2, 25, corrupt), {log_of(2, 4, 46)}), "waits") << "it may have voted for member 3";
  EXPECT_EQ(plan_for(log_of(1, 2, 25, corrupt), {log_of(2, 4, 46), log_of(3, 7, 39)}), "46 term 7");
  EXPECT_EQ(plan_for(log_of(1, 2, 25, truncated), {log_of(2, 2, 24, truncated), log_of(3, 2, 23)}), "25 term 1002")
      << "it may have voted for member 2 in a term that both have forgotten";
  EXPECT_EQ(plan_for(log_of(1, 2, 25, truncated), {log_of(2, 2, 25, corrupt), log_of(3, 2, 25)}), "waits");

  LogSummary newer = log_of(2, 2, 25), alone = log_of(1, 2, 25, truncated);
  newer.applied = Index(5);
  newer.voters.emplace(4);
  EXPECT_EQ(plan_for(alone, {newer, log_of(3, 2, 25)}), "waits");
  alone.voters = {MemberId(1)};
  EXPECT_EQ(plan_for(alone, {}), "waits");
}

}  // namespace
}  // namespace holdfast::cluster
