// Tests the defragmentation before a member serves requests.
#include <gtest/gtest.h>

#include "base/log.h"
#include "datadir/bootstrap.h"

namespace holdfast::datadir {
namespace {

// Only has a size, and counts its defragmentations.
class SizedEngine : public backend::Engine {
 public:
  std::unique_ptr<Reader> make_reader() override { return nullptr; }
  absl::Status commit(absl::FunctionRef<void(Writer&)>) override { return absl::OkStatus(); }
  backend::EngineSizes sizes() override { return {.file_bytes = 10 << 20, .in_use_bytes = 3 << 20}; }
  absl::StatusOr<bool> defragment_step(size_t) override {
    ++defragmentations;
    return true;
  }
  void release_pages() override {}
  absl::StatusOr<std::unique_ptr<Engine>> make_successor() override { return absl::UnimplementedError(""); }
  absl::Status sync() override { return absl::OkStatus(); }
  absl::Status take_place_of(Engine&) override { return absl::OkStatus(); }

  int defragmentations = 0;
};

TEST(DefragmentAtStart, OnlyIfItFreesEnough) {  // F-101 TLS-16
  SizedEngine engine;
  NullLogger log;
  for (const uint64_t megabytes : {0, 8}) EXPECT_TRUE(defragment_at_start(engine, megabytes << 20, log).ok());
  EXPECT_EQ(engine.defragmentations, 0);
  EXPECT_TRUE(defragment_at_start(engine, uint64_t{7} << 20, log).ok());
  EXPECT_EQ(engine.defragmentations, 1);
}

}  // namespace
}  // namespace holdfast::datadir
