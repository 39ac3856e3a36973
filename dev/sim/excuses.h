// An Excuse is a reason to skip one check of a run for one member or key. ExcuseCounts adds them up over a batch of runs,
// and fails the batch if they are too frequent, because each of them could hide a bug.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace holdfast::sim {

enum class Excuse : uint8_t {
  // A member needn't repair itself, because no other is known to have what it has lost (data_copies.h).
  lost_entry,
  lost_wal_end,
  lost_page,
  lost_record,
  blocked_by_loss,  // such a member still ran, but couldn't apply entries or supply a snapshot
  lost_quorum,      // the faults have taken a majority of the voters; the cluster must wait without a leader
  // Known limitations.
  stranded_voter,     // it lost power before it persisted that the only other voter was removed (docs/auto.md)
  needless_adoption,  // the backup needs `backup adopt` after all members that knew its owner were removed
  undecided,          // the linearizability checker gave up its search
  count
};

std::string_view name_of(Excuse excuse);
inline bool is_loss_of_data(Excuse excuse) { return excuse <= Excuse::lost_record; }

struct UsedExcuse {
  Excuse excuse;
  std::string subject;  // the member or key
  bool operator==(const UsedExcuse&) const = default;
};

// Has no pointers, so that several processes can share it in a memory map.
class ExcuseCounts {
 public:
  void add_run(const std::vector<UsedExcuse>& excuses);  // atomic
  // Returns a line for the total and for each excuse that was used.
  std::string describe(uint64_t runs) const;
  // True if at most 1 % of the runs were excused, and no excuse exceeds its own ceiling. Three more runs are tolerated,
  // so that chance doesn't fail a small batch.
  bool is_acceptable(uint64_t runs) const;

 private:
  std::array<uint64_t, static_cast<size_t>(Excuse::count) + 1> runs_{};  // with each excuse, and with any
};

}  // namespace holdfast::sim
