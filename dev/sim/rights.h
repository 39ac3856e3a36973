// PermissionChanger changes users, roles and permissions while the clients run. PermissionChecker verifies that members
// authorize each request against the permissions in effect at its revision (AUT-17, AUT-18). The Rights class is the
// checker's independent model of the permissions at one Raft log index.
#pragma once

#include <array>
#include <deque>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "api/raft_request.h"
#include "auth/auth_store.h"
#include "base/random.h"
#include "raft/raftpb.h"
#include "sim/kv_client.h"
#include "sim/library_client.h"
#include "sim/linearizability.h"

namespace holdfast::sim {

inline constexpr std::array<const char*, 3> kUsers = {"root", "ann", "bob"};

// A model of the permissions at one log index, which shares no code with auth::AuthStore. The permissions of a role
// must have different keys, and only the root user may have the root role.
class Rights {
 public:
  // Applies a command of the Auth service. Returns true if it changed anything.
  bool apply(const api::ParsedRequest& request);
  bool allows(const std::string& user, const KvOp& op) const;
  bool is_old(const auth::Caller& caller) const { return enabled_ && caller.revision < revision_; }

 private:
  bool change(api::Command command, const etcdserverpb::InternalRaftRequest& request);
  bool covers(const std::string& user, int32_t type, std::string key, const std::string& end) const;

  bool enabled_ = false;
  uint64_t revision_ = 1;
  std::map<std::string, std::set<std::string>> users_;                    // with their roles
  std::map<std::string, std::map<std::string, auth::Permission>> roles_;  // with their permissions by key
};

// Derives the permissions at each index from the committed log, and compares responses and stored values with them.
class PermissionChecker {
 public:
  // Must be called for each committed entry, in order.
  void on_committed(const raft::Entry& entry);
  Index committed() const { return committed_; }
  // Notes a member's store revision after it has applied `index`.
  void on_applied(Index index, int64_t revision);
  Index applied() const { return applied_; }

  // Checks a response when it arrives. `began` is applied() at the time of the request. If it succeeded, the
  // permissions must have allowed it at some index during the call at which the store had the response's revision. If
  // it was denied, they must have forbidden it at some index during the call.
  void on_response(const std::string& user, const KvOp& op, Index began, const KvResponse& response);

  // Returns the first wrong response. Also checks that each stored value comes from a log entry that was allowed at its
  // index, which includes the requests without a response. No two puts may have the same value.
  Verdict check(const ChangesByRevision& changes) const;

  uint64_t changes() const { return rights_.size() - 1; }
  uint64_t denied() const { return denied_; }

 private:
  struct Indices {
    Index first, last;
  };
  void allow_values(const KvOp& op);

  api::ParsedRequest request_;
  Index committed_;
  Index applied_;
  std::map<Index, Rights> rights_ = {{Index(0), Rights()}};  // valid from that index on
  std::map<int64_t, Indices> revisions_;                     // where the store was seen with that revision
  std::set<std::string> allowed_values_;
  uint64_t denied_ = 0;
  Verdict verdict_;
};

// Creates the users, switches authentication on, and then makes random changes as root. It also sends requests with the
// tokens that root had before its password changed. They must have no permissions on any member.
class PermissionChanger {
 public:
  PermissionChanger(SimScheduler& scheduler, std::vector<std::unique_ptr<Machine>>& machines, const ClientKnobs& knobs,
                    PermissionChecker& checker);

  void start();
  // Completes the changes that belong together, and makes no others.
  void stop() { stopped_ = true; }
  bool idle() const { return planned_.empty(); }

 private:
  void plan_user(const std::string& user);
  void plan_role(const std::string& role);
  void plan_grant(const std::string& user, const std::string& role);
  void plan_permission(const std::string& role, const auth::Permission& permission);
  void plan_change();
  void send_next();
  void try_old_token();

  SimScheduler& scheduler_;
  std::vector<std::unique_ptr<Machine>>& machines_;
  PermissionChecker& checker_;
  Random random_;
  const env::Duration pause_max_;  // between two changes
  LibraryClient client_;
  std::deque<EncodedRequest> planned_;  // the first one is repeated until its outcome is known
  std::vector<std::string> old_tokens_;
  bool stopped_ = false;
};

}  // namespace holdfast::sim
