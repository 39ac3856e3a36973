// Defines the settings of one raft node. TextLogger receives the node's log messages.
#pragma once

#include <cstdint>
#include <string_view>
#include <utility>

#include "absl/status/status.h"
#include "base/check.h"
#include "base/types.h"
#include "fmt/core.h"
#include "raft/storage.h"

namespace holdfast::raft {

enum class LogLevel { debug, info, warning, error, fatal };

// Logger interface for raft. The texts are exactly etcd's, because people and tools search for them.
class TextLogger {
 public:
  virtual ~TextLogger() = default;

  // Called on the node's thread before a line is formatted.
  virtual bool enabled(LogLevel level) const = 0;
  // Writes one line; `line` has no newline. After `fatal` the process exits.
  virtual void write(LogLevel level, std::string_view line) = 0;

  template <class... Args>
  void debug(fmt::format_string<Args...> format, Args&&... args) {
    print(LogLevel::debug, format, std::forward<Args>(args)...);
  }
  template <class... Args>
  void info(fmt::format_string<Args...> format, Args&&... args) {
    print(LogLevel::info, format, std::forward<Args>(args)...);
  }
  template <class... Args>
  void warning(fmt::format_string<Args...> format, Args&&... args) {
    print(LogLevel::warning, format, std::forward<Args>(args)...);
  }
  template <class... Args>
  void error(fmt::format_string<Args...> format, Args&&... args) {
    print(LogLevel::error, format, std::forward<Args>(args)...);
  }
  // Reports a broken invariant: writes the line and terminates the process.
  template <class... Args>
  [[noreturn]] void panic(fmt::format_string<Args...> format, Args&&... args) {
    const std::string line = fmt::format(format, std::forward<Args>(args)...);
    write(LogLevel::fatal, line);
    check_failed("raft", 0, "raft invariant", line);
  }

 private:
  template <class... Args>
  void print(LogLevel level, fmt::format_string<Args...> format, Args&&... args) {
    if (enabled(level)) write(level, fmt::format(format, std::forward<Args>(args)...));
  }
};

enum class ReadOnlyOption : uint8_t {
  safe,         // a quorum confirms the leader before each batch of reads
  lease_based,  // relies on the check-quorum lease: reads may be stale if clocks drift too far. Needs check_quorum
};

// Settings of one raft node.
struct Config {
  MemberId id;  // must not be 0, kLocalAppendThread or kLocalApplyThread

  // Both in ticks. A follower starts an election if it hasn't heard from a leader for a random time in [election_tick,
  // 2 * election_tick) (RAL-03).
  int election_tick = 10;
  int heartbeat_tick = 1;

  Storage* storage = nullptr;    // outlives the node
  TextLogger* logger = nullptr;  // outlives the node
  // Seed for random election timeouts. It is mixed with `id`, so members with the same seed have different timeouts.
  uint64_t random_seed = 0;

  // Index of the last applied entry, after a restart. The node doesn't return entries up to it again.
  Index applied;

  // Writes to disk are asynchronous: Ready::messages contains MsgStorageAppend and MsgStorageApply, and the caller
  // steps their responses when a write is done, instead of calling advance(). The caller must execute the messages to
  // one storage thread in order and must not lose any.
  bool async_storage_writes = false;
  // With asynchronous writes: committed entries are applied even if this node is still writing them, except for conf
  // changes. The caller must not persist the results of applying an entry until the entry itself is durable. etcd's
  // raft has no such setting.
  bool apply_unstable_entries = false;

  // Maximum bytes of entries in one MsgApp, which contains at least one entry. 0: one entry per message. etcd: 1 MiB
  // (RAL-12).
  uint64_t max_size_per_message = 1 << 20;
  // Maximum bytes of committed entries that were returned in Readys and are not yet applied. 0: max_size_per_message.
  uint64_t max_committed_size_per_ready = 0;
  // Maximum payload bytes of entries that are not yet applied. The leader drops further proposals. 0: no limit.
  uint64_t max_uncommitted_entries_size = 0;
  // Maximum number of unacknowledged MsgApps to one follower. Must be > 0. etcd: 512 (RAL-12).
  int max_inflight_messages = 512;
  // Maximum bytes of entries in those messages. 0: no limit; otherwise at least max_size_per_message.
  uint64_t max_inflight_bytes = 0;

  bool check_quorum = false;  // etcd: true (RAL-04)
  bool pre_vote = false;      // etcd: --pre-vote, true by default (RAL-05)
  ReadOnlyOption read_only_option = ReadOnlyOption::safe;
  // Followers drop proposals instead of forwarding them to the leader.
  bool disable_proposal_forwarding = false;
  // The leader accepts conf changes without checking them against the active configuration. For callers that serialize
  // changes themselves: applying an invalid change terminates the process.
  bool disable_conf_change_validation = false;
  // A leader that is removed or demoted becomes a follower at once.
  bool step_down_on_removal = false;

  // Returns InvalidArgument with etcd's text if a setting is invalid.
  absl::Status validate() const;
};

}  // namespace holdfast::raft
