// StateMachine::expect() loads keys into the cache before the entries that need them are applied.
#include "test/state/apply/apply_world.h"

namespace holdfast::apply {
namespace {

using Expecting = ApplyTest;

// Uses enough keys for the store to prefetch them. Prefetching is only an optimization and must not change any result.
TEST_F(Expecting, ChangesNothing) {
  constexpr int kKeys = 25'000;
  for (int i = 0; i < kKeys; ++i) say("put { key: 'key" + std::to_string(i * 7919 % kKeys) + "' value: 'x' }");
  std::vector<raft::Entry> next;
  next.push_back(append(parse("delete_range { key: 'key0' }")));
  next.push_back(
      append(parse("txn { compare { key: 'key1' target: VERSION version: 1 } success { request_put { key: 'key1' "
                   "value: 'y' } } }")));
  while (next.size() < StateMachine::kExpectedMax)
    next.push_back(append(parse("put { key: 'key" + std::to_string(next.size()) + "' value: 'y' }")));
  std::vector<raft::Entry> shown = next;
  shown[3].type = raft::EntryType::conf_change;  // no request: not looked into
  shown[4].data = {};
  machine->expect(shown.data(), shown.size());
  for (const raft::Entry& entry : next) hand_in(entry);
  EXPECT_EQ(revision(), 1 + kKeys + static_cast<int64_t>(next.size()));
  EXPECT_EQ(get("key0"), "(none)");
  for (size_t i = 2; i < next.size(); ++i) EXPECT_EQ(get("key" + std::to_string(i)), "y");
  EXPECT_EQ(get("key40"), "x");
}

}  // namespace
}  // namespace holdfast::apply
