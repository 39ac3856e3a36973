// Command identifies what a raft entry does. commands() is the table of all commands that an InternalRaftRequest can
// contain. Metrics, log messages, proposals and apply use it, so a new command needs one row here.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>

#include "base/wire.h"

namespace etcdserverpb {
class InternalRaftRequest;
}

namespace google::protobuf {
class Descriptor;
}

namespace holdfast::api {

// The values are the field numbers of InternalRaftRequest (raft_internal.proto).
enum class Command : uint32_t {
  none = 0,
  v2 = 2,  // a v2 request without effect: one that sets neither the cluster's version nor a member's attributes
  range = 3,
  put = 4,
  delete_range = 5,
  txn = 6,
  compaction = 7,
  lease_grant = 8,
  lease_revoke = 9,
  alarm = 10,
  lease_checkpoint = 11,
  auth_enable = 1000,
  auth_disable = 1011,
  authenticate = 1012,
  auth_status = 1013,
  auth_user_add = 1100,
  auth_user_delete = 1101,
  auth_user_get = 1102,
  auth_user_change_password = 1103,
  auth_user_grant_role = 1104,
  auth_user_revoke_role = 1105,
  auth_user_list = 1106,
  auth_role_list = 1107,
  auth_role_add = 1200,
  auth_role_delete = 1201,
  auth_role_get = 1202,
  auth_role_grant_permission = 1203,
  auth_role_revoke_permission = 1204,
  cluster_version_set = 1300,
  cluster_member_attr_set = 1301,
  downgrade_info_set = 1302,
  downgrade_version_test = 9900,
  conf_change = UINT32_MAX  // not a field: membership changes have their own entry type
};

struct CommandRow {
  Command command;
  std::string_view name;  // the message's type without "Request"
  bool (etcdserverpb::InternalRaftRequest::*is_set)() const;
};
// Returns all commands, in the order in which etcd checks them (uber_applier.go). If an entry contains more than one,
// the first in this order is executed.
std::span<const CommandRow> commands();

// Returns the command's name for metrics and log messages: "Put", "LeaseGrant", ...
std::string_view name(Command command);
// Returns the type of the command's message. The command must be in the table.
const google::protobuf::Descriptor& message_type(Command command);

// True if the first field of a serialized InternalRaftRequest is `command`, as etcd and Holdfast encode it. Other orders
// are valid too, so false proves nothing.
inline bool begins_with(std::string_view request, Command command) {
  wire::Field first;
  return wire::Reader(request).next(first) && first.number == static_cast<uint32_t>(command);
}

}  // namespace holdfast::api
