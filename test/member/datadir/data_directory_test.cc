// Tests the start of a member in each kind of data directory, with an error in each disk operation in turn, and the
// directories that a start refuses.
#include <functional>

#include "backend/backend.h"
#include "base/wire.h"
#include "datadir/data_check.h"
#include "datadir/snapshot_import.h"
#include "gmock/gmock.h"
#include "membership/v2_store.h"
#include "sim/sim_disk.h"
#include "sim/sim_process.h"
#include "test/state/membership/v2_put.h"
#include "test/storage/backend/bbolt_fixture.h"
#include "test/storage/backend/failing_engine.h"
#include "test/storage/backend/image_file.h"
#include "test/storage/wal/wal_fixture.h"
#include "test/throwing_process.h"
#include "wal/snap_file.h"

namespace holdfast::datadir {
namespace {

using backend::Contents;
using testing::HasSubstr;

constexpr char kEtcdDatabase[] = "/data/member/snap/db";
constexpr char kInterim[] = "/data/member/snap/holdfast.lmdb";
constexpr char kReceived[] = "/data/member/snap/0000000000000004.snap.db";
constexpr char kSnapFile[] = "/data/member/snap/0000000000000002-0000000000000004.snap";

std::string big_endian(uint64_t value) {
  std::string bytes;
  wire::append_be64(bytes, value);
  return bytes;
}

// Returns the records of a database that has applied the entry `index` and lists one member.
Contents database_at(uint64_t index, uint64_t member = 1) {
  const membership::MemberRecord record{.id = MemberId(member), .peer_urls = {"http://one"}};
  return {{{"meta", "consistent_index"}, big_endian(index)},
          {{"meta", "term"}, big_endian(2)},
          {{"members", membership::member_key(record.id)}, membership::to_json(record)}};
}

// A data directory on a simulated disk. Its backend is an image in memory and an empty file.
struct Directory {
  Directory() {
    config.name = "one";
    config.data_dir = "/data";
    config.initial_cluster = {{"one", {"http://one"}}};
    config.wal_segment_bytes = 4096;
    config.wal_zero_ahead_bytes = 0;
  }

  void write(const std::string& path, std::string_view bytes) {
    CHECK(disk.create_directories(config.snap_dir()).ok() && disk.remove_all(path).ok());
    const auto file = *disk.open(path, env::OpenMode::create);
    CHECK(file->write_at(0, bytes).ok() && file->sync().ok());
    for (const char* directory : {"/", "/data", "/data/member", "/data/member/snap"})
      CHECK(disk.sync_directory(directory).ok());
  }
  void write_backend(const Contents& contents, const std::string& path = kEtcdDatabase) {
    write(path, "");
    image = backend::image_of(contents);
  }
  // Writes the log of member 1: a snapshot at 4 with its file, and the entries 5 and 6.
  void write_log(std::string_view last_entry = "x") {
    membership::RaftCluster cluster;
    membership::RecordChanges ignored;
    cluster.add({.id = MemberId(1), .peer_urls = {"http://one"}}, ignored);
    write_snap_file(membership::to_v2_store_json(cluster));
    const auto log = *wal::Wal::create(healthy.world, {.segment_bytes = 4096}, config.wal_path(),
                                       wal::encode(wal::Metadata{MemberId(1), ClusterId(9)}));
    const raft::Entry entries[] = {wal::entry(5, 2, "x"), wal::entry(6, 2, last_entry)};
    CHECK(log->save_received(wal::snapshot(4, 2), wal::state(2, 1, 6), entries).ok());
  }
  void write_snap_file(std::string_view v2_store) {
    write(kSnapFile, wal::encode_snapshot_file(
                         {.data = SharedBytes(v2_store), .metadata = {{.voters = {MemberId(1)}}, Index(4), Term(2)}}));
  }

  absl::StatusOr<OpenedStorage> start(Failure& failure) {
    files.emplace(disk, failure);
    const cluster::Environment world{healthy.clock, random, secrets, *files, process, healthy.metrics, healthy.logger};
    return open_storage(config, world, engine_opener(failure), {});
  }
  absl::StatusOr<OpenedStorage> start() { return start(no_failure); }
  // Returns the first reason why check_data_directory() expects a start to fail.
  absl::Status check(Failure& failure) {
    files.emplace(disk, failure);
    const auto found = check_data_directory(wal::TestWorld(*files).world, config, backend_reader());
    if (!found.ok()) return found.status();
    checked_index = found->applied;
    return !found->log.ok() ? found->log : !found->database.ok() ? found->database : found->both;
  }
  absl::Status check() { return check(no_failure); }
  cluster::OpenBackendFile backend_reader() {
    return [this](const std::string&) { return std::make_unique<backend::ImageFile>(*image); };
  }
  cluster::OpenEngine engine_opener(Failure& failure) {
    return [this, &failure](const std::string& path) -> absl::StatusOr<std::unique_ptr<backend::Engine>> {
      if (auto file = files->open(path, env::OpenMode::create_or_open); !file.ok()) return file.status();
      return std::make_unique<backend::FailingEngine>(backend::make_memory_engine(image), failure);
    };
  }

  cluster::MemberConfig config;
  sim::SimDisk disk{1};
  std::shared_ptr<backend::MemoryImage> image = std::make_shared<backend::MemoryImage>();
  wal::TestWorld healthy{disk};
  Failure no_failure{0, 0};
  std::optional<FailingFileSystem> files;
  sim::SimRandom random{1};
  sim::SimSecretRandom secrets{1};
  ThrowingProcess process;
  Index checked_index;
};

struct DirectoryKind {
  std::string name;
  std::function<void(Directory&)> prepare;
  uint64_t applied;  // the consistent index after the start
};
void PrintTo(const DirectoryKind& kind, std::ostream* out) { *out << kind.name; }

const DirectoryKind kDirectoryKinds[] = {
    {"Own", [](Directory& d) { d.write_backend(database_at(5)); }, 5},
    {"OwnUnderItsEarlyName", [](Directory& d) { d.write_backend(database_at(5), kInterim); }, 5},
    {"OwnWithAReceivedSnapshot",  // SNP-04
     [](Directory& d) {
       d.write_backend(database_at(2));
       d.write(kReceived, backend::write_bbolt(database_at(3)));  // etcd before 3.5 may store an older index
     },
     4},
    {"OwnWithAnEmptyDatabaseOfEtcd",
     [](Directory& d) {
       d.write_backend(database_at(5), kInterim);
       d.write(kEtcdDatabase, backend::write_bbolt(Contents{}));
     },
     5},
    {"Etcd", [](Directory& d) { d.write(kEtcdDatabase, backend::write_bbolt(database_at(5))); }, 5},
    {"EtcdWithAReceivedSnapshot",
     [](Directory& d) {
       d.write(kEtcdDatabase, backend::write_bbolt(database_at(2)));
       d.write(kReceived, backend::write_bbolt(database_at(4)));
     },
     4},
    {"EtcdWithMembersOfAnotherCluster",
     [](Directory& d) { d.write(kEtcdDatabase, backend::write_bbolt(database_at(5, 7))); }, 5}};

class StartErrorTest : public testing::TestWithParam<DirectoryKind> {
 protected:
  static void expect_complete(Directory& directory, const absl::StatusOr<OpenedStorage>& opened_storage) {
    ASSERT_TRUE(opened_storage.ok()) << opened_storage.status();
    EXPECT_EQ(opened_storage->log.member, MemberId(1));
    EXPECT_EQ(last_index(opened_storage->log), Index(6));
    Contents expected = database_at(GetParam().applied);
    if (std::string_view(GetParam().name).ends_with("AnotherCluster"))
      expected[{"meta", "confState"}] = R"({"voters":[1],"auto_leave":false})";
    EXPECT_EQ(directory.image->state->buckets, backend::image_of(expected)->state->buckets);
    EXPECT_EQ(*backend::format_of(directory.disk, kEtcdDatabase), backend::FileFormat::empty);
    EXPECT_FALSE(*directory.disk.exists(kInterim));
  }
};

// DIR-01
TEST_P(StartErrorTest, FailedStartCanBeRepeated) {
  for_each_failure([](Failure& failure) {
    Directory directory;
    directory.write_log();
    GetParam().prepare(directory);
    failure.begin();
    if (const auto first = directory.start(failure); first.ok()) {
      expect_complete(directory, first);
    } else {
      EXPECT_TRUE(is_injected(first.status()));
    }
    directory.disk.crash();
    expect_complete(directory, directory.start());
  });
}

TEST_P(StartErrorTest, CheckReportsTheErrorAndChangesNothing) {
  Directory directory;
  directory.write_log();
  GetParam().prepare(directory);
  const std::vector<std::string> before = directory.disk.files_under("/");
  for_each_failure([&](Failure& failure) {
    failure.begin();
    if (const absl::Status status = directory.check(failure); status.ok()) {
      EXPECT_EQ(directory.checked_index, Index(GetParam().applied));
    } else {
      EXPECT_TRUE(is_injected(status));
    }
    EXPECT_EQ(directory.disk.files_under("/"), before);
  });
}

INSTANTIATE_TEST_SUITE_P(Kinds, StartErrorTest, testing::ValuesIn(kDirectoryKinds), testing::PrintToStringParamName());

// Each case corrupts a valid etcd data directory. `holdfastutl check` must give the same reason as server startup.
TEST(DataDirectory, UnusableDirectoriesAreRefusedAndKept) {
  const auto with_record = [](std::string bucket, std::string key, std::string value) {
    return [=](Directory& d) {
      Contents contents = database_at(5);
      contents[{bucket, key}] = value;
      d.write(kEtcdDatabase, backend::write_bbolt(contents));
    };
  };
  const auto without = [](std::string path) { return [=](Directory& d) { CHECK(d.disk.remove_all(path).ok()); }; };
  const std::pair<std::function<void(Directory&)>, std::string> cases[] = {
      {without(kEtcdDatabase), "database file (/data/member/snap/db) of the backend is missing"},  // DIR-06
      {with_record("meta", "consistent_index", big_endian(3)),
       "database file (/data/member/snap/db index 3) does not match with snapshot (index 4)"},
      {with_record("meta", "storageVersion", "3.8.0"), "its storage version 3.8.0 is newer than this server's, 3.7"},
      {with_record("cluster", "clusterVersion", "3.8.0"), "its cluster version 3.8.0 is newer than this server's, 3.7"},
      {with_record("lease", "1", "\xff"), "a record of the bucket \"lease\" is corrupt"},
      {[](Directory& d) { d.write(kEtcdDatabase, backend::write_bbolt(database_at(5)).substr(0, 10'000)); },
       "bbolt file /data/member/snap/db: is truncated"},
      {[](Directory& d) { d.write_snap_file(R"({"Root":{"Children":{"1":{"Children":{"k":{}}}}}})"); },
       "it holds keys of etcd's v2 API"},
      {[](Directory& d) {
         CHECK(d.disk.remove_all(d.config.wal_path()).ok());
         d.write_log(membership::to_v2_put(1, "/1/k", "v"));
       },
       "its WAL holds keys of etcd's v2 API, which would be lost (entry 6: PUT /1/k)"}};
  for (const auto& [corruption, reason] : cases) {
    Directory directory;
    directory.write_log();
    directory.write(kEtcdDatabase, backend::write_bbolt(database_at(5)));
    corruption(directory);
    const std::vector<std::string> before = directory.disk.files_under("/");
    EXPECT_THAT(message(directory.check()), HasSubstr(reason));
    EXPECT_THAT(message(directory.start().status()), HasSubstr(reason));
    EXPECT_EQ(directory.disk.files_under("/"), before) << reason;
  }
}

TEST(DataDirectory, TakeoverIsRefusedIfItIsUnclearWhichDataCounts) {
  Directory directory;
  const auto refusal = [&] { return std::string(message(directory.start().status())); };
  directory.write(kEtcdDatabase, backend::write_bbolt(database_at(5, 7)));
  EXPECT_THAT(refusal(), HasSubstr("it has a database (/data/member/snap/db) but no WAL in /data/member/wal"));
  directory.write_log();
  {
    const auto of_etcd = wal::Wal::open_newest(directory.healthy.world, {.segment_bytes = 4096}, "/data/member/wal");
    EXPECT_THAT(refusal(), HasSubstr("data directory /data is in use by another process"));
  }
  directory.write_snap_file("{");
  EXPECT_THAT(refusal(), HasSubstr("neither its database nor its .snap file has member 1 of Raft's configuration"));
  EXPECT_THAT(message(directory.check()), HasSubstr("neither its database nor its .snap file has member 1"));
  directory.write(kEtcdDatabase, backend::write_bbolt(database_at(5)));
  directory.write_backend(database_at(6), kInterim);
  EXPECT_THAT(refusal(), HasSubstr("holdfast.lmdb is newer (index 6) than etcd's /data/member/snap/db (index 5)"));
  EXPECT_TRUE(*directory.disk.exists(kEtcdDatabase));
}

// The log says which snapshot is valid (WAL-14).
TEST(DataDirectory, TakeoverNeedsNoSnapFile) {
  for (const bool corrupted : {false, true}) {
    Directory directory;
    directory.write_log();
    directory.write(kEtcdDatabase, backend::write_bbolt(database_at(5)));
    ASSERT_TRUE(directory.disk.remove(kSnapFile).ok());
    if (corrupted) directory.write(kSnapFile, "damaged");
    EXPECT_EQ(directory.start().status(), absl::OkStatus());
    EXPECT_TRUE(directory.healthy.logger.has("failed to read a snap file"));
  }
}

TEST(DataDirectory, WithoutASnapFileTheLogSaysWhoTheMembersAre) {
  Directory directory;
  directory.write_log();
  directory.write(kEtcdDatabase, backend::write_bbolt(database_at(5, 7)));
  ASSERT_TRUE(directory.disk.remove(kSnapFile).ok());
  EXPECT_THAT(message(directory.start().status()), HasSubstr("lists none of the database's members"));
}

// `holdfastutl recover` needs the database then.
TEST(DataDirectory, DatabaseOfEtcdThatIsAheadOfItsLogIsStillGood) {
  Directory directory;
  directory.write_log();
  directory.write(kEtcdDatabase, backend::write_bbolt(database_at(9)));
  const auto found = *read_data_directory(directory.healthy.world, directory.config, nullptr);
  EXPECT_EQ(found.database, absl::OkStatus());
  EXPECT_TRUE(absl::IsDataLoss(found.both));
  EXPECT_EQ(directory.start().status(), found.both);
}

TEST(DataDirectory, CheckNamesWhatIsMissingOrTooNew) {
  Directory directory;
  const absl::Status no_log = absl::NotFoundError(
      "there is no write-ahead log in /data/member/wal, so this isn't the data directory of a member");
  EXPECT_EQ(directory.check(), no_log);
  EXPECT_EQ(read_data_directory(directory.healthy.world, directory.config, nullptr).status(), no_log);
  directory.write_log();
  directory.write_backend({{{"meta", "storageVersion"}, "3.8.0"}});
  EXPECT_THAT(message(directory.check()), HasSubstr("the storage version 3.8.0 of /data/member/snap/db"));
  directory.write_backend(database_at(3));
  EXPECT_THAT(message(directory.check()), HasSubstr("index 3) does not match with snapshot (index 4)"));
}

// `holdfastutl recover` uses whichever of the two is left.
TEST(DataDirectory, LogAndDatabaseAreReadWithoutEachOther) {
  Directory directory;
  directory.files.emplace(directory.disk, directory.no_failure);
  const auto read = [&] {
    return read_data_directory(directory.healthy.world, directory.config, directory.backend_reader());
  };
  directory.write_log();
  EXPECT_TRUE(absl::IsDataLoss(read().value().database));
  EXPECT_EQ(read().value().last, Index(6));

  directory.write_backend(database_at(5));
  directory.disk.set_hook([](const sim::DiskOperation& operation) {
    return operation.path == "/data/member/wal" ? absl::DataLossError("unreadable") : absl::OkStatus();
  });
  EXPECT_EQ(read().value().log, absl::DataLossError("unreadable"));
  EXPECT_EQ(read().value().applied, Index(5));
}

// DIR-02, MEM-03
TEST(DataDirectory, FirstStartNeedsItsOwnNameAndNoProxyDirectory) {
  Directory directory;
  const auto refusal = [&] { return std::string(message(directory.start().status())); };
  ASSERT_TRUE(directory.disk.create_directories("/data/proxy").ok());
  EXPECT_EQ(refusal(), "data directory /data belongs to a proxy, which is not supported");
  ASSERT_TRUE(directory.disk.create_directories("/data/member").ok());
  EXPECT_EQ(refusal(), "invalid datadir; both member and proxy directories exist");
  ASSERT_TRUE(directory.disk.remove("/data/proxy").ok());
  directory.config.name = "two";
  EXPECT_EQ(refusal(), "couldn't find local name \"two\" in the initial cluster configuration");
  directory.config.initial_cluster["two"] = {"http://one"};
  EXPECT_THAT(refusal(), HasSubstr("member exists with identical ID"));
  EXPECT_TRUE(directory.disk.files_under("/").empty());
}

// A log without entries may be that of a member that joins, and its flags may describe the cluster's first day.
TEST(DataDirectory, AnExistingLogNeverBootstrapsACluster) {
  Directory directory;
  EXPECT_EQ(directory.start().value().log.initial_members.size(), 1u);
  EXPECT_EQ(directory.start().value().log.initial_members.size(), 0u);
}

TEST(DataDirectory, LogWithMalformedMetadataIsRefused) {
  Directory directory;
  directory.write_backend({});
  ASSERT_TRUE(wal::Wal::create(directory.healthy.world, {.segment_bytes = 4096}, "/data/member/wal", "\xff").ok());
  EXPECT_EQ(message(directory.start().status()), "failed to read WAL metadata: malformed metadata");
}

}  // namespace
}  // namespace holdfast::datadir
