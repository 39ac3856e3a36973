// Common helpers for WAL tests: a fixed clock, a recording logger, and functions that create entries and records.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "base/errors.h"
#include "base/log.h"
#include "env/clock.h"
#include "env/metrics.h"
#include "env/process.h"
#include "test/support/recording_logger.h"
#include "wal/wal.h"

namespace holdfast::wal {

class FixedClock : public env::Clock {
 public:
  env::Instant now() const override { return {now_ns}; }
  int64_t unix_nanoseconds() const override { return now_ns; }
  int64_t now_ns = 0;
};

// WAL environment that uses `files`. It owns everything else.
struct TestWorld {
  explicit TestWorld(env::FileSystem& files) : world{files, clock, logger, metrics} {}
  FixedClock clock;
  RecordingLogger logger{LogLevel::debug};
  env::NullMetrics metrics;
  WalEnvironment world;
};

inline raft::Entry entry(uint64_t index, uint64_t term, std::string_view data) {
  return {Term(term), Index(index), raft::EntryType::normal, false, SharedBytes(data)};
}

inline raft::HardState state(uint64_t term, uint64_t vote, uint64_t commit) {
  return {Term(term), MemberId(vote), Index(commit)};
}

inline SnapshotRecord snapshot(uint64_t index, uint64_t term) {
  return {Index(index), Term(term), raft::ConfState{.voters = {MemberId(1)}}};
}

}  // namespace holdfast::wal
