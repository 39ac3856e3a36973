#include "jobs/auto_compactor.h"

#include <optional>
#include <vector>

#include "base/errors.h"
#include "gtest/gtest.h"
#include "rpc.pb.h"
#include "sim/sim_disk.h"
#include "test/manual_executor.h"

namespace holdfast::jobs {
namespace {

using std::chrono::hours;
using std::chrono::minutes;
using std::chrono::seconds;

// Notes the revisions of compactions.
class Compactions : public consensus::Proposer {
 public:
  void propose(const consensus::CallContext& context, api::Command command, std::string_view request,
               consensus::ProposalDone done) override {
    EXPECT_EQ(command, api::Command::compaction);
    etcdserverpb::CompactionRequest parsed;
    EXPECT_TRUE(parsed.ParseFromString(std::string(request)));
    EXPECT_FALSE(parsed.physical());
    revisions.push_back(parsed.revision());
    auto result = std::make_unique<apply::Result>();
    result->status = response;
    context.reply_on->post([result = std::move(result), done = std::move(done)]() mutable { done(std::move(result)); });
  }
  std::vector<int64_t> revisions;
  absl::Status response;
};

struct AutoCompactorTest : ::testing::Test {
  void start(cluster::AutoCompaction options) {
    compactor.emplace(AutoCompactor::Parts{.executor = executor,
                                           .proposer = compactions,
                                           .current_revision = [this] { return Revision(revision); },
                                           .is_leader = [this] { return leads; },
                                           .log = log,
                                           .files = disk,
                                           .file_executor = executor,
                                           .samples_path = "/samples"},
                      options);
    compactor->start();
    executor.run();
  }
  // A revision a minute.
  void pass(env::Duration time) {
    for (env::Duration passed{}; passed < time; passed += minutes(1)) {
      ++revision;
      clock.advance(minutes(1));
      executor.run();
    }
  }

  ManualClock clock;
  ManualExecutor executor{clock};
  NullLogger log;
  sim::SimDisk disk{1};
  Compactions compactions;
  int64_t revision = 1;
  bool leads = true;
  std::optional<AutoCompactor> compactor;
};

using Mode = cluster::AutoCompaction::Mode;
using Revisions = std::vector<int64_t>;

// OPS-12
TEST_F(AutoCompactorTest, RetainsTheConfiguredPeriod) {
  start({Mode::periodic, minutes(30), 0});
  pass(minutes(29));
  EXPECT_EQ(compactions.revisions, Revisions{});
  pass(minutes(1));
  EXPECT_EQ(compactions.revisions, Revisions{1});
  pass(minutes(60));
  EXPECT_EQ(compactions.revisions, (Revisions{1, 28, 58})) << "a period before the last sample";
}

TEST_F(AutoCompactorTest, CountsTheRunningTimeAcrossRestarts) {
  for (int run = 0; run < 3; ++run) {
    start({Mode::periodic, minutes(30), 0});
    pass(minutes(9));
    compactor.reset();
    clock.advance(hours(24));
  }
  EXPECT_EQ(compactions.revisions, Revisions{});
  for (int run = 0; run < 2; ++run) {
    start({Mode::periodic, minutes(30), 0});
    pass(minutes(9));
  }
  EXPECT_EQ(compactions.revisions, (Revisions{1, 7}));
}

TEST_F(AutoCompactorTest, RunsThatAreShorterThanAStepCountToo) {
  const auto restarts_until_compaction = [this](cluster::AutoCompaction options) {
    compactions.revisions.clear();
    int restarts = 0;
    for (; compactions.revisions.empty() && restarts < 100; ++restarts) {
      start(options);
      pass(minutes(1));
    }
    return restarts;
  };
  EXPECT_EQ(restarts_until_compaction({Mode::periodic, hours(1), 0}), 60);
  EXPECT_EQ(restarts_until_compaction({Mode::revision, {}, 1}), 5);
}

TEST_F(AutoCompactorTest, StoredSamplesNeverShortenTheRetention) {
  const auto compactions_after = [this](auto change, env::Duration period) {
    start({Mode::periodic, minutes(10), 0});
    pass(minutes(30));
    change();
    compactions.revisions.clear();
    start({Mode::periodic, period, 0});
    pass(period - minutes(1));
    return compactions.revisions;
  };
  EXPECT_EQ(compactions_after([] {}, minutes(30)), Revisions{});
  const auto corrupt = [this] { CHECK((*disk.open("/samples", env::OpenMode::read_write))->write_at(10, "x").ok()); };
  EXPECT_EQ(compactions_after(corrupt, minutes(10)), Revisions{});
  EXPECT_EQ(compactions_after([this] { revision = 5; }, minutes(10)), Revisions{5});
}

// OPS-12: once an hour, of what is older than the whole period.
TEST_F(AutoCompactorTest, LongPeriodIsCheckedHourly) {
  start({Mode::periodic, hours(3), 0});
  pass(hours(3) - minutes(1));
  EXPECT_EQ(compactions.revisions, Revisions{});
  pass(minutes(1));
  EXPECT_EQ(compactions.revisions, Revisions{1});
  pass(hours(2));
  EXPECT_EQ(compactions.revisions, (Revisions{1, 55, 115}));
}

// OPS-12
TEST_F(AutoCompactorTest, AFailureIsTriedAgainAtTheNextStep) {
  start({Mode::periodic, minutes(30), 0});
  compactions.response = error(EtcdError::no_leader);
  pass(minutes(30));
  compactions.response = absl::OkStatus();
  pass(minutes(3));
  EXPECT_EQ(compactions.revisions, (Revisions{1, 1}));
  // Somebody else has compacted: as good.
  compactions.response = error(EtcdError::compacted);
  pass(minutes(60));
  EXPECT_EQ(compactions.revisions.size(), 4u);
}

// OPS-12, TRP-69
TEST_F(AutoCompactorTest, PausesOnFollowers) {
  leads = false;
  start({Mode::periodic, minutes(10), 0});
  pass(minutes(60));
  EXPECT_EQ(compactions.revisions, Revisions{});
  leads = true;
  pass(minutes(1));
  EXPECT_EQ(compactions.revisions, Revisions{51}) << "its samples are there already";
}

// OPS-12
TEST_F(AutoCompactorTest, SkipsCompactionWithoutNewRevisions) {
  start({Mode::periodic, minutes(10), 0});
  for (int i = 0; i < 60; ++i) {
    clock.advance(minutes(1));
    executor.run();
  }
  EXPECT_EQ(compactions.revisions, Revisions{1});
}

// OPS-13
TEST_F(AutoCompactorTest, RetainsTheConfiguredNumberOfRevisions) {
  start({Mode::revision, {}, 8});
  pass(minutes(5));
  EXPECT_EQ(compactions.revisions, Revisions{}) << "there are not so many";
  pass(minutes(10));
  EXPECT_EQ(compactions.revisions, (Revisions{3, 8}));
  leads = false;
  pass(minutes(10));
  EXPECT_EQ(compactions.revisions.size(), 2u);
}

TEST_F(AutoCompactorTest, OffAndStopped) {
  start({});
  EXPECT_EQ(executor.timers(), 0u);
  start({Mode::revision, {}, 1});
  compactor->stop();
  pass(minutes(20));
  EXPECT_EQ(compactions.revisions, Revisions{});
}

}  // namespace
}  // namespace holdfast::jobs
