// Tests that an LMDB file can be read without LMDB while a writer reuses pages.
#include "backend/lmdb/lmdb_file.h"

#include <map>

#include "backend/lmdb/lmdb_engine.h"
#include "base/log.h"
#include "base/random.h"
#include "gtest/gtest.h"
#include "os/posix_file_system.h"
#include "test/support/temporary_directory.h"
#include "test/throwing_process.h"

namespace holdfast::backend {
namespace {

class LmdbFileTest : public testing::Test {
 protected:
  using Records = std::map<std::string, std::string>;

  void open() { engine = *open_lmdb_engine({.path = path, .sync = Sync::no}, files, process, log); }
  // Replaces all records by others. Some have keys that are too long for LMDB, and some have pages of their own.
  void rewrite(size_t count = 300, size_t large_bytes = 9000) {
    ASSERT_TRUE(engine
                    ->commit([&](Engine::Writer& writer) {
                      for (const auto& [key, value] : std::exchange(records, {})) writer.erase(Bucket::auth_roles, key);
                      while (records.size() < count)
                        records[std::to_string(random.next()) + std::string(random.chance(1, 20) ? 600 : 0, 'k')] =
                            std::string(random.chance(1, 5) ? large_bytes : random.below(200),
                                        static_cast<char>(random.next()));
                      for (const auto& [key, value] : records) writer.put(Bucket::auth_roles, key, value);
                    })
                    .ok());
  }
  static absl::StatusOr<Records> read(DatabaseFile& file) {
    Records found;
    absl::Status status = file.confirm(file.for_each(Bucket::auth_roles, [&](const DatabaseFile::Cursor& at) {
      EXPECT_TRUE(found.empty() || found.rbegin()->first <= at.key());
      found.emplace(at.key(), at.value());
      return absl::OkStatus();
    }));
    if (!status.ok()) return status;
    return found;
  }

  TemporaryDirectory directory;
  const std::string path = directory.path() + "/db";
  os::PosixFileSystem files;
  ThrowingProcess process;
  NullLogger log;
  Random random{1};
  std::unique_ptr<Engine> engine;
  Records records;
};

TEST_F(LmdbFileTest, WriterKeepsThePagesOfReaders) {
  open();
  for (int round = 0; round < 3; ++round) {
    rewrite();
    const Records expected = records;
    const auto file = *open_database_file(files, path);
    for (int i = 0; i < 6; ++i) rewrite();
    EXPECT_EQ(read(*file).value(), expected);
  }
  const auto size = [&] { return *(*files.open(path, env::OpenMode::read))->size(); };
  const uint64_t with_readers = size();
  for (int i = 0; i < 30; ++i) rewrite();
  EXPECT_LT(size(), with_readers * 5 / 4);
}

TEST_F(LmdbFileTest, ReaderNoticesThatItsPagesWereNotKept) {
  open();
  rewrite();
  const auto across_a_restart = *open_lmdb_file(files, path);
  rewrite();
  engine.reset();
  open();
  rewrite();
  EXPECT_TRUE(absl::IsAborted(read(*across_a_restart).status()));
}

TEST_F(LmdbFileTest, StalledReaderCostsBoundedSpace) {
  open();
  rewrite();
  const auto stalled = *open_lmdb_file(files, path);
  for (int i = 0; i < 30; ++i) rewrite(100, 1 << 20);
  EXPECT_LT(*(*files.open(path, env::OpenMode::read))->size(), uint64_t{400} << 20);
  EXPECT_TRUE(absl::IsAborted(read(*stalled).status()));
}

}  // namespace
}  // namespace holdfast::backend
