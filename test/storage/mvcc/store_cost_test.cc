// Checks that reads and compactions cost what they return or remove (docs/decisions/0122), by counting operations.
#include "fmt/format.h"
#include "mvcc/key_index.h"
#include "test/storage/mvcc/store_world.h"

namespace holdfast::mvcc {
namespace {

class StoreCost : public testing::Test, public StoreWorld {
 protected:
  static constexpr int kKeys = 20'000;
  StoreCost() {
    options.thresholds.index_step_keys = 64;
    options.index_snapshot_interval = std::chrono::seconds(1);
    open();
    for (int i = 0; i < kKeys; ++i) put(key(i * 7919 % kKeys), "value");
  }
  ~StoreCost() override { close(); }

  static std::string key(int i) { return fmt::format("k{:05}", i); }
  // A look at all keys takes 2,800 steps.
  RangeResult read(const std::string& from, RangeOptions range, size_t steps = 60) {
    limits::StopToken stop(limits::kOwnRequest, steps);
    range.stop = &stop;
    const absl::StatusOr<RangeResult> result = store->read().range(from, "l", range);
    EXPECT_TRUE(result.ok()) << from;
    return result.value_or(RangeResult());
  }
  void cover_by_index_snapshot() {
    for (int i = 0; i < 3; ++i) pass(std::chrono::seconds(1));
  }
  // Returns the number of records that it has read.
  uint64_t compact_and_check_hash() {
    cover_by_index_snapshot();
    const HashResult expected = store->hash_kv(Revision(0)).value();
    image->records_read = 0;
    EXPECT_TRUE(compact(expected.hash_revision.value).ok());
    EXPECT_EQ(store->compaction_hashes().back(),
              (CompactionHash{expected.hash, expected.compact_revision, expected.hash_revision}));
    return image->records_read;
  }
};

TEST_F(StoreCost, CountsAndEndsSkipKeysAndTombstones) {
  erase("k", key(5000)), erase(key(15'000), "l");
  const Revision at = put(key(7000), "changed");
  put(key(9000) + "new", "");
  EXPECT_EQ(read("k", {.revision = at, .kind = RangeKind::count_only}).count, 10'000);
  EXPECT_EQ(read("k", {.limit = 1}).pairs.at(0).key, key(5000));
  EXPECT_EQ(read("k", {.limit = 2, .takes_last = true}).pairs.at(0).key, key(14'998));
  const auto is_new = [&](const KeyValueView& pair) { return pair.mod_revision >= at; };
  const absl::FunctionRef<bool(const KeyValueView&)> filter = is_new;
  const RangeResult changed = read("k", {.filter = &filter, .modified_from = at});
  EXPECT_EQ(changed.pairs.size(), 2);
  EXPECT_EQ(changed.count, 10'001);
}

TEST_F(StoreCost, OnlyOnePageOfAListPaysForLaterChanges) {
  const Revision at = store->current_revision();
  for (int i = 0; i < kKeys; i += 10) i % 30 == 0 ? void(erase(key(i))) : void(put(key(i) + "new", ""));
  EXPECT_EQ(read("k", {.revision = at, .limit = 20}, SIZE_MAX).count, kKeys);
  for (int i = 20; i < kKeys; i += 20)
    for (const int first : {i, i - 7}) ASSERT_EQ(read(key(first), {.revision = at, .limit = 20}).count, kKeys - first);
}

TEST_F(StoreCost, ACompactionReadsOnlyWhatItRemoves) {
  for (int round = 0; round < 4; ++round) {
    for (int i = round; i < kKeys; i += 1000) put(key(i), "new"), erase(key(i + 500));
    put("last", "");
    EXPECT_LE(compact_and_check_hash(), 61);
    EXPECT_EQ(records(), kKeys + 1 - 20 * (round + 1));
    close(), open();
  }
}

TEST_F(StoreCost, TheIndexSnapshotTellsAWrongCopyOfARecord) {
  cover_by_index_snapshot();
  const RevisionPair record{100, 0};
  std::string value(backend->view().get(record, false).value_or(""));
  backend::CommittedView view = backend->committed_view();
  EXPECT_FALSE(contradicts_index_snapshot(view.reader(), backend::RevisionKeyBytes(record), value));
  ++value.back();
  EXPECT_TRUE(contradicts_index_snapshot(view.reader(), backend::RevisionKeyBytes(record), value));
}

TEST_F(StoreCost, LongKeysAreStoredOnce) {
  cover_by_index_snapshot();
  const int64_t before = image->state->bytes;
  const auto long_key = [](int i) { return key(i) + std::string(1000, 'x'); };
  for (int i = 0; i < 100; ++i) put(long_key(i), "v");
  erase(long_key(7)), put("last", "");
  compact_and_check_hash();
  EXPECT_LT(image->state->bytes - before, 110'000);
  const std::string content = text("k", key(100));
  close(), open();
  EXPECT_EQ(text("k", key(100)), content);
}

}  // namespace
}  // namespace holdfast::mvcc
