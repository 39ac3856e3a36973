// Tests the limits and shares of prefixes in a whole member, in virtual time.
#include "jobs/prefix_quotas.h"

#include "rpc.pb.h"
#include "test/member/member/member_world.h"

namespace holdfast::member {
namespace {

using namespace std::chrono_literals;
namespace pb = etcdserverpb;

class Prefixes : public testing::Test {
 protected:
  void boot(const std::string& text, uint64_t segment_bytes = 4 << 20) {
    w.config.first_prefix_rules = file = text;
    w.config.read_prefix_rules = [this] { return file; };
    w.config.wal_segment_bytes = segment_bytes;
    w.boot();
  }
  // `bytes` is what the revision counts.
  static pb::PutRequest put_of(const std::string& key, size_t bytes) {
    pb::PutRequest request;
    request.set_key(key);
    request.set_value(std::string(bytes - key.size() - 64, 'v'));
    return request;
  }
  void send(api::Command command, const google::protobuf::Message& request, char mark = '+') {
    w.member->proposer().propose(w.context(), command, request.SerializeAsString(), [this, mark](auto result) {
      responses += result->status.ok()                                ? mark
                   : limits::is_quota_refusal(result->status)         ? '-'
                   : is(result->status, EtcdError::too_many_requests) ? '~'
                                                                      : '?';
    });
  }
  void put(const std::string& key, size_t bytes, int count = 1, char mark = '+') {
    for (int i = 0; i < count; ++i) send(api::Command::put, put_of(key, bytes), mark);
  }
  void compact() {
    pb::CompactionRequest compaction;
    compaction.set_revision(w.member->info().store()->current_revision().value);
    send(api::Command::compaction, compaction);
  }
  void delete_all() {
    pb::DeleteRangeRequest all;
    all.set_key(std::string(1, '\0'));
    all.set_range_end(all.key());
    send(api::Command::delete_range, all);
  }
  void compact_slowly() {
    w.config.paces_compaction = false;
    w.config.compaction_batch_limit = 1;
    w.config.compaction_sleep_interval = 1h;
  }
  std::string in_order() {
    w.run_for(6s);
    return std::exchange(responses, {});
  }
  std::string outcomes() {
    std::string all = in_order();
    std::ranges::sort(all);
    return all;
  }

  std::string file, responses;
  MemberWorld w{1};
};

TEST_F(Prefixes, AFullIndexRefusesNewKeysThenUpdatesThenExemptKeys) {
  w.config.limits.index_memory.value = 1 << 20;
  boot("");
  int number = 0;
  const auto fill = [&](const std::string& prefix) {
    while (number < 2000 && !responses.ends_with('-')) {
      put(prefix + std::string(1000, 'k') + std::to_string(++number), 1200);
      w.run_for(50ms);
    }
    responses.clear();
    return w.member->prefix_quotas().index_usage().percent();
  };
  put("old", 100);
  EXPECT_EQ(fill("/"), 89);
  put("old", 100);
  EXPECT_EQ(outcomes(), "+");
  EXPECT_EQ(fill("/registry/leases/kube-system/"), 112);
  put("old", 100);
  EXPECT_EQ(outcomes(), "-");
}

TEST_F(Prefixes, CompactingAfterEachPutMakesNoRoomForNewKeys) {
  w.config.limits.index_memory.value = 1 << 20;
  boot("");
  for (int i = 0; i < 100; ++i) {
    put(std::string(10'000, 'k') + std::to_string(i), 10'100);
    w.run_for(50ms);
    compact();
    w.run_for(1s);
  }
  EXPECT_TRUE(responses.contains('-'));
  EXPECT_LE(w.member->prefix_quotas().index_usage().percent(), 90);
}

TEST_F(Prefixes, TheHistoryOfExemptKeysIsBoundedAndKubernetesCanStillCompact) {
  w.config.limits.index_memory.value = 100'000;
  boot("");
  for (int round = 0; round < 100 && !responses.contains('-'); ++round) {
    put("/registry/leases/kube-system/scheduler", 200, 100);
    w.run_for(500ms);
  }
  EXPECT_TRUE(outcomes().contains('-'));
  put("compact_rev_key", 100, 2);
  EXPECT_EQ(outcomes(), "++");
  compact();
  put("/registry/leases/kube-system/scheduler", 200);
  EXPECT_EQ(outcomes(), "++");
}

TEST_F(Prefixes, TombstonesDontStopKubernetesLeaders) {
  w.config.limits.index_memory.value = 100'000;
  boot("");
  for (int number = 0; number < 5000 && !responses.contains('-'); w.run_for(100ms))
    for (int i = 0; i < 20; ++i) put(std::to_string(++number), 100);
  delete_all();
  outcomes();
  ASSERT_GT(w.member->prefix_quotas().index_usage().percent(), 125);
  put("/registry/leases/kube-system/scheduler", 200, 3);
  put("other", 100);
  EXPECT_EQ(outcomes(), "+++-");
}

TEST_F(Prefixes, AnEmptiedIndexAcceptsTransactionsAgain) {
  w.config.limits.index_memory.value = 1 << 20;
  boot("");
  int number = 0;
  const auto add_keys = [&] {
    pb::TxnRequest txn;
    for (int i = 0; i < 5; ++i)
      txn.add_success()->mutable_request_put()->set_key(std::string(1000, 'k') + std::to_string(++number));
    send(api::Command::txn, txn);
    w.run_for(50ms);
  };
  while (!responses.ends_with('-')) add_keys();
  delete_all();
  outcomes();
  compact();
  outcomes();
  for (int i = 0; i < 3; ++i) add_keys();
  EXPECT_EQ(outcomes(), "+++");
}

TEST_F(Prefixes, HistoryForASlowWatcherFillsNeitherTheIndexNorTheDatabase) {
  w.config.limits.index_memory.value = 1 << 20;
  w.config.quota_backend_bytes = 8'000'000;
  boot("");
  const auto watcher = std::make_shared<std::atomic<Revision>>(Revision(1));
  w.member->info().store()->retain(watcher);
  for (const size_t bytes : {2100, 20'000})
    for (int round = 0; round < 30; ++round) {
      for (int i = 0; i < 20; ++i) put(std::to_string((round * 20) + i) + std::string(2000, 'k'), bytes);
      w.run_for(500ms);
      delete_all();
      w.run_for(500ms);
      compact();
      EXPECT_LT(w.member->prefix_quotas().index_usage().percent(), 60);
      EXPECT_LT(w.member->info().quota_size(), 5'000'000);
    }
  EXPECT_EQ(outcomes().find_first_not_of('+'), std::string::npos);
}

TEST_F(Prefixes, AFullDatabaseWaitsForACompactionBeforeItRaisesTheAlarm) {  // GEN-15, PUT-15, MNT-02, TRP-01, PUT-01
  compact_slowly();
  w.config.quota_backend_bytes = 3'000'000;
  boot("");
  put("k", 100'000, 20);
  outcomes();
  compact();
  outcomes();
  put("large", 1'200'000);
  EXPECT_EQ(outcomes(), "+");
  put("larger", 1'000'000);
  outcomes();
  EXPECT_TRUE(w.member->info().alarms().empty());
  w.member->proposer().propose(w.context(), api::Command::put, put_of("last", 1'000'000).SerializeAsString(),
                               [this](auto result) {
                                 EXPECT_TRUE(is(result->status, EtcdError::no_space));
                                 responses = w.member->info().lacks_space() ? "alarm" : "no alarm";
                               });
  EXPECT_EQ(in_order(), "alarm");
}

TEST_F(Prefixes, AScarceLogKeepsSpaceForDeletes) {
  boot("", 8 << 20);
  w.disk.set_faults({.capacity_bytes = w.disk.used_bytes()});
  put("k", 100);
  outcomes();
  for (int i = 0; i < 70; ++i, w.run_for(100ms)) put("k", 300'000);
  const std::string puts = outcomes();
  EXPECT_TRUE(puts.starts_with('+') && puts.ends_with('?')) << puts;
  pb::TxnRequest erase;
  erase.add_success()->mutable_request_delete_range()->set_key(std::string(5000, 'k'));
  send(api::Command::txn, erase);
  delete_all();
  EXPECT_EQ(outcomes(), "++");
}

TEST_F(Prefixes, TheWalOfLargeWritesDoesntFillASmallDisk) {
  w.disk.set_faults({.capacity_bytes = 24 << 20});
  w.config.snapshot_count = 10'000;
  boot("", 1 << 20);
  for (int i = 0; i < 150; ++i, w.run_for(1s)) put("k", 200'000), compact();
  EXPECT_EQ(outcomes(), std::string(300, '+'));
}

TEST_F(Prefixes, WritesInFlightDoNotOverfillTheIndex) {
  w.config.limits.index_memory.value = 1 << 20;
  boot("");
  for (int first = 0; first < 20'000; first += 100) {
    pb::TxnRequest txn;
    for (int n = first; n < first + 100; ++n) txn.add_success()->mutable_request_put()->set_key(std::to_string(n));
    send(api::Command::txn, txn);
  }
  const std::string all = outcomes();
  EXPECT_TRUE(all.starts_with('+') && all.ends_with('-')) << all;
  EXPECT_NEAR(w.member->prefix_quotas().index_usage().percent(), 90, 5);
}

TEST_F(Prefixes, OneTransactionCannotOverfillTheIndex) {
  w.config.limits.index_memory.value = 1 << 20;
  boot("");
  for (const char* prefix : {"a", "b", "a"}) {  // each needs more than half of the limit, unless its keys exist
    pb::TxnRequest txn;
    for (int n = 0; n < 100; ++n)
      txn.add_success()->mutable_request_put()->set_key(prefix + std::to_string(n) + std::string(2600, 'k'));
    send(api::Command::txn, txn);
    w.run_for(1s);
  }
  EXPECT_EQ(in_order(), "+-+");
}

TEST_F(Prefixes, FragmentationAloneRefusesNewKeysButNotUpdates) {
  uint64_t fragmented_bytes = 0;
  w.config.excess_fragmentation = [&] { return fragmented_bytes; };
  w.config.limits.index_memory.value = 1 << 20;
  boot("");
  const auto try_writes = [&] {
    w.run_for(11s);  // until the next measurement
    put("old", 100, 1, 'u');
    put("new", 100, 1, 'n');
    return outcomes();
  };
  put("old", 100);
  ASSERT_EQ(outcomes(), "+");
  fragmented_bytes = 2 << 20;
  EXPECT_EQ(try_writes(), "-u");
  fragmented_bytes = 0;
  EXPECT_EQ(try_writes(), "nu");
}

TEST_F(Prefixes, ABurstFillsALimitExactlyUntilACompaction) {
  boot("/t/*/ limit=3kB\n/t/ limit=5kB");
  put("/t/a/k", 1000, 5);
  EXPECT_EQ(outcomes(), "+++--");
  w.crash();
  w.boot();
  for (const char* key : {"/t/b/1", "/t/b/2", "/t/b/3"}) put(key, 1000);
  EXPECT_EQ(outcomes(), "++-");
  pb::TxnRequest erase;
  erase.add_success()->mutable_request_delete_range()->set_key("/t/a/k");
  send(api::Command::txn, erase);
  put("/other", 9000);
  put("/t/a/new", 100);
  EXPECT_EQ(outcomes(), "++-");
  EXPECT_TRUE(w.member->info().alarms().empty());
  EXPECT_EQ(w.member->prefix_quotas().state().by_pattern["/t/*/"].fullest, "/t/a/");
  compact();
  outcomes();
  put("/t/a/k", 1000, 4);
  EXPECT_EQ(outcomes(), "+++-");
}

TEST_F(Prefixes, AWatcherThatDelaysACompactionCausesNoRefusal) {
  boot("/t/ limit=3kB");
  const auto watcher = std::make_shared<std::atomic<Revision>>(Revision(1));
  w.member->info().store()->retain(watcher);
  put("/t/k", 1000, 3);
  outcomes();
  for (const char* key : {"/t/a", "/t/b"}) {
    compact();
    w.run_for(200ms);
    ASSERT_TRUE(w.member->info().store()->is_compacting());
    put(key, 1000);
    EXPECT_EQ(outcomes(), "++") << key;
    put("/t/k", 1000);
    outcomes();
  }
}

TEST_F(Prefixes, ALongEarlierCompactionCausesNoRefusal) {
  compact_slowly();
  boot("/t/ limit=3kB");
  put("/other", 1000, 50);
  outcomes();
  compact();
  put("/t/k", 1000, 3);
  outcomes();
  compact();
  outcomes();
  put("/t/k", 1000);
  EXPECT_EQ(outcomes(), "+");
}

TEST_F(Prefixes, AWriteThatCannotFitDoesNotExpediteACompaction) {
  boot("/t/ limit=3kB");
  const auto watcher = std::make_shared<std::atomic<Revision>>(Revision(1));
  w.member->info().store()->retain(watcher);
  put("/t/k", 1000, 3);
  outcomes();
  compact();
  outcomes();
  put("/t/large", 2500);
  EXPECT_EQ(outcomes(), "-");
  EXPECT_TRUE(w.member->info().store()->is_compacting());
}

TEST_F(Prefixes, FrequentCompactionsThatAreBlockedDontPostponeARefusal) {
  boot("/t/ limit=3kB");
  put("/t/k", 1000, 3);
  outcomes();
  const mvcc::ReadTxn blocks_compactions = w.member->info().store()->read();
  compact();
  w.run_for(200ms);
  put("/t/new", 1000);
  for (int i = 0; i < 25; ++i, w.run_for(200ms)) {
    if (i == 5) {
      EXPECT_EQ(std::ranges::count(responses, '~'), 0);
    }
    put("/other", 100);
    compact();
  }
  EXPECT_EQ(std::ranges::count(responses, '~'), 1);
}

TEST_F(Prefixes, ADefragmentationDoesNotCopyWhatAWatcherRetains) {
  compact_slowly();
  boot("");
  const auto watcher = std::make_shared<std::atomic<Revision>>(Revision(1));
  w.member->info().store()->retain(watcher);
  put("k", 100'000, 20);
  outcomes();
  compact();
  w.run_for(200ms);
  std::optional<bool> was_compacting;
  w.member->v3().defragment(w.context(), limits::kOwnRequest, [&](const absl::StatusOr<std::string>& status) {
    EXPECT_TRUE(status.ok());
    was_compacting = w.member->info().store()->is_compacting();
  });
  outcomes();
  EXPECT_EQ(was_compacting, false);
}

TEST_F(Prefixes, ADefragmentationReportsAStalledCompaction) {
  boot("");
  put("k", 1000, 3);
  outcomes();
  const mvcc::ReadTxn blocks_compactions = w.member->info().store()->read();
  compact();
  outcomes();
  absl::Status status;
  w.member->v3().defragment(w.context(), limits::kOwnRequest,
                            [&](const absl::StatusOr<std::string>& response) { status = response.status(); });
  w.run_for(2 * mvcc::SpaceWait::kTimeout);
  EXPECT_TRUE(absl::IsAborted(status)) << status;
}

TEST_F(Prefixes, AFullPrefixRefusesGrowthThenUpdatesThenDeletions) {
  boot("/ limit=400kB");
  for (const char* key : {"/a", "/b", "/c", "/d"}) put(key, 100'000);
  EXPECT_EQ(outcomes(), "++++");
  put("/new", 100);
  put("/a", 120'000);
  EXPECT_EQ(outcomes(), "--");
  put("/a", 100'000, 2);
  EXPECT_EQ(outcomes(), "+-");
  pb::PutRequest terminating = put_of("/a", 100'000);
  terminating.mutable_value()->replace(0, 22, R"({"deletionTimestamp":")");
  for (const auto& [key, accepted] : {std::pair("/a", 12), {"/b", 12}, {"/c", 12}, {"/d", 4}}) {
    terminating.set_key(key);
    for (int i = 0; i < 13; ++i, w.run_for(100ms)) send(api::Command::put, terminating);
    EXPECT_EQ(std::ranges::count(outcomes(), '+'), accepted) << key;
  }
}

TEST_F(Prefixes, AFullPrefixKeepsKubernetesLeadersUnderAnyRoot) {
  boot("/shop/ limit=100kB");
  put("/shop/namespaces/kube-system", 500);
  put("/shop/configmaps/a/b", 20'000, 10);
  EXPECT_TRUE(outcomes().ends_with('-'));
  put("/shop/leases/kube-system/scheduler", 500, 300);
  EXPECT_EQ(outcomes(), std::string(300, '+'));
}

TEST_F(Prefixes, APrefixThatWasTooLargeBeforeItsRuleHasHeadroom) {
  boot("");
  put("/large", 90'000);
  put("/a", 1000);
  file = "/ limit=8kB";
  outcomes();
  put("/a", 1000, 3);
  EXPECT_EQ(outcomes(), "++-");
}

TEST_F(Prefixes, AReservedPrefixAndItsParentDontFillEachOther) {
  boot("/ limit=2kB\n/r/ limit=2kB reserved\n/r/r/ reserved");
  for (const char* key : {"/r/r/a", "/r/a", "/a", "/b", "/r/b", "/r/r/b", "/r/r/c"}) {
    put(key, 1000);
    EXPECT_EQ(outcomes(), "+") << key;
  }
  put("/c", 100);
  put("/r/c", 100);
  EXPECT_EQ(outcomes(), "--");
}

TEST_F(Prefixes, AFullDatabaseLosesOldHistoryOnlyUnderKubernetes) {
  w.config.quota_backend_bytes = 6'000'000;
  w.config.space_check_interval = 200ms;
  boot("");
  const auto store = [&] { return w.member->info().store(); };
  const auto fill = [&] {
    for (; !w.member->info().lacks_space(); w.run_for(100ms)) put("k", 200'000);
    w.run_for(30s);
  };
  fill();
  EXPECT_EQ(store()->compacted_revision(), Revision(-1));
  compact();
  outcomes();
  put("/any/prefix/namespaces/kube-system", 200);
  outcomes();
  w.crash();
  w.boot();
  fill();
  EXPECT_FALSE(w.member->info().lacks_space());
  EXPECT_GT(store()->current_revision().value - store()->compacted_revision().value, 10);
}

TEST_F(Prefixes, LiveDataOfKubernetesLeavesRoomForUpdates) {
  w.config.quota_backend_bytes = 6'000'000;
  w.config.space_check_interval = 200ms;
  boot("");
  for (int i = 0; i < 70; ++i, w.run_for(200ms)) put("/registry/events/" + std::to_string(i), 100'000);
  EXPECT_EQ(outcomes(), std::string(36, '+') + std::string(34, '-'));
  for (int i = 0; i < 10; ++i, w.run_for(200ms)) put("/registry/events/" + std::to_string(i), 110'000);
  EXPECT_EQ(in_order(), "++++++----") << "small increases are bounded too";
  for (; !w.member->info().lacks_space(); w.run_for(100ms)) put("/registry/events/0", 110'000);
  outcomes();
  put("/registry/leases/kube-system/new", 500);
  put("/registry/pods/new", 500);
  EXPECT_EQ(outcomes(), "+-");
}

TEST_F(Prefixes, ATransactionNeedsSpaceForItsLargerBranchAndForKeptValues) {
  boot("k limit=3kB");
  pb::TxnRequest txn;
  *txn.add_failure()->mutable_request_txn()->add_success()->mutable_request_put() = put_of("k", 2000);
  for (int i = 0; i < 5; ++i) send(api::Command::txn, txn);
  EXPECT_EQ(outcomes(), "+++++") << "writes without an effect make no other one fail";
  *txn.add_success()->mutable_request_put() = put_of("k", 2000);
  send(api::Command::txn, txn);
  EXPECT_EQ(outcomes(), "+");
  txn.clear_success();
  send(api::Command::txn, txn);
  pb::PutRequest keeping = put_of("k", 65);
  keeping.set_ignore_value(true);
  send(api::Command::put, keeping);
  EXPECT_EQ(outcomes(), "--");
}

TEST_F(Prefixes, CopiesOfAValueInFlightCountWithItsSize) {
  boot("k limit=3100B");
  put("k", 100);
  outcomes();
  put("k", 1000);
  pb::PutRequest keeping = put_of("k", 65);
  keeping.set_ignore_value(true);
  for (int i = 0; i < 5; ++i) send(api::Command::put, keeping);
  EXPECT_EQ(outcomes(), "+++---");
}

TEST_F(Prefixes, CopiesTakeTurnsByTheSizeOfTheirValue) {
  w.config.limits.proposed_bytes.value = 1;
  boot("*/ weight=1");
  put("a/", 50'000);
  outcomes();
  pb::PutRequest keeping = put_of("a/", 66);
  keeping.set_ignore_value(true);
  for (int i = 0; i < 10; ++i) send(api::Command::put, keeping, 'a');
  put("b/", 5000, 10, 'b');
  EXPECT_LT(in_order().rfind('b'), 12u);
}

TEST_F(Prefixes, WritesNearALimitTakeTurnsToo) {
  w.config.limits.proposed_bytes.value = 10'000;
  boot("a limit=12kB");
  w.block_apply(500ms);
  for (int i = 0; i < 30; ++i) {
    pb::TxnRequest without_effect;
    *without_effect.add_failure()->mutable_request_put() = put_of("a", i == 0 ? 3000 : 11'000);
    send(api::Command::txn, without_effect, 'a');
  }
  w.run_for(100ms);
  put("b", 11'000, 5, 'b');
  const std::string order = in_order();
  EXPECT_EQ(std::ranges::count(order, 'a'), 30);
  EXPECT_LT(order.rfind('b'), 12u) << order;
}

TEST_F(Prefixes, AWriteThatFitsOvertakesThoseThatMayNot) {
  boot("/ limit=12kB");
  pb::TxnRequest without_effect;
  *without_effect.add_failure()->mutable_request_put() = put_of("/a", 7000);
  for (int i = 0; i < 30; ++i) send(api::Command::txn, without_effect, 'a');
  put("/b", 100, 1, 'b');
  EXPECT_EQ(in_order(), "ab" + std::string(29, 'a'));
}

TEST_F(Prefixes, AnUndecidedWriteDoesNotHoldBackThoseThatFitAgain) {
  boot("/ limit=120kB");
  const auto send_without_effect = [&](size_t bytes, char mark) {
    pb::TxnRequest txn;
    *txn.add_failure()->mutable_request_put() = put_of("/a", bytes);
    send(api::Command::txn, txn, mark);
  };
  send_without_effect(70'000, 'a');
  send_without_effect(120'000, 'b');  // fits only while nothing else is in flight
  send_without_effect(60'000, 'c');
  for (int i = 0; i < 2000; ++i) {
    send_without_effect(100, '.');
    w.run_for(2us);  // so that one is always in flight
  }
  std::string order = in_order();
  std::erase(order, '.');
  EXPECT_EQ(order, "acb");
}

TEST_F(Prefixes, WritesThatNobodyAwaitsTakeNoTurn) {
  w.config.limits.proposed_bytes.value = 1;
  boot("*/ weight=1");
  w.block_apply(900ms);
  put("a/", 5000, 20, 'a');
  for (int i = 0; i < 30; ++i)
    w.member->proposer().propose({w.io, w.clock.now()}, api::Command::put, put_of("b/", 5000).SerializeAsString(),
                                 [](auto) {});
  put("b/", 5000, 1, 'b');
  EXPECT_LT(in_order().find('b'), 4u);
}

TEST_F(Prefixes, RulesFollowTheFileUnlessItIsWrong) {
  boot("");
  for (const auto& [text, expected] :
       {std::pair("k limit=0B", "-"), {"k limit", "-"}, {"k limit=0B warn", "+"}, {"k limit=0B", "-"}, {"", "+"}}) {
    file = text;
    outcomes();
    put("k", 100);
    EXPECT_EQ(outcomes(), expected) << text;
  }
}

TEST_F(Prefixes, AQuietPrefixOvertakesWithoutAnyRule) {
  w.config.limits.proposed_bytes.value = 50'000;
  boot("");
  for (int i = 0; i < 50; ++i) put("/registry/leases/n" + std::to_string(i) + "/key", 20'000, 1, 'a');
  put("/registry/leases/kube-system/key", 200, 1, 'q');
  const std::string order = in_order();
  ASSERT_EQ(order.size(), 51u);
  EXPECT_LT(order.find('q'), 3u);
}

TEST(WriteFlows, TheWindowGrowsOnlyForAWriterThatIsAlone) {
  constexpr size_t kWindow = 1 << 20;
  limits::WriteFlows flows(kWindow, 400ms);
  env::Instant now = env::Instant() + 1h;
  const auto write_for = [&](env::Duration time, bool has_remote_writes = false) {
    for (const env::Instant end = now + time; now < end; now = now + 10ms) {
      flows.advance(now, has_remote_writes);
      for (const uint64_t connection : {1, 2}) EXPECT_EQ(flows.add({{}, connection}, "a/k", kWindow).extra_bytes, 0u);
      flows.on_applied(2 * kWindow);
    }
    return flows.window() / kWindow;
  };
  EXPECT_EQ(write_for(1s), 81u);
  EXPECT_GT(flows.add({{}, 3}, "a/k", 500).extra_bytes, flows.add({{}, 1}, "b/k", 500).extra_bytes);
  EXPECT_EQ(write_for(10s), 1u);
  EXPECT_EQ(write_for(10s), 81u);
  EXPECT_EQ(write_for(10ms, true), 1u);
}

TEST_F(Prefixes, TakeTurnsByBytesAndWeight) {
  w.config.limits.proposed_bytes.value = 50'000;
  boot("*/ weight=1\nc/ weight=3");
  put("a/", 20'000, 40, 'a');
  put("b/", 5'000, 100, 'b');
  put("c/", 20'000, 50, 'c');
  put("other", 100, 1, 'o');
  const std::string order = in_order();
  ASSERT_EQ(order.size(), 191u);
  EXPECT_LT(order.find('o'), 5u);  // the first writes of b/ count as quiet too
  for (const auto& [mark, share] : {std::pair('a', 10), {'b', 40}, {'c', 30}})
    EXPECT_NEAR(static_cast<double>(std::ranges::count(order.substr(0, 81), mark)), share, 2) << order;
}

}  // namespace
}  // namespace holdfast::member
