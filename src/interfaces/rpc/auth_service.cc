// Serves etcdserverpb.Auth.
#include <utility>

#include "rpc.pb.h"
#include "rpc/rpc.h"

namespace holdfast::rpc {

namespace pb = etcdserverpb;
using api::Command;

namespace {

// Registers a method that needs no special treatment.
template <class Request>
void register_command(grpc::GrpcServer& server, const Rpc& rpc, api::RouteRef route, Command command) {
  register_unary<Request>(server, rpc, route, OnLearner::refused,
                          [&rpc, command](grpc::UnaryCallRef call, auto, const api::CallContext& context) {
                            const std::string_view bytes = call->request();
                            rpc.services.auth.execute(context, command, bytes, rpc.replies.of_bytes(std::move(call)));
                          });
}

}  // namespace

void register_auth(grpc::GrpcServer& server, const Rpc& rpc) {
  // The client may still have an old token.
  register_unary<pb::AuthenticateRequest>(
      server, rpc, "/etcdserverpb.Auth/Authenticate", OnLearner::refused,
      [&rpc](grpc::UnaryCallRef call, auto request, const api::CallContext& context) {
        rpc.services.auth.authenticate(context, std::move(request), rpc.replies.of_bytes(std::move(call)));
      },
      User::anonymous);
  register_unary<pb::AuthUserAddRequest>(
      server, rpc, "/etcdserverpb.Auth/UserAdd", OnLearner::refused,
      [&rpc](grpc::UnaryCallRef call, auto request, const api::CallContext& context) {
        rpc.services.auth.user_add(context, std::move(request), rpc.replies.of_bytes(std::move(call)));
      });
  register_unary<pb::AuthUserChangePasswordRequest>(
      server, rpc, "/etcdserverpb.Auth/UserChangePassword", OnLearner::refused,
      [&rpc](grpc::UnaryCallRef call, auto request, const api::CallContext& context) {
        rpc.services.auth.user_change_password(context, std::move(request), rpc.replies.of_bytes(std::move(call)));
      });
  register_command<pb::AuthEnableRequest>(server, rpc, "/etcdserverpb.Auth/AuthEnable", Command::auth_enable);
  register_command<pb::AuthDisableRequest>(server, rpc, "/etcdserverpb.Auth/AuthDisable", Command::auth_disable);
  register_command<pb::AuthStatusRequest>(server, rpc, "/etcdserverpb.Auth/AuthStatus", Command::auth_status);
  register_command<pb::AuthUserGetRequest>(server, rpc, "/etcdserverpb.Auth/UserGet", Command::auth_user_get);
  register_command<pb::AuthUserListRequest>(server, rpc, "/etcdserverpb.Auth/UserList", Command::auth_user_list);
  register_command<pb::AuthUserDeleteRequest>(server, rpc, "/etcdserverpb.Auth/UserDelete", Command::auth_user_delete);
  register_command<pb::AuthUserGrantRoleRequest>(server, rpc, "/etcdserverpb.Auth/UserGrantRole",
                                                 Command::auth_user_grant_role);
  register_command<pb::AuthUserRevokeRoleRequest>(server, rpc, "/etcdserverpb.Auth/UserRevokeRole",
                                                  Command::auth_user_revoke_role);
  register_command<pb::AuthRoleAddRequest>(server, rpc, "/etcdserverpb.Auth/RoleAdd", Command::auth_role_add);
  register_command<pb::AuthRoleGetRequest>(server, rpc, "/etcdserverpb.Auth/RoleGet", Command::auth_role_get);
  register_command<pb::AuthRoleListRequest>(server, rpc, "/etcdserverpb.Auth/RoleList", Command::auth_role_list);
  register_command<pb::AuthRoleDeleteRequest>(server, rpc, "/etcdserverpb.Auth/RoleDelete", Command::auth_role_delete);
  register_command<pb::AuthRoleGrantPermissionRequest>(server, rpc, "/etcdserverpb.Auth/RoleGrantPermission",
                                                       Command::auth_role_grant_permission);
  register_command<pb::AuthRoleRevokePermissionRequest>(server, rpc, "/etcdserverpb.Auth/RoleRevokePermission",
                                                        Command::auth_role_revoke_permission);
}

}  // namespace holdfast::rpc
