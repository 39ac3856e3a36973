#include "mvcc/usage.h"

#include "base/crc32c.h"
#include "base/wire.h"
#include "mvcc/key_index.h"
#include "test/storage/mvcc/store_world.h"

namespace holdfast::mvcc {
namespace {

using std::chrono::milliseconds;

UsageReport report_of(StoreWorld& world, const UsageQuery& query) {
  limits::StopToken never(limits::kOwnRequest);
  return *report_usage(world.store->index(), query, never);
}

std::vector<NamedUsage> largest(const std::map<std::string, Usage>& all, int64_t Usage::* number, size_t count) {
  std::vector<NamedUsage> rows;
  for (const auto& [name, usage] : all)
    if (usage.*number > 1) rows.push_back({name, usage});
  std::ranges::stable_sort(rows, std::greater(), [&](const NamedUsage& row) { return row.usage.*number; });
  rows.resize(std::min(rows.size(), count));
  return rows;
}

void expect_recount(StoreWorld& world, const std::string& prefix, size_t depth) {
  std::map<std::string, Usage> keys, rows;
  world.backend->view().scan_revisions({0, 0}, {INT64_MAX, 0}, [&](const RevisionKey& id, std::string_view record) {
    if (KeyValueView pair; decode(record, pair) && pair.key.starts_with(prefix)) {
      Usage& usage = keys[std::string(pair.key)];
      const auto bytes = static_cast<int64_t>(pair.key.size() + pair.value.size() + 64);
      usage = {id.tombstone ? 0 : 1, usage.revisions + 1, id.tombstone ? 0 : bytes, usage.bytes + bytes};
    }
    return true;
  });
  Usage total;
  for (const auto& [key, usage] : keys) {
    size_t end = prefix.size();
    for (size_t slashes = 0; end < key.size() && slashes < depth; ++end) slashes += end > 0 && key[end] == '/';
    rows[key.substr(0, end)] += usage;
    total += usage;
  }
  const UsageReport report = report_of(world, {prefix, depth, 7, 4});
  EXPECT_EQ(report.total, total);
  EXPECT_EQ(report_of(world, {prefix}).total, total);
  EXPECT_EQ(report.rows, largest(rows, &Usage::bytes, 7));
  EXPECT_EQ(report.other_rows + std::ssize(report.rows), std::ssize(rows));
  EXPECT_EQ(report.most_revised, largest(keys, &Usage::revisions, 4));
}

TEST(Usage, EqualsARecountAfterWritesCompactionsAndCrashes) {
  Random random(1);
  const auto some_prefix = [&] {
    std::string prefix;
    for (uint64_t i = random.below(4); i > 0; --i) prefix += std::array{"/", "a/", "b", "\xff", "c/"}[random.below(5)];
    return prefix;
  };
  StoreWorld world;
  world.options.thresholds.index_snapshot_bytes = 100'000;
  world.open();
  for (int round = 0; round < 16 && !HasFailure(); ++round) {
    for (int i = 0; i < 1500; ++i) {
      const std::string key = some_prefix() + (random.chance(1, 20) ? "/" : std::to_string(random.below(2000)));
      WriteTxn txn = world.store->write();
      txn.put(key, std::string(random.below(50), 'v'), {});
      if (random.chance(1, 3)) txn.delete_range(key, "");
      if (random.chance(1, 3)) txn.put(key, "again", {});
    }
    if (round % 7 == 6) world.erase("1", "c");
    world.pass(milliseconds(200));
    if (round % 2 == 1) {
      ASSERT_TRUE(world.compact(world.store->current_revision().value - random.between(0, 9)).ok());
    }
    if (round % 3 == 2) {
      world.close();
      world.options.thresholds.index_step_keys = round % 2 == 0 ? 3 : 1000;
      world.open();
    }
    world.store->index().check();
    for (int i = 0; i < 6; ++i) expect_recount(world, i == 0 ? "" : some_prefix(), 1 + random.below(2));
  }
  world.close();
}

TEST(Usage, AnIndexSnapshotWithoutSizesIsReadAndRewritten) {
  StoreWorld world;
  world.open();
  world.put("k", "value");
  world.pass(milliseconds(200));
  std::string chunk("\x02\x00\x00\x01\x00\x00\x01k", 8);
  wire::append_be64(chunk, crc32c(chunk));
  const std::string name(backend::RevisionKeyBytes(RevisionPair{2, 0}));
  world.backend->commit_side({.puts = {{backend::Bucket::index, name, chunk}}}, [] {});
  for (int start = 0; start < 2; ++start) {
    world.run_ready();
    world.close();
    world.open();
    EXPECT_EQ(report_of(world, {}).total, (Usage{1, 1, 70, 70}));
    EXPECT_EQ(world.backend->view().get(backend::Bucket::index, name).value_or("").size(),
              start == 0 ? chunk.size() : 38u);
  }
  world.close();
}

}  // namespace
}  // namespace holdfast::mvcc
