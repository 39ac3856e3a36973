// SpaceModel decides whether a member was right to refuse a write for lack of space, or to raise the NOSPACE alarm. It
// counts what no requested compaction would free: the live keys, the history after the compacted revision, and the
// writes in flight. A refusal is necessary only if that is near a limit, or if a disk was full.
//
// A member that lags behind judges by the entries that it has applied, and so does the model.
#pragma once

#include <array>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "sim/checkers.h"
#include "sim/machine.h"

namespace holdfast::sim {

// True for every error that says "database space exceeded".
bool is_refused_for_space(const absl::Status& status);

// The limit of one prefix in runs with prefix rules.
inline constexpr std::string_view kLimitedPrefix = "k1";
inline constexpr int64_t kPrefixLimitBytes = 5'000;

class SpaceModel {
 public:
  SpaceModel(const SimScheduler& scheduler, const std::vector<std::unique_ptr<Machine>>& machines,
             const cluster::MemberConfig& config, std::function<void(std::string)> violation);

  // Call them for each change, in order, and then for the compacted revision.
  void on_change(const WatchEvent& change);
  void on_compaction(int64_t revision);
  // Deletes all keys, because the changes up to `revision` are unknown. Call on_change() for the keys at that revision.
  void on_gap(int64_t revision);
  // Call it after each task of a member's apply executor, and after on_change() for the task's changes.
  void on_applied(Machine& machine);
  // See Machine::World::writes.
  UniqueFunction<void(const absl::Status&)> on_write(Machine& machine, std::string_view method,
                                                     const std::string& request);

 private:
  // What can make a refusal necessary.
  enum Reason : uint8_t { quota, index, prefix, alarm, reasons };
  using Bytes = std::array<int64_t, alarm>;  // for each limit
  struct Write {
    env::Instant arrived;
    Bytes bytes;
  };
  struct Member {
    Index applied;
    uint64_t shortages = 0;
    std::array<std::optional<env::Instant>, reasons> had_reason = {};  // the last time
  };

  static Bytes size_of(std::string_view key, size_t value_bytes, bool is_new_key);
  void update();
  bool is_recent(std::optional<env::Instant> time) const;
  std::string describe() const;

  const SimScheduler& scheduler_;
  const std::vector<std::unique_ptr<Machine>>& machines_;
  const std::function<void(std::string)> violation_;
  const bool counts_free_pages_;
  const Bytes limits_;
  std::map<std::string, Bytes> newest_;     // the newest revision of each live key
  std::multimap<int64_t, Bytes> obsolete_;  // by the revision after which a compaction frees them
  std::map<uint64_t, Write> in_flight_;     // or failed, because those may still be applied
  uint64_t writes_ = 0;
  // The model's clock stops while nothing is applied, because an entry can wait in the log for any time.
  env::Instant now_, progressed_at_;
  Bytes counted_ = {};  // all three
  int64_t known_revision_ = 1, applied_revision_ = 1;
  Index applied_;                                      // by any member
  std::set<MemberId> alarms_;                          // at that index
  std::array<std::optional<Index>, reasons> held_at_;  // the last index at which each reason held
  std::optional<env::Instant> disk_was_full_;
  std::vector<Member> members_;  // by the addresses of their machines
};

}  // namespace holdfast::sim
