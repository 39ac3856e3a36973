// Tests the log and the snapshot files with an error in each disk operation in turn, and logs with valid checksums but
// impossible contents.
#include <functional>

#include "base/crc32c.h"
#include "base/wire.h"
#include "test/failing_file_system.h"
#include "wal/replay.h"
#include "wal/snap_file.h"
#include "wal/wal.h"
#include "wal_on_disk.h"

namespace holdfast::wal {
namespace {

// A copy of a disk. `failing` reaches it through the Failure, `healthy` directly.
struct FailingDisk {
  FailingDisk(const sim::SimDisk& original, Failure& failure) : disk(original.clone(1)), files(*disk, failure) {}

  std::unique_ptr<sim::SimDisk> disk;
  FailingFileSystem files;
  TestWorld failing{files};
  TestWorld healthy{*disk};
};

class WalErrorTest : public WalTest {
 protected:
  WalErrorTest() { options_.zero_ahead_bytes = 1024; }

  static raft::Entry nth(uint64_t index) { return entry(index, 1, std::string(1500, static_cast<char>('a' + index))); }
  static std::vector<raft::Entry> entries(uint64_t first, uint64_t last) {
    std::vector<raft::Entry> all;
    for (uint64_t index = first; index <= last; ++index) all.push_back(nth(index));
    return all;
  }

  // Writes three segments with the entries 1 to 7 and a snapshot at 4. The write of entry 8 is torn.
  void write_torn_log() {
    auto wal = *Wal::create(test_.world, options_, kDir, encode(kIds));
    for (uint64_t index = 1; index <= 7; ++index) {
      ASSERT_TRUE(wal->save(state(1, 1, index - 1), entries(index, index)).ok());
      if (index == 5) {
        ASSERT_TRUE(wal->save_snapshot(snapshot(4, 1)).ok());
      }
    }
    const uint64_t sector = (wal->tail_offset() / 512 + 2) * 512;
    ASSERT_TRUE(wal->save({}, entries(8, 8)).ok());
    ASSERT_EQ(wal->held_segments(), 3u);
    const auto tail = *disk_.open(std::string(kDir) + "/" + wal->tail_name(), env::OpenMode::read_write);
    ASSERT_TRUE(tail->write_at(sector, std::string(512, '\0')).ok() && tail->sync().ok());
  }

  // Writes a log whose only segment has a valid header, and then the records that `add` writes.
  void write_records(const std::function<void(RecordWriter&)>& add, std::string_view metadata = "somedata") {
    RecordWriter writer;
    writer.put_crc();
    writer.put(RecordType::metadata, metadata);
    writer.put(RecordType::snapshot, encode(SnapshotRecord{}));
    add(writer);
    ASSERT_TRUE(disk_.remove_all(kDir).ok() && disk_.create_directories(kDir).ok());
    const auto file = *disk_.open(std::string(kDir) + "/" + SegmentName{0, Index(0)}.text(), env::OpenMode::create);
    ASSERT_TRUE(file->write_at(0, writer.buffered()).ok());
  }

  static constexpr Metadata kIds{MemberId(7), ClusterId(8)};
};

TEST_F(WalErrorTest, FailedCreateCanBeRepeated) {
  for_each_failure([&](Failure& failure) {
    FailingDisk copy(disk_, failure);
    failure.begin();
    const absl::Status status = Wal::create(copy.failing.world, options_, kDir, "somedata").status();
    EXPECT_EQ(is_injected(status), !failure.failed().empty()) << status;
    copy.disk->crash();
    // If only the last fsync has failed, the WAL may be complete.
    const absl::Status again = Wal::create(copy.healthy.world, options_, kDir, "somedata").status();
    EXPECT_TRUE(absl::IsAlreadyExists(again) || (again.ok() && !status.ok())) << again;
    const auto opened = Wal::open_newest(copy.healthy.world, options_, kDir);
    ASSERT_TRUE(opened.ok()) << opened.status();
    EXPECT_EQ(opened->contents.metadata, "somedata");
  });
}

TEST_F(WalErrorTest, CreateNeverReplacesALog) {
  save(*create(), 1, 3);
  for_each_failure([&](Failure& failure) {
    FailingDisk copy(disk_, failure);
    failure.begin();
    EXPECT_FALSE(Wal::create(copy.failing.world, options_, kDir, "other").ok());
    EXPECT_EQ(read_entries(copy.healthy.world, kDir, {}).value_or(entries(1, 0)).size(), 3u);
  });
}

TEST_F(WalErrorTest, FailedWriteEndsTheLogAndLosesNothingAcknowledged) {
  create();
  for_each_failure([&](Failure& failure) {
    FailingDisk copy(disk_, failure);
    auto wal = std::move(Wal::open(copy.failing.world, options_, kDir, {})->wal);
    failure.begin();
    absl::Status status;
    uint64_t acknowledged = 0;
    for (uint64_t index = 1; index <= 7 && status.ok(); ++index) {
      status = index == 5 ? wal->save_received(snapshot(4, 1), state(1, 1, 5), entries(5, 5))
                          : wal->save(state(1, 1, index - 1), entries(index, index));
      if (status.ok()) acknowledged = index;
    }
    if (status.ok()) status = wal->sync();
    failure.end();
    EXPECT_EQ(is_injected(status), !failure.failed().empty()) << status;
    EXPECT_EQ(wal->sync(), status) << "although the disk works again";
    wal.reset();

    copy.disk->crash();
    const auto opened = Wal::open_repairing(copy.healthy.world, options_, kDir, {});
    ASSERT_TRUE(opened.ok()) << opened.status();
    const std::vector<raft::Entry>& found = opened->contents.entries;
    EXPECT_GE(found.size(), acknowledged);
    EXPECT_EQ(found, entries(1, found.size()));
    EXPECT_TRUE(opened->wal->save({}, entries(found.size() + 1, 12)).ok());
  });
}

// WAL-10: a read error is neither the end of the WAL nor corruption, and an interrupted repair can be repeated.
TEST_F(WalErrorTest, FailedOpenCanBeRepeated) {
  write_torn_log();
  const std::function<absl::StatusOr<Wal::Opened>(const WalEnvironment&)> ways[] = {
      [&](const WalEnvironment& world) { return Wal::open_newest(world, options_, kDir); },
      [&](const WalEnvironment& world) { return Wal::open_repairing(world, options_, kDir, snapshot(4, 1)); }};
  for (const auto& open_log : ways) {
    for_each_failure([&](Failure& failure) {
      FailingDisk copy(disk_, failure);
      failure.begin();
      const absl::Status status = open_log(copy.failing.world).status();
      if (!failure.failed().empty() && failure.failed().front().starts_with("read ")) {  // retried, or repairable
        EXPECT_TRUE(status.ok() || is_injected(status) || fault_of(status) == Fault::corrupt) << status;
      } else {
        EXPECT_EQ(is_injected(status), !failure.failed().empty()) << status;
        EXPECT_EQ(fault_of(status), Fault::none);
      }
      copy.disk->crash();
      const auto opened = open_log(copy.healthy.world);
      ASSERT_TRUE(opened.ok()) << opened.status();
      EXPECT_EQ(opened->contents.entries, entries(5, 7));
      EXPECT_EQ(opened->contents.hard_state, state(1, 1, 6));
    });
  }
}

TEST_F(WalErrorTest, ReadersReturnTheErrorOrTheRightResult) {
  write_torn_log();
  const auto expect = [](const auto& result, const auto& right) {
    EXPECT_TRUE(result.ok() ? testing::AssertionResult(*result == right) : is_injected(result.status()));
  };
  for_each_failure([&](Failure& failure) {
    FailingDisk copy(disk_, failure);
    const WalEnvironment& world = copy.failing.world;
    failure.begin();
    expect(newest_snapshot_entry(world, kDir), SnapshotRecord{Index(4), Term(1), {}});
    expect(verify(world, kDir, snapshot(4, 1)), state(1, 1, 6));
    expect(read_entries(world, kDir, snapshot(4, 1)), entries(5, 7));
  });
}

// The decoder reads such a record in several steps, and again to decide whether it is torn.
TEST_F(WalErrorTest, ReadErrorInALargeRecordIsNoTornTail) {
  const std::vector<raft::Entry> large = {entry(1, 1, std::string(300'000, 'v'))};
  write_records([&](RecordWriter& writer) {
    writer.put_entry(large.front());
    writer.put_entry(entry(2, 1, std::string(300'000, 'v')));
  });
  const auto tail = *disk_.open(std::string(kDir) + "/" + SegmentName{0, Index(0)}.text(), env::OpenMode::read_write);
  ASSERT_TRUE(tail->write_at(1100 * 512, std::string(512, '\0')).ok() && tail->preallocate(1 << 20).ok());
  for_each_failure([&](Failure& failure) {
    FailingFileSystem files(disk_, failure);
    failure.begin();
    const auto found = read_entries(TestWorld(files).world, kDir, {});
    EXPECT_TRUE(found.ok() ? *found == large : is_injected(found.status())) << found.status();
  });
}

TEST_F(WalErrorTest, UnreadableMetadataIsNotTakenForCorruption) {
  write_torn_log();
  for_each_failure([&](Failure& failure) {
    FailingDisk copy(disk_, failure);
    failure.begin();
    const absl::StatusOr<Metadata> ids = read_metadata(copy.failing.world, kDir);
    if (ids.ok()) {
      EXPECT_EQ(*ids, kIds);
    } else {
      EXPECT_TRUE(is_injected(ids.status())) << ids.status();
    }
  });
  write_records([](RecordWriter&) {}, "\xff");
  EXPECT_EQ(message(read_metadata(test_.world, kDir).status()), "malformed metadata");
}

TEST_F(WalErrorTest, ImpossibleRecordsAreCorruption) {
  const auto record = [](RecordType type, std::string data) {
    return [=](RecordWriter& writer) { writer.put(type, data); };
  };
  const std::pair<std::function<void(RecordWriter&)>, std::string> cases[] = {
      {record(RecordType::crc, ""), "crc record elsewhere than first"},
      {record(RecordType::metadata, "somedata"), "metadata record elsewhere than second"},
      {record(RecordType::entry, "\xff"), "wal: malformed entry"},
      {record(RecordType::entry, "\x10\x01"), "wal: entry without term or index"},
      {record(RecordType::entry, "\x08\x01\x10\x01\x18\x01"), "wal: configuration change without content"},
      {record(RecordType::state, "\x08\x01"), "wal: malformed hard state"},
      {record(RecordType::state, encode(state(0, 1, 1))), "wal: hard state without term"},
      {record(RecordType::snapshot, "\x08\x01"), "wal: malformed snapshot record"},
      {record(RecordType::snapshot, "\x08\x01\x10\x01\x1a\x01\xff"), "wal: malformed configuration in snapshot record"},
      {[](RecordWriter& writer) {
         writer.put_entry(entry(1, 2, "a"));
         writer.put_entry(entry(2, 1, "b"));
       },
       "wal: term of entry is lower than that of the one before"}};
  for (const auto& [add, reason] : cases) {
    write_records(add);
    const absl::Status status = Wal::open_newest(test_.world, options_, kDir).status();
    EXPECT_EQ(fault_of(status), Fault::corrupt) << reason;
    EXPECT_TRUE(message(status).starts_with(reason + ": in file '/data/member/wal/")) << reason << ": " << status;
  }
}

// A record that contains a sector of zeros looks like a torn write, but must not be cut off if it is merely corrupt.
TEST_F(WalErrorTest, FlippedBitBesideZerosIsNoTornTail) {
  const std::string path = std::string(kDir) + "/" + SegmentName{0, Index(0)}.text();
  size_t begin = 0;
  const auto add = [&](RecordWriter& writer) {
    begin = writer.buffered().size() + kFrameBytes;
    writer.put_entry(entry(1, 1, std::string(40, 'v') + std::string(1100, '\0') + "v"));
  };
  for (const size_t offset : {3, 40}) {  // in the checksum, and in the data
    write_records(add);
    disk_.flip_bit(path, begin + offset, 0);
    EXPECT_EQ(fault_of(repair(test_.world, kDir)), Fault::corrupt) << offset;
    EXPECT_EQ(disk_.files_under(kDir), std::vector{path});
  }
}

class SnapshotterErrorTest : public WalTest {
 protected:
  static raft::Snapshot at(uint64_t index) {
    return {.data = SharedBytes("data"), .metadata = {*snapshot(index, 1).conf_state, Index(index), Term(1)}};
  }
  void add_files(std::initializer_list<std::string> names) {
    for (const std::string& name : names) ASSERT_TRUE(disk_.open(dir_ + "/" + name, env::OpenMode::create).ok());
  }

  const std::string dir_ = "/data/member";
};

// SNP-01
TEST_F(SnapshotterErrorTest, FailedSaveKeepsTheOlderSnapshot) {
  ASSERT_TRUE(Snapshotter(test_.world, dir_).save_snap(at(5)).ok());
  for_each_failure([&](Failure& failure) {
    FailingDisk copy(disk_, failure);
    failure.begin();
    const absl::Status status = Snapshotter(copy.failing.world, dir_).save_snap(at(9));
    EXPECT_EQ(is_injected(status), !failure.failed().empty()) << status;
    if (failure.failed().size() == 1) {
      EXPECT_EQ(copy.disk->files_under(dir_), disk_.files_under(dir_));
    }
    copy.disk->crash();
    Snapshotter snapshotter(copy.healthy.world, dir_);
    EXPECT_EQ(snapshotter.load_newest_available({snapshot(status.ok() ? 9 : 5, 1)}).status(), absl::OkStatus());
    EXPECT_TRUE(snapshotter.save_snap(at(9)).ok());
    EXPECT_EQ(snapshotter.load()->metadata.index, Index(9));
  });
}

// SNP-02
TEST_F(SnapshotterErrorTest, UnreadableSnapshotIsSkippedButNotDeleted) {
  for (const uint64_t index : {5, 9}) ASSERT_TRUE(Snapshotter(test_.world, dir_).save_snap(at(index)).ok());
  for_each_failure([&](Failure& failure) {
    FailingDisk copy(disk_, failure);
    failure.begin();
    const auto loaded = Snapshotter(copy.failing.world, dir_).load();
    if (failure.failed().size() > 1) {
      EXPECT_EQ(message(loaded.status()), "snap: no available snapshot");
      EXPECT_TRUE(copy.failing.logger.has("failed to rename a broken snap file"));
    } else if (loaded.ok()) {
      EXPECT_EQ(loaded->metadata.index, Index(failure.failed().empty() ? 9 : 5));
    } else {
      EXPECT_TRUE(is_injected(loaded.status()));
    }
    EXPECT_EQ(copy.disk->files_under(dir_).size(), 2u);
  });
}

TEST_F(SnapshotterErrorTest, MalformedSnapshotWithAValidChecksumIsRejected) {
  std::string file;
  wire::Writer writer(file);
  writer.put_uint64(1, crc32c("\xff"));
  writer.put_bytes(2, "\xff");
  EXPECT_EQ(decode_snapshot_file(file).status(), absl::DataLossError("snap: malformed snapshot"));
}

// DIR-03, DIR-04
TEST_F(SnapshotterErrorTest, FailedDeletionsAreReportedAndCanBeRepeated) {
  add_files({"tmp1", database_file_name(Index(1)), database_file_name(Index(2)), "1.wal", SegmentName{1}.text(),
             SegmentName{2}.text()});
  const auto clean = [&](const WalEnvironment& world) {
    Snapshotter snapshotter(world, dir_);
    absl::Status status = snapshotter.remove_leftovers();
    status.Update(snapshotter.release_databases(Index(2)));
    status.Update(purge(world.files, world.logger, dir_, {".wal", 1, Locks::respected}).status());
    return status;
  };
  for_each_failure([&](Failure& failure) {
    FailingDisk copy(disk_, failure);
    failure.begin();
    const bool reported = is_injected(clean(copy.failing.world)) || copy.failing.logger.has("injected error");
    EXPECT_EQ(reported, !failure.failed().empty());
    EXPECT_TRUE(clean(copy.healthy.world).ok());
    EXPECT_EQ(*copy.disk->list(dir_),
              (std::vector<std::string>{SegmentName{2}.text(), database_file_name(Index(2)), "1.wal"}));
  });
}

}  // namespace
}  // namespace holdfast::wal
