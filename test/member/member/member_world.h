// Runs a complete member in virtual time, with its WAL on a simulated disk and its backend in memory. The seed decides
// the order of the tasks on its executors. It can be stopped, or crashed with loss of unsynced data.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "backend/memory_engine.h"
#include "base/errors.h"
#include "gtest/gtest.h"
#include "member/member.h"
#include "sim/scheduler.h"
#include "sim/sim_disk.h"
#include "sim/sim_process.h"
#include "test/member/server/v3_world.h"
#include "test/support/recording_logger.h"

namespace holdfast::member {

struct MemberWorld {
  explicit MemberWorld(uint64_t seed) : scheduler(seed), disk(seed) {
    config.name = "one";
    config.data_dir = "/data";
    config.initial_cluster = {{"one", {"http://one"}}};
    config.advertise_peer_urls = {"http://one"};
    config.advertise_client_urls = {"http://one:2379"};
    // Small values, so that a short run takes many snapshots and writes many segments.
    config.snapshot_count = 150;
    config.snapshot_catchup_entries = 50;
    config.wal_segment_bytes = 64 * 1024;
  }
  ~MemberWorld() { end(); }

  // Starts the member and waits until it is ready.
  void boot() {
    start();
    ASSERT_TRUE(refused.ok()) << refused;
    ASSERT_TRUE(run_until([this] { return ready; })) << "not ready";
  }
  void start() {
    refused = absl::OkStatus();
    process = std::make_unique<sim::SimProcess>(scheduler, clock, sim::SimProcess::Options{.seed = next_seed()});
    process->set_busy_time([this] { return disk.take_busy_time() + std::exchange(busy_time_, {}); });
    image->before_commit = [this] {
      busy_time_ = commit_time;
      return absl::OkStatus();
    };
    process->on_death(on_death);
    io = &process->add_executor("io");
    apply_ = &process->add_executor("apply");
    const Member::Executors executors{
        process->add_executor("raft"),    process->add_executor("log"),  *apply_,
        process->add_executor("backend"), process->add_executor("bulk"), process->add_executor("timers")};
    apply_->post([this, executors] {
      auto opened =
          Member::open(config, {clock, process->random(), process->secrets(), *files, *process, metrics, log},
                       executors, [this](const std::string& path) { return open_engine(path); }, {*peers, nullptr});
      refused = opened.status();
      if (!opened.ok()) return;
      member = *std::move(opened);
      if (before_start) before_start();
      member->start({.ready = [this] { ready = true; }, .removed = {}});
    });
    ASSERT_TRUE(run_until([this] { return member != nullptr || !refused.ok(); }));
  }
  // Cuts the power: kills the process and loses a random part of the unsynced data.
  void crash() {
    end();
    disk.crash();
  }
  // Stops the member gracefully, as SIGTERM does.
  void stop() {
    bool stopped = false;
    member->stop([&stopped] { stopped = true; });
    EXPECT_TRUE(run_until([&stopped] { return stopped; })) << "does not stop";
    end();
    disk.end_process();
  }
  // Kills the process and leaves the disk as it is.
  void end() {
    if (process) process->kill();
    member.reset();
    process.reset();
    ready = false;
  }

  // Runs events until `done()` returns true, but at most one minute of virtual time.
  template <class Done>
  bool run_until(Done done) {
    const env::Instant end = scheduler.now() + std::chrono::minutes(1);
    while (!done()) {
      if (scheduler.now() > end || !scheduler.run_one()) return false;
    }
    return true;
  }
  void run_for(env::Duration time) { scheduler.run_until(scheduler.now() + time); }
  // Keeps the apply executor busy, as a long entry does.
  void block_apply(env::Duration time) {
    apply_->post([this, time] { busy_time_ = time; });
  }
  consensus::CallContext context() {
    consensus::CallContext context;
    context.reply_on = io;
    return context;
  }

  cluster::MemberConfig config;
  sim::SimScheduler scheduler;
  sim::SimClock clock{scheduler};
  sim::SimDisk disk;
  std::shared_ptr<backend::MemoryImage> image = std::make_shared<backend::MemoryImage>();
  env::FileSystem* files = &disk;
  std::function<std::unique_ptr<backend::Engine>(std::shared_ptr<backend::MemoryImage>)> make_engine =
      backend::make_memory_engine;
  std::function<void(const std::string&)> on_death = [](const std::string& message) {
    ADD_FAILURE() << "the member died: " << message;
  };
  std::function<void()> before_start;
  env::Duration commit_time{};  // virtual time that a backend commit takes
  server::MapMetrics metrics;
  RecordingLogger log{LogLevel::warn};
  consensus::NoPeers nobody;
  consensus::Peers* peers = &nobody;
  std::unique_ptr<sim::SimProcess> process;
  sim::SimExecutor* io = nullptr;  // runs the clients' requests
  std::unique_ptr<Member> member;
  absl::Status refused;  // error of the last start
  bool ready = false;

 private:
  env::Duration busy_time_{};
  sim::SimExecutor* apply_ = nullptr;
  uint64_t next_seed() { return scheduler.random().next(); }
  // The image contains the data. The bootstrap only checks that the file exists.
  absl::StatusOr<std::unique_ptr<backend::Engine>> open_engine(const std::string& path) {
    auto file = disk.open(path, env::OpenMode::create_or_open);
    if (!file.ok()) return file.status();
    for (std::string directory = path; directory.size() > 1;) {
      directory.resize(directory.rfind('/'));
      if (absl::Status s = disk.sync_directory(directory.empty() ? "/" : directory); !s.ok()) return s;
    }
    return make_engine(image);
  }
};

}  // namespace holdfast::member
