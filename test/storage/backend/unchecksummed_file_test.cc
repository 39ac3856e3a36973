// Tests the import of a database without checksums (docs/decisions/0140). test/e2e/released_data has real ones.
#include "backend/lmdb/unchecksummed_file.h"

#include "backend/lmdb/lmdb_file.h"
#include "base/wire.h"
#include "gtest/gtest.h"
#include "os/posix_file_system.h"
#include "test/failing_file_system.h"
#include "test/support/temporary_directory.h"
#include "test/throwing_process.h"
#include "test/unchecksummed_writer.h"

namespace holdfast::backend {
namespace {

class UnchecksummedFileTest : public testing::Test {
 protected:
  static constexpr size_t kPage = 4096;

  std::string create(const BucketRecords& contents) {
    EXPECT_TRUE(files.remove_all(options.path).ok());
    write_unchecksummed_file(options.path, contents);
    return bytes();
  }
  std::string bytes() { return *env::read_file(files, options.path, 1 << 30); }
  void replace(const std::string& with) { ASSERT_TRUE(env::replace_file(files, options.path, with).ok()); }
  absl::Status open(env::FileSystem& through) { return open_lmdb_engine(options, through, process, log).status(); }
  bool has_checksums() { return open_corrupt_lmdb_file(files, options.path).ok(); }
  // Returns the meta pages of a file, the older one first.
  static std::array<lmdb::MetaPage, 2> metas_of(const std::string& file) {
    std::array metas = {lmdb::MetaPage::parse(file.data(), 0).value_or(lmdb::MetaPage()),
                        lmdb::MetaPage::parse(&file[kPage], 1).value_or(lmdb::MetaPage())};
    std::ranges::sort(metas, {}, &lmdb::MetaPage::transaction);
    return metas;
  }
  BucketRecords read() {
    BucketRecords found;
    const auto file = *open_lmdb_file(files, options.path);
    for (size_t number = 0; number < kBucketCount; ++number) {
      const auto bucket = static_cast<Bucket>(number);
      const auto add = [&](const DatabaseFile::Cursor& at) {
        EXPECT_TRUE(found.empty() || found.rbegin()->first < std::pair(bucket, std::string(at.key())));
        found[{bucket, std::string(at.key())}] = at.value();
        return absl::OkStatus();
      };
      EXPECT_EQ(file->confirm(file->for_each(bucket, add)), absl::OkStatus());
    }
    return found;
  }

  TemporaryDirectory directory;
  LmdbOptions options{.path = directory.path() + "/db", .map_bytes = 1 << 30, .reserve_bytes = 16 << 10};
  os::PosixFileSystem files;
  ThrowingProcess process;
  NullLogger log;
  const BucketRecords records = sample_records();
};

TEST_F(UnchecksummedFileTest, ToolsReadItAndTheEngineConvertsIt) {
  const std::string old = create(records);
  EXPECT_EQ(read(), records);
  EXPECT_TRUE(bytes() == old && !has_checksums());
  ASSERT_EQ(open(files), absl::OkStatus());
  EXPECT_TRUE(has_checksums());
  EXPECT_EQ(read(), records);
}

TEST_F(UnchecksummedFileTest, AfterAnyErrorTheFileIsOldOrNewAndTheNextOpenSucceeds) {
  const std::string old = create(records);
  for_each_failure([&](Failure& failure) {
    replace(old);
    FailingFileSystem failing(files, failure);
    failure.begin();
    open(failing).IgnoreError();
    failure.end();
    EXPECT_TRUE(bytes() == old || has_checksums());
    EXPECT_EQ(read(), records);
    ASSERT_EQ(open(files), absl::OkStatus());
    EXPECT_EQ(read(), records);
    EXPECT_FALSE(*files.exists(options.path + ".successor"));
  });
}

// It must not count as corrupt, or the member would replace what may be the only copy.
TEST_F(UnchecksummedFileTest, AFileWithALostPageIsRefusedAndKept) {
  std::string damaged = create(records);
  damaged.replace(damaged.find(std::string(300, 'v')) / kPage * kPage, kPage, kPage, '\0');
  replace(damaged);
  const absl::Status status = open(files);
  EXPECT_TRUE(absl::IsFailedPrecondition(status) && !is_corruption(status)) << status;
  EXPECT_TRUE(bytes() == damaged);
}

TEST_F(UnchecksummedFileTest, OnlyTheNewestStateMustBeReadable) {
  const std::string old = create(records);
  const auto [older, newer] = metas_of(old);
  replace(std::string(old).replace(newer.main.root * kPage, kPage, kPage, '\0'));
  EXPECT_TRUE(is_corruption(open_lmdb_file(files, options.path).status()));
  EXPECT_TRUE(is_corruption(open(files)));
  replace(std::string(old).replace(older.main.root * kPage, kPage, kPage, '\0'));
  EXPECT_EQ(read(), records);
  ASSERT_EQ(open(files), absl::OkStatus());
  EXPECT_TRUE(has_checksums());
  EXPECT_EQ(read(), records);
}

TEST_F(UnchecksummedFileTest, AFileWhoseStatesMayBeSwappedIsKept) {
  constexpr size_t kTransactionAt = lmdb::MetaPage::kBytes - 8;
  const std::string old = create(records);
  for (const size_t page : {size_t{0}, size_t{kPage}}) {
    std::string damaged = old;
    damaged[page + kTransactionAt + 1] ^= 0x10;
    ASSERT_GT(metas_of(damaged).back().transaction, metas_of(old).back().transaction);
    replace(damaged);
    EXPECT_TRUE(is_corruption(open(files)));
    EXPECT_TRUE(bytes() == damaged);
  }
}

TEST_F(UnchecksummedFileTest, AnOlderStateWithTheCurrentNamesRulesOutTheOldFormat) {
  create(records);
  ASSERT_EQ(open(files), absl::OkStatus());
  const std::string current = bytes();
  std::string mixed = create(records);
  const uint64_t root = metas_of(mixed).front().main.root;
  mixed.replace(root * kPage + 8, kPage - 8, current, metas_of(current).back().main.root * kPage + 8, kPage - 8);
  replace(mixed);
  EXPECT_FALSE(*lacks_checksums(files, options.path));
  EXPECT_FALSE(open(files).ok());
  EXPECT_TRUE(bytes() == mixed);
}

TEST_F(UnchecksummedFileTest, RecordsWithChecksumsNeverGetNewOnes) {
  BucketRecords without_summary = records;
  for (auto& [place, value] : without_summary) {
    const size_t size = value.size();
    wire::append_le64(value, lmdb::record_checksum(static_cast<size_t>(place.first), place.second, value));
    value.resize(size + lmdb::kChecksumBytes);
  }
  const std::string before = create(without_summary);
  const absl::Status status = open(files);
  EXPECT_TRUE(message(status).contains("has checksums, but the file has no summary")) << status;
  EXPECT_TRUE(bytes() == before);
}

TEST_F(UnchecksummedFileTest, NoChangedByteMakesACurrentFileLookOld) {
  create(records);
  ASSERT_EQ(open(files), absl::OkStatus());
  const std::string sound = bytes();
  const auto file = *files.open(options.path, env::OpenMode::read_write);
  std::vector<std::pair<size_t, size_t>> ranges = {{0, lmdb::MetaPage::kBytes},
                                                   {kPage, kPage + lmdb::MetaPage::kBytes}};
  for (size_t at = sound.find(lmdb::kSummaryKey); at != std::string::npos; at = sound.find(lmdb::kSummaryKey, at + 1))
    ranges.insert(ranges.end(), {{at / kPage * kPage, at / kPage * kPage + 64}, {at - 16, at + 16}});
  ASSERT_GT(ranges.size(), 2u);
  for (const auto& [begin, end] : ranges)
    for (size_t at = begin; at < end; ++at)
      for (const int mask : {1, 2, 0xff, 0}) {
        ASSERT_TRUE(file->write_at(at, std::string(1, static_cast<char>(sound[at] ^ mask))).ok());
        const auto old = open_unchecksummed_file(files, options.path);
        ASSERT_TRUE(!old.ok() || *old == nullptr) << at;
      }
}

}  // namespace
}  // namespace holdfast::backend
