// Tests that an OfflineMachine reports success only for what it has committed.
#include "recovery/offline_machine.h"

#include "backend/lmdb/lmdb_engine.h"
#include "gtest/gtest.h"
#include "raft_internal.pb.h"
#include "sim/sim_disk.h"
#include "test/manual_executor.h"
#include "test/throwing_process.h"

namespace holdfast::recovery {
namespace {

// Applies one large Put, limits the disk to `capacity_bytes`, and returns the result of close().
absl::Status close_after_put(uint64_t capacity_bytes) {
  sim::SimDisk disk(1);
  ThrowingProcess process;
  ManualClock clock;
  NullLogger log;
  env::NullMetrics metrics;
  const wal::WalEnvironment environment{disk, clock, log, metrics};
  EXPECT_TRUE(disk.create_directories("/data").ok());
  auto engine = backend::open_lmdb_engine({.path = "/data/db", .map_bytes = 1 << 30, .reserve_bytes = 64 << 10}, disk,
                                          process, log);
  const auto machine = OfflineMachine::open(environment, process, std::move(engine).value(), ClusterId(1),
                                            OfflineMachine::Compactions::postponed)
                           .value();
  etcdserverpb::InternalRaftRequest request;
  request.mutable_header()->set_id(1);
  request.mutable_put()->set_key("key");
  request.mutable_put()->set_value(std::string(1 << 20, 'v'));
  raft::Entry entry;
  entry.term = Term(1);
  entry.index = Index(1);
  entry.data = SharedBytes(request.SerializeAsString());
  EXPECT_EQ(machine->apply(entry), absl::OkStatus());
  disk.set_faults({.capacity_bytes = capacity_bytes});
  return machine->close();
}

TEST(OfflineMachine, CloseFailsIfTheLastBatchDoesNotFit) {
  EXPECT_EQ(close_after_put(UINT64_MAX), absl::OkStatus());
  EXPECT_EQ(close_after_put(256 << 10).code(), absl::StatusCode::kResourceExhausted);
}

}  // namespace
}  // namespace holdfast::recovery
