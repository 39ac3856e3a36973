// RestoringMachine is the environment in which the simulator restores a backup: a simulated disk of its own and an
// in-memory database.
#pragma once

#include "backend/memory_engine.h"
#include "backup/restore.h"
#include "sim/sim_disk.h"
#include "sim/sim_process.h"

namespace holdfast::sim {

struct RestoringMachine final : env::Process, env::Clock {
  [[noreturn]] void die(std::string_view text) override { throw ProcessDied{std::string(text)}; }
  env::Instant now() const override { return {}; }
  int64_t unix_nanoseconds() const override { return 0; }
  backup::RestoreWorkspace place() {
    CHECK(disk.create_directories("/restore").ok());
    const auto open_engine = [](const std::string&) {
      return backend::make_memory_engine(std::make_shared<backend::MemoryImage>());
    };
    return {{disk, *this, log, metrics}, *this, open_engine, "/restore"};
  }

  SimDisk disk{1};
  NullLogger log;
  env::NullMetrics metrics;
};

}  // namespace holdfast::sim
