// Auditor is the interface that receives audit events (docs/decisions/0094). Changes to users, roles, members and
// alarms are reported when they are applied; denied requests and administrative actions are reported when access is
// decided. rpc::AuditLog implements it. Free functions determine which commands and errors are audited.
#pragma once

#include <cstdint>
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
    MemberId member;                                     // that a change of membership is about
    uint64_t id = 0;                                     // of the proposal
  };
  virtual ~Auditor() = default;

  // The member starts with the entries up to `applied`.
  virtual void on_started(Index applied) = 0;
  // A change is proposed with this request id. Its entry doesn't say where it came from.
  virtual void on_proposed(uint64_t id, const CallContext& context) = 0;
  // A change was applied, with or without success. Entries that a crash has undone are reported again.
  virtual void on_applied(Index index, const Event& event) = 0;
  // A snapshot has replaced the entries after `applied`, whose changes are therefore unknown here.
  virtual void on_snapshot_installed(Index applied, Index snapshot) = 0;
  // An action that doesn't go through the Raft log begins, such as the download of the database.
  virtual void on_allowed(const Event& event) = 0;
  virtual void on_refused(const Event& event) = 0;
};

// Returns the gRPC method that proposes the command; "" if no client can be refused it.
std::string_view method_of(Command command);
// True if the command can change users, roles, alarms or the cluster's settings.
bool is_audited_change(Command command);
// True if the member has probably made this request id, which begins with 16 bits of the member's id.
inline bool is_request_of(MemberId member, uint64_t id) { return id >> 48 == (member.value & 0xffff); }
// True if the error means that the caller lacks a permission, or has the wrong password or token.
bool is_refusal(const absl::Status& status, const auth::Permissions& permissions, const auth::Caller& caller);

}  // namespace holdfast::api
