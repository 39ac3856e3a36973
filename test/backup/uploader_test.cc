// Tests the uploader of a whole member in virtual time: wrong clocks, restarts, and stores that misbehave.
#include "backup/uploader.h"

#include "gmock/gmock.h"
#include "rpc.pb.h"
#include "sim/restoring_machine.h"
#include "test/member/member_world.h"

namespace holdfast::backup {
namespace {

using namespace std::chrono_literals;
using testing::HasSubstr;

struct OddStore final : ObjectStore {
  absl::StatusOr<std::unique_ptr<Upload>> create(const std::string& name) override {
    if (is_down) return absl::UnavailableError("down");
    if (overwrites) RETURN_IF_ERROR(remove(name));
    return real->create(name);
  }
  absl::StatusOr<std::string> read(const std::string& name, uint64_t offset, size_t size) override {
    return is_down ? absl::UnavailableError("down") : real->read(name, offset, size);
  }
  absl::StatusOr<std::vector<std::string>> list(const std::string& directory) override { return real->list(directory); }
  absl::Status remove(const std::string& name) override { return real->remove(name); }
  void cancel() override {}

  struct Counter final : env::RandomSource {
    uint64_t next() override { return ++count; }
    uint64_t count = 0;
  } random;
  sim::SimDisk disk{1};
  std::unique_ptr<ObjectStore> real = open_directory_store(disk, random, "/store");
  bool is_down = false, overwrites = false;
};

class Uploading : public testing::Test {
 protected:
  Uploading() {
    w.before_start = [this] {
      sim::SimProcess& p = *w.process;
      uploader = std::make_unique<Uploader>(
          Uploader::Parts{.source = w.member->backup_source(),
                          .environment = {w.clock, p.random(), p.secrets(), w.disk, p, w.metrics, w.log},
                          .log = {p.add_executor("backup-log"), store},
                          .bulk = {p.add_executor("backup-bulk"), store},
                          .request_scrub = [this] { ++scrub_requests; }},
          options);
      uploader->start();
    };
  }
  ~Uploading() override { crash(); }

  void boot() {
    w.boot();
    w.run_for(10s);
  }
  void crash() {
    w.process->kill();
    uploader.reset();
    w.crash();
  }
  // Returns a time after the put.
  int64_t put() {
    etcdserverpb::PutRequest request;
    request.set_key("k");
    request.set_value(std::string(1000, 'v'));
    w.member->proposer().propose(w.context(), api::Command::put, request.SerializeAsString(), [](auto) {});
    w.run_for(50ms);
    const int64_t time = w.clock.unix_nanoseconds();
    w.run_for(50ms);
    return time;
  }
  // Returns the revision, or the error.
  std::string restored(const RestoreTarget& target) {
    w.run_for(10s);
    const Catalog catalog = *read_catalog(store);
    const auto timeline = choose_timeline(catalog, "", target);
    if (!timeline.ok()) return timeline.status().ToString();
    sim::RestoringMachine machine;
    const auto result = restore({store, options.key}, machine.place(), **timeline, target);
    return result.ok() ? std::to_string(result->restore_point.revision.value) : result.status().ToString();
  }

  member::MemberWorld w{1};
  OddStore store;
  Uploader::Options options{.interval = 1s, .retention = 1min, .audit_rounds = 5};
  std::unique_ptr<Uploader> uploader;
  int scrub_requests = 0;
};

TEST_F(Uploading, AClockThatWasAheadDeletesNothingAndHidesNoLaterTime) {
  boot();
  const int64_t early = put();
  for (const env::Duration step : {1000h, 1000h, -2000h}) {
    w.clock.jump_wall(step);
    put();
    w.run_for(8s);
  }
  const int64_t late = put();
  put();
  EXPECT_EQ(restored({.time = early}), "2");
  EXPECT_EQ(restored({.time = late}), "6");
}

TEST_F(Uploading, ARestartDuringAnOutageKeepsTheLogButRefusesItsTimes) {
  options.retention = {};
  boot();
  store.is_down = true;
  const int64_t time = put();
  for (int i = 0; i < 1000; ++i) put();
  crash();
  boot();
  w.run_for(2min);
  store.is_down = false;
  EXPECT_EQ(restored({.revision = Revision(3)}), "3");
  EXPECT_EQ(restored({}), "1002");
  EXPECT_THAT(restored({.time = time}), HasSubstr("a restart has lost the times"));
}

TEST_F(Uploading, RequestsOneScrubIfItCannotReadTheWal) {
  boot();
  store.is_down = true;
  put();
  w.run_for(30s);
  EXPECT_EQ(scrub_requests, 0);
  const std::string path = w.member->backup_source().wal_dir + "/0000000000000000-0000000000000000.wal";
  const auto segment = w.disk.open(path, env::OpenMode::create_or_open);
  const std::string bytes = *env::read_file(w.disk, path, UINT32_MAX);
  ASSERT_TRUE((*segment)->write_at(bytes.find("vvvv"), "!").ok());
  store.is_down = false;
  w.run_for(120s);
  EXPECT_EQ(scrub_requests, 1);
}

TEST_F(Uploading, AStoreThatOverwritesIsReported) {
  store.overwrites = true;
  boot();
  EXPECT_THAT(uploader->state().error, HasSubstr("If-None-Match"));
  store.overwrites = false;
  w.run_for(10s);
  EXPECT_EQ(uploader->state().error, "");
}

TEST_F(Uploading, ObjectsThatExpireDuringAVerificationAreNoFault) {
  boot();
  const StoredTimeline listed = read_catalog(store)->front();
  w.run_for(5min);
  ASSERT_GT(read_catalog(store)->front().logs.front(), listed.last_sequence);
  EXPECT_THAT(verify({store, options.key}, listed)->faults, testing::IsEmpty());
}

}  // namespace
}  // namespace holdfast::backup
