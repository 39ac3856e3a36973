// Tests when BackendMaintenance returns free pages to the file system because the disk is full.
#include "backend/backend_maintenance.h"

#include "gtest/gtest.h"
#include "test/storage/backend/test_world.h"

namespace holdfast::backend {
namespace {

constexpr int64_t kMiB = 1 << 20;

// Has many free pages, on a disk without space for a copy.
class CrampedEngine final : public Engine {
 public:
  EngineSizes sizes() override { return {.file_bytes = 900 * kMiB, .in_use_bytes = 500 * kMiB}; }
  std::optional<env::DiskSpace> disk_space() override { return env::DiskSpace{total, available}; }
  absl::StatusOr<bool> defragment_step(size_t) override { return absl::ResourceExhaustedError("no space"); }
  absl::StatusOr<bool> punch_step() override { return has_holes = true; }

  std::unique_ptr<Reader> make_reader() override { return nullptr; }
  absl::Status commit(absl::FunctionRef<void(Writer&)>) override { return absl::OkStatus(); }
  void release_pages() override {}
  absl::StatusOr<std::unique_ptr<Engine>> make_successor() override { return nullptr; }
  absl::Status sync() override { return absl::OkStatus(); }
  absl::Status take_place_of(Engine&) override { return absl::OkStatus(); }

  uint64_t total = 10'000 * kMiB, available = 60 * kMiB;
  bool has_holes = false;
};

class BackendMaintenanceTest : public testing::Test {
 protected:
  // Meanwhile, another process writes `bytes` a second.
  void pass_seconds(int seconds, uint64_t bytes) {
    for (; seconds > 0; --seconds) {
      engine.available -= std::min(engine.available, bytes);
      world.clock.advance(std::chrono::seconds(1));
      while (maintenance.step() == env::Duration(0)) {
      }
    }
  }

  TestWorld world;
  CrampedEngine engine;
  BackendMaintenance maintenance{engine, {.maintains_itself = true}, world.backend_environment(), [] {}};
};

TEST_F(BackendMaintenanceTest, PunchesHolesIfTheFreeSpaceIsSteady) {
  pass_seconds(10, 4096);
  EXPECT_TRUE(engine.has_holes);
}

TEST_F(BackendMaintenanceTest, KeepsItsPagesFromAProgramThatFillsTheDisk) {
  pass_seconds(100, kMiB);
  absl::Status outcome;
  maintenance.defragment([&](absl::Status status) { outcome = std::move(status); });
  pass_seconds(1, kMiB);
  EXPECT_TRUE(absl::IsResourceExhausted(outcome));
  EXPECT_FALSE(engine.has_holes);
}

TEST_F(BackendMaintenanceTest, PunchesHolesOnRequestIfTheDatabaseHasFilledTheDisk) {
  engine.total = 1200 * kMiB;
  engine.available = 0;
  maintenance.defragment([](const absl::Status&) {});
  pass_seconds(1, 0);
  EXPECT_TRUE(engine.has_holes);
}

}  // namespace
}  // namespace holdfast::backend
