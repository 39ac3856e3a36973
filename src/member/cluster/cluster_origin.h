// ClusterOrigin describes the cluster that a member without data is about to bootstrap or join.
#pragma once

#include <cstdint>
#include <vector>

#include "base/types.h"
#include "membership/cluster.h"

namespace holdfast::cluster {

struct ClusterOrigin {
  enum class Kind : uint8_t { bootstrapped, joined };
  Kind kind = Kind::bootstrapped;
  MemberId self;
  ClusterId cluster;
  // Sorted by id. When bootstrapping: the initial members. When joining: the members from the flags, with the ids that
  // the cluster gave them.
  std::vector<membership::MemberRecord> members;
  // When joining: the members as the cluster reports them. This member may have to contact them before its Raft log
  // lists them.
  std::vector<membership::MemberRecord> remotes;
};

}  // namespace holdfast::cluster
