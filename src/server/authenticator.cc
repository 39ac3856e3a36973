#include "server/authenticator.h"

#include <utility>

#include "apply/serialize.h"
#include "base/errors.h"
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
  parts_.reader.wait_read(context, [this, attempt = std::move(attempt)](absl::Status status) mutable {
    if (!status.ok()) return attempt->done(std::move(status));
    check(std::move(attempt));
  });
}

void Authenticator::check(AttemptPtr attempt) {
  const auto state = parts_.users.state();
  const Login& login = attempt->login;
  if (!state->enabled) return attempt->done(error(EtcdError::auth_not_enabled));
  const auto& user = state->users.find(login.user);
  const std::string hash = user == nullptr ? "" : user->user().password;
  env::Executor& executor = *attempt->context.reply_on;

  // A remembered password costs no CPU time, so it never waits behind wrong ones from the same address.
  if (!attempt->delayed && !parts_.passwords.remembers(login.user, hash, login.password)) {
    attempt->delayed = true;
    const auto delay = delays_.next(login.client->client_id().host, executor.now());
    if (!delay) return attempt->done(error(EtcdError::too_many_requests));
    if (*delay > env::Duration::zero()) {
      executor.post_after(*delay, [this, attempt = std::move(attempt)]() mutable { check(std::move(attempt)); });
      return;
    }
  }
  if (user == nullptr) return refuse(std::move(attempt), error(EtcdError::auth_failed));
  if (user->user().no_password) return refuse(std::move(attempt), error(EtcdError::no_password_user));
  attempt->revision = state->revision;
  const limits::Requester& client = *login.client;
  std::string name = login.user, password = login.password;  // `attempt` moves into the callback
  parts_.passwords.check(std::move(name), hash, std::move(password), client, executor,
                         [this, attempt = std::move(attempt)](absl::StatusOr<bool> correct) mutable {
                           if (!correct.ok()) return attempt->done(correct.status());
                           if (!*correct) return refuse(std::move(attempt), error(EtcdError::auth_failed));
                           propose(std::move(attempt));
                         });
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
  const Login& login = attempt->login;
  failed_logins_.increment();
  delays_.on_failure(login.client->client_id().host, attempt->context.reply_on->now());
  parts_.log.warn("invalid authentication was requested",
                  {{"user", login.user}, {"remote", login.client->address()}, {"error", message(status)}});
  attempt->done(std::move(status));
}

absl::StatusOr<auth::Caller> Authenticator::identify(const Credentials& credentials) const {
  if (!parts_.users.enabled()) return auth::Caller();
  const uint64_t revision = parts_.users.revision();
  if (credentials.token) {
    auto caller = parts_.tokens.identify(*credentials.token, revision);
    if (!caller) return error(EtcdError::invalid_auth_token);
    return *std::move(caller);
  }
  if (credentials.common_name) return auth::Caller{std::string(*credentials.common_name), revision};
  return auth::Caller();
}

}  // namespace holdfast::server
