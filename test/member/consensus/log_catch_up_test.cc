// Tests how a leader sends entries from its log's files. The test plays the follower.
#include "consensus/log_catch_up.h"

#include <utility>

#include "consensus/member_dependencies.h"
#include "test/manual_executor.h"
#include "test/storage/wal/wal_on_disk.h"

namespace holdfast::consensus {
namespace {

constexpr MemberId kLeader{1}, kFollower{2};
constexpr Index kCompacted{40};  // the files have the entries up to here, and memory has none of them
constexpr int kTimeoutTicks = 6;

Term term_at(Index index) { return Term((index.value + 1) / 2); }

class LogCatchUpTest : public wal::WalTest, AppendSink, ApplySink, SnapshotSink, NoPeers {
 protected:
  void SetUp() override {
    WalTest::SetUp();
    const auto wal = create();
    for (uint64_t i = 1; i <= kCompacted.value; ++i) save(*wal, i, i, term_at(Index(i)).value, 100);
    raft::Snapshot snapshot;
    snapshot.metadata = {{.voters = {kLeader, kFollower}}, kCompacted, term_at(kCompacted)};
    ASSERT_TRUE(storage_.apply_snapshot(snapshot));
    storage_.set_hard_state({term_at(kCompacted), kLeader, kCompacted});
    RaftOwner::Options options{.config = {}, .heartbeat_interval = kTick, .retention = {Index(30), 100}};
    options.config.id = kLeader;
    options.config.applied = kCompacted;
    options.config.election_tick = 100;
    owner_ = std::make_unique<RaftOwner>(RaftOwner::Parts{.executor = executor_,
                                                          .log_executor = executor_,
                                                          .storage = storage_,
                                                          .raft_log = raft_log_,
                                                          .log = log_,
                                                          .metrics = metrics_,
                                                          .raft_state = raft_state_,
                                                          .waits = waits_,
                                                          .ids = ids_,
                                                          .peers = *this},
                                         options);
    reads_ = std::make_unique<ReadIndex>(executor_, ids_, raft_state_, *owner_, log_, metrics_, ReadIndex::Options{});
    catch_up_ = std::make_unique<LogCatchUp>(LogCatchUp::Parts{.raft = *owner_,
                                                               .bulk = executor_,
                                                               .snapshots = *this,
                                                               .peers = *this,
                                                               .database_bytes = [this] { return database_bytes_; },
                                                               .files = disk_,
                                                               .metrics = metrics_,
                                                               .log = log_},
                                             LogCatchUp::Options{wal::kDir, true, 500, 2000, kTimeoutTicks});
    owner_->connect(*this, *this, *catch_up_, *reads_);
    owner_->start();
    owner_->campaign();
    executor_.run();
    respond({.type = raft::MessageType::vote_resp});
    ASSERT_TRUE(raft_state_.is_leader());
  }

  void respond(raft::Message message) {
    message.to = kLeader;
    message.from = kFollower;
    message.term = owner_->node().term();
    owner_->post_message(std::move(message));
    executor_.run();
  }
  // The follower responds to the next append. Returns false if there is none.
  bool deliver() {
    if (appends_.empty()) return false;
    const raft::Message append = std::move(appends_.front());
    appends_.pop_front();
    const bool fits = append.index <= last_;
    EXPECT_EQ(append.log_term, term_at(append.index));
    if (append.index < kCompacted) {
      EXPECT_EQ(append.commit, append.index + append.entries.size());
    }
    entries_ += append.index < kCompacted ? append.entries.size() : 0;
    if (fits) last_ = std::max(last_, append.index + append.entries.size());
    respond({.type = raft::MessageType::app_resp,
             .reject = !fits,
             .log_term = fits ? Term(0) : term_at(last_),
             .index = fits ? append.index + append.entries.size() : append.index,
             .reject_hint = fits ? Index(0) : last_});
    return true;
  }
  void deliver_until(uint64_t last) {
    while (last_ < Index(last) && deliver()) {
    }
  }
  void tick(int ticks) {
    for (; ticks > 0; --ticks) {
      clock_.advance(kTick);
      executor_.run();
    }
  }
  raft::ProgressState progress() const { return owner_->node().raft().tracker().progress.find(kFollower)->state; }

  Index last_{5};  // of the follower's log
  std::deque<raft::Message> appends_;
  size_t entries_ = 0;  // that have arrived from the files
  int snapshots_ = 0;
  int64_t database_bytes_ = 1 << 20;

 private:
  static constexpr env::Duration kTick = std::chrono::milliseconds(100);

  void append(raft::Message order) override {
    executor_.post([this, order = std::move(order)]() mutable { owner_->on_append_done(std::move(order)); });
  }
  void apply(raft::Message order) override {
    executor_.post([this, order = std::move(order)]() mutable { owner_->on_apply_done(std::move(order.responses)); });
  }
  void install(std::shared_ptr<const raft::Snapshot>) override {}
  void request(raft::Message) override { ++snapshots_; }
  void send(std::vector<raft::Message> messages) override {
    for (raft::Message& message : messages)
      if (message.type == raft::MessageType::app) appends_.push_back(std::move(message));
  }

  ManualClock clock_;
  ManualExecutor executor_{clock_};
  raft::MemoryStorage storage_;
  NullLogger log_;
  RaftLog raft_log_{log_};
  env::NullMetrics metrics_;
  RequestMetrics request_metrics_{metrics_};
  PublishedRaftState raft_state_;
  WaitTable waits_{clock_, request_metrics_};
  RequestIdGenerator ids_{kLeader, 0};
  std::unique_ptr<RaftOwner> owner_;
  std::unique_ptr<ReadIndex> reads_;
  std::unique_ptr<LogCatchUp> catch_up_;
};

TEST_F(LogCatchUpTest, RaftResumesWhereTheFilesEnd) {
  deliver_until(100);
  EXPECT_EQ(last_, kCompacted + 1);
  EXPECT_EQ(progress(), raft::ProgressState::replicate);
  EXPECT_EQ(snapshots_, 0);
}

TEST_F(LogCatchUpTest, AnEmptyLogGetsASnapshot) {
  last_ = Index(0);
  deliver_until(100);
  EXPECT_EQ(snapshots_, 1);
}

TEST_F(LogCatchUpTest, DroppedAppendsAreSentAgainAfterAReminder) {
  deliver_until(15);
  appends_.clear();
  tick(2);
  ASSERT_EQ(appends_.size(), 1u);
  EXPECT_TRUE(appends_.front().entries.empty());
  deliver_until(100);
  EXPECT_EQ(last_, kCompacted + 1);
  EXPECT_EQ(snapshots_, 0);
}

TEST_F(LogCatchUpTest, AReminderBehindSlowAppendsDoesNoHarm) {
  deliver_until(15);
  tick(3);
  EXPECT_TRUE(appends_.back().entries.empty());
  deliver_until(100);
  EXPECT_EQ(entries_, kCompacted.value - 5);
  EXPECT_EQ(last_, kCompacted + 1);
  EXPECT_EQ(snapshots_, 0);
}

TEST_F(LogCatchUpTest, ASilentFollowerIsProbedAgain) {
  deliver_until(15);
  tick(kTimeoutTicks);
  EXPECT_EQ(progress(), raft::ProgressState::snapshot);
  tick(1);
  EXPECT_EQ(progress(), raft::ProgressState::probe);
}

TEST_F(LogCatchUpTest, SendsASnapshotIfThatIsSmaller) {
  database_bytes_ = 1000;
  deliver_until(kCompacted.value);
  EXPECT_EQ(snapshots_, 1);
  EXPECT_LT(entries_, kCompacted.value);
}

}  // namespace
}  // namespace holdfast::consensus
