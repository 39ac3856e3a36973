// StrangerGuard keeps the requests of clients without a user out of raft's log while auth is on. etcd writes them to
// every member's disk, and refuses them when it applies them. Here they cost a read index, which shows that auth hasn't
// just been disabled. While there are rules for prefixes, it also stops a user's writes to keys without permission.
// Otherwise these would take their owner's turns, and a refusal would tell how full the prefix is. Thread-safe.
#pragma once

#include <atomic>
#include <memory>
#include <string_view>

#include "apply/alarm_store.h"
#include "auth/auth_store.h"
#include "consensus/member_info.h"
#include "consensus/request_path.h"

namespace holdfast::server {

// A request without a user waits for a read index only up to this size, because it stays in memory
// meanwhile, even if its client has gone. For larger ones, this member's state must do.
inline constexpr size_t kWaitingStrangerBytesMax = 64 << 10;

class StrangerGuard final : public consensus::Proposer {
 public:
  struct Parts {
    consensus::Proposer& proposer;
    consensus::LinearizableReader& reader;
    const consensus::MemberInfo& member;
    const apply::AlarmStore& alarms;
    const auth::AuthStore& auth;
  };
  explicit StrangerGuard(Parts parts) : parts_(parts) {}

  void propose(const api::CallContext& context, api::Command command, std::string_view request,
               consensus::ProposalDone done) override;
  void propose_put(const api::CallContext& context, const api::PutView& request, consensus::ProposalDone done) override;

  void set_checks_permissions(bool checks) { checks_permissions_ = checks; }

 private:
  static constexpr size_t kWaitingBytesMax = 64 << 20;  // of all such requests; strangers get half

  bool is_stranger(const api::CallContext& context) const {
    return parts_.auth.enabled() && context.caller.revision == 0;
  }
  // Judges by this member's state, which may be behind.
  absl::Status check(const api::CallContext& context, api::Command command, std::string_view request) const;
  // Returns the result that apply would have.
  std::unique_ptr<apply::Result> answer(api::Command command, absl::Status refusal) const;

  const Parts parts_;
  std::atomic<bool> checks_permissions_ = false;
  std::atomic<size_t> waiting_bytes_ = 0;
};

}  // namespace holdfast::server
