// Authenticator logs users in by password, and identifies the callers of later requests by token or certificate
// (AUT-05..09; etcd EtcdServer.Authenticate and AuthInfoFromCtx). Thread-safe.
//
// Each failed login costs a run of bcrypt (auth::Passwords). It is counted, and logged with the client's address.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "auth/auth_store.h"
#include "auth/password.h"
#include "auth/tokens.h"
#include "base/log.h"
#include "base/task.h"
#include "consensus/member_info.h"
#include "consensus/request_path.h"
#include "env/metrics.h"

namespace holdfast::server {

class Authenticator {
 public:
  struct Parts {
    consensus::Proposer& proposer;
    consensus::LinearizableReader& reader;
    const consensus::MemberInfo& member;
    const auth::AuthStore& users;
    auth::Passwords& passwords;
    auth::TokenProvider& tokens;
    env::Executor& signer;  // creates JSON web tokens, which takes up to a millisecond
    env::Metrics& metrics;
    Logger& log;
  };
  explicit Authenticator(Parts parts);

  struct Login {
    std::string user;
    std::string password;
  };
  // Checks the password and returns a token that is valid on all members. `done` runs on context.reply_on. Errors:
  // auth_not_enabled, auth_failed, no_password_user, verify_only_key, too_many_requests, and those of a proposal.
  using LoggedIn = UniqueFunction<void(absl::StatusOr<std::string>)>;
  void log_in(const consensus::CallContext& context, Login login, LoggedIn done);

  // How a client identifies itself. The token takes precedence (TRP-31).
  struct Credentials {
    std::optional<std::string_view> token;
    // The name in the verified client certificate (tls::PeerInfo::identity), if --client-cert-auth is set and the call
    // didn't come through the gateway.
    std::optional<std::string_view> certificate;
  };
  bool enabled() const { return parts_.users.enabled(); }
  // Returns the user, or an empty Caller if there are no credentials or auth is off. Errors: invalid_auth_token.
  absl::StatusOr<auth::Caller> identify(const Credentials& credentials) const;
  const auth::Permissions& permissions() const { return parts_.users; }
  std::shared_ptr<const auth::AuthState> state() const { return parts_.users.state(); }  // shared with the store
  // Returns true if the empty password logs in a user with the root role. Takes a run of bcrypt for each such user, and
  // so tries only the root user and the first 15 others.
  bool has_administrator_without_password() const;
  // Returns true if the token refers to a login whose Raft log entry this member hasn't applied yet. identify() may
  // accept the token once the member has caught up.
  bool is_early(std::string_view token) const { return parts_.tokens.entry_of(token) > parts_.member.applied().value; }
  // Waits until this member has applied every login that has returned a token so far. A token that is still early then
  // is from another history, such as that before a restore. Errors: those of wait_before_write().
  void await_logins(const consensus::CallContext& context, consensus::ReadDone done) const {
    parts_.reader.wait_before_write(context, std::move(done));
  }

 private:
  struct Attempt {
    consensus::CallContext context;
    Login login;
    LoggedIn done;
    uint64_t revision = 0;  // of the auth store, when the password was checked
    std::string checked_hash;
    ~Attempt();
  };
  using AttemptPtr = std::unique_ptr<Attempt>;

  void check(AttemptPtr attempt);
  void propose(AttemptPtr attempt);
  void complete(AttemptPtr attempt, std::string assigned);
  void refuse(AttemptPtr attempt, absl::Status status);

  const Parts parts_;
  env::Counter& failed_logins_;
};

}  // namespace holdfast::server
