// Corrupts every part of an LMDB file in turn. No read may return a wrong record, and the scrubber must find whatever a
// read could run into (docs/decisions/0096).
#include <lmdb.h>

#include <map>

#include "backend/database_file.h"
#include "backend/lmdb/lmdb_engine.h"
#include "backend/lmdb/lmdb_state.h"
#include "backend/lmdb/lmdb_tree.h"
#include "base/log.h"
#include "base/random.h"
#include "gtest/gtest.h"
#include "os/posix_file_system.h"
#include "test/support/temporary_directory.h"
#include "test/throwing_process.h"

namespace holdfast::backend {
namespace {

constexpr size_t kPageBytes = 4096, kSectorBytes = 512;

class LmdbCorruptionTest : public testing::Test {
 protected:
  using Records = std::map<std::string, std::string>;

  absl::StatusOr<std::unique_ptr<Engine>> open() { return open_lmdb_engine(options, files, process, log); }
  static std::string key_of(int64_t revision) {
    return std::string(RevisionKeyBytes(RevisionPair{revision, 0}).view());
  }
  void put(Engine& engine, int64_t revision, size_t bytes) {
    const std::string& value = records[key_of(revision)] = std::string(bytes, static_cast<char>('a' + revision % 26));
    ASSERT_EQ(engine.commit([&](Engine::Writer& w) { w.put(Bucket::key, key_of(revision), value); }), absl::OkStatus());
  }
  // Half of it is incompressible.
  void put_object(Engine& engine, int64_t revision, size_t bytes) {
    std::string& value = records[key_of(revision)] = R"({"apiVersion":)";
    while (value.size() < bytes) value += value.size() / 50 % 2 == 0 ? static_cast<char>(random.next()) : 'x';
    ASSERT_EQ(engine.commit([&](Engine::Writer& w) { w.put(Bucket::key, key_of(revision), value); }), absl::OkStatus());
  }
  void erase(Engine& engine, int64_t revision) {
    records.erase(key_of(revision));
    ASSERT_EQ(engine.commit([&](Engine::Writer& w) { w.erase(Bucket::key, key_of(revision)); }), absl::OkStatus());
  }
  // Has a branch page, values on pages of their own, and free pages. Returns the file without its reserve.
  std::string create() {
    auto engine = *open();
    for (int64_t revision = 2; revision < 80; ++revision) put(*engine, revision, revision % 20 == 0 ? 5000 : 150);
    for (const int64_t revision : {80, 81, 82}) put_object(*engine, revision, revision == 81 ? 5000 : 600);
    EXPECT_EQ(engine->settle(), absl::OkStatus());
    engine.reset();
    std::string bytes = *env::read_file(files, options.path, 1 << 30);
    bytes.resize((bytes.find_last_not_of('\0') / kPageBytes + 1) * kPageBytes);
    return bytes;
  }
  void write(uint64_t offset, std::string_view bytes) {
    ASSERT_TRUE((*files.open(options.path, env::OpenMode::read_write))->write_at(offset, bytes).ok());
  }
  static void scrub(Engine& engine) {
    std::string position;
    do position = engine.scrub_step(position, 1 << 20).value_or("");
    while (!position.empty());
  }
  // Returns the number of records that can't be read.
  size_t read_all(Engine& engine) {
    const auto reader = engine.make_reader();
    reader->begin();
    size_t unreadable = 0;
    for (const auto& [key, expected] : records) {
      std::string_view value;
      if (reader->get(Bucket::key, key, value))
        EXPECT_EQ(value, expected);
      else
        ++unreadable;
    }
    reader->end();
    return unreadable;
  }
  // Returns true if the corruption is detected. Otherwise all records must be intact.
  bool is_noticed() {
    const auto file = open_database_file(files, options.path);
    const bool passes_check =
        file.ok() && (*file)->check([](auto...) { return true; }).ok() && (*file)->check_pages().ok();
    const auto engine = open();
    if (!engine.ok()) {
      EXPECT_TRUE(is_corruption(engine.status())) << engine.status();
      EXPECT_FALSE(passes_check) << engine.status();
      return true;
    }
    scrub(**engine);
    const bool is_found = !(*engine)->corruption().empty();
    EXPECT_TRUE(read_all(**engine) == 0 || (is_found && !passes_check));
    return is_found;
  }

  TemporaryDirectory directory;
  LmdbOptions options{
      .path = directory.path() + "/db", .sync = Sync::no, .map_bytes = 1 << 30, .reserve_bytes = 16 << 10};
  os::PosixFileSystem files;
  ThrowingProcess process;
  NullLogger log;
  Random random{1};
  Records records;
};

TEST_F(LmdbCorruptionTest, NoFlippedBitIsServed) {
  const std::string sound = create();
  size_t noticed = 0;
  // Each byte of the pages' headers, and a sample of the others.
  for (size_t at = 0; at < sound.size() && !HasFailure(); ++at) {
    if (at % kPageBytes >= 24 && !random.chance(1, 24)) continue;
    SCOPED_TRACE(at);
    std::string bytes = sound;
    bytes[at] ^= static_cast<char>(1 << random.below(8));
    write(0, bytes);
    options.verified_bytes = random.chance(1, 2) ? 0 : 1 << 20;
    noticed += is_noticed();
  }
  EXPECT_GT(noticed, 500u);
}

TEST_F(LmdbCorruptionTest, NoZeroedSectorIsServed) {
  const std::string sound = create();
  for (size_t at = 0; at < sound.size() && !HasFailure(); at += kSectorBytes) {
    SCOPED_TRACE(at);
    write(0, std::string(sound).replace(at, kSectorBytes, kSectorBytes, '\0'));
    is_noticed();
  }
}

TEST_F(LmdbCorruptionTest, OneMetaPageIsEnough) {
  constexpr size_t kMetaBytes = 152;
  const std::string sound = create();
  for (size_t i = 0; i < 2 * kMetaBytes && !HasFailure(); ++i) {
    SCOPED_TRACE(i);
    std::string bytes = sound;
    bytes[i / kMetaBytes * kPageBytes + i % kMetaBytes] ^= static_cast<char>(1 << random.below(8));
    write(0, bytes);
    EXPECT_FALSE(is_noticed());
  }
}

// Such a file must not be taken for another program's, which nobody would repair.
TEST_F(LmdbCorruptionTest, AMetaPageMayLeadToAnyLeaf) {
  constexpr size_t kEntriesOffset = 120, kRootOffset = 128, kLowerOffset = 12, kHeaderBytes = 16;
  const std::string sound = create();
  for (size_t i = 4; i < 2 * sound.size() / kPageBytes && !HasFailure(); ++i) {
    SCOPED_TRACE(i);
    const size_t page = i / 2, meta = i % 2 * kPageBytes;
    const size_t lower = static_cast<uint8_t>(sound[page * kPageBytes + kLowerOffset]);
    std::string bytes = sound;
    bytes[meta + kRootOffset] = static_cast<char>(page);
    bytes[meta + kEntriesOffset] = static_cast<char>((lower - kHeaderBytes) / 2);
    write(0, bytes);
    EXPECT_FALSE(is_noticed());
  }
}

TEST_F(LmdbCorruptionTest, CorruptValueStaysCorruptUntilItIsRepaired) {
  const std::string sound = create(), key = key_of(40);
  const auto engine = *open();
  write(sound.find(records[key]) + 7, "!");
  EXPECT_EQ(read_all(*engine), 1u);
  EXPECT_EQ(engine->corruption().records(), std::vector{key});
  ASSERT_EQ(engine->defragment(), absl::OkStatus());
  EXPECT_EQ(read_all(*engine), 1u);
  const auto repair = [&](Engine::Writer& writer) {
    writer.repair(Bucket::key, key, records[key]);
    writer.repair(Bucket::key, key_of(41), "a sound record is kept");
  };
  ASSERT_EQ(engine->commit(repair), absl::OkStatus());
  engine->corruption().remove_record(key);
  scrub(*engine);
  EXPECT_EQ(read_all(*engine), 0u);
  EXPECT_TRUE(engine->corruption().empty());
}

TEST_F(LmdbCorruptionTest, ACorruptCompressedValueCanBeRepairedOrErased) {
  const std::string sound = create();
  const auto engine = *open();
  for (const int64_t revision : {80, 81, 82}) {
    EXPECT_EQ(sound.find(records[key_of(revision)]), std::string::npos);
    const std::string literal = records[key_of(revision)].substr(0, 40);
    for (size_t at = sound.find(literal); at != std::string::npos; at = sound.find(literal, at + 1))
      write(at - 6, std::string(100, '\0'));  // from the checksum on
  }
  EXPECT_EQ(read_all(*engine), 3u);
  const auto repair = [&](const std::string& key) {
    return engine->commit([&](Engine::Writer& writer) { writer.repair(Bucket::key, key, records[key]); });
  };
  EXPECT_EQ(repair(key_of(80)), absl::OkStatus());
  erase(*engine, 81);
  ASSERT_EQ(engine->defragment(), absl::OkStatus());  // compares the digests
  EXPECT_EQ(engine->corruption().records(), std::vector{key_of(82)});
  EXPECT_EQ(repair(key_of(82)), absl::OkStatus());
  EXPECT_EQ(read_all(*engine), 0u);
}

TEST_F(LmdbCorruptionTest, AFileOfVersion010StaysUncompressedUntilItIsDefragmented) {
  MDB_env* old = nullptr;
  MDB_txn* txn = nullptr;
  MDB_dbi dbi = 0;
  mdb_env_create(&old), mdb_env_set_maxdbs(old, lmdb::kTreeCount);
  ASSERT_EQ(mdb_env_open(old, options.path.c_str(), MDB_NOSUBDIR, 0600), 0);
  mdb_txn_begin(old, nullptr, 0, &txn);
  for (size_t i = 0; i < lmdb::kTreeCount; ++i)
    mdb_dbi_open(txn, std::string(lmdb::tree_name(i)).c_str(), MDB_CREATE, &dbi);
  std::string name = "~summary", summary = lmdb::encode_summary(1, {});
  MDB_val key{name.size(), name.data()}, value{summary.size(), summary.data()};
  mdb_dbi_open(txn, nullptr, 0, &dbi), mdb_put(txn, dbi, &key, &value, 0);
  ASSERT_EQ(mdb_txn_commit(txn), 0);
  mdb_env_close(old);

  const auto engine = *open();
  put_object(*engine, 2, 1000);
  const auto has = [&](std::string_view bytes) {
    return env::read_file(files, options.path, 1 << 30)->find(bytes) != std::string::npos;
  };
  EXPECT_TRUE(has(records[key_of(2)]) && !has("2:key"));
  ASSERT_EQ(engine->defragment(), absl::OkStatus());
  EXPECT_TRUE(!has(records[key_of(2)]) && has("2:key"));
  EXPECT_EQ(read_all(*engine), 0u);
}

// A branch may then have another form of a key than its leaf.
TEST_F(LmdbCorruptionTest, RecordsMayChangeBetweenCompressedAndPlain) {
  auto engine = *open();
  for (int i = 0; i < 2000; ++i) {
    const int64_t revision = random.between(2, 200);
    const size_t bytes = random.chance(1, 20) ? 65'528 + random.below(8) : random.below(5000);
    i % 5 == 0   ? erase(*engine, revision)
    : i % 2 == 0 ? put(*engine, revision, bytes)
                 : put_object(*engine, revision, bytes);
  }
  engine.reset();
  EXPECT_FALSE(is_noticed());
}

TEST_F(LmdbCorruptionTest, AReaderOfAReplacedFileCausesNoRebuild) {
  const size_t bytes = create().size();
  const auto engine = *open();
  const auto old_file = *files.open(options.path, env::OpenMode::read_write);
  const auto reader = engine->make_reader();
  reader->begin();
  ASSERT_EQ(engine->defragment(), absl::OkStatus());
  ASSERT_EQ(old_file->write_at(2 * kPageBytes, std::string(bytes, '\0')), absl::OkStatus());
  std::string_view value;
  EXPECT_FALSE(reader->get(Bucket::key, key_of(41), value));
  EXPECT_TRUE(is_corruption(reader->take_error()));
  reader->end();
  EXPECT_TRUE(engine->corruption().empty());
}

// Seed 30013663 of the simulator.
TEST_F(LmdbCorruptionTest, PagesOfAnotherValueAreNotFreed) {
  auto engine = *open();
  ASSERT_TRUE(engine
                  ->commit([&](Engine::Writer& writer) {
                    for (int64_t revision = 2; revision < 10; ++revision)
                      writer.put(Bucket::key, key_of(revision), std::string(3000, 'v'));
                  })
                  .ok());
  const size_t pointer = env::read_file(files, options.path, 1 << 30)->find(key_of(5)) + key_of(5).size();
  const char flipped = static_cast<char>(env::read_file(files, options.path, 1 << 30)->at(pointer) ^ 1);
  write(pointer, {&flipped, 1});
  const absl::Status status = engine->commit([&](Engine::Writer& writer) { writer.erase(Bucket::key, key_of(5)); });
  EXPECT_TRUE(is_corruption(status) && status.ToString().find("another value") != std::string::npos) << status;
}

TEST_F(LmdbCorruptionTest, PagesBehindAValueAreNotFreed) {
  for (const Bucket bucket : {Bucket::key, Bucket::lease}) {
    auto engine = *open();
    const std::string value(3000, bucket == Bucket::key ? 'k' : 'l');
    const auto erase = [&](int64_t revision) {
      return engine->commit([&](Engine::Writer& writer) { writer.erase(bucket, key_of(revision)); });
    };
    const auto fill = [&](Engine::Writer& writer) {
      writer.put(bucket, key_of(2), value);
      if (bucket != Bucket::key) writer.put(bucket, key_of(3), std::string(20000, 'x'));  // leaves spare pages
      for (int64_t revision = 3; revision < 10; ++revision)
        writer.put(bucket, key_of(revision), std::string(3000, 'v'));
    };
    ASSERT_EQ(engine->commit(fill), absl::OkStatus());
    EXPECT_EQ(erase(3), absl::OkStatus());
    const size_t count = env::read_file(files, options.path, 1 << 30)->find(value) - 4;
    write(count, "\3");
    const absl::Status status = erase(2);
    EXPECT_TRUE(is_corruption(status) && status.ToString().find("too many pages") != std::string::npos) << status;
    write(count, "\1");
  }
}

// LMDB would find an entry twice, and use its pages twice.
TEST_F(LmdbCorruptionTest, ABranchOfTheFreeListIsChecked) {
  auto engine = *open();
  const auto reader = engine->make_reader();
  reader->begin();  // keeps all entries of the list
  for (int64_t revision = 2; revision < 200; ++revision) put(*engine, revision, 10);
  reader->end();
  // Only the free list has keys of eight bytes. Its earlier versions are changed too.
  const std::string file = *env::read_file(files, options.path, 1 << 30);
  for (size_t page = 2 * kPageBytes; page < file.size(); page += kPageBytes) {
    const auto number_at = [&](size_t offset) { return lmdb::load<uint16_t>(&file[page + offset]); };
    if (number_at(10) != 1) continue;  // not a branch
    if (const size_t second = number_at(18); number_at(second + 6) == 8) write(page + second + 9, "\1");
  }
  const absl::Status status = engine->commit([&](Engine::Writer& writer) { writer.erase(Bucket::key, key_of(2)); });
  EXPECT_TRUE(is_corruption(status) && status.ToString().find("out of order") != std::string::npos) << status;
}

// Each of its records is intact, but the newest ones are missing.
TEST_F(LmdbCorruptionTest, ScrubberNoticesALostWrite) {
  const std::string old = create();
  const auto engine = *open();
  put(*engine, 100, 30);
  const std::string now = *env::read_file(files, options.path, 1 << 30);
  const size_t page = now.find(key_of(100)) / kPageBytes * kPageBytes;
  std::string before = old.substr(old.find(key_of(79)) / kPageBytes * kPageBytes, kPageBytes);
  write(page, before.replace(0, 8, now.substr(page, 8)));  // with the right page number
  scrub(*engine);
  EXPECT_TRUE(is_corruption(engine->corruption().structure()));
}

TEST_F(LmdbCorruptionTest, SweepsSeeTheCommitsBetweenTheirSteps) {
  create();
  const auto engine = *open();
  int copies = 0, scrubs = 0;
  std::string position;
  for (int64_t next = 100; next < 600; ++next) {
    put(*engine, next, random.below(300));
    erase(*engine, static_cast<int64_t>(random.below(next)));
    position = engine->scrub_step(position, 1000).value();
    scrubs += position.empty();
    copies += next % 200 < 100 && engine->defragment_step(1000).value();
  }
  EXPECT_GT(std::min(copies, scrubs), 1);
  EXPECT_EQ(read_all(*engine), 0u);
  EXPECT_TRUE(engine->corruption().empty());
}

}  // namespace
}  // namespace holdfast::backend
