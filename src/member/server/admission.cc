#include "server/admission.h"

#include <string>
#include <utility>

#include "api/go_protobuf.h"
#include "base/errors.h"
#include "mvcc/store.h"
#include "rpc.pb.h"
#include "server/auth_change_check.h"

namespace holdfast::server {

constexpr size_t kSafeRequestBytes = 8 << 20;  // the smallest member can apply them

void recheck(consensus::LinearizableReader& reader, const auth::Permissions& permissions,
             const api::CallContext& context, absl::Status first, UniqueFunction<absl::Status()> check,
             UniqueFunction<void(absl::Status)> done) {
  if (!first.ok() && context.client->request_bytes() > kUnauthenticatedRecheckBytesMax &&
      !permissions.require_user(context.caller).ok())
    return context.reply_on->post(
        [first = std::move(first), done = std::move(done)]() mutable { done(std::move(first)); });
  reader.wait_before_write(context, [check = std::move(check), done = std::move(done)](absl::Status status) mutable {
    done(status.ok() ? check() : std::move(status));
  });
}

void Admission::propose_put(const api::CallContext& context, const api::PutView& request,
                            consensus::ProposalDone done) {
  if (!parts_.auth.allows_put(context.caller, request.key) || request.bytes.size() > kSafeRequestBytes ||
      parts_.mixed_cluster.is_needed())
    return propose(context, api::Command::put, request.bytes, std::move(done));
  parts_.proposer.propose_put(context, request, std::move(done));
}

void Admission::propose(const api::CallContext& context, api::Command command, std::string_view request,
                        consensus::ProposalDone done) {
  MixedClusterCheck::Verdict first = check(context.caller, command, request);
  if (first.status.ok() && !first.needs_current_state)
    return parts_.proposer.propose(context, command, request, std::move(done));
  const auto copy = std::make_shared<const std::string>(request);  // shared by the two callbacks
  recheck(
      parts_.reader, parts_.auth.permissions(), context, std::move(first.status),
      [this, caller = context.caller, command, copy] { return check(caller, command, *copy).status; },
      [this, context, command, copy, done = std::move(done)](absl::Status status) mutable {
        if (status.ok()) return parts_.proposer.propose(context, command, *copy, std::move(done));
        done(result_without_proposal(command, std::move(status)));
      });
}

MixedClusterCheck::Verdict Admission::check(const auth::Caller& caller, api::Command command,
                                            std::string_view request) const {
  absl::Status status = parts_.auth.check(caller, command, request);
  if (!status.ok()) return {std::move(status)};
  if (request.size() > kSafeRequestBytes && request.size() > parts_.member.peer_limits().client_memory)
    return {error(EtcdError::request_too_large)};
  MixedClusterCheck::Verdict verdict;
  if (parts_.mixed_cluster.is_needed()) verdict = parts_.mixed_cluster.check(caller, command, request);
  if (!verdict.status.ok()) return verdict;
  if (may_be_ineffective(command))
    return {check_auth_change(parts_.auth.permissions(), caller, command, request), true};
  if (command != api::Command::compaction) return verdict;
  const Revision revision(api::parse_as<etcdserverpb::CompactionRequest>(request).revision());
  verdict.needs_current_state |= revision > parts_.member.store()->current_revision();
  verdict.status = parts_.mixed_cluster.check_compaction(revision);
  return verdict;
}

std::unique_ptr<apply::Result> Admission::result_without_proposal(api::Command command, absl::Status status) const {
  if (command != api::Command::auth_status || !is(status, EtcdError::user_empty))
    return std::make_unique<apply::Result>(apply::Result{std::move(status)});
  // AuthStatus needs no user.
  auto result = std::make_unique<apply::Result>();
  result->revision = parts_.member.store()->current_revision();
  auto& response = result->as<etcdserverpb::AuthStatusResponse>();
  response.set_enabled(true);
  response.set_authrevision(parts_.auth.permissions().revision());
  return result;
}

}  // namespace holdfast::server
