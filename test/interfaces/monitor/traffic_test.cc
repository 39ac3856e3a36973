#include "monitor/traffic.h"

#include <gtest/gtest.h>
#include <malloc.h>

#include "fmt/format.h"
#include "test/manual_executor.h"

namespace holdfast::monitor {
namespace {

struct TrafficTest : testing::Test {
  static constexpr size_t kThreads = 8;  // the most that a server has

  TrafficTest() {
    std::vector<env::Executor*> executors;
    for (size_t i = 0; i < kThreads; ++i) executors.push_back(&threads.emplace_back(clock));
    traffic = std::make_unique<Traffic>(executors, 2);
    traffic->start([this](env::Executor&, Traffic::Found found) { found("/watched/a", {}, {.watchers = watchers}); });
  }
  void write(const std::string& key, size_t thread = 0, const std::string& address = "10.0.0.1:40000",
             env::Duration latency = std::chrono::milliseconds(3)) {
    if (traffic->count(threads[thread],
                       {.kind = RequestKind::write, .address = address, .key = key, .latency = latency}))
      traffic->name_user(threads[thread], address, std::string(200, 'u'));
  }
  void pass_seconds(size_t seconds) {
    while (seconds-- > 0) {
      clock.advance(std::chrono::seconds(1));
      for (ManualExecutor& thread : threads) thread.run();
    }
  }
  // Writes 200 new prefixes from 200 new clients on each thread. The names differ only in their middle.
  void scatter() {
    for (size_t i = 0; i < 200 * kThreads; ++i, ++names)
      write(fmt::format("/{:x^46}/", names), i % kThreads, fmt::format("[{:f^39}]:40000", names));
  }

  const size_t heap_before = mallinfo2().uordblks;
  ManualClock clock;
  std::deque<ManualExecutor> threads;
  std::unique_ptr<Traffic> traffic;
  uint32_t watchers = 0;
  size_t names = 0;
};

TEST(TrafficPrefix, EndsWithASlash) {
  EXPECT_EQ(prefix_of("/registry/pods/default/web", 2), "/registry/pods/");
  EXPECT_EQ(prefix_of("a/b/c/d", 2), "a/b/");
  EXPECT_EQ(prefix_of("/a/b", 2), "/a/");
  EXPECT_EQ(prefix_of("/a", 2), "/");
  EXPECT_EQ(prefix_of("a", 2), "");
  EXPECT_EQ(prefix_of("/a/" + std::string(100, 'b') + "/", 2), "/a/");
}

TEST(TrafficPrefix, FindsASlashAnywhereInKeysOfAnySize) {
  for (size_t size = 4; size <= 60; ++size) {
    for (size_t slash = 3; slash < size; ++slash) {
      std::string key(size, 'x');
      key[0] = key[2] = key[slash] = '/';
      EXPECT_EQ(prefix_of(key, 0), "/");
      EXPECT_EQ(prefix_of(key, 1), "/x/");
      EXPECT_EQ(prefix_of(key, 5).size(), slash < kTrafficNameBytesMax ? slash + 1 : 3) << key;
    }
    EXPECT_EQ(prefix_of(std::string(size, 'x'), 2), "");
  }
}

TEST_F(TrafficTest, AddsUpThreadsAndConnections) {
  watchers = 2;
  for (const char* address : {"10.0.0.1:40000", "10.0.0.1:80", "[::1]:40000", "[::1]:80", "@"})
    for (size_t thread = 0; thread < kThreads; ++thread) write("/a/b/c", thread, address);
  pass_seconds(2);
  const Traffic::Report report = traffic->report();
  ASSERT_EQ(report.prefixes.size(), 2u);
  EXPECT_EQ(report.prefixes[0].recent.all(), 5 * kThreads);
  EXPECT_EQ(report.prefixes[1].gauges.watchers, 2 * kThreads);
  std::string clients;
  for (const Traffic::Row& row : report.clients) clients += fmt::format("{}={} ", row.name, row.total.all());
  EXPECT_EQ(clients, "10.0.0.1=16 [::1]=16 @=8 ");
  EXPECT_EQ(traffic->history().front().writes, 5 * kThreads);
}

TEST_F(TrafficTest, RatesFollowTheLoadAndIdleNamesAreForgotten) {
  for (int second = 0; second < 23; ++second) {
    for (int i = 0; i < 7; ++i) write("/a/");
    pass_seconds(1);
    const Traffic::Report report = traffic->report();
    EXPECT_EQ(report.prefixes.at(0).recent.all() / env::in_seconds(report.window), 7);
  }
  pass_seconds(10);
  EXPECT_EQ(traffic->report().prefixes.at(0).recent.all(), 0u);
  EXPECT_EQ(traffic->report().prefixes.at(0).total.all(), 23u * 7);
  pass_seconds(Traffic::kHistorySeconds);
  EXPECT_TRUE(traffic->report().prefixes.empty());
  EXPECT_EQ(traffic->history().size(), Traffic::kHistorySeconds);
}

TEST_F(TrafficTest, EstimatesPercentiles) {
  for (int i = 0; i < 1000; ++i) write("/a/", 0, "@", std::chrono::milliseconds(i < 980 ? 3 : 400));
  for (int i = 0; i < 1000; ++i) write("/a/", 0, "@", Traffic::kNotTimed);
  write("/a/", 0, "@", std::chrono::hours(1));
  pass_seconds(1);
  EXPECT_NEAR(env::in_seconds(traffic->history().at(0).p50), 0.003, 0.001);
  EXPECT_NEAR(env::in_seconds(traffic->history().at(0).p99), 0.4, 0.1);
}

TEST_F(TrafficTest, ManyNamesLoseNoRequestAndHideNoBusyOne) {
  scatter();
  pass_seconds(1);
  const Traffic::Report report = traffic->report();
  ASSERT_EQ(report.prefixes.size(), Traffic::kNamesMax);
  EXPECT_EQ(report.prefixes[0].name, kOtherName);
  EXPECT_EQ(report.prefixes[0].total.all(), names - (Traffic::kNamesMax - 1));
  for (int i = 0; i < 50; ++i) write("/busy/");
  scatter();
  pass_seconds(1);
  EXPECT_EQ(traffic->report().prefixes.at(1).name, "/busy/");
}

TEST_F(TrafficTest, FullTablesNeedLessThanAMegabyte) {
  pass_seconds(Traffic::kHistorySeconds);
  for (int second = 0; second < 3; ++second) {
    pass_seconds(1);
    scatter();
  }
  const size_t bytes = mallinfo2().uordblks - heap_before;
  if (bytes == 0) GTEST_SKIP() << "a sanitizer has replaced malloc";
  RecordProperty("bytes", static_cast<int>(bytes));
  EXPECT_LT(bytes, 1'000'000u);
}

}  // namespace
}  // namespace holdfast::monitor
