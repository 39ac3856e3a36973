// Admission validates a client's write against this member's state before it is proposed. It is a Proposer that runs
// AuthPrecheck, MixedClusterCheck and check_auth_change(), and passes accepted writes on to Parts::proposer. The
// member's state may be stale, so a rejection is final only if it still holds after a linearizable read barrier (a read
// index). recheck() performs that second check; handlers with checks of their own use it too (docs/decisions/0114).
// Thread-safe.
#pragma once

#include <string_view>

#include "consensus/request_path.h"
#include "server/auth_precheck.h"
#include "server/mixed_cluster.h"

namespace holdfast::server {

// recheck() gives an unauthenticated request above this size no second check, so that such requests can't tie up memory
// while they wait for a read index.
inline constexpr size_t kUnauthenticatedRecheckBytesMax = 64 << 10;

// Waits until this member's state is current, and passes the result of `check`, or the error of the wait, to `done`.
// `first` is the result of the caller's earlier check. If it is an error, and the request is unauthenticated and above
// kUnauthenticatedRecheckBytesMax, `done` gets `first` without the wait. Both callbacks run on context.reply_on, never
// inside the call.
void recheck(consensus::LinearizableReader& reader, const auth::Permissions& permissions,
             const api::CallContext& context, absl::Status first, UniqueFunction<absl::Status()> check,
             UniqueFunction<void(absl::Status)> done);

class Admission final : public consensus::Proposer {
 public:
  struct Parts {
    consensus::Proposer& proposer;
    consensus::LinearizableReader& reader;
    const consensus::MemberInfo& member;
    const AuthPrecheck& auth;
    const MixedClusterCheck& mixed_cluster;
  };
  explicit Admission(Parts parts) : parts_(parts) {}

  void propose(const api::CallContext& context, api::Command command, std::string_view request,
               consensus::ProposalDone done) override;
  void propose_put(const api::CallContext& context, const api::PutView& request, consensus::ProposalDone done) override;

 private:
  MixedClusterCheck::Verdict check(const auth::Caller& caller, api::Command command, std::string_view request) const;
  std::unique_ptr<apply::Result> result_without_proposal(api::Command command, absl::Status status) const;

  const Parts parts_;
};

}  // namespace holdfast::server
