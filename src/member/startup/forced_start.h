// --force-new-cluster removes all other members, so a flag that is left in the settings would make a second cluster.
// It therefore acts only at the first of consecutive starts that have it, and never beside a running majority.
#pragma once

#include <map>
#include <string>

#include "cluster/member_config.h"
#include "cluster/remote_cluster.h"
#include "env/async.h"

namespace holdfast::startup {

// Takes the member lists of the peers that have responded, by URL. True if, by one of these lists, they are a majority
// of the voters without `self`.
bool is_running_majority(MemberId self, const std::map<std::string, cluster::RemoteCluster::Membership>& running);

struct ForcedStartParts {
  env::Executor& executor;  // may block on the disk
  cluster::RemoteCluster& remote;
  wal::WalEnvironment environment;
  const cluster::MemberConfig& config;  // must outlive the call
};
// Returns why this start must ignore the flag, or an empty string. FailedPrecondition for a copy at another
// address, which would then act as its original. Changes nothing.
env::Async<absl::StatusOr<std::string>> find_reason_not_to_force(ForcedStartParts parts);

}  // namespace holdfast::startup
