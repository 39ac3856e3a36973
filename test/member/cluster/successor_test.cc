// Tests the choice of the next leader (docs/decisions/0113).
#include "cluster/successor.h"

#include <vector>

#include "gtest/gtest.h"

namespace holdfast::cluster {
namespace {

constexpr Index kApplied{5000};

SuccessorCandidate candidate(MemberStatus status, bool has_failed = false) {
  if (!status.applied) status.applied = kApplied;
  return {MemberId(), std::move(status), has_failed};
}
const SuccessorCandidate kEtcd{MemberId(), absl::UnimplementedError("")},
    kSilent{MemberId(), absl::UnavailableError("")};

// Numbers the candidates from 1, and returns the chosen number.
uint64_t choose(StepDownReason reason, std::vector<SuccessorCandidate> candidates) {
  for (size_t i = 0; i < candidates.size(); ++i) {
    candidates[i].id = MemberId(i + 1);
    if (candidates[i].status.ok() && !candidates[i].status->id) candidates[i].status->id = candidates[i].id;
  }
  return choose_successor(reason, kApplied, candidates).value;
}

TEST(Successor, MustBeAnImprovement) {
  // One column for each StepDownReason: shutdown, slow disk, full disk, corruption, priority 0, removal.
  const std::pair<std::string, SuccessorCandidate> rows[] = {
      {"111111", candidate({.is_auto = true})},
      {"111110", candidate({})},
      {"111110", kEtcd},
      {"111101", candidate({.is_auto = true, .leader_priority = 0})},
      {"111101", candidate({.is_auto = true, .applied = Index(1)})},
      {"111000", candidate({.is_auto = true, .has_corruption = true})},
      {"110000", candidate({.is_auto = true, .has_full_disk = true})},
      {"100000", candidate({.is_auto = true, .has_slow_disk = true})},
      {"100000", kSilent},
      {"000000", candidate({.is_auto = true, .is_stopping = true})},
      {"000000", candidate({.is_auto = true, .lacks_entries = true})},
      {"000000", candidate({.id = MemberId(77), .is_auto = true})},
      {"000000", candidate({.state = MemberStatus::State::empty, .is_auto = true})}};
  for (const auto& row : rows) {
    std::string chosen;
    for (int reason = 0; reason < 6; ++reason) chosen += std::to_string(choose(StepDownReason(reason), {row.second}));
    EXPECT_EQ(chosen, row.first) << "row " << &row - rows;
  }
}

TEST(Successor, IsTheBestCandidate) {
  const SuccessorCandidate best_first[] = {candidate({.leader_priority = 2}),
                                           candidate({}),
                                           candidate({.applied = kApplied - 1}),
                                           kEtcd,
                                           candidate({.leader_priority = 0}),
                                           candidate({.has_corruption = true}),
                                           candidate({.has_full_disk = true}),
                                           candidate({.applied = Index(1)}),
                                           candidate({}, /*has_failed=*/true),
                                           candidate({.has_slow_disk = true}),
                                           kSilent};
  for (size_t i = 0; i < std::size(best_first); ++i)
    for (size_t j = 0; j < std::size(best_first); ++j)
      EXPECT_EQ(choose(StepDownReason::shutdown, {best_first[i], best_first[j]}), i <= j ? 1u : 2u) << i << " " << j;
}

}  // namespace
}  // namespace holdfast::cluster
