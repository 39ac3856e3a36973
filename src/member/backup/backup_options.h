// BackupOptions holds the settings of a member's continuous backup, and Lane one of its two threads.
#pragma once

#include <functional>

#include "backup/repository.h"
#include "env/executor.h"

namespace holdfast::backup {

// An executor that may block, and the store that it uses.
struct Lane {
  env::Executor& executor;
  ObjectStore& store;
};

struct BackupOptions {
  std::string url = {};
  env::Duration interval = std::chrono::seconds(10);           // between rounds
  env::Duration retention{};                                   // how far back a restore must be possible; 0: forever
  UserKeys keys = {};                                          // at startup
  std::function<absl::StatusOr<UserKeys>()> reload_keys = {};  // may block, or be empty
  // Returns a text that changes when a directory is copied, or is attached to another machine.
  std::function<std::string(const std::string&)> locate = [](const std::string&) { return std::string(); };
  // A log object is built in memory, and is cut off when it reaches this size.
  size_t object_bytes = 8 << 20;
  // The remaining options exist so that tests can lower them.
  // A new snapshot is due when the log uploaded since the last snapshot exceeds both this size and the database's.
  uint64_t snapshot_log_bytes = 64 << 20;
  size_t time_index_entries_max = 100'000;  // log timestamps that ApplyRecorder buffers: 3 MB
  // The writer lists the store once in this many intervals, or up to twice as many if its chain is long.
  int64_t audit_intervals = 35;
};

}  // namespace holdfast::backup
