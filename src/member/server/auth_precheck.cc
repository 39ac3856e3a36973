#include "server/auth_precheck.h"

#include "api/checks.h"
#include "api/go_protobuf.h"
#include "apply/commands.h"
#include "base/errors.h"
#include "rpc.pb.h"

namespace holdfast::server {

absl::Status AuthPrecheck::check_caller(const auth::Caller& caller, api::Command command,
                                        std::string_view request) const {
  if (!auth_.enabled()) return absl::OkStatus();
  if (absl::Status status = auth_.require_user(caller); !status.ok()) {
    if (command == api::Command::auth_status) return error(EtcdError::user_empty);  // see Admission
    // AUT-18: the error depends on the check that apply would make.
    absl::Status at_apply =
        command >= api::Command::auth_enable ? auth_.require_admin(caller) : auth_.may_put(caller, {});
    at_apply.Update(std::move(status));
    return at_apply;
  }
  if (!checks_permissions(request.size())) return absl::OkStatus();
  if (command == api::Command::put) return auth_.may_put(caller, api::parse_put(request).value_or(api::PutView()).key);
  if (command == api::Command::delete_range)
    return api::check_delete(auth_, caller, api::parse_as<etcdserverpb::DeleteRangeRequest>(request));
  if (command != api::Command::txn) return absl::OkStatus();
  return api::check_txn_keys(auth_, caller, api::parse_as<etcdserverpb::TxnRequest>(request));
}

absl::Status AuthPrecheck::check(const auth::Caller& caller, api::Command command, std::string_view request) const {
  absl::Status status = check_caller(caller, command, request);
  if (status.ok() || command == api::Command::auth_status) return status;
  const apply::Handler& handler = apply::handler_of(command);
  if (handler.refused_if_corrupt && alarms_.has_corrupt()) return error(EtcdError::corrupt);
  return handler.refused_if_full && alarms_.has_nospace() ? error(EtcdError::no_space) : status;
}

}  // namespace holdfast::server
