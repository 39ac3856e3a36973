#include "mvcc/key_index.h"

#include <atomic>
#include <thread>

#include "fmt/format.h"
#include "gtest/gtest.h"
#include "mvcc/compaction_pace.h"
#include "test/manual_executor.h"

namespace holdfast::mvcc {
namespace {

std::string text_of(const KeyVersions::State& state) {
  return fmt::format("{}.{}/{}/{} ", state.modified.main, state.modified.sub, state.created, state.version);
}

std::string get(const KeyIndex& index, const std::string& key, int64_t at) {
  KeyVersions::State state;
  return index.get(key, at, state) ? text_of(state) : "none";
}

std::string list(const KeyIndex& index, int64_t at) {
  std::string from, text;
  const auto add = [&](const KeyVersions& entry, const KeyVersions::State& state) {
    return !text.append(entry.key()).append(text_of(state)).empty();
  };
  while (index.visit(from, "z", at, add) == KeyIndex::Step::more) {
  }
  return text;
}

TEST(KeyIndex, ChangesDuringAScanNeitherWaitNorDiffer) {
  KeyIndex scanned{Thresholds()}, plain{Thresholds()};
  Random random(1);
  int64_t revision = 1;
  for (KeyIndex* index : {&scanned, &plain}) index->put("a", {revision, 0});
  const auto change_both = [&] {
    ++revision;
    for (int64_t sub = 0; sub < 3; ++sub) {
      const std::string key = fmt::format("k{}", random.below(6));
      if (random.chance(1, 3)) {
        EXPECT_EQ(scanned.tombstone(key, {revision, sub}), plain.tombstone(key, {revision, sub}));
      } else {
        const auto ours = scanned.put(key, {revision, sub}, sub), theirs = plain.put(key, {revision, sub}, sub);
        EXPECT_EQ(std::tie(ours.existed, ours.created, ours.version),
                  std::tie(theirs.existed, theirs.created, theirs.version));
      }
      for (int64_t at = revision - 4; at <= revision; ++at) EXPECT_EQ(get(scanned, key, at), get(plain, key, at));
      EXPECT_EQ(scanned.usage("k1", "k5"), plain.usage("k1", "k5"));
    }
  };
  for (int round = 0; round < 200; ++round) {
    std::string from;
    scanned.visit(from, "b", 1, [&](const KeyVersions&, const KeyVersions::State&) {
      std::thread(change_both).join();
      return false;
    });
    if (random.chance(1, 4)) change_both();
    const int64_t at = revision - static_cast<int64_t>(random.below(3));
    ASSERT_EQ(list(scanned, at), list(plain, at));
    ASSERT_EQ(scanned.alive(), plain.alive());
  }
  scanned.check();
}

TEST(KeyIndex, ConcurrentScansSeeEveryPublishedChange) {
  constexpr int64_t kKeys = 2000;
  KeyIndex index{Thresholds::small()};
  std::atomic<int64_t> published = 0;
  const auto scan = [&] {
    for (int64_t at = 0; at < kKeys; at = published) ASSERT_EQ(std::ranges::count(list(index, at), 'k'), at);
  };
  const std::jthread first(scan), second(scan);
  for (int64_t revision = 1; revision <= kKeys; published = revision++)
    index.put(fmt::format("k{}", revision), {revision, 0});
}

TEST(CompactionPace, FollowsThePeakOfWritesForTwoCompactions) {
  using std::chrono::milliseconds;
  ManualClock clock;
  CompactionPace pace;
  for (const size_t records : {5'000, 100'000, 5'000}) {
    clock.advance(milliseconds(1000));
    pace.on_written(records, clock);
  }
  EXPECT_EQ(pace.step_records(1000, std::chrono::hours(1)), 32'000);
  for (const int expected : {7000, 7000, 1000}) {
    EXPECT_NEAR(pace.step_records(1000, milliseconds(20)), expected, 1);
    pace.on_finished();
  }
}

}  // namespace
}  // namespace holdfast::mvcc
