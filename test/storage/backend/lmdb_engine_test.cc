// Tests which files the LMDB engine rejects, and that it doesn't corrupt them.
#include "backend/lmdb/lmdb_engine.h"

#include <sys/fsuid.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <filesystem>
#include <fstream>

#include "backend/engine.h"
#include "base/log.h"
#include "gtest/gtest.h"
#include "os/posix_file_system.h"
#include "test/storage/backend/test_world.h"
#include "test/support/temporary_directory.h"

namespace holdfast::backend {
namespace {

class LmdbEngineTest : public testing::Test {
 protected:
  absl::StatusOr<std::unique_ptr<Engine>> open() { return open_lmdb_engine({.path = path}, files, process, log); }
  void write_file(const std::string& bytes) { std::ofstream(path, std::ios::binary) << bytes; }
  std::string file_bytes() {
    std::ifstream in(path, std::ios::binary);
    return {std::istreambuf_iterator<char>(in), {}};
  }
  void fill(Engine& engine, int64_t from, int64_t to) {
    absl::Status status = engine.commit([&](Engine::Writer& writer) {
      for (int64_t i = from; i < to; ++i)
        writer.put(Bucket::key, RevisionKeyBytes(RevisionPair{i, 0}), std::string(500, 'v'));
    });
    ASSERT_TRUE(status.ok()) << status;
  }
  int64_t count(Engine& engine) {
    auto reader = engine.make_reader();
    int64_t n = 0;
    reader->begin();
    reader->scan(Bucket::key, {}, {}, [&](std::string_view, std::string_view) {
      ++n;
      return true;
    });
    reader->end();
    return n;
  }

  TemporaryDirectory directory;
  const std::string path = directory.path() + "/db";
  os::PosixFileSystem files;
  ThrowingProcess process;
  NullLogger log;
};

TEST_F(LmdbEngineTest, SecondOpenIsRefused) {
  auto first = open();
  ASSERT_TRUE(first.ok()) << first.status();
  fill(**first, 1, 10);
  // From another process, and from this one.
  const pid_t child = fork();
  if (child == 0) _exit(open().status().code() == absl::StatusCode::kUnavailable ? 0 : 1);
  int result = 0;
  ASSERT_EQ(waitpid(child, &result, 0), child);
  EXPECT_EQ(result, 0);
  EXPECT_EQ(open().status().code(), absl::StatusCode::kUnavailable);
  EXPECT_EQ(count(**first), 9);
  first->reset();
  auto again = open();
  ASSERT_TRUE(again.ok()) << again.status();
  EXPECT_EQ(count(**again), 9);
}

TEST_F(LmdbEngineTest, ForeignFilesAreRefusedAndKept) {
  std::string bolt(65536, '\0');
  bolt.replace(16, 4, "\xed\xda\x0c\xed", 4);
  for (const std::string& bytes : {bolt, std::string(100'000, 'x'), std::string("short")}) {
    write_file(bytes);
    auto opened = open();
    EXPECT_EQ(opened.status().code(), absl::StatusCode::kFailedPrecondition) << opened.status();
    EXPECT_EQ(file_bytes(), bytes);
  }
}

TEST_F(LmdbEngineTest, EmptyFileIsANewStore) {
  write_file("");
  auto opened = open();
  ASSERT_TRUE(opened.ok()) << opened.status();
  EXPECT_EQ(count(**opened), 0);
}

TEST_F(LmdbEngineTest, TruncatedFileIsRejectedAndKept) {
  {
    auto engine = open();
    ASSERT_TRUE(engine.ok());
    for (int64_t i = 0; i < 20; ++i) fill(**engine, i * 100, i * 100 + 100);
    ASSERT_TRUE((*engine)->settle().ok());  // otherwise the state before may be complete
  }
  const std::string whole = file_bytes();
  for (size_t size : {size_t{4096}, size_t{8192 + 4096}, whole.size() / 2, whole.size() - 12 * 4096}) {
    write_file(whole.substr(0, size));
    auto opened = open();
    EXPECT_EQ(opened.status().code(), absl::StatusCode::kDataLoss) << size << " " << opened.status();
    EXPECT_EQ(file_bytes().size(), size);
  }
  write_file(whole);
  auto opened = open();
  ASSERT_TRUE(opened.ok()) << opened.status();
  EXPECT_EQ(count(**opened), 2000);
}

// Pages that LMDB counted but never wrote are not corruption.
TEST_F(LmdbEngineTest, AcceptsFileShorterThanItsPageCount) {
  for (int round = 0; round < 30; ++round) {
    auto engine = open();
    ASSERT_TRUE(engine.ok()) << round << " " << engine.status();
    fill(**engine, round * 100, round * 100 + 100);
    absl::Status status = (*engine)->commit([&](Engine::Writer& writer) {
      for (int64_t i = 0; i < 300; ++i)
        writer.put(Bucket::key, RevisionKeyBytes(RevisionPair{1'000'000 + i, 0}), std::string(3000, 'x'));
      for (int64_t i = 0; i < 300; ++i) writer.erase(Bucket::key, RevisionKeyBytes(RevisionPair{1'000'000 + i, 0}));
    });
    ASSERT_TRUE(status.ok()) << status;
  }
}

TEST_F(LmdbEngineTest, UnwritableDirectory) {
  std::filesystem::permissions(directory.path(),
                               std::filesystem::perms::owner_read | std::filesystem::perms::owner_exec);
  const uid_t user = setfsuid(65'534);  // root may write everywhere; for other users this changes nothing
  EXPECT_EQ(open().status().code(), absl::StatusCode::kPermissionDenied);
  setfsuid(user);
}

// Free pages go back to the file system, but not those that a reader still sees.
TEST_F(LmdbEngineTest, FreePagesBecomeHoles) {
  constexpr int64_t kRevisions = 3000;
  const std::string value(8000, 'v');
  auto engine = open();
  ASSERT_TRUE(engine.ok());
  const auto put = [&](int64_t from, int64_t to) {
    return (*engine)->commit([&](Engine::Writer& writer) {
      for (int64_t i = from; i < to; ++i) writer.put(Bucket::key, RevisionKeyBytes(RevisionPair{i, 0}), value);
    });
  };
  const auto allocated = [&] {
    struct stat status{};
    EXPECT_EQ(stat((directory.path() + "/db").c_str(), &status), 0);
    return status.st_blocks * 512;
  };
  const auto release = [&] {
    absl::StatusOr<bool> done = false;
    while (!done.value_or(true)) done = (*engine)->punch_step();
    return done.status();
  };
  ASSERT_TRUE(put(1, kRevisions).ok());
  const int64_t full = allocated();
  auto reader = (*engine)->make_reader();
  reader->begin();
  ASSERT_TRUE((*engine)
                  ->commit([&](Engine::Writer& writer) {
                    for (int64_t i = 100; i < kRevisions; ++i)
                      writer.erase(Bucket::key, RevisionKeyBytes(RevisionPair{i, 0}));
                  })
                  .ok());
  ASSERT_TRUE(put(kRevisions, kRevisions + 1).ok());
  ASSERT_TRUE(put(kRevisions + 1, kRevisions + 2).ok());
  if (absl::IsUnimplemented(release())) GTEST_SKIP() << "the file system can't punch holes";
  int64_t seen = 0;
  reader->scan(Bucket::key, {}, {}, [&](std::string_view, std::string_view bytes) {
    seen += bytes == value;
    return true;
  });
  EXPECT_EQ(seen, kRevisions - 1);
  reader->end();
  EXPECT_GE(allocated(), full);

  ASSERT_TRUE(put(kRevisions + 2, kRevisions + 3).ok());
  EXPECT_EQ(release(), absl::OkStatus());
  EXPECT_LT(allocated(), full / 2);
  EXPECT_LE((*engine)->sizes().file_bytes, allocated());
  // The pages are used again.
  ASSERT_TRUE(put(kRevisions + 3, 2 * kRevisions).ok());
  EXPECT_EQ(count(**engine), 99 + kRevisions);
}

// A file that may not grow stands for a disk that is full.
TEST_F(LmdbEngineTest, DiskFull) {
  auto engine = open();
  ASSERT_TRUE(engine.ok());
  fill(**engine, 1, 100);
  const pid_t child = fork();
  if (child == 0) {
    // LMDB may not be used on both sides of a fork: the child has a file of its own.
    LmdbOptions options{.path = directory.path() + "/other"};
    auto own = open_lmdb_engine(options, files, process, log);
    if (!own.ok()) _exit(2);
    signal(SIGXFSZ, SIG_IGN);
    rlimit before{};
    getrlimit(RLIMIT_FSIZE, &before);
    const rlimit limit{512 << 10, before.rlim_max};
    setrlimit(RLIMIT_FSIZE, &limit);
    absl::Status status;
    int64_t i = 1;
    for (; status.ok() && i < 1000; ++i) {
      status = (*own)->commit([&](Engine::Writer& writer) {
        for (int64_t sub = 0; sub < 50; ++sub)
          writer.put(Bucket::key, RevisionKeyBytes(RevisionPair{i, sub}), std::string(500, 'v'));
      });
    }
    if (status.ok()) _exit(3);
    // The same transaction succeeds once there is space.
    setrlimit(RLIMIT_FSIZE, &before);
    if (count(**own) != (i - 2) * 50) _exit(6);
    status = (*own)->commit([&](Engine::Writer& writer) {
      for (int64_t sub = 0; sub < 50; ++sub)
        writer.put(Bucket::key, RevisionKeyBytes(RevisionPair{i - 1, sub}), std::string(500, 'v'));
    });
    if (!status.ok()) _exit(7);
    own->reset();
    auto again = open_lmdb_engine(options, files, process, log);
    if (!again.ok()) _exit(4);
    _exit(count(**again) == (i - 1) * 50 ? 0 : 5);  // the failed transaction left nothing else
  }
  int result = 0;
  ASSERT_EQ(waitpid(child, &result, 0), child);
  EXPECT_EQ(WEXITSTATUS(result), 0);
  EXPECT_TRUE(WIFEXITED(result));
}

TEST_F(LmdbEngineTest, LeftoversOfADefragmentationAreRemoved) {
  std::ofstream(path + ".defrag") << "half";
  auto engine = open();
  ASSERT_TRUE(engine.ok());
  EXPECT_FALSE(std::filesystem::exists(path + ".defrag"));
}

// kill -9 in the middle of commits: every transaction is there whole or not at all, and none that
// returned is missing.
TEST_F(LmdbEngineTest, KilledWriterLosesNothingCommitted) {
  for (int round = 0; round < 5; ++round) {
    int pipe_ends[2];
    ASSERT_EQ(pipe(pipe_ends), 0);
    const pid_t child = fork();
    if (child == 0) {
      auto engine = open();
      if (!engine.ok()) _exit(1);
      for (int64_t i = 1;; ++i) {
        const int64_t main = (round + 1) * 1'000'000 + i;
        absl::Status status = (*engine)->commit([&](Engine::Writer& writer) {
          for (int64_t sub = 0; sub < 10; ++sub)
            writer.put(Bucket::key, RevisionKeyBytes(RevisionPair{main, sub}), std::string(900, 'v'));
        });
        if (!status.ok() || write(pipe_ends[1], &main, sizeof main) != sizeof main) _exit(1);
      }
    }
    int64_t last = 0;
    for (int i = 0; i < 20 + round * 7; ++i) ASSERT_EQ(read(pipe_ends[0], &last, sizeof last), ssize_t{sizeof last});
    kill(child, SIGKILL);
    waitpid(child, nullptr, 0);
    close(pipe_ends[1]);
    while (read(pipe_ends[0], &last, sizeof last) == ssize_t{sizeof last}) {
    }
    close(pipe_ends[0]);
    auto engine = open();
    ASSERT_TRUE(engine.ok()) << engine.status();
    EXPECT_EQ(count(**engine) % 10, 0);
    auto reader = (*engine)->make_reader();
    reader->begin();
    std::string_view value;
    EXPECT_TRUE(reader->get(Bucket::key, RevisionKeyBytes(RevisionPair{last, 9}), value));
    reader->end();
  }
}

}  // namespace
}  // namespace holdfast::backend
