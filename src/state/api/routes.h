// kRoutes declares every RPC and HTTP path of every port: who may call it, and how it is audited (docs/decisions/0124).
// Nothing without a row is served. docs/access.md is generated from the table, and test/e2e/access_test.py calls each row
// as each kind of caller. Thread-safe.
#pragma once

#include <cstdint>
#include <string_view>

#include "absl/status/status.h"
#include "api/call.h"
#include "api/command.h"

namespace holdfast::api {

class Auditor;

// Bits of Route::ports. kProxyPort stands for the ports of `holdfast grpc-proxy`, which leaves the decision about a
// forwarded RPC to the member.
inline constexpr uint8_t kClientPort = 1, kMetricsPort = 2, kPeerPort = 4, kProxyPort = 8;

// Who may call a route while auth is on. The root role includes the rights of all users.
enum class Allowed : uint8_t {
  anyone,
  certificate,  // an existing user, or any verified client certificate
  user,         // an existing user
  keys,         // a user with a permission for the keys in the request, which its handler checks
  monitor,      // the role auth::kMonitorRole
  backup,       // the role auth::kBackupRole
  root,
  peer,    // whoever passes the TLS handshake of the peer port, whether auth is on or not
  member,  // of those, only a process at a member's stored URL (peer::MemberGate)
};

// What the audit log records in addition to refusals.
enum class Audit : uint8_t {
  none,
  login,
  keys,    // requests for keys under the audited prefixes
  action,  // each request, when it begins
  change,  // each request, when it is applied
};

struct Route {
  // An HTTP path that ends with a slash includes the paths below it. An RPC can have further rows, with a suffix such
  // as " (start)", for the requests that need other rights.
  std::string_view path;
  uint8_t ports;
  Allowed allowed;
  Audit audit = Audit::none;
  std::string_view json_paths = {};  // below /v3/ on the client port, separated by spaces (GW-02..05)
  Command command = {};              // that it proposes, if apply may have to audit it
};

namespace route_table {

using enum Allowed;
inline constexpr uint8_t kApi = kClientPort | kProxyPort, kProbes = kClientPort | kMetricsPort;

inline constexpr Route kRoutes[] = {
    {"/etcdserverpb.KV/Range", kApi, keys, Audit::keys, "kv/range"},
    {"/etcdserverpb.KV/RangeStream", kApi, keys, Audit::keys},
    {"/etcdserverpb.KV/Put", kApi, keys, Audit::keys, "kv/put", Command::put},
    {"/etcdserverpb.KV/DeleteRange", kApi, keys, Audit::keys, "kv/deleterange", Command::delete_range},
    {"/etcdserverpb.KV/Txn", kApi, keys, Audit::keys, "kv/txn", Command::txn},
    {"/etcdserverpb.KV/Compact", kApi, root, Audit::change, "kv/compaction", Command::compaction},
    {"/etcdserverpb.Watch/Watch", kApi, keys, Audit::keys, "watch"},
    {"/etcdserverpb.Lease/LeaseGrant", kApi, user, Audit::none, "lease/grant"},
    {"/etcdserverpb.Lease/LeaseRevoke", kApi, keys, Audit::keys, "lease/revoke kv/lease/revoke", Command::lease_revoke},
    {"/etcdserverpb.Lease/LeaseKeepAlive", kApi, keys, Audit::none, "lease/keepalive"},
    {"/etcdserverpb.Lease/LeaseTimeToLive", kApi, user, Audit::none, "lease/timetolive kv/lease/timetolive"},
    {"/etcdserverpb.Lease/LeaseTimeToLive (keys)", kApi, keys},
    {"/etcdserverpb.Lease/LeaseLeases", kApi, keys, Audit::none, "lease/leases kv/lease/leases"},
    {"/etcdserverpb.Cluster/MemberList", kApi, certificate, Audit::none, "cluster/member/list"},
    {"/etcdserverpb.Cluster/MemberAdd", kApi, root, Audit::change, "cluster/member/add"},
    {"/etcdserverpb.Cluster/MemberRemove", kApi, root, Audit::change, "cluster/member/remove"},
    {"/etcdserverpb.Cluster/MemberUpdate", kApi, root, Audit::change, "cluster/member/update"},
    {"/etcdserverpb.Cluster/MemberPromote", kApi, root, Audit::change, "cluster/member/promote"},
    {"/etcdserverpb.Maintenance/Alarm", kApi, root, Audit::change, "maintenance/alarm", Command::alarm},
    {"/etcdserverpb.Maintenance/Alarm (list)", kApi, certificate},
    {"/etcdserverpb.Maintenance/Status", kApi, certificate, Audit::none, "maintenance/status"},
    {"/etcdserverpb.Maintenance/Defragment", kApi, root, Audit::action, "maintenance/defragment"},
    {"/etcdserverpb.Maintenance/Hash", kApi, backup, Audit::action, "maintenance/hash"},
    {"/etcdserverpb.Maintenance/HashKV", kApi, backup, Audit::action, "maintenance/hashkv"},
    {"/etcdserverpb.Maintenance/Snapshot", kApi, backup, Audit::action, "maintenance/snapshot"},
    {"/etcdserverpb.Maintenance/MoveLeader", kApi, root, Audit::action, "maintenance/transfer-leadership"},
    {"/etcdserverpb.Maintenance/Downgrade", kApi, root, Audit::change, "maintenance/downgrade",
     Command::downgrade_info_set},
    {"/etcdserverpb.Auth/AuthEnable", kApi, root, Audit::change, "auth/enable", Command::auth_enable},
    {"/etcdserverpb.Auth/AuthDisable", kApi, root, Audit::change, "auth/disable", Command::auth_disable},
    {"/etcdserverpb.Auth/AuthStatus", kApi, anyone, Audit::none, "auth/status"},
    {"/etcdserverpb.Auth/Authenticate", kApi, anyone, Audit::login, "auth/authenticate"},
    {"/etcdserverpb.Auth/UserAdd", kApi, root, Audit::change, "auth/user/add", Command::auth_user_add},
    {"/etcdserverpb.Auth/UserGet", kApi, root, Audit::none, "auth/user/get"},
    {"/etcdserverpb.Auth/UserGet (own)", kApi, user},
    {"/etcdserverpb.Auth/UserList", kApi, root, Audit::none, "auth/user/list", Command::auth_user_list},
    {"/etcdserverpb.Auth/UserDelete", kApi, root, Audit::change, "auth/user/delete", Command::auth_user_delete},
    {"/etcdserverpb.Auth/UserChangePassword", kApi, root, Audit::change, "auth/user/changepw",
     Command::auth_user_change_password},
    {"/etcdserverpb.Auth/UserGrantRole", kApi, root, Audit::change, "auth/user/grant", Command::auth_user_grant_role},
    {"/etcdserverpb.Auth/UserRevokeRole", kApi, root, Audit::change, "auth/user/revoke",
     Command::auth_user_revoke_role},
    {"/etcdserverpb.Auth/RoleAdd", kApi, root, Audit::change, "auth/role/add", Command::auth_role_add},
    {"/etcdserverpb.Auth/RoleGet", kApi, root, Audit::none, "auth/role/get"},
    {"/etcdserverpb.Auth/RoleGet (own)", kApi, user},
    {"/etcdserverpb.Auth/RoleList", kApi, root, Audit::none, "auth/role/list", Command::auth_role_list},
    {"/etcdserverpb.Auth/RoleDelete", kApi, root, Audit::change, "auth/role/delete", Command::auth_role_delete},
    {"/etcdserverpb.Auth/RoleGrantPermission", kApi, root, Audit::change, "auth/role/grant",
     Command::auth_role_grant_permission},
    {"/etcdserverpb.Auth/RoleRevokePermission", kApi, root, Audit::change, "auth/role/revoke",
     Command::auth_role_revoke_permission},
    {"/v3lockpb.Lock/Lock", kApi, keys, Audit::keys, "lock/lock"},
    {"/v3lockpb.Lock/Unlock", kApi, keys, Audit::keys, "lock/unlock"},
    {"/v3electionpb.Election/Campaign", kApi, keys, Audit::keys, "election/campaign"},
    {"/v3electionpb.Election/Proclaim", kApi, keys, Audit::keys, "election/proclaim"},
    {"/v3electionpb.Election/Leader", kApi, keys, Audit::keys, "election/leader"},
    {"/v3electionpb.Election/Observe", kApi, keys, Audit::keys, "election/observe"},
    {"/v3electionpb.Election/Resign", kApi, keys, Audit::keys, "election/resign"},
    {"/grpc.health.v1.Health/Check", kClientPort, anyone},
    {"/grpc.health.v1.Health/List", kClientPort, anyone},
    {"/grpc.health.v1.Health/Watch", kClientPort, anyone},
    {"/holdfastpb.Monitor/Overview", kClientPort, user, Audit::none, "holdfast/overview"},
    {"/holdfastpb.Monitor/History", kClientPort, user, Audit::none, "holdfast/history"},
    {"/holdfastpb.Monitor/Decode", kClientPort, user, Audit::none, "holdfast/decode"},
    {"/holdfastpb.Monitor/Peers", kClientPort, user},
    {"/holdfastpb.Monitor/RevisionAt", kClientPort, user},
    {"/holdfastpb.Monitor/Usage", kClientPort, user, Audit::none, "holdfast/usage"},
    {"/holdfastpb.Monitor/Usage (unreadable prefix)", kClientPort, monitor},
    {"/holdfastpb.Monitor/Top", kClientPort, monitor, Audit::none, "holdfast/top"},
    {"/holdfastpb.Monitor/Inspect", kClientPort, monitor},
    {"/holdfastpb.Monitor/HashState", kClientPort, backup, Audit::action},
    {"/holdfastpb.Monitor/Scrub", kClientPort, monitor},
    {"/holdfastpb.Monitor/Scrub (start)", kClientPort, root, Audit::action},
    {"/holdfastpb.Monitor/Backup", kClientPort, backup},
    {"/holdfastpb.Monitor/Backup (snapshot)", kClientPort, backup, Audit::action},
    {"/holdfastpb.Monitor/Backup (adopt)", kClientPort, root, Audit::action},

    {"/metrics", kProbes | kProxyPort, anyone},
    {"/health", kProbes | kProxyPort, anyone},
    {"/livez/", kProbes, anyone},
    {"/readyz/", kProbes, anyone},
    {"/version", kClientPort, anyone},
    {"/debug/vars", kClientPort, anyone},
    {"/console/", kClientPort, anyone},
    {"/debug/pprof/", kClientPort, root, Audit::action},
    {"/debug/pprof/", kProxyPort, anyone},
    {"/proxy/health", kProxyPort, anyone},
    {"/proxy/metrics", kProxyPort, anyone},

    {"/raft", kPeerPort, member},
    {"/raft/probing", kPeerPort, peer},
    {"/raft/snapshot", kPeerPort, member},
    {"/raft/stream/", kPeerPort, member},
    {"/version", kPeerPort, peer},
    {"/members", kPeerPort, peer},
    {"/members/hashkv", kPeerPort, member},
    {"/members/promote/", kPeerPort, member, Audit::change},
    {"/downgrade/enabled", kPeerPort, peer},
    {"/leases", kPeerPort, member},
    {"/leases/internal", kPeerPort, member},
    {"/holdfast/proofs", kPeerPort, peer},
    {"/holdfast/status", kPeerPort, peer},
    {"/holdfast/repair", kPeerPort, member, Audit::action},
};

}  // namespace route_table
using route_table::kRoutes;

// Refers to a row by its path. It doesn't compile if there is no such row.
class RouteRef {
 public:
  consteval RouteRef(const char* path) : row_(kRoutes) {  // NOLINT(google-explicit-constructor)
    while (row_->path != path) ++row_;
  }
  const Route* get() const { return row_; }
  const Route* operator->() const { return row_; }

 private:
  const Route* row_;
};

// Both return null if there is no such row.
const Route* find_route(uint8_t port, std::string_view path);
const Route* find_route(Command command);

// Checks the caller against the row, which must not be for keys or peers. If the request is allowed and an action, it is
// reported to `auditor`, which may be null. Errors: those of auth::Permissions.
absl::Status authorize(RouteRef route, const CallContext& context, const auth::Permissions& permissions,
                       Auditor* auditor = nullptr);

}  // namespace holdfast::api
