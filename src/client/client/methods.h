// Maps each request message of etcd's API to its gRPC method, its response and its retry rule, as in etcd's
// client/v3/retry.go.
#pragma once

#include <cstdint>

#include "rpc.pb.h"

namespace holdfast::client {

enum class Retry : uint8_t {
  always,      // the call is retried after UNAVAILABLE
  if_not_sent  // the call is retried only if the request can't have reached a server
};

template <class ResponseMessage>
struct Method {
  using Response = ResponseMessage;
  const char* path;
  Retry retry = Retry::if_not_sent;
};

namespace pb = etcdserverpb;

constexpr Method<pb::RangeResponse> method_of(const pb::RangeRequest*) {
  return {"/etcdserverpb.KV/Range", Retry::always};
}
constexpr Method<pb::PutResponse> method_of(const pb::PutRequest*) { return {"/etcdserverpb.KV/Put"}; }
constexpr Method<pb::DeleteRangeResponse> method_of(const pb::DeleteRangeRequest*) {
  return {"/etcdserverpb.KV/DeleteRange"};
}
constexpr Method<pb::TxnResponse> method_of(const pb::TxnRequest*) { return {"/etcdserverpb.KV/Txn"}; }
constexpr Method<pb::CompactionResponse> method_of(const pb::CompactionRequest*) {
  return {"/etcdserverpb.KV/Compact"};
}

constexpr Method<pb::LeaseGrantResponse> method_of(const pb::LeaseGrantRequest*) {
  return {"/etcdserverpb.Lease/LeaseGrant", Retry::always};
}
constexpr Method<pb::LeaseRevokeResponse> method_of(const pb::LeaseRevokeRequest*) {
  return {"/etcdserverpb.Lease/LeaseRevoke", Retry::always};
}
constexpr Method<pb::LeaseTimeToLiveResponse> method_of(const pb::LeaseTimeToLiveRequest*) {
  return {"/etcdserverpb.Lease/LeaseTimeToLive", Retry::always};
}
constexpr Method<pb::LeaseLeasesResponse> method_of(const pb::LeaseLeasesRequest*) {
  return {"/etcdserverpb.Lease/LeaseLeases", Retry::always};
}

constexpr Method<pb::MemberAddResponse> method_of(const pb::MemberAddRequest*) {
  return {"/etcdserverpb.Cluster/MemberAdd"};
}
constexpr Method<pb::MemberRemoveResponse> method_of(const pb::MemberRemoveRequest*) {
  return {"/etcdserverpb.Cluster/MemberRemove"};
}
constexpr Method<pb::MemberUpdateResponse> method_of(const pb::MemberUpdateRequest*) {
  return {"/etcdserverpb.Cluster/MemberUpdate"};
}
constexpr Method<pb::MemberListResponse> method_of(const pb::MemberListRequest*) {
  return {"/etcdserverpb.Cluster/MemberList", Retry::always};
}
constexpr Method<pb::MemberPromoteResponse> method_of(const pb::MemberPromoteRequest*) {
  return {"/etcdserverpb.Cluster/MemberPromote"};
}

constexpr Method<pb::AlarmResponse> method_of(const pb::AlarmRequest*) {
  return {"/etcdserverpb.Maintenance/Alarm", Retry::always};
}
constexpr Method<pb::StatusResponse> method_of(const pb::StatusRequest*) {
  return {"/etcdserverpb.Maintenance/Status", Retry::always};
}
constexpr Method<pb::DefragmentResponse> method_of(const pb::DefragmentRequest*) {
  return {"/etcdserverpb.Maintenance/Defragment"};
}
constexpr Method<pb::HashResponse> method_of(const pb::HashRequest*) {
  return {"/etcdserverpb.Maintenance/Hash", Retry::always};
}
constexpr Method<pb::HashKVResponse> method_of(const pb::HashKVRequest*) {
  return {"/etcdserverpb.Maintenance/HashKV", Retry::always};
}
constexpr Method<pb::MoveLeaderResponse> method_of(const pb::MoveLeaderRequest*) {
  return {"/etcdserverpb.Maintenance/MoveLeader", Retry::always};
}
constexpr Method<pb::DowngradeResponse> method_of(const pb::DowngradeRequest*) {
  return {"/etcdserverpb.Maintenance/Downgrade"};
}

constexpr Method<pb::AuthEnableResponse> method_of(const pb::AuthEnableRequest*) {
  return {"/etcdserverpb.Auth/AuthEnable"};
}
constexpr Method<pb::AuthDisableResponse> method_of(const pb::AuthDisableRequest*) {
  return {"/etcdserverpb.Auth/AuthDisable"};
}
constexpr Method<pb::AuthStatusResponse> method_of(const pb::AuthStatusRequest*) {
  return {"/etcdserverpb.Auth/AuthStatus"};
}
constexpr Method<pb::AuthenticateResponse> method_of(const pb::AuthenticateRequest*) {
  return {"/etcdserverpb.Auth/Authenticate"};
}
constexpr Method<pb::AuthUserAddResponse> method_of(const pb::AuthUserAddRequest*) {
  return {"/etcdserverpb.Auth/UserAdd"};
}
constexpr Method<pb::AuthUserGetResponse> method_of(const pb::AuthUserGetRequest*) {
  return {"/etcdserverpb.Auth/UserGet", Retry::always};
}
constexpr Method<pb::AuthUserListResponse> method_of(const pb::AuthUserListRequest*) {
  return {"/etcdserverpb.Auth/UserList", Retry::always};
}
constexpr Method<pb::AuthUserDeleteResponse> method_of(const pb::AuthUserDeleteRequest*) {
  return {"/etcdserverpb.Auth/UserDelete"};
}
constexpr Method<pb::AuthUserChangePasswordResponse> method_of(const pb::AuthUserChangePasswordRequest*) {
  return {"/etcdserverpb.Auth/UserChangePassword"};
}
constexpr Method<pb::AuthUserGrantRoleResponse> method_of(const pb::AuthUserGrantRoleRequest*) {
  return {"/etcdserverpb.Auth/UserGrantRole"};
}
constexpr Method<pb::AuthUserRevokeRoleResponse> method_of(const pb::AuthUserRevokeRoleRequest*) {
  return {"/etcdserverpb.Auth/UserRevokeRole"};
}
constexpr Method<pb::AuthRoleAddResponse> method_of(const pb::AuthRoleAddRequest*) {
  return {"/etcdserverpb.Auth/RoleAdd"};
}
constexpr Method<pb::AuthRoleGetResponse> method_of(const pb::AuthRoleGetRequest*) {
  return {"/etcdserverpb.Auth/RoleGet", Retry::always};
}
constexpr Method<pb::AuthRoleListResponse> method_of(const pb::AuthRoleListRequest*) {
  return {"/etcdserverpb.Auth/RoleList", Retry::always};
}
constexpr Method<pb::AuthRoleDeleteResponse> method_of(const pb::AuthRoleDeleteRequest*) {
  return {"/etcdserverpb.Auth/RoleDelete"};
}
constexpr Method<pb::AuthRoleGrantPermissionResponse> method_of(const pb::AuthRoleGrantPermissionRequest*) {
  return {"/etcdserverpb.Auth/RoleGrantPermission"};
}
constexpr Method<pb::AuthRoleRevokePermissionResponse> method_of(const pb::AuthRoleRevokePermissionRequest*) {
  return {"/etcdserverpb.Auth/RoleRevokePermission"};
}

// The response of a request: ResponseTo<PutRequest> is PutResponse.
template <class Request>
using ResponseTo = typename decltype(method_of(static_cast<const Request*>(nullptr)))::Response;

template <class Request>
constexpr const char* path_of = method_of(static_cast<const Request*>(nullptr)).path;

}  // namespace holdfast::client
