// MixedClusterGuard refuses the requests that the releases of etcd in the cluster would apply differently, before they
// are proposed (api/etcd_rules.h, docs/decisions/0091). Where an old release lacks a check, the guard makes it, so the
// client gets the answer of the newest release. It makes them for every release that the cluster's version allows,
// because other members may follow older rules than this one. In a cluster of the newest version, it only passes
// requests on. Thread-safe.
//
// ReleaseMonitor lets apply follow newer rules once the oldest member has been upgraded or has left.
#pragma once

#include <string_view>

#include "apply/state_machine.h"
#include "auth/auth_store.h"
#include "base/log.h"
#include "consensus/member_info.h"
#include "consensus/request_path.h"
#include "server/periodic_job.h"

namespace holdfast::server {

class MixedClusterGuard final : public consensus::Proposer {
 public:
  struct Parts {
    consensus::Proposer& proposer;
    consensus::LinearizableReader& reader;
    const consensus::MemberInfo& member;
    const apply::PeerReleases& releases;
    const apply::AlarmStore& alarms;
    const apply::GuardedLessor& leases;
    const auth::AuthStore& auth;
  };
  explicit MixedClusterGuard(Parts parts) : parts_(parts) {}

  void propose(const api::CallContext& context, api::Command command, std::string_view request,
               consensus::ProposalDone done) override;
  void propose_put(const api::CallContext& context, const api::PutView& request, consensus::ProposalDone done) override;

 private:
  struct Verdict {
    absl::Status status;
    bool needs_current_state = false;
  };
  // Judges by this member's state, which may be behind.
  Verdict check(const auth::Caller& caller, api::Command command, std::string_view request) const;
  Verdict check_txn(const auth::Caller& caller, std::string_view request) const;
  absl::Status check_permission(const auth::Caller& caller, api::Command command, std::string_view request) const;
  absl::Status check_fields(api::Command command, std::string_view request) const;
  bool is_needed() const { return parts_.releases.oldest_possible() != api::kOwnRelease; }
  bool may_lack(api::Rule rule) const { return !api::has(parts_.releases.oldest_possible(), rule); }
  bool lacks(api::Rule rule) const { return !api::has(parts_.releases.oldest(), rule); }
  absl::Status refusal(std::string_view what) const;

  const Parts parts_;
};

class ReleaseMonitor final : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;
    consensus::LinearizableReader& reader;
    const consensus::MemberInfo& member;
    apply::PeerReleases& releases;
    Logger& log;
  };
  explicit ReleaseMonitor(Parts parts)
      : PeriodicJob(parts.executor, std::chrono::seconds(1), FirstRun::at_start), parts_(parts) {}

 private:
  void run() override;

  const Parts parts_;
  api::Release logged_ = api::kOwnRelease;
  bool busy_ = false;
};

}  // namespace holdfast::server
