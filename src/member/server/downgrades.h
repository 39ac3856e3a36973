// Validates, enables and cancels a downgrade of the cluster to the previous minor version (etcd v3_server.go Downgrade,
// es/version; MNT-10, MNT-11, VER-07, VER-08). After a downgrade is enabled, the leader lowers the cluster version
// (version_monitor.h), and the operator restarts the members one by one with the older version. When all members run
// it, the leader's DowngradeMonitor ends the downgrade.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "auth/permissions.h"
#include "base/log.h"
#include "consensus/member_info.h"
#include "consensus/request_path.h"
#include "membership/cluster.h"

namespace holdfast::server {

class Downgrades {
 public:
  struct Parts {
    consensus::Proposer& proposer;
    consensus::LinearizableReader& reader;
    const consensus::MemberInfo& member;
    const auth::Permissions& permissions;
    Logger& log;
  };
  explicit Downgrades(Parts parts) : parts_(parts) {}

  // The methods below must be called on the executor context.reply_on, and need the root role. `done` runs on that
  // executor exactly once, possibly inside the call, with the current cluster version as "X.Y". Thread-safe.
  using Done = UniqueFunction<void(absl::StatusOr<std::string>)>;
  // Checks that the cluster can be downgraded to the version `target` now. Changes nothing.
  void validate(const consensus::CallContext& context, const std::string& target, Done done);
  // Checks like validate(), and then starts the downgrade through the Raft log.
  void enable(const consensus::CallContext& context, const std::string& target, Done done);
  // Cancels the downgrade. After the permission check, a failure to cancel is only logged (MNT-11).
  void cancel(const consensus::CallContext& context, Done done);

 private:
  void check(const consensus::CallContext& context, const std::string& target,
             UniqueFunction<void(absl::StatusOr<membership::Version>)> done);
  absl::StatusOr<std::string> cluster_version() const;

  const Parts parts_;
};

// Returns the serialized request of api::Command::downgrade_info_set.
std::string downgrade_request(bool enabled, const std::string& target);

}  // namespace holdfast::server
