// MixedClusterCheck rejects requests that the etcd releases in the cluster would apply differently, before they are
// proposed (api/etcd_rules.h, docs/decisions/0091). Where an old release lacks a check, this class performs it, so the
// client gets the newest release's response. It covers every release that the cluster version allows. Thread-safe.
#pragma once

#include <string_view>

#include "apply/state_machine.h"
#include "auth/auth_store.h"
#include "base/log.h"
#include "consensus/member_info.h"
#include "consensus/request_path.h"

namespace holdfast::server {

class MixedClusterCheck {
 public:
  struct Parts {
    const consensus::MemberInfo& member;
    const apply::PeerReleases& releases;
    const apply::AlarmStore& alarms;
    const apply::GuardedLessor& leases;
    const auth::AuthStore& auth;
  };
  explicit MixedClusterCheck(Parts parts) : parts_(parts) {}

  struct Verdict {
    absl::Status status;
    bool needs_current_state = false;  // even an OK status must be confirmed after a read index
  };
  // Returns OK in `status` if the serialized `request` may be proposed, or else the error for the client. Decides from
  // this member's state, which may be stale.
  Verdict check(const auth::Caller& caller, api::Command command, std::string_view request) const;
  // False if no member can behave like an older etcd release than the one that Holdfast implements (api::kOwnRelease).
  // The caller can then skip check().
  bool is_needed() const { return parts_.releases.oldest_possible() != api::kOwnRelease; }
  // Refuses a compaction that would make an etcd member of any release lose a value, and crash (KV-30).
  absl::Status check_compaction(Revision revision) const;

 private:
  Verdict check_txn(const auth::Caller& caller, std::string_view request) const;
  absl::Status check_permission(const auth::Caller& caller, api::Command command, std::string_view request) const;
  absl::Status check_fields(api::Command command, std::string_view request) const;
  bool may_lack(api::Rule rule) const { return !api::has(parts_.releases.oldest_possible(), rule); }
  bool lacks(api::Rule rule) const { return !api::has(parts_.releases.oldest(), rule); }
  absl::Status refusal(std::string_view what) const;

  const Parts parts_;
};

}  // namespace holdfast::server
