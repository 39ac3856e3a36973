// Tests one hub step by step. The client in watch_world.h compares every response with the changes that really
// happened.
#include <gtest/gtest.h>

#include "test/state/watch/watch_world.h"

namespace holdfast::watch {
namespace {

struct WatchHubTest : testing::Test, WatchWorld {
  WatchOptions at(int64_t start) { return {.start = Revision(start)}; }
};

// WAT-01 WAT-02 WAT-07 WAT-10 WAT-14
TEST_F(WatchHubTest, DeliversNewEvents) {
  put("a", "before");
  settle();
  WatchClient client(*this);
  EXPECT_EQ(client.watch({}, "a"), 0);
  EXPECT_EQ(client.watch({}, "b", "d"), 1);
  EXPECT_EQ(client.watch({}, std::string("\0", 1), kNoEndText), 2);
  put("a", "1");
  put("c", "2");
  erase("c");
  put("d", "3");
  settle();
  client.expect_complete();
  EXPECT_EQ(client.watches[0].events, 1u);
  EXPECT_EQ(client.watches[1].events, 2u);
  EXPECT_EQ(client.watches[2].events, 4u);
  EXPECT_EQ(client.responses[3].header().revision(), 3);  // of the transaction
}

TEST_F(WatchHubTest, SampleIsNotMisledByAPattern) {
  WatchClient client(*this);
  for (int i = 0; i < 1000; ++i) client.watch({}, i % 2 == 0 ? "even" : "odd");
  uint32_t visits = 0, all = 0, even = 0;
  hub->sample(100, [&](const WatchHub::Sampled& watcher) {
    ++visits;
    all += watcher.weight;
    if (watcher.key == "even") even += watcher.weight;
  });
  EXPECT_EQ(visits, 100u);
  EXPECT_EQ(all, 1000u);
  EXPECT_NEAR(even, 500, 150);
}

// WAT-09, TRP-18
TEST_F(WatchHubTest, RevisionsAreNotSplit) {
  WatchClient client(*this);
  client.watch({}, "a", "z");
  client.watch({.no_put = true}, "a", "z");
  client.watch({.no_delete = true}, "b");
  put("b", "0");
  settle();
  apply([](mvcc::WriteTxn& txn) {
    txn.put("a", "1", LeaseId(0));
    txn.delete_range("b", {});
    txn.put("c", "2", LeaseId(0));
  });
  settle();
  client.expect_complete();
  EXPECT_EQ(client.watches[0].events, 4u);
  EXPECT_EQ(client.watches[1].events, 1u);
  EXPECT_EQ(client.watches[2].events, 1u);
  EXPECT_EQ(client.responses.size(), 3u + 4u);
}

// WAT-10: at most 1000, and the header says the revision of the last one.
TEST_F(WatchHubTest, PendingRevisionsAreBatched) {
  WatchClient client(*this);
  client.watch({}, "a");
  client.watch({}, "a", "z");
  put("a", "0");
  put("a", "1");
  put("b", "2");
  settle();
  client.expect_complete();
  ASSERT_EQ(client.responses.size(), 2u + 2u);
  for (size_t i : {2, 3}) {
    const auto& r = client.responses[i];
    EXPECT_EQ(r.events_size(), r.watch_id() == 0 ? 2 : 3);
    EXPECT_EQ(r.header().revision(), r.watch_id() == 0 ? 3 : 4);
  }
  for (int i = 0; i < 2500; ++i) put("a", "x");
  settle();
  client.expect_complete();
  EXPECT_EQ(client.responses.size(), 4u + 6u);
}

// WAT-03 WAT-10 WAT-12 WAT-13
TEST_F(WatchHubTest, StartsInThePastAndInTheFuture) {
  for (int i = 0; i < 3000; ++i) put("k" + std::to_string(i % 7), std::to_string(i));
  erase("k", "l");
  settle();
  WatchClient client(*this);
  client.watch({.start = Revision(1), .prev_kv = true}, "k3");
  client.watch({.start = Revision(2500), .no_put = true}, "k", "l");
  client.watch({.start = Revision(3010)}, "k", "l");
  for (int i = 0; i < 20; ++i) put("k3", "late");
  settle();
  client.expect_complete();
  EXPECT_EQ(client.watches[1].events, 7u);
  EXPECT_EQ(hub->synced_watchers(), 3u);
  for (const auto& r : client.responses) EXPECT_LE(r.events_size(), 1000);
}

// WAT-04 WAT-05 WAT-08 TRP-19
TEST_F(WatchHubTest, IdsAndCancels) {
  WatchClient client(*this);
  EXPECT_EQ(client.watch({.id = 2}, "a"), 2);
  EXPECT_EQ(client.watch({}, "a"), 0);
  EXPECT_EQ(client.watch({}, "a"), 1);
  EXPECT_EQ(client.watch({}, "a"), 3);
  EXPECT_EQ(client.watch({.id = 3}, "a"), -1);
  EXPECT_EQ(client.responses.back().cancel_reason(), "mvcc: duplicate watch ID provided on the WatchStream");
  EXPECT_TRUE(client.responses.back().created());
  EXPECT_TRUE(client.responses.back().canceled());
  EXPECT_EQ(client.watch({}, "b", "b"), -1);
  EXPECT_EQ(client.responses.back().cancel_reason(), "mvcc: watcher range is empty");
  const size_t before = client.responses.size();
  hub->cancel(*client.stream, 77);
  EXPECT_EQ(client.responses.size(), before);
  hub->cancel(*client.stream, 3);
  EXPECT_TRUE(client.watches[3].canceled);
  EXPECT_EQ(client.responses.back().cancel_reason(), "");
  EXPECT_EQ(client.watch({.id = 3}, "a"), 3);
  put("a", "1");
  settle();
  client.expect_complete();
  EXPECT_EQ(hub->watchers(), 4u);
}

// WAT-11 TRP-16, and etcd's issues 18089 and 19179: a delete at the compaction's own revision is told.
TEST_F(WatchHubTest, CompactedStart) {
  for (int i = 0; i < 10; ++i) put("a", std::to_string(i));  // revisions 2..11
  erase("a");                                                // 12
  put("b", "1");
  ASSERT_TRUE(compact(12).ok());
  settle();
  WatchClient client(*this);
  client.watch(at(11), "a");
  client.watch(at(12), "a");
  run_io();
  EXPECT_EQ(client.watches[0].compacted, 12);
  EXPECT_EQ(client.watches[1].events, 1u);
  client.expect_complete();
  // The id is taken until the client has cancelled it, as in etcd.
  EXPECT_EQ(client.watch({.id = 0}, "a"), 2);
  hub->cancel(*client.stream, 0);
  EXPECT_TRUE(client.responses.back().canceled());
  EXPECT_EQ(client.responses.back().compact_revision(), 0);
}

// WAT-18 TRP-21
TEST_F(WatchHubTest, SlowStreamLosesNoEventsAndDoesNotBlockOthers) {
  WatchClient slow(*this, Thresholds().watch_outbox_bytes / 3), quick(*this);
  slow.watch({}, "a", "z");
  slow.watch({}, "a");
  quick.watch({}, "a");
  for (int i = 0; i < 50; ++i) {
    put("a", std::to_string(i));
    settle();
  }
  quick.expect_complete();
  const size_t before = slow.responses.size();
  EXPECT_LT(before, 10u);  // nothing is kept for it
  EXPECT_EQ(hub->synced_watchers(), 1u);
  for (int i = 0; i < 20 && hub->synced_watchers() < 3; ++i) {
    slow.drain();
    run_io();
  }
  slow.expect_complete();
  EXPECT_EQ(hub->synced_watchers(), 3u);
}

TEST_F(WatchHubTest, SlowStreamOvertakenByCompaction) {
  WatchClient slow(*this, Thresholds().watch_outbox_bytes);
  slow.watch({}, "a");
  for (int i = 0; i < 10; ++i) put("a", std::to_string(i));
  settle();
  ASSERT_TRUE(compact(11).ok());
  slow.drain();
  run_io();
  EXPECT_TRUE(slow.watches[0].canceled);
  EXPECT_EQ(slow.watches[0].compacted, 11);
}

TEST_F(WatchHubTest, CompactionWaitsForAClientThatKeepsReadingUnlessSpaceIsNeeded) {
  for (const bool needs_space : {false, true}) {
    WatchClient slow(*this, Thresholds().watch_outbox_bytes), late(*this);
    put("a", "before");
    for (int i = 0; i < 10; ++i) slow.watch({.prev_kv = true}, "a");
    erase("a"), put("b", "1"), put("b", "2");
    const Revision at = store->current_revision();
    ASSERT_TRUE(store->compact(at, {}).ok());
    if (needs_space) store->expedite_compactions(mvcc::CompactionUrgency::urgent);
    pass(std::chrono::milliseconds(500));  // the hub hasn't even seen the events

    late.watch({.start = at - 1}, "b");
    late.watch({.start = at, .prev_kv = true}, "b");
    for (int i = 0; i < 12; ++i) pass_both(std::chrono::seconds(2)), slow.drain();
    EXPECT_EQ(late.watches[0].compacted, at.value);               // WAT-11
    EXPECT_FALSE(late.responses.back().events(0).has_prev_kv());  // WAT-13
    EXPECT_FALSE(store->is_compacting());
    for (const auto& [id, watch] : slow.watches) EXPECT_EQ(watch.events, needs_space ? 0 : 1);
    EXPECT_TRUE(needs_space ? slow.responses.back().canceled() : slow.responses.back().events(0).has_prev_kv());
  }
}

TEST_F(WatchHubTest, AClientMayPauseUnlessTheCompactionIsPhysical) {
  for (const auto& [seconds, is_physical] : {std::pair(30, false), {5, true}, {65, false}}) {
    WatchClient slow(*this, Thresholds().watch_outbox_bytes);
    slow.watch({}, "a");
    for (int i = 0; i < 10; ++i) put("a", std::to_string(i));
    settle();
    ASSERT_TRUE(store->compact(store->current_revision(), {}).ok());
    if (is_physical) store->expedite_compactions(mvcc::CompactionUrgency::physical);
    for (int i = 0; i < seconds; ++i) pass_both(std::chrono::seconds(1));
    slow.drain();
    settle();
    EXPECT_EQ(slow.watches[0].canceled, seconds != 30) << seconds;
  }
}

TEST_F(WatchHubTest, OtherLaggingWatchersDoNotShortenAPlan) {
  int passes = 0;  // over the index, without the short ones
  WatchHubOptions options{.post_to_reader = [&](auto, auto, Task task) { ++passes, task(); }};
  options.thresholds.watch_plan_runs = 1000;
  options.thresholds.short_read_steps = 50;
  options.thresholds.watch_response_revisions = 1;
  hub = make_hub(options);
  put("other", "first");
  for (int i = 0; i < 400; ++i) put("k" + std::to_string(i * 7 % 400), "v");
  put("other", "last");
  settle();
  WatchClient client(*this);
  for (int i = 0; i < 50; ++i) client.watch(at(1), "other");
  client.watch(at(3), "k", "l");
  settle();
  client.expect_complete();
  EXPECT_EQ(passes, 1);
}

TEST_F(WatchHubTest, CatchingUpReadsOnlyWhatItDelivers) {
  for (int i = 0; i < 3000; ++i) put("k" + std::to_string(i % 1000), "v");
  erase("k", "l");
  pass_both(std::chrono::seconds(1));
  image->records_read = 0;
  WatchClient client(*this);
  for (int i = 0; i < 100; ++i) client.watch(at(1), "quiet" + std::to_string(i)), settle();
  for (int i = 10; i < 20; ++i) client.watch(at(1), "k" + std::to_string(i)), settle();
  for (int i = 0; i < 10; ++i) client.watch(at(1), "k0");  // these share their events
  settle();
  client.expect_complete();
  EXPECT_EQ(image->records_read, 11 * 4);
}

TEST_F(WatchHubTest, OnlyReaderThreadsWaitForTheDisk) {
  std::vector<Task> reads;
  hub = make_hub({.post_to_reader = [&](auto, auto, Task task) { reads.push_back(std::move(task)); }});
  put("a", "cold");
  pass_both(std::chrono::seconds(1));
  image->is_cold = true;
  image->records_read = 0;
  WatchClient past(*this), live(*this), gone(*this);
  past.watch(at(1), "a"), gone.watch(at(1), "a"), live.watch({.prev_kv = true}, "a");
  put("a", "new");
  settle();
  EXPECT_EQ(image->records_read, 0);
  ASSERT_EQ(reads.size(), 3);
  for (Task& read : reads) read();
  hub->cancel(*gone.stream, 0);
  gone.watch({}, "other");  // takes the slot
  settle();
  for (WatchClient* client : {&past, &live, &gone}) client->expect_complete();
}

TEST_F(WatchHubTest, AWatcherThatAlwaysWaitsForTheDiskGetsProgress) {
  Task read;
  hub = make_hub({.post_to_reader = [&](auto, auto, Task task) { read = std::move(task); }});
  put("a", "cold"), put("b", "cold");
  pass_both(std::chrono::seconds(1));
  image->is_cold = true;
  WatchClient client(*this);
  client.watch({.start = Revision(4), .prev_kv = true}, "a", "c");
  put("a", "new");
  settle();
  hub->request_progress(*client.stream);
  put("b", "new");
  hub->request_progress(*client.stream);
  std::exchange(read, {})();
  settle();
  EXPECT_TRUE(read);
  EXPECT_EQ(client.manual_progress, 1);
  EXPECT_EQ(client.responses.back().header().revision(), 4);
}

// WAT-15
TEST_F(WatchHubTest, Fragments) {
  WatchClient client(*this);
  client.watch({.fragment = true}, "k", "l");
  client.watch({}, "k", "l");
  apply([](mvcc::WriteTxn& txn) {
    for (int i = 0; i < 30; ++i) txn.put("k" + std::to_string(i), std::string(100, 'x'), LeaseId(0));
  });
  settle();
  put("k", std::string(5000, 'x'));  // one event stays one
  settle();
  client.expect_complete();
  EXPECT_EQ(client.fragments, 3u);  // and the last one
  for (const auto& r : client.responses) {
    if (r.watch_id() == 0 && r.events_size() > 1) {
      EXPECT_LT(r.ByteSizeLong(), 1000u);
    }
  }
}

// WAT-16
TEST_F(WatchHubTest, ProgressNotify) {
  WatchClient client(*this);
  client.watch({.progress_notify = true}, "a");
  client.watch({}, "a");
  client.watch({.start = Revision(100), .progress_notify = true}, "a");
  put("b", "1");
  settle();
  pass_io(std::chrono::seconds(10));
  EXPECT_EQ(client.watches[0].progress, (std::vector<int64_t>{2}));
  put("a", "1");
  settle();
  pass_io(std::chrono::seconds(10));  // an event was sent meanwhile
  EXPECT_EQ(client.watches[0].progress.size(), 1u);
  pass_io(std::chrono::seconds(10));
  EXPECT_EQ(client.watches[0].progress, (std::vector<int64_t>{2, 3}));
  EXPECT_TRUE(client.watches[1].progress.empty());
  EXPECT_TRUE(client.watches[2].progress.empty());  // VD-09
}

// WAT-17 TRP-17
TEST_F(WatchHubTest, ManualProgress) {
  WatchClient client(*this), lagging(*this, Thresholds().watch_outbox_bytes), empty(*this);
  hub->request_progress(*empty.stream);
  EXPECT_EQ(empty.responses.size(), 0u);
  client.watch({}, "a");
  put("a", "1");
  // What the store has and the hub hasn't heard of yet is waited for.
  hub->request_progress(*client.stream);
  EXPECT_EQ(client.manual_progress, 0u);
  settle();
  EXPECT_EQ(client.manual_progress, 1u);
  EXPECT_EQ(client.responses.back().header().revision(), 2);
  EXPECT_EQ(client.responses.back().watch_id(), -1);

  lagging.watch({}, "a");
  put("a", "2");
  settle();
  hub->request_progress(*lagging.stream);
  settle();
  EXPECT_EQ(lagging.manual_progress, 0u);  // silently
  client.watch({.start = Revision(50)}, "a");
  hub->request_progress(*client.stream);
  EXPECT_EQ(client.manual_progress, 1u);
}

// WAT-19
TEST_F(WatchHubTest, InstalledSnapshot) {
  WatchClient client(*this), slow(*this, Thresholds().watch_outbox_bytes);
  client.watch({}, "a", "c");
  client.watch(at(8), "a", "c");
  slow.watch({}, "a");
  put("a", "1");
  settle();
  EXPECT_EQ(client.watches[0].events, 1u);
  // These the feed never sees.
  for (int i = 0; i < 4; ++i) apply([](mvcc::WriteTxn& txn) { txn.put("b", "x", LeaseId(0)); });
  feed->restore(share_store());
  run_io();
  put("a", "2");
  put("a", "3");
  settle();
  client.expect_complete();
  slow.drain();
  run_io();
  slow.drain();
  run_io();
  slow.expect_complete();
}

TEST_F(WatchHubTest, FeedThatOverflowsIsReadFromTheStore) {
  WatchClient client(*this);
  client.watch({}, "a");
  const std::string value(1 << 20, 'v');
  for (int i = 0; i < 40; ++i) {
    put("a", value);
    feed->flush();
  }
  for (int i = 0; i < 200; ++i) {
    run_io();
    client.drain();
  }
  client.expect_complete();
  EXPECT_EQ(client.watches[0].events, 40u);
}

// What readers still hold is not written over, what they let go of is empty again, and large ones are not kept.
TEST(WatchEventsPool, ReusesReleasedBatches) {
  const auto pool = std::make_shared<WatchEventsPool>();
  const auto fill = [](WatchEvents& events, const std::string& key) {
    mvcc::Change change;
    change.pair.key = key;
    change.revision.main = 7;
    change.deleted = true;
    events.add(change);
  };
  std::shared_ptr<WatchEvents> first = pool->take();
  fill(*first, "a");
  const WatchEvents* const memory = first.get();
  std::shared_ptr<const WatchEvents> reader = first;
  first = nullptr;
  std::shared_ptr<WatchEvents> second = pool->take();
  EXPECT_NE(second.get(), memory);
  EXPECT_EQ(reader->key((*reader)[0]), "a");
  reader = nullptr;
  std::shared_ptr<WatchEvents> third = pool->take();
  EXPECT_EQ(third.get(), memory);
  EXPECT_TRUE(third->empty());
  EXPECT_TRUE(third->revisions().empty());
  fill(*third, "bb");
  EXPECT_EQ(third->key((*third)[0]), "bb");
  EXPECT_EQ(third->revision_of(0), Revision(7));
  fill(*third, std::string(1 << 20, 'x'));
  third = nullptr;
  EXPECT_LT(pool->take()->capacity_bytes(), size_t{1} << 20);
}

TEST_F(WatchHubTest, StreamsComeAndGo) {
  for (int round = 0; round < 3; ++round) {
    WatchClient client(*this);
    client.watch({}, "a");
    client.watch({.progress_notify = true}, "a", "b");
    put("a", "x");
    settle();
    client.expect_complete();
    hub->cancel(*client.stream, 0);
  }
  EXPECT_EQ(hub->watchers(), 0u);
  put("a", "unseen");
  settle();
  pass_io(std::chrono::seconds(100));
  EXPECT_EQ(io.next_timer(), INT64_MAX);
}

struct LargeWatchResponses : WatchHubTest {
  void put_megabytes() {
    apply([](mvcc::WriteTxn& txn) {
      for (int i = 100; i < 200; ++i) txn.put("k" + std::to_string(i), std::string(40'000, 'v'), LeaseId(0));
    });
  }
};

// WAT-09 WAT-13 WAT-15
TEST_F(LargeWatchResponses, ComeInPieces) {
  for (const bool past : {false, true}) {
    std::deque<WatchClient> clients;
    const Revision start = store->current_revision() + 1;
    const auto watch = [&] {
      clients.emplace_back(*this).watch({.start = start, .prev_kv = true}, "k150");
      clients.emplace_back(*this).watch({.start = start}, "k", "l");
      clients.emplace_back(*this).watch({.start = start, .prev_kv = true, .fragment = true}, "k", kNoEndText);
      clients.emplace_back(*this).watch({.start = start, .prev_kv = true, .no_put = true}, "k110", "k190");
    };
    if (!past) watch();
    put("k150", "before");
    put_megabytes();
    for (int i = 100; i < 150; ++i) erase("k" + std::to_string(i));
    erase("k", "l");
    put("k150", "after");
    if (past) watch();
    for (int i = 0; i < 10; ++i) {
      settle();
      for (WatchClient& client : clients) client.drain();
    }
    for (WatchClient& client : clients) {
      client.expect_complete();
      EXPECT_EQ(client.in_pieces == 0, &client == &clients[0]);
    }
    EXPECT_EQ(hub->synced_watchers(), clients.size());
  }
}

// WAT-11
TEST_F(LargeWatchResponses, SurviveTheCompactionOfTheirRevision) {
  put_megabytes();
  apply([](mvcc::WriteTxn& txn) {
    txn.delete_range("k", kNoEndText);
    for (int i = 100; i < 200; ++i) txn.put("k" + std::to_string(i), std::string(40'000, 'w'), LeaseId(0));
  });
  bool compacted = false;
  ASSERT_TRUE(store->compact(store->current_revision(), [&] { compacted = true; }).ok());
  WatchClient early(*this), late(*this);
  early.reads_later = true;
  early.watch({.start = store->current_revision()}, "k", "l");
  settle();
  ASSERT_EQ(early.unread.size(), 1u);
  for (int i = 0; i < 1000 && !compacted; ++i) pass_both(std::chrono::milliseconds(10));
  ASSERT_TRUE(compacted);
  const absl::StatusOr<std::string> response = read_whole(*early.unread[0]);
  ASSERT_TRUE(response.ok()) << response.status();
  early.send(*response, {});
  late.watch({.start = store->current_revision()}, "k", "l");
  settle();
  EXPECT_EQ(early.watches[0].events, 200u);
  EXPECT_EQ(late.watches[0].events, 200u);
}

TEST_F(LargeWatchResponses, FailIfARecordIsLostBeforeTheyAreRead) {
  for (const int64_t age : {0, 1}) {  // an event, or a previous pair
    put_megabytes();
    put_megabytes();
    WatchClient client(*this);
    client.reads_later = true;
    client.watch({.start = store->current_revision(), .prev_kv = true}, "k", "l");
    settle();
    ASSERT_EQ(client.unread.size(), 1u);
    lose_record({store->current_revision().value - age, 50});
    EXPECT_EQ(read_whole(*client.unread[0]).status(), backend::corrupt_read_error());
  }
}

TEST_F(LargeWatchResponses, EndWithTheirWatcher) {
  put_megabytes();
  WatchClient client(*this);
  const int64_t id = client.watch(at(1), "k", "l");
  for (int i = 0; i < 5; ++i) ASSERT_TRUE(io.run_one());
  hub->cancel(*client.stream, id);
  settle();
  EXPECT_EQ(client.in_pieces, 0u);
}

// Counts the bytes of its responses, and always has room for more.
struct CountingSink : WatchSink {
  void send_pieces(std::unique_ptr<Pieces> response) override { send({}, SharedBytes(*read_whole(*response))); }
  void send(std::string, SharedBytes tail) override {
    bytes += tail.size();
    responses += !tail.empty();
  }
  size_t waiting_bytes() const override { return 0; }
  size_t bytes = 0, responses = 0;
};

TEST_F(WatchHubTest, ManyWatchersOfManyEventsAreServedInTurns) {
  constexpr size_t kWatchers = 3000;
  for (const bool past : {false, true}) {
    CountingSink sink;
    WatchHub::Stream* stream = hub->open(sink, {});
    const WatchOptions all{.key = "k", .end = "l", .start = store->current_revision() + 1};
    for (size_t i = 0; i < kWatchers && !past; ++i) hub->create(*stream, all);
    apply([](mvcc::WriteTxn& txn) {
      for (int i = 100; i < 300; ++i) txn.put("k" + std::to_string(i), "v", LeaseId(0));
    });
    feed->flush();
    for (size_t i = 0; i < kWatchers && past; ++i) hub->create(*stream, all);
    while (io.run_one()) EXPECT_LT(std::exchange(sink.bytes, 0), size_t{1} << 20);
    EXPECT_EQ(sink.responses, kWatchers);
    EXPECT_EQ(hub->synced_watchers(), kWatchers);
    hub->close(stream);
  }
}

TEST_F(LargeWatchResponses, ComeOneAtATimeOnAStream) {
  WatchClient client(*this);
  for (int i = 0; i < 4; ++i) client.watch({}, "k", "l");
  put_megabytes();
  feed->flush();
  ASSERT_TRUE(io.run_one());
  hub->cancel(*client.stream, 0);  // the others wait for it
  for (size_t sent = 1; sent <= 3; ++sent) {
    settle();
    EXPECT_EQ(client.in_pieces, sent);
    client.drain();
  }
  client.expect_complete();
}

TEST_F(WatchHubTest, ManyWatchersCatchUpWhileWritesContinue) {
  hub = make_hub({.thresholds = {.watch_turn_matches = 10}});
  put("a", "first");
  WatchClient client(*this);
  for (int i = 0; i < 20; ++i) client.watch(at(1), "a");
  for (int turn = 0; turn < 200; ++turn) {
    put("a", "next");
    feed->flush();
    io.run_one();
  }
  EXPECT_EQ(hub->synced_watchers(), 20u);
  settle();
  client.expect_complete();
}

}  // namespace
}  // namespace holdfast::watch
