#include "server/stranger_guard.h"

#include <string>
#include <utility>

#include "api/checks.h"
#include "api/go_protobuf.h"
#include "apply/commands.h"
#include "base/errors.h"
#include "mvcc/store.h"
#include "rpc.pb.h"

namespace holdfast::server {

void StrangerGuard::propose_put(const api::CallContext& context, const api::PutView& request,
                                consensus::ProposalDone done) {
  if (is_stranger(context) || (checks_permissions_ && !parts_.auth.may_put(context.caller, request.key).ok()))
    return propose(context, api::Command::put, request.bytes, std::move(done));
  parts_.proposer.propose_put(context, request, std::move(done));
}

void StrangerGuard::propose(const api::CallContext& context, api::Command command, std::string_view request,
                            consensus::ProposalDone done) {
  const absl::Status refusal = check(context, command, request);
  if (refusal.ok()) return parts_.proposer.propose(context, command, request, std::move(done));
  if (is_stranger(context) ? request.size() > kWaitingStrangerBytesMax || waiting_bytes_ > kWaitingBytesMax / 2
                           : waiting_bytes_ > kWaitingBytesMax)
    return context.reply_on->post(
        [result = answer(command, refusal), done = std::move(done)]() mutable { done(std::move(result)); });
  waiting_bytes_ += request.size();
  parts_.reader.wait_read(context, [this, context, command, request = std::string(request),
                                    done = std::move(done)](absl::Status status) mutable {
    waiting_bytes_ -= request.size();
    if (!status.ok()) return done(std::make_unique<apply::Result>(apply::Result{std::move(status)}));
    status = check(context, command, request);
    if (status.ok()) return parts_.proposer.propose(context, command, request, std::move(done));
    done(answer(command, std::move(status)));
  });
}

absl::Status StrangerGuard::check(const api::CallContext& context, api::Command command,
                                  std::string_view request) const {
  // The only alarm that gets here is the member's own, when a request finds the quota exceeded.
  if (!parts_.auth.enabled() || command == api::Command::alarm) return absl::OkStatus();
  if (is_stranger(context)) return error(EtcdError::user_empty);
  if (!checks_permissions_) return absl::OkStatus();
  if (command == api::Command::put)
    return parts_.auth.may_put(context.caller, api::parse_put(request).value_or(api::PutView()).key);
  if (command == api::Command::delete_range)
    return api::check_delete(parts_.auth, context.caller, api::parse_as<etcdserverpb::DeleteRangeRequest>(request));
  if (command != api::Command::txn) return absl::OkStatus();
  return api::check_txn_keys(parts_.auth, context.caller, api::parse_as<etcdserverpb::TxnRequest>(request));
}

std::unique_ptr<apply::Result> StrangerGuard::answer(api::Command command, absl::Status refusal) const {
  auto result = std::make_unique<apply::Result>();
  const apply::Handler& handler = apply::handler_of(command);
  if (command == api::Command::auth_status) {
    result->revision = parts_.member.store()->current_revision();
    auto& response = result->as<etcdserverpb::AuthStatusResponse>();
    response.set_enabled(true);
    response.set_authrevision(parts_.auth.revision());
  } else if (handler.refused_if_corrupt && parts_.alarms.has_corrupt()) {
    result->status = error(EtcdError::corrupt);
  } else {
    result->status =
        handler.refused_if_full && parts_.alarms.has_nospace() ? error(EtcdError::no_space) : std::move(refusal);
  }
  return result;
}

}  // namespace holdfast::server
