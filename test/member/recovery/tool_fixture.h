// ToolTest gives the offline operations a temporary directory, and creates small databases and members in it.
#pragma once

#include "backend/lmdb/lmdb_engine.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "membership/initial_cluster.h"
#include "os/posix_file_system.h"
#include "os/posix_host_files.h"
#include "raft_internal.pb.h"
#include "recovery/data_dir.h"
#include "recovery/new_cluster.h"
#include "recovery/offline_machine.h"
#include "recovery/snapshot_file.h"
#include "test/fuzz/counting_random.h"
#include "test/storage/wal/wal_fixture.h"
#include "test/support/scripted_dialog.h"
#include "test/support/status_matchers.h"
#include "test/support/temporary_directory.h"
#include "test/throwing_process.h"

namespace holdfast::recovery {

struct ToolTest : testing::Test {
  ToolTest() {
    dialog.on_pause = [this](env::Duration duration) { clock.now_ns += duration.count(); };
  }

  std::unique_ptr<backend::Engine> open_engine(const std::string& path) {
    return backend::open_lmdb_engine({.path = path, .sync = backend::Sync::no}, files, process, log).value();
  }

  // Puts the keys at the revisions 2, 3 and so on. Each value is "old".
  std::unique_ptr<OfflineMachine> make_database(const std::string& path, const std::vector<std::string>& keys) {
    auto machine = OfflineMachine::open(environment, process, open_engine(path), ClusterId(1),
                                        OfflineMachine::Compactions::at_once)
                       .value();
    uint64_t index = 0;
    for (const std::string& key : keys) {
      etcdserverpb::InternalRaftRequest request;
      request.mutable_header()->set_id(++index);
      request.mutable_put()->set_key(key);
      request.mutable_put()->set_value("old");
      EXPECT_EQ(machine->apply(wal::entry(index, 1, request.SerializeAsString())), absl::OkStatus());
    }
    EXPECT_EQ(machine->close(), absl::OkStatus());
    return machine;
  }

  // Both have the keys /a/1, /a/2 and /b/1 at revision 4.
  std::string make_snapshot() {
    make_database(root.file("source"), {"/a/1", "/a/2", "/b/1"});
    EXPECT_EQ(write_snapshot(tool, *open_engine(root.file("source")), root.file("snapshot")), absl::OkStatus());
    return root.file("snapshot");
  }
  DataDir make_member(const std::string& name) {
    cluster::MemberConfig config{.data_dir = root.file(name)};
    config.name = name;
    config.advertise_peer_urls = membership::parse_urls({"http://127.0.0.1:1"}).value();
    config.initial_cluster = {{name, config.advertise_peer_urls}};
    EXPECT_TRUE(files.create_directories(config.snap_dir()).ok());
    make_database(config.backend_path(), {"/a/1", "/a/2", "/b/1"});
    EXPECT_EQ(create_cluster(environment, config, *open_engine(config.backend_path()), Revision(0)), absl::OkStatus());
    return {config.data_dir};
  }

  void overwrite(const std::string& path, uint64_t offset, std::string_view bytes) {
    EXPECT_TRUE(files.open(path, env::OpenMode::read_write).value()->write_at(offset, bytes).ok());
  }
  std::string read(const std::string& path) { return env::read_file(files, path, 1 << 24).value(); }

  TemporaryDirectory root;
  os::PosixFileSystem files;
  RecordingLogger log{LogLevel::warn};
  os::PosixHostFiles host{log};
  wal::FixedClock clock;
  CountingRandom random;
  ThrowingProcess process;
  env::NullMetrics metrics;
  ScriptedDialog dialog;
  const ToolEnvironment tool{files, host, clock, random, process, metrics, log, dialog, std::chrono::seconds(1)};
  const wal::WalEnvironment environment = tool.wal_environment();
};

}  // namespace holdfast::recovery
