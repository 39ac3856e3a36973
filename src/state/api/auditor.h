// Auditor is the interface that receives audit events (docs/decisions/0094). Changes to users, roles, members and
// alarms are reported when they are applied; denied requests and administrative actions are reported when access is
// decided. rpc::AuditLog implements it. Free functions determine which commands and errors are audited.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "api/call.h"
#include "api/command.h"
#include "base/types.h"

namespace google::protobuf {
class Message;
}

namespace holdfast::api {

// Thread-safe. The methods never block, and keep no pointers to their arguments.
class Auditor {
 public:
  struct Event {
    std::string_view method;  // "/etcdserverpb.Auth/UserAdd"
    std::string_view user;
    const limits::Requester* client = &limits::kOwnRequest;
    absl::Status status;
    const google::protobuf::Message* request = nullptr;  // may contain secrets; may be null
    MemberId member;                                     // the member that a membership change affects
    uint64_t id = 0;                                     // the request id, as passed to on_proposed()
    std::string_view detail = {};                        // for a route without a protobuf request: what was requested
  };
  virtual ~Auditor() = default;

  // Called at startup. `applied` is the index of the last entry that the database already contains.
  virtual void on_started(Index applied) = 0;
  // Called when this member proposes an audited change. The Raft entry doesn't contain the client's address, so the
  // auditor must remember it until an Event with the same `id` arrives.
  virtual void on_proposed(uint64_t id, const CallContext& context) = 0;
  // Called when the change in entry `index` has been applied; event.status says whether it succeeded. Entries that are
  // replayed after a crash are reported again.
  virtual void on_applied(Index index, const Event& event) = 0;
  // Called when the member has installed a snapshot. The entries in (applied, snapshot] were skipped, so on_applied()
  // isn't called for them.
  virtual void on_snapshot_installed(Index applied, Index snapshot) = 0;
  // An action that doesn't go through the Raft log begins, such as the download of the database.
  virtual void on_allowed(const Event& event) = 0;
  // Like on_proposed() and on_applied(), for the revocation of a lease, which deletes `keys`.
  virtual void on_revocation_proposed(uint64_t id, const CallContext& context) = 0;
  virtual void on_lease_revoked(Index index, const Event& event, std::span<const std::string> keys) = 0;
  // Called when a user gets a token.
  virtual void on_login(const Event& event) = 0;
  // Called when a request fails authentication or a permission check.
  virtual void on_refused(const Event& event) = 0;
};

// Returns the gRPC method that proposes the command, for Event::method; "" if the command isn't audited.
std::string_view method_of(Command command);
// True if the command can change users, roles, alarms or the cluster's settings, or discards history.
bool is_audited_change(Command command);
// True if `member` probably generated the request id `id`. It isn't certain, because a request id contains only the low
// 16 bits of the member's id.
inline bool is_request_of(MemberId member, uint64_t id) { return id >> 48 == (member.value & 0xffff); }
// True if the error means that the caller lacks a permission, or has the wrong password or token. Errors such as
// user_not_found don't count if `caller` is an administrator, because they then refer to a user named in the request.
bool is_refusal(const absl::Status& status, const auth::Permissions& permissions, const auth::Caller& caller);

}  // namespace holdfast::api
