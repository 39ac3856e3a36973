// Tests a data directory whose database has no checksums (docs/decisions/0140).
#include "backend/lmdb/lmdb_engine.h"
#include "backend/lmdb/lmdb_file.h"
#include "datadir/data_check.h"
#include "datadir/takeover.h"
#include "gtest/gtest.h"
#include "os/posix_file_system.h"
#include "sim/sim_disk.h"
#include "test/failing_file_system.h"
#include "test/storage/backend/bbolt_fixture.h"
#include "test/storage/wal/wal_fixture.h"
#include "test/support/temporary_directory.h"
#include "test/throwing_process.h"
#include "test/unchecksummed_writer.h"

namespace holdfast::datadir {
namespace {

class UnchecksummedDirectory : public testing::Test {
 protected:
  // Returns the file's bytes. It has a CORRUPT alarm for member 7.
  std::string create(const std::string& path) {
    CHECK(files.remove_all(config.snap_dir()).ok() && files.create_directories(config.snap_dir()).ok());
    backend::write_unchecksummed_file(path, {{{backend::Bucket::alarm, "\x08\x07\x10\x02"}, ""}});
    return *env::read_file(files, path, 1 << 30);
  }

  TemporaryDirectory directory;
  const cluster::MemberConfig config{.data_dir = directory.path()};
  os::PosixFileSystem files;
  wal::TestWorld posix{files};
};

TEST_F(UnchecksummedDirectory, TheFileKeepsItsOldNameUntilItHasChecksums) {
  const std::string before = create(config.interim_backend_path());
  ThrowingProcess process;
  const auto open_engine = [&](const std::string& path) {
    return backend::open_lmdb_engine({.path = path, .map_bytes = 1 << 30}, files, process, posix.logger);
  };
  const auto full_disk = [](const std::string&) { return absl::ResourceExhaustedError("no space"); };
  EXPECT_TRUE(absl::IsResourceExhausted(finish_conversion(posix.world, config, full_disk)));
  EXPECT_TRUE(env::read_file(files, config.interim_backend_path(), 1 << 30).value_or("") == before);
  ASSERT_EQ(finish_conversion(posix.world, config, open_engine), absl::OkStatus());
  EXPECT_EQ(*files.list(config.snap_dir()), std::vector<std::string>{"db"});
  EXPECT_FALSE(*backend::lacks_checksums(files, config.backend_path()));
}

TEST_F(UnchecksummedDirectory, ItsCorruptAlarmCountsUnderEitherName) {
  for (const std::string& path : {config.backend_path(), config.interim_backend_path()}) {
    create(path);
    EXPECT_TRUE(has_diverged(files, config, MemberId(7), path)) << path;
    EXPECT_FALSE(has_diverged(files, config, MemberId(8), path)) << path;
  }
}

TEST_F(UnchecksummedDirectory, EtcdsCorruptAlarmCountsToo) {
  const auto has_alarm = [&](std::string_view bytes, uint64_t member) {
    CHECK(files.create_directories(config.snap_dir()).ok() &&
          env::replace_file(files, config.backend_path(), bytes).ok());
    return has_diverged(files, config, MemberId(member));
  };
  backend::Contents contents;
  contents[{"alarm", "\x08\x07\x10\x02"}] = "";
  EXPECT_TRUE(has_alarm(backend::write_bbolt(contents), 7));
  EXPECT_FALSE(has_alarm(backend::write_bbolt(contents), 8));
  EXPECT_FALSE(has_alarm("", 7));
  EXPECT_FALSE(has_alarm(std::string(1 << 16, 'x'), 7));
}

TEST_F(UnchecksummedDirectory, AFileThatCannotBeOpenedMayHaveAnAlarm) {
  create(config.backend_path());
  Failure first_operation(0, 1);
  FailingFileSystem failing(files, first_operation);
  first_operation.begin();
  EXPECT_TRUE(has_diverged(failing, config, MemberId(8)));
}

TEST_F(UnchecksummedDirectory, TheCheckNeedsSpaceForTheCopy) {
  const std::string bytes = create(config.backend_path());
  sim::SimDisk disk(1);
  ASSERT_TRUE(disk.create_directories(config.snap_dir()).ok() &&
              env::replace_file(disk, config.backend_path(), bytes).ok());
  const auto check = [&] {
    return *read_data_directory(wal::TestWorld(disk).world, config,
                                [&](const std::string& path) { return backend::open_lmdb_file(disk, path); });
  };
  EXPECT_TRUE(check().lacks_checksums);
  EXPECT_EQ(check().checksums, absl::OkStatus());
  disk.set_faults({.capacity_bytes = bytes.size()});
  EXPECT_TRUE(absl::IsResourceExhausted(check().checksums));
}

}  // namespace
}  // namespace holdfast::datadir
