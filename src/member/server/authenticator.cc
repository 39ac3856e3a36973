#include "server/authenticator.h"

#include <algorithm>
#include <utility>

#include "apply/serialize.h"
#include "base/errors.h"
#include "base/text.h"
#include "openssl/crypto.h"
#include "raft_internal.pb.h"

namespace holdfast::server {

namespace pb = etcdserverpb;

Authenticator::Attempt::~Attempt() { OPENSSL_cleanse(login.password.data(), login.password.size()); }

Authenticator::Authenticator(Parts parts)
    : parts_(parts),
      failed_logins_(parts.metrics.counter("holdfast_auth_failed_logins_total",
                                           "Total number of logins with a wrong user name or password.")) {}

void Authenticator::log_in(const consensus::CallContext& context, Login login, LoggedIn done) {
  auto attempt = std::make_unique<Attempt>();
  attempt->context = context;
  attempt->context.caller = {};  // PUT-05
  attempt->login = std::move(login);
  attempt->done = std::move(done);
  // No user has such a name or password. The request would stay in memory while the cluster has no leader.
  constexpr size_t kRequestBytesMax = 128 << 10;
  if (context.client->request_bytes() > kRequestBytesMax)
    return refuse(std::move(attempt), error(EtcdError::auth_failed));
  parts_.reader.wait_before_write(context, [this, attempt = std::move(attempt)](absl::Status status) mutable {
    if (!status.ok()) return attempt->done(std::move(status));
    check(std::move(attempt));
  });
}

void Authenticator::check(AttemptPtr attempt) {
  const auto state = parts_.users.state();
  const Login& login = attempt->login;
  if (!state->enabled) return attempt->done(error(EtcdError::auth_not_enabled));
  const auto& user = state->users.find(login.user);
  const bool has_password = user != nullptr && !user->user().no_password;
  const EtcdError refusal = user == nullptr || has_password ? EtcdError::auth_failed : EtcdError::no_password_user;
  const consensus::CallContext& context = attempt->context;
  const std::string hash = has_password ? user->user().password : "";
  attempt->revision = state->revision;
  // After another change of users, the login needn't wait for a second bcrypt run.
  if (!hash.empty()) {
    if (attempt->checked_hash == hash) return propose(std::move(attempt));
    attempt->checked_hash = hash;
  }
  auto checked = [this, refusal, attempt = std::move(attempt)](absl::StatusOr<bool> correct) mutable {
    if (!correct.ok()) return attempt->done(correct.status());
    if (!*correct) return refuse(std::move(attempt), error(refusal));
    propose(std::move(attempt));
  };
  parts_.passwords.check(login.user, hash, login.password, *context.client, *context.reply_on, std::move(checked));
}

void Authenticator::propose(AttemptPtr attempt) {
  pb::InternalAuthenticateRequest request;  // never with the password (CVE-2021-28235)
  request.set_name(attempt->login.user);
  request.set_simple_token(parts_.tokens.new_prefix());
  const consensus::CallContext context = attempt->context;
  parts_.proposer.propose(context, api::Command::authenticate, apply::serialize_small(request),
                          [this, attempt = std::move(attempt)](std::unique_ptr<apply::Result> result) mutable {
                            if (!result->status.ok()) return attempt->done(std::move(result->status));
                            // The password may have changed after it was checked.
                            if (attempt->revision != parts_.users.revision()) {
                              parts_.log.info("revision when password checked became stale; retrying");
                              return check(std::move(attempt));
                            }
                            complete(std::move(attempt),
                                     std::move(*result->as<pb::AuthenticateResponse>().mutable_token()));
                          });
}

void Authenticator::complete(AttemptPtr attempt, std::string assigned) {
  parts_.signer.post([this, attempt = std::move(attempt), assigned = std::move(assigned)]() mutable {
    auto token = parts_.tokens.complete(std::move(assigned), {attempt->login.user, attempt->revision});
    env::Executor& executor = *attempt->context.reply_on;
    executor.post(
        [attempt = std::move(attempt), token = std::move(token)]() mutable { attempt->done(std::move(token)); });
  });
}

void Authenticator::refuse(AttemptPtr attempt, absl::Status status) {
  constexpr size_t kNameBytesMax = 256;
  failed_logins_.increment();
  parts_.log.warn("invalid authentication was requested", {{"user", abbreviate(attempt->login.user, kNameBytesMax)},
                                                           {"remote", attempt->context.client->address()},
                                                           {"error", message(status)}});
  attempt->done(std::move(status));
}

bool Authenticator::has_administrator_without_password() const {
  int others_left = 15;
  return std::ranges::any_of(parts_.users.state()->users.sorted(), [&](const auto& rights) {
    return rights->has_root_role() && !rights->user().no_password &&
           (rights->name() == auth::kRoot || others_left-- > 0) && auth::check_password("", rights->user().password);
  });
}

absl::StatusOr<auth::Caller> Authenticator::identify(const Credentials& credentials) const {
  if (!parts_.users.enabled()) return auth::Caller();
  const uint64_t revision = parts_.users.revision();
  if (credentials.token) {
    auto caller = parts_.tokens.identify(*credentials.token, revision);
    // Checked here, because a JSON Web Token of root manages users at any revision, as in etcd.
    if (!caller || auth::epoch_of(caller->revision) != auth::epoch_of(revision))
      return error(EtcdError::invalid_auth_token);
    return *std::move(caller);
  }
  if (credentials.certificate) return auth::Caller{std::string(*credentials.certificate), revision, true};
  return auth::Caller();
}

}  // namespace holdfast::server
