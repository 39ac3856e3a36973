#include "server/stranger_guard.h"

#include <string>
#include <utility>

#include "apply/commands.h"
#include "base/errors.h"
#include "mvcc/store.h"
#include "rpc.pb.h"

namespace holdfast::server {

void StrangerGuard::propose_put(const api::CallContext& context, const api::PutView& request,
                                consensus::ProposalDone done) {
  if (is_stranger(context)) return propose(context, api::Command::put, request.bytes, std::move(done));
  parts_.proposer.propose_put(context, request, std::move(done));
}

void StrangerGuard::propose(const api::CallContext& context, api::Command command, std::string_view request,
                            consensus::ProposalDone done) {
  // The only alarm that gets here is the member's own, when a request finds the quota exceeded.
  if (!is_stranger(context) || command == api::Command::alarm)
    return parts_.proposer.propose(context, command, request, std::move(done));
  if (request.size() > kWaitingStrangerBytesMax)
    return context.reply_on->post(
        [result = answer(command), done = std::move(done)]() mutable { done(std::move(result)); });
  parts_.reader.wait_read(context, [this, context, command, request = std::string(request),
                                    done = std::move(done)](absl::Status status) mutable {
    if (!status.ok()) return done(std::make_unique<apply::Result>(apply::Result{std::move(status)}));
    if (!is_stranger(context)) return parts_.proposer.propose(context, command, request, std::move(done));
    done(answer(command));
  });
}

std::unique_ptr<apply::Result> StrangerGuard::answer(api::Command command) const {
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
        error(handler.refused_if_full && parts_.alarms.has_nospace() ? EtcdError::no_space : EtcdError::user_empty);
  }
  return result;
}

}  // namespace holdfast::server
