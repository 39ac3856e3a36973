// Tests that any corruption of an object is detected, and which objects expire.
#include <gtest/gtest.h>

#include "backup/catalog.h"
#include "base/errors.h"
#include "sim/sim_disk.h"

namespace holdfast::backup {
namespace {

constexpr int64_t kMinute = 60'000'000'000;

class Objects : public ::testing::Test, private env::RandomSource {
 protected:
  absl::Status write(ObjectHeader header) {
    header.key_id = key_.id();
    ObjectWriter writer = *ObjectWriter::create(*store_, key_, header);
    RETURN_IF_ERROR(writer.write_frame(std::string(1, '\0')));
    return writer.finish();
  }
  absl::Status read(const std::string& name) {
    auto reader = ObjectReader::open(*store_, key_, name);
    return reader.ok() ? read_batch(*reader, key_).status() : reader.status();
  }
  // Has an object and a revision for each minute, and a snapshot for every tenth.
  void write_timeline(TimelineId id, int64_t first, int64_t last) {
    for (int64_t minute = first; minute <= last; ++minute) {
      ObjectHeader header{.timeline = id,
                          .sequence = static_cast<uint64_t>(minute - first),
                          .began = {first * kMinute, Revision(first)},
                          .reached = {minute * kMinute, Revision(minute)}};
      ASSERT_TRUE(write(header).ok());
      header.kind = ObjectKind::snapshot;
      ASSERT_TRUE(header.sequence % 10 != 0 || write(header).ok());
    }
  }
  uint64_t next() override { return 1; }

  sim::SimDisk disk_{1};
  std::unique_ptr<ObjectStore> store_ = open_directory_store(disk_, *this, "/b");
  EncryptionKey key_;
};

TEST_F(Objects, EachFlippedBitAndEachCutIsFound) {
  ObjectHeader header;
  for (const char* secret : {"", "secret"}) {
    key_ = EncryptionKey(secret);
    ++header.sequence;
    ASSERT_TRUE(write(header).ok());
    EXPECT_TRUE(absl::IsAlreadyExists(write(header)));
    ASSERT_TRUE(read(header.name()).ok());
    const auto file = *disk_.open("/b/" + header.name(), env::OpenMode::read_write);
    const std::string sound = *store_->read(header.name(), 0, 1000);
    for (size_t bit = 0; bit < 8 * sound.size(); ++bit) {
      std::string changed = sound;
      changed[bit / 8] = static_cast<char>(changed[bit / 8] ^ 1 << bit % 8);
      ASSERT_TRUE(file->write_at(0, changed).ok());
      EXPECT_TRUE(absl::IsDataLoss(read(header.name()))) << bit;
      ASSERT_TRUE(file->truncate(bit / 8).ok());
      EXPECT_TRUE(absl::IsDataLoss(read(header.name()))) << bit;
    }
  }
}

TEST_F(Objects, APlainObjectIsRefusedWithAKey) {
  ASSERT_TRUE(write({}).ok());
  key_ = EncryptionKey("secret");
  EXPECT_TRUE(absl::IsUnauthenticated(read(ObjectHeader().name())));
}

TEST_F(Objects, ATimelineWithANewKeyMayOverlapTheOldOne) {
  write_timeline({ClusterId(1), 1}, 0, 12);
  key_ = EncryptionKey("new");
  write_timeline({ClusterId(1), 2}, 10, 15);
  const Catalog catalog = *read_catalog(*store_);
  EXPECT_EQ(choose_timeline(catalog, "", {}).value_or(nullptr), &catalog[1]);
}

TEST_F(Objects, ExpireOnlyIfNoLaterRestoreNeedsThem) {
  const TimelineId foreign{ClusterId(1), 1}, old{ClusterId(2), 1}, twin{ClusterId(2), 2}, current{ClusterId(2), 3};
  write_timeline(foreign, 0, 5);
  write_timeline(old, 0, 25);
  write_timeline(twin, 28, 35);
  write_timeline(current, 30, 55);
  const auto logs_after = [&](int64_t cutoff) {
    EXPECT_TRUE(delete_expired(*store_, *read_timeline(*store_, current), cutoff * kMinute).ok());
    std::vector<size_t> counts;
    for (const TimelineId& id : {foreign, old, twin, current})
      counts.push_back(read_timeline(*store_, id)->logs.size());
    return counts;
  };
  EXPECT_EQ(logs_after(39), (std::vector<size_t>{6, 26, 8, 26}));
  EXPECT_EQ(logs_after(49), (std::vector<size_t>{6, 26, 8, 16}));
  EXPECT_EQ(logs_after(1000), (std::vector<size_t>{6, 26, 8, 6}));
}

}  // namespace
}  // namespace holdfast::backup
