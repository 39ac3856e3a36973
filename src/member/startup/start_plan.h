// plan_start() decides how a start begins, from the data directory and the settings. member::Boot executes the plan,
// and `holdfast check` prints it. The functions block on the disk and on DNS.
#pragma once

#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "cluster/member_config.h"
#include "wal/wal.h"

namespace holdfast::startup {

struct StartPlan {
  enum class Step : uint8_t {
    open,              // and repair what is corrupt
    take_over,         // the data is etcd's
    find_cluster,      // there is no WAL, with --initial-cluster-state=new or existing
    wait_for_cluster,  // there is no usable data, with --initial-cluster-state=auto
  };
  Step step = Step::open;
  absl::Status unusable = {};     // for wait_for_cluster: why the data will be set aside; OK if there is no WAL
  bool discards_restore = false;  // first, because it was interrupted
  bool has_wal = false;           // after that
  bool has_etcd_database = false;
  bool stores_settings = false;  // see check_for_copy()
};
// Changes nothing. An error is that of the start.
absl::StatusOr<StartPlan> plan_start(const wal::WalEnvironment& environment, env::NameResolver& names,
                                     const cluster::MemberConfig& config);
// False for a corrupt database, which opening reports.
absl::StatusOr<bool> has_etcd_database(env::FileSystem& files, const cluster::MemberConfig& config);

// With --wal-dir, a missing data volume would look like a lost database. So a member stores that volume's mount point
// next to its WAL. Returns what the start must wait for, or an empty string.
std::string find_missing_data_volume(env::FileSystem& files, const cluster::MemberConfig& config);
absl::Status store_data_volume(env::FileSystem& files, const cluster::MemberConfig& config);

}  // namespace holdfast::startup
