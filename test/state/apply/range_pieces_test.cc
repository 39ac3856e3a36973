// Tests responses whose pairs stay in the store: they must have the same bytes as responses that are built in memory.
#include "apply/range_pieces.h"

#include "apply/kv_operations.h"
#include "base/random.h"
#include "mvcc/pin.h"
#include "rpc.pb.h"
#include "test/storage/mvcc/store_world.h"

namespace holdfast::apply {
namespace {

struct FilledStore : mvcc::StoreWorld {
  static constexpr int kKeys = 1300;  // several steps of the index, and enough for a sort with a limit to drop some
  static std::string key(Random& random) {
    const uint64_t number = random.below(kKeys);
    return std::to_string(1000 + number) + std::string(number % 400 == 0 ? 40'000 : 0, 'k');
  }
  explicit FilledStore(limits::MemoryBudget* memory = nullptr) {
    options.response_memory = memory;
    open();
    Random random(1);
    for (int i = 0; i < 3 * kKeys; ++i) {
      const std::string value(random.below(300), static_cast<char>('a' + i % 3));
      put(key(random), value, i % 2);
      if (i % 30 == 0) erase(key(random));
    }
  }
  std::string execute(const etcdserverpb::TxnRequest& request, ResponseBudget response_budget) {
    etcdserverpb::TxnResponse response;
    {
      mvcc::WriteTxn txn = store->write();
      EXPECT_TRUE(execute_txn(txn, request, compare_to_path(txn, request), &response, response_budget).ok());
    }
    put("1500", "a later change");
    auto reply = serialize_response(
        response, response_budget.left_out != nullptr ? std::move(*response_budget.left_out) : DeferredPairsList());
    if (reply->pieces == nullptr) return reply->bytes;
    ++responses_in_pieces;
    return *read_whole(*reply->pieces);
  }
  int responses_in_pieces = 0;
};

void choose_range(Random& random, etcdserverpb::RangeRequest& range) {
  const auto sometimes = [&](uint64_t below) {
    return static_cast<int64_t>(random.below(4) ? 0 : random.below(below));
  };
  range.set_key(random.below(3) ? "1" : FilledStore::key(random));
  if (random.below(8)) range.set_range_end(random.below(3) ? std::string(1, '\0') : FilledStore::key(random));
  range.set_limit(sometimes(20) + sometimes(1500) - sometimes(2));
  range.set_revision(sometimes(3000));
  range.set_min_mod_revision(sometimes(4000));
  range.set_max_create_revision(sometimes(4000));
  range.set_keys_only(random.below(3) == 0);
  if (random.below(3) == 0) return;
  range.set_sort_order(static_cast<etcdserverpb::RangeRequest::SortOrder>(random.below(3)));
  range.set_sort_target(static_cast<etcdserverpb::RangeRequest::SortTarget>(random.below(5)));
}

void choose_operations(Random& random, etcdserverpb::TxnRequest& txn) {
  for (int i = 0; i < 4; ++i) {
    etcdserverpb::RequestOp& operation = *txn.add_success();
    const std::string key = FilledStore::key(random);
    const uint64_t kind = random.below(10);
    if (kind == 0) {
      choose_operations(random, *operation.mutable_request_txn());
    } else if (kind == 1) {
      operation.mutable_request_delete_range()->set_key(key);
      operation.mutable_request_delete_range()->set_range_end(key.substr(0, 3) + "9");
      operation.mutable_request_delete_range()->set_prev_kv(true);
    } else if (kind < 4) {
      operation.mutable_request_put()->set_key(key);
      operation.mutable_request_put()->set_prev_kv(true);
    } else {
      choose_range(random, *operation.mutable_request_range());
    }
  }
}

// KV-04 KV-05 KV-07 KV-10 KV-11 KV-12
TEST(ResponsesInPieces, EqualResponsesInMemory) {
  FilledStore in_memory, in_pieces;
  Random random(2);
  for (int i = 0; i < 100; ++i) {
    etcdserverpb::TxnRequest request;
    choose_operations(random, request);
    DeferredPairsList left_out;
    const ResponseBudget response_budget{.left_out = &left_out,
                                         .copied = Thresholds().response_copied_bytes - (i % 2 ? 0 : 20'000)};
    ASSERT_TRUE(in_pieces.execute(request, response_budget) == in_memory.execute(request, {})) << "txn " << i;
  }
  EXPECT_GT(in_pieces.responses_in_pieces, 80);
}

TEST(ResponsesInPieces, ASortThatIsStoppedFails) {
  FilledStore w;
  for (int i = 0; i < 20; ++i) w.put("k" + std::to_string(i), R"({"apiVersion":)" + std::string(300, ' '));
  api::RangeView request;
  request.key = "k", request.range_end = "l", request.sort_target = etcdserverpb::RangeRequest::VALUE;
  mvcc::ReadTxn txn = w.store->read();
  for (size_t steps = 1; steps < 200; ++steps) {
    limits::StopToken stop(limits::kOwnRequest, steps);
    const bool has_succeeded = select_pairs(txn, request, 2, &stop).ok();
    EXPECT_EQ(has_succeeded, stop.reason() == limits::StopReason::none) << steps;
  }
}

constexpr env::Duration kDelayMax = std::chrono::milliseconds(limits::Limits().compaction_delay_ms.value);
constexpr env::Duration kPinIdleMax = kDelayMax / 3;

struct UnreadResponse : testing::Test, mvcc::StoreWorld {
  // By default, there is no memory to save the response.
  explicit UnreadResponse(uint64_t memory_bytes = 1) : memory({.total = {memory_bytes}}, no_metrics, "client") {
    options.response_memory = &memory;
    open();
    for (int i = 0; i < 20; ++i) put("k" + std::to_string(i), std::string(kDefaultPieceBytes, 'v'));
    mvcc::ReadTxn txn = store->read();
    pairs = std::move(select_pairs(txn, {.key = "k", .range_end = "l"}, 2, nullptr)->pairs);
  }
  void delete_and_compact() {
    erase("k", "l");
    ASSERT_TRUE(store->compact(store->current_revision(), [this] { compacted = true; }).ok());
    backend->entry_boundary();
    wait(std::chrono::seconds(5));
  }
  void wait(env::Duration time) {
    for (int i = 0; i < 10; ++i) pass(time / 10);
  }
  env::NullMetrics no_metrics;
  limits::MemoryBudget memory;
  std::unique_ptr<Pieces> pairs;
  std::string read;
  bool compacted = false;
};

struct UnreadResponseWithMemory : UnreadResponse {
  UnreadResponseWithMemory() : UnreadResponse(1 << 30) {}
};

TEST_F(UnreadResponseWithMemory, IsSavedByACompaction) {
  const std::string whole = *read_whole(*[&] {
    mvcc::ReadTxn txn = store->read();
    return std::move(select_pairs(txn, {.key = "k", .range_end = "l"}, 2, nullptr)->pairs);
  }());
  ASSERT_TRUE(pairs->read(read).ok());
  delete_and_compact();
  EXPECT_TRUE(compacted);
  EXPECT_NEAR(memory.held(), std::ssize(whole) - std::ssize(read), 4096);
  wait(2 * kDelayMax);
  EXPECT_TRUE(read + read_whole(*pairs).value_or("") == whole);
  EXPECT_LT(memory.held(), 1024);
}

struct UnreadResponseWithLittleMemory : UnreadResponse {
  UnreadResponseWithLittleMemory() : UnreadResponse(4 * (3 * kDefaultPieceBytes)) {}
  std::unique_ptr<Pieces> select_one_key() {
    mvcc::ReadTxn txn = store->read();
    return std::move(select_pairs(txn, {.key = "k1"}, 2, nullptr)->pairs);
  }
};

TEST_F(UnreadResponseWithLittleMemory, SavesOnlyWhatCompactionsDelete) {
  for (const char* key : {"k3", "k7"}) {
    put(key, "new");
    compacted = false;
    ASSERT_TRUE(store->compact(store->current_revision(), [this] { compacted = true; }).ok());
    backend->entry_boundary();
    wait(std::chrono::seconds(5));
    EXPECT_TRUE(compacted);
  }
  wait(2 * kDelayMax);
  EXPECT_GT(read_whole(*pairs).value_or("").size(), 20 * kDefaultPieceBytes);
}

TEST_F(UnreadResponseWithLittleMemory, ReturnsWhatItHasSavedInVain) {
  std::unique_ptr<Pieces> small = select_one_key();
  delete_and_compact();
  EXPECT_GT(memory.held(), 0);
  store->expedite_compactions(mvcc::CompactionUrgency::urgent);
  wait(std::chrono::seconds(5));
  EXPECT_TRUE(compacted);
  EXPECT_TRUE(read_whole(*std::exchange(small, {})).ok());
  EXPECT_EQ(memory.held(), 0);
  EXPECT_TRUE(absl::IsUnavailable(pairs->read(read)));
}

TEST(ResponsesInPieces, StayTheSameThroughChangesAndCompactions) {
  env::NullMetrics no_metrics;
  limits::MemoryBudget memory({}, no_metrics, "client");
  FilledStore world(&memory);
  Random random(3);
  for (int i = 0; i < 40; ++i) {
    etcdserverpb::RangeRequest range;
    choose_range(random, range);
    range.clear_revision();
    const auto select = [&] {
      mvcc::ReadTxn txn = world.store->read();
      return std::move(select_pairs(txn, api::view_of(range), 2, nullptr)->pairs);
    };
    const std::string whole = *read_whole(*select());
    const std::unique_ptr<Pieces> pairs = select();
    std::string read;
    while (pairs->size() != 0) {
      for (int change = 0; change < 30; ++change) world.put(FilledStore::key(random), "changed");
      world.erase(FilledStore::key(random));
      bool compacted = false;
      ASSERT_TRUE(world.store->compact(world.store->current_revision(), [&] { compacted = true; }).ok());
      world.backend->entry_boundary();
      for (int second = 0; second < 5; ++second) world.pass(std::chrono::seconds(1));
      ASSERT_TRUE(compacted);
      ASSERT_TRUE(pairs->read(read).ok());
    }
    ASSERT_TRUE(read == whole) << range.DebugString();
  }
  EXPECT_EQ(memory.held(), 0);
}

TEST_F(UnreadResponseWithMemory, IsNotSavedWithoutALostRecord) {
  const backend::StoredRecord lost{backend::Bucket::key,
                                   std::string(backend::RevisionKeyBytes(mvcc::RevisionPair{10, 0})),
                                   std::string(backend->view().get({10, 0}).value())};
  lose_record({10, 0});
  delete_and_compact();
  EXPECT_TRUE(absl::IsUnavailable(read_whole(*pairs).status()));
  pairs.reset();
  wait(std::chrono::seconds(5));
  EXPECT_FALSE(compacted) << "without its tombstone, a repair of the record would revive the key";
  backend->commit_side({.puts = {lost}}, [] {});
  wait(std::chrono::seconds(10));
  EXPECT_TRUE(compacted);
}

TEST_F(UnreadResponse, SurvivesACompaction) {
  delete_and_compact();
  EXPECT_FALSE(compacted);
  EXPECT_TRUE(read_whole(*pairs).ok());
  pairs.reset();
  wait(std::chrono::seconds(5));
  EXPECT_TRUE(compacted);
}

TEST_F(UnreadResponse, DoesNotDelayACompactionOfItsOwnRevision) {
  EXPECT_TRUE(compact(store->current_revision().value).ok());
  EXPECT_TRUE(read_whole(*pairs).ok());
}

TEST_F(UnreadResponse, IsGivenUpAfterAMinute) {
  delete_and_compact();
  wait(kPinIdleMax * 3 / 2);
  EXPECT_TRUE(compacted);
  EXPECT_TRUE(absl::IsUnavailable(pairs->read(read)));
}

TEST_F(UnreadResponse, DelaysACompactionOnlyForALimitedTime) {
  delete_and_compact();
  env::Duration waited{};
  for (; pairs->size() != 0 && pairs->read(read).ok(); waited += kPinIdleMax / 2) wait(kPinIdleMax / 2);
  EXPECT_EQ(waited, kDelayMax);
  wait(std::chrono::seconds(5));
  EXPECT_TRUE(compacted);
}

TEST_F(UnreadResponse, IsGivenUpWhenSpaceRunsOut) {
  delete_and_compact();
  store->expedite_compactions(mvcc::CompactionUrgency::physical);
  wait(std::chrono::seconds(5));
  EXPECT_FALSE(compacted);
  store->expedite_compactions(mvcc::CompactionUrgency::urgent);
  wait(std::chrono::seconds(1));
  EXPECT_TRUE(compacted);
  EXPECT_TRUE(absl::IsUnavailable(pairs->read(read)));
}

TEST_F(UnreadResponseWithLittleMemory, HasItsOwnTimeAfterAWatcherHasUsedUpTheDelay) {
  const std::unique_ptr<Pieces> small = select_one_key();
  const auto watcher = std::make_shared<std::atomic<Revision>>(Revision(1));
  store->retain(watcher);
  delete_and_compact();
  for (int i = 0; i < 2; ++i) wait(kDelayMax);
  EXPECT_TRUE(compacted);
  EXPECT_TRUE(read_whole(*small).ok());
}

TEST_F(UnreadResponse, FailsIfARecordIsLost) {
  const api::RangeView sorted{.key = "k", .range_end = "l", .sort_order = etcdserverpb::RangeRequest::DESCEND};
  mvcc::ReadTxn txn = store->read();
  const std::unique_ptr<Pieces> listed = std::move(select_pairs(txn, sorted, 2, nullptr)->pairs);
  lose_record({10, 0});
  EXPECT_EQ(read_whole(*pairs).status(), backend::corrupt_read_error());
  EXPECT_EQ(read_whole(*listed).status(), backend::corrupt_read_error());
}

TEST_F(UnreadResponse, MayOutliveTheStore) {
  close();
  EXPECT_TRUE(absl::IsUnavailable(pairs->read(read)));
}

}  // namespace
}  // namespace holdfast::apply
