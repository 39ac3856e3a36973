// Tests the LMDB engine with an error in each file operation in turn, with exhausted resources, and with corrupt files.
#include <sys/stat.h>

#include <filesystem>
#include <fstream>

#include "backend/backend.h"
#include "backend/lmdb/lmdb_env.h"
#include "base/errors.h"
#include "gtest/gtest.h"
#include "os/posix_file_system.h"
#include "test/failing_file_system.h"
#include "test/support/temporary_directory.h"
#include "test/throwing_process.h"

namespace holdfast::backend {
namespace {

class LmdbErrorTest : public testing::Test {
 protected:
  absl::StatusOr<std::unique_ptr<Engine>> open() { return open_lmdb_engine(options, files, process, log); }
  static absl::Status put(Engine& engine, std::string_view key, std::string_view value = "v") {
    return engine.commit([&](Engine::Writer& writer) { writer.put(Bucket::auth_users, key, value); });
  }
  static std::string keys(Engine& engine) {
    std::string all;
    const auto reader = engine.make_reader();
    reader->begin();
    reader->scan(Bucket::auth_users, {}, {}, [&](std::string_view key, std::string_view) {
      all.append(all.empty() ? "" : " ").append(key);
      return true;
    });
    reader->end();
    return all;
  }
  // Returns the result of `body`, or the message with which it ended the process, as Aborted.
  static absl::Status until_exit(absl::FunctionRef<absl::Status()> body) {
    try {
      return body();
    } catch (const std::runtime_error& exit) {
      return absl::AbortedError(exit.what());
    }
  }
  // Writes one pair with LMDB itself.
  void put_directly(std::string_view key, std::string_view value) {
    MDB_env* env = nullptr;
    MDB_txn* txn = nullptr;
    MDB_dbi dbi = 0;
    MDB_val at = to_val(key), bytes = to_val(value);
    CHECK(mdb_env_create(&env) == 0 && mdb_env_set_maxdbs(env, 1) == 0 &&
          mdb_env_open(env, options.path.c_str(), MDB_NOSUBDIR | MDB_NOSYNC, 0600) == 0 &&
          mdb_txn_begin(env, nullptr, 0, &txn) == 0 && mdb_dbi_open(txn, nullptr, 0, &dbi) == 0 &&
          mdb_put(txn, dbi, &at, &bytes, 0) == 0 && mdb_txn_commit(txn) == 0);
    mdb_env_close(env);
  }
  std::string file_bytes() { return *env::read_file(files, options.path, 1 << 30); }
  std::string with_path(std::string_view form) { return fmt::format(fmt::runtime(form), options.path); }

  TemporaryDirectory directory;
  LmdbOptions options{.path = directory.path() + "/db"};
  os::PosixFileSystem files;
  ThrowingProcess process;
  NullLogger log;
};

TEST_F(LmdbErrorTest, FailedOpenCanBeRepeated) {
  ASSERT_TRUE(put(**open(), "old").ok());
  ASSERT_TRUE((*open())->settle().ok());  // an unreadable state is given up
  for_each_failure([&](Failure& failure) {
    FailingFileSystem failing(files, failure);
    failure.begin();
    {
      const auto engine = open_lmdb_engine(options, failing, process, log);
      EXPECT_TRUE(engine.ok() ? testing::AssertionResult(keys(**engine) == "old") : is_injected(engine.status()));
      EXPECT_EQ(is_in_use(files, options.path), engine.ok());
    }
    EXPECT_EQ(keys(**open()), "old");
  });
}

// BKT-14. An error before the rename leaves the old file in use. After it, the rename must be durable or the process
// must end.
TEST_F(LmdbErrorTest, FailedDefragmentationLosesNothing) {
  for_each_failure([&](Failure& failure) {
    std::filesystem::remove(options.path);
    FailingFileSystem failing(files, failure);
    auto engine = *open_lmdb_engine(options, failing, process, log);
    ASSERT_TRUE(put(*engine, "before").ok());
    std::ofstream(options.path + ".defrag") << "left over";
    failure.begin();
    const absl::Status status = until_exit([&] { return engine->defragment(); });
    failure.end();
    const bool exited = absl::IsAborted(status);
    const std::string first = failure.failed().empty() ? "" : failure.failed().front();
    if (first.starts_with("sync")) {
      EXPECT_TRUE(is_injected(status));
      EXPECT_EQ(exited, first == "sync " + directory.path());
    }
    if (!exited) {
      EXPECT_TRUE(put(*engine, "later").ok());
      EXPECT_EQ(engine->defragment(), absl::OkStatus());
    }
    engine.reset();
    EXPECT_EQ(keys(**open()), exited ? "before" : "before later");
    EXPECT_EQ(*files.list(directory.path()), (std::vector<std::string>{"db", "db-lock", "db.guard"}));
  });
}

// BKT-16
TEST_F(LmdbErrorTest, FailedSuccessionLeavesTheOldStateOrTheNewOne) {
  for_each_failure([&](Failure& failure) {
    std::filesystem::remove(options.path);
    FailingFileSystem failing(files, failure);
    auto engine = *open_lmdb_engine(options, failing, process, log);
    ASSERT_TRUE(put(*engine, "old").ok() && put(**engine->make_successor(), "abandoned").ok());
    failure.begin();
    const absl::Status status = until_exit([&] {
      auto successor = engine->make_successor();
      if (!successor.ok()) return successor.status();
      RETURN_IF_ERROR(put(**successor, "new"));
      return (*successor)->take_place_of(*engine);
    });
    EXPECT_TRUE(status.ok() || is_injected(status)) << status;
    // The process exits only for an error after the rename.
    EXPECT_EQ(absl::IsAborted(status), std::ranges::any_of(failure.failed(), [&](const std::string& step) {
                return step == "sync " + directory.path() || step == "remove " + suspect_path(options.path) ||
                       step == "remove " + options.path + ".refused" ||
                       step == "remove " + divergence_path(options.path);
              }));
    engine.reset();
    EXPECT_EQ(keys(**open()), status.ok() || absl::IsAborted(status) ? "new" : "old");
  });
}

TEST_F(LmdbErrorTest, TransactionThatDoesNotFitChangesNothing) {
  options.map_bytes = 1 << 20;
  const auto engine = *open();
  const absl::Status status = engine->commit([](Engine::Writer& writer) {
    writer.put(Bucket::auth_users, "first", "v");
    writer.put(Bucket::key, RevisionKeyBytes(RevisionPair{2, 0}), std::string(2 << 20, 'v'));
    writer.put(Bucket::auth_users, "last", "v");
    writer.erase(Bucket::auth_users, "absent");
  });
  EXPECT_TRUE(absl::IsResourceExhausted(status));
  EXPECT_EQ(message(status), with_path("backend: write {}: MDB_MAP_FULL: Environment mapsize limit reached"));
  EXPECT_TRUE(put(*engine, "small").ok());
  EXPECT_EQ(keys(*engine), "small");
}

// A write to a hole in its memory map would raise SIGBUS on a full disk.
TEST_F(LmdbErrorTest, LockFileHasNoHoles) {
  const auto engine = *open();
  struct stat lock{};
  ASSERT_EQ(stat((options.path + "-lock").c_str(), &lock), 0);
  EXPECT_GE(lock.st_blocks * 512, lock.st_size);
}

TEST_F(LmdbErrorTest, MapIsHalvedUntilTheKernelAcceptsIt) {
  options.map_bytes = uint64_t{1} << 62;
  const auto engine = open();
  ASSERT_TRUE(engine.ok()) << engine.status();
  EXPECT_TRUE(put(**engine, "k").ok());
}

TEST_F(LmdbErrorTest, ReadThatCannotBeginEndsTheProcess) {
  const auto engine = *open();
  std::vector<std::unique_ptr<Engine::Reader>> readers;
  const absl::Status status = until_exit([&] {
    while (readers.size() < 2 * kReadersMax) readers.emplace_back(engine->make_reader())->begin();
    return absl::OkStatus();
  });
  EXPECT_NE(message(status).find("MDB_READERS_FULL"), std::string::npos) << status;
  EXPECT_GT(readers.size(), kReadersMax);
}

TEST_F(LmdbErrorTest, LmdbFilesOfOtherProgramsAreRefusedAndKept) {
  for (const auto& [key, commits] : {std::pair("theirs", 1), {"key", 1}, {"theirs", 2}, {"key", 3}}) {
    std::filesystem::remove(options.path);
    for (int i = 0; i < commits; ++i) put_directly(key, std::to_string(i));
    const std::string before = file_bytes();
    EXPECT_EQ(open().status(),
              absl::FailedPreconditionError(
                  with_path("backend: {} is an LMDB file of another program, or of a later version of Holdfast")));
    EXPECT_EQ(file_bytes(), before);
  }
}

TEST_F(LmdbErrorTest, CorruptLongKeyIsNeverReturned) {
  const std::string key(lmdb::kKeyBytesMax + 1, 'k');
  ASSERT_TRUE(put(**open(), key).ok());
  const auto engine = *open();
  ASSERT_TRUE((*files.open(options.path, env::OpenMode::read_write))->write_at(file_bytes().find(key), "!").ok());
  EXPECT_TRUE(absl::IsDataLoss(put(*engine, key)));
  EXPECT_TRUE(absl::IsDataLoss(engine->commit([&](Engine::Writer& w) { w.erase(Bucket::auth_users, key); })));
  EXPECT_THROW(keys(*engine), std::runtime_error);
}

TEST_F(LmdbErrorTest, CorruptKeyIsNotTakenForAnAbsentOne) {
  ASSERT_TRUE(put(**open(), "some user").ok());
  const auto engine = *open();
  ASSERT_TRUE(
      (*files.open(options.path, env::OpenMode::read_write))->write_at(file_bytes().find("some user"), "r").ok());
  const auto reader = engine->make_reader();
  reader->begin();
  std::string_view value;
  EXPECT_THROW(reader->get(Bucket::auth_users, "some user", value), std::runtime_error);
}

TEST(LmdbStatus, HasTheCodeThatCallersActOn) {
  EXPECT_EQ(lmdb_status(ENOSPC, "commit", "db"),
            absl::ResourceExhaustedError("backend: commit db: No space left on device"));
  EXPECT_TRUE(absl::IsResourceExhausted(lmdb_status(EDQUOT, "", "")));
  EXPECT_TRUE(absl::IsUnknown(lmdb_status(EIO, "", "")));
  EXPECT_TRUE(absl::IsPermissionDenied(lmdb_status(EROFS, "", "")));
  EXPECT_TRUE(absl::IsNotFound(lmdb_status(ENOENT, "", "")));
}

}  // namespace
}  // namespace holdfast::backend
