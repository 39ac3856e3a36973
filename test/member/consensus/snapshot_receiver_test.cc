#include "absl/status/status.h"
#include "consensus/received_snapshots.h"
#include "datadir/snapshot_import.h"
#include "gtest/gtest.h"
#include "sim/sim_disk.h"
#include "test/storage/backend/bbolt_fixture.h"

namespace holdfast::consensus {
namespace {

class ReceivedDatabase : public ::testing::Test {
 protected:
  ReceivedDatabase() {
    EXPECT_TRUE(disk.create_directories("/snap").ok());
    EXPECT_TRUE(disk.sync_directory("/").ok());
  }
  absl::Status receive(const backend::Contents& contents = {{{"meta", "k"}, "v"}}) {
    SnapshotDownload download{.path = "/snap/tmp1"};
    download.write(disk, backend::write_bbolt(contents));
    if (absl::Status s = download.complete(disk); !s.ok()) return s;
    return place_received_database(disk, "/snap", "/snap/tmp1", Index(0x2a));
  }
  std::vector<std::string> files_after_power_cut() {
    disk.crash(sim::Unsynced::gone);
    return disk.files_under("/snap");
  }

  const std::vector<std::string> placed = {"/snap/000000000000002a.snap.db"};
  sim::SimDisk disk{1};
};

// SNP-03: raft hears of the snapshot afterwards, and the log must not name one that a power cut takes away.
TEST_F(ReceivedDatabase, RenameSurvivesPowerLoss) {
  ASSERT_TRUE(receive().ok());
  EXPECT_EQ(files_after_power_cut(), placed);
}

TEST_F(ReceivedDatabase, RenameByEarlierAttemptIsMadeDurable) {
  disk.set_hook([](const sim::DiskOperation& operation) {
    return operation.action == sim::DiskAction::sync_directory ? absl::UnavailableError("") : absl::OkStatus();
  });
  EXPECT_FALSE(receive().ok());
  EXPECT_EQ(disk.files_under("/snap"), placed) << "renamed, but not synced";
  disk.set_hook(nullptr);
  ASSERT_TRUE(receive().ok());
  EXPECT_EQ(files_after_power_cut(), placed);
}

TEST_F(ReceivedDatabase, IsRejectedWithoutAnIndex) {
  ASSERT_TRUE(disk.open("/snap/tmp1", env::OpenMode::create).ok());
  EXPECT_EQ(place_received_database(disk, "/snap", "/snap/tmp1", Index(0)),
            absl::InvalidArgumentError("received a snapshot without an index"));
  EXPECT_TRUE(disk.files_under("/snap").empty());
}

TEST_F(ReceivedDatabase, AbortedDownloadLeavesNoFile) {
  SnapshotDownload download{.path = "/snap/tmp1"};
  download.write(disk, "half");
  EXPECT_EQ(disk.files_under("/snap").size(), 1u);
  download.discard(disk);
  EXPECT_TRUE(disk.files_under("/snap").empty());
}

TEST_F(ReceivedDatabase, IsRejectedIfARecordCannotBeLoaded) {
  const std::string revision(backend::RevisionKeyBytes(backend::RevisionPair{2, 0}));
  const std::string last_revision(backend::RevisionKeyBytes(backend::RevisionPair{INT64_MAX, 0}));
  const backend::Contents valid = {{{"key", revision}, "\x0a\x01k"}, {{"authUsers", "u"}, "\x0a\x01u"}};
  const backend::Contents faults = {{{"key", "k"}, "\x0a\x01k"},
                                    {{"key", revision}, "\xff"},
                                    {{"key", revision + "t"}, "\x0a\x01k"},
                                    {{"key", last_revision}, "\x0a\x01k"},
                                    {{"meta", "finishedCompactRev"}, "1"},
                                    {{"meta", "scheduledCompactRev"}, last_revision},
                                    {{"lease", "1"}, "\xff"},
                                    {{"alarm", "\xff"}, ""},
                                    {{"cluster", "clusterVersion"}, "3.99.0"},
                                    {{"cluster", "downgrade"}, "{"},
                                    {{"members", "1"}, "{"},
                                    {{"members_removed", "x"}, "removed"},
                                    {{"auth", "authRevision"}, "1"},
                                    {{"authUsers", "v"}, "\x0a\x01u"},
                                    {{"authRoles", "r"}, "\xff"}};
  for (const auto& [at, value] : faults) {
    backend::Contents contents = valid;
    contents[at] = value;
    EXPECT_FALSE(receive(contents).ok()) << at.first << " " << at.second;
    EXPECT_TRUE(disk.files_under("/snap").empty());
  }
  EXPECT_TRUE(receive(valid).ok());
}

TEST_F(ReceivedDatabase, CorruptionIsFoundAtEachStep) {
  const std::string own = backend::write_bbolt({{{"meta", "k"}, "replicas=1"}});
  for (const std::string& bytes : {own, backend::without_digest(own)})
    for (int corrupt_step = 0; corrupt_step < 3; ++corrupt_step) {
      const auto step = [&](int number, const std::string& path) {
        if (number != corrupt_step) return;
        EXPECT_TRUE((*disk.open(path, env::OpenMode::read_write))->write_at(bytes.find("=1"), "=0").ok());
      };
      SnapshotDownload download{.path = "/snap/tmp1"};
      download.write(disk, bytes);
      step(0, download.path);
      absl::Status status = download.complete(disk);
      step(1, download.path);
      if (status.ok()) status = place_received_database(disk, "/snap", download.path, Index(0x2a));
      EXPECT_EQ(status.ok(), corrupt_step == 2) << status;
      step(2, placed[0]);
      NullLogger log;
      const auto engine = backend::make_memory_engine(backend::image_of({}));
      if (status.ok())
        status = datadir::import_received_snapshot(disk, placed[0], {}, *engine, [] { return false; }, log);
      EXPECT_TRUE(backend::is_corruption(status)) << status;
      EXPECT_EQ(disk.remove(placed[0]).ok(), corrupt_step == 2);
    }
}

TEST_F(ReceivedDatabase, IsRefusedEarlyIfItWillNotFit) {
  disk.set_faults({.capacity_bytes = 1 << 20});
  SnapshotAdmission admission;
  // Returns true if the download was admitted. It then runs out of space.
  const auto attempt = [&](int second, uint64_t announced_bytes = 0, const char* sender = "leader") {
    const env::Instant now = env::Instant{} + std::chrono::seconds(second);
    SnapshotDownload download{
        .path = "/snap/tmp1", .is_expected = true, .sender = sender, .announced_bytes = announced_bytes};
    admission.admit(disk, download, now);
    admission.on_result(download, absl::ResourceExhaustedError(""), now);
    return download.status.ok();
  };
  EXPECT_FALSE(attempt(0, 1 << 20));
  std::vector<int> admitted;
  for (int second = 0; second < 40; ++second)
    if (attempt(second)) admitted.push_back(second);
  ASSERT_EQ(admitted.size(), 4);  // after 0, 5, 15 and 35 s, less the jitter
  EXPECT_GE(admitted.back(), 27);
  disk.set_faults({.capacity_bytes = 2 << 20});
  EXPECT_TRUE(attempt(40, 2000)) << "more space";
  EXPECT_FALSE(attempt(40, 2000));
  EXPECT_TRUE(attempt(40, 1000)) << "a smaller snapshot";
  EXPECT_TRUE(attempt(40, 1000, "other"));
}

}  // namespace
}  // namespace holdfast::consensus
