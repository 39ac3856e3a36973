// Lists the features and the faults that a simulation draws independently (swarm testing; Groce et al., ISSTA 2012).
// PairCounts reports how many runs combined each feature with each fault, so that no pair is skipped by accident.
#pragma once

#include <array>
#include <bitset>
#include <cstdint>
#include <string>

namespace holdfast::sim {

enum class Feature : uint8_t {
  auto_membership,
  manual_membership,  // an administrator adds and removes members
  backup,
  backend_quota,
  prefix_quotas,
  learners,  // the cluster had one, and learners serve clients
  priorities,
  stall_detection,
  space_monitor,
  corruption_checks,
  auth,
  client_library,
  production,  // see SimOptions::production
  count
};

enum class FaultKind : uint8_t {
  crash,
  power_loss,
  shutdown,
  pause,
  partition,
  packet_loss,
  clock_drift,
  clock_jump,
  io_error,
  full_disk,
  slow_disk,
  corrupt_database,
  corrupt_wal,
  corrupt_other_file,  // such as a download or a copy of the database
  corrupt_all_members,
  unreadable_sector,
  lost_fsync,
  wiped_disk,
  rolled_back_disk,
  late_mount,  // or the return of a volume after its replacement
  unmount,
  wrong_volume,  // a copy of another member's
  clone,
  takeover,  // the member restarts with a database in etcd's format
  count
};

template <class Enum>
class EnumSet {
 public:
  void set(Enum which, bool value = true) { bits_[static_cast<size_t>(which)] = value; }
  bool has(size_t which) const { return bits_[which]; }

 private:
  std::bitset<static_cast<size_t>(Enum::count)> bits_;
};

// Has no pointers, so that several processes can share it in a memory map.
class PairCounts {
 public:
  // Takes the features that were on, and the faults that were actually injected. Atomic.
  void add_run(EnumSet<Feature> features, EnumSet<FaultKind> faults);
  // Returns a table of the counts, and a line for each pair that never occurred.
  std::string describe() const;
  // The faults from late_mount to wrong_volume need automatic membership. Every other pair can occur.
  bool is_complete() const { return missing_pairs().empty(); }

 private:
  std::string missing_pairs() const;

  std::array<std::array<uint64_t, static_cast<size_t>(Feature::count)>, static_cast<size_t>(FaultKind::count)> runs_{};
};

}  // namespace holdfast::sim
