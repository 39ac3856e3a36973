// V3Server's Auth requests (etcd v3_server.go). Their permissions are checked when they are applied (AUT-19).
#include <utility>

#include "absl/strings/escaping.h"
#include "apply/serialize.h"
#include "base/errors.h"
#include "rpc.pb.h"
#include "server/admission.h"
#include "server/v3_server_parts.h"

namespace holdfast::server {

namespace pb = etcdserverpb;

void V3Server::authenticate(const api::CallContext& context, std::unique_ptr<pb::AuthenticateRequest> request,
                            api::Done done) {
  parts_.authenticator.log_in(context, {request->name(), std::move(*request->mutable_password())},
                              [this, user = request->name(), client = context.client,
                               done = std::move(done)](absl::StatusOr<std::string> token) mutable {
                                if (!token.ok()) return done(token.status());
                                if (parts_.auditor != nullptr)
                                  parts_.auditor->on_login({"/etcdserverpb.Auth/Authenticate", user, client});
                                pb::AuthenticateResponse response;
                                fill_header(*response.mutable_header(), member());
                                response.set_token(*std::move(token));
                                done(apply::serialize(response));
                              });
}

// Users and roles stay in memory, and the quota doesn't apply to them. Removing them must always be possible.
absl::Status V3Server::check_auth_size(api::Command command, size_t request_bytes) const {
  constexpr size_t kRequestBytesMax = 32 << 10;  // names become keys, and bbolt stores no longer ones
  using enum api::Command;
  const bool adds = command == auth_user_add || command == auth_role_add || command == auth_user_grant_role ||
                    command == auth_role_grant_permission;
  if (!adds) return absl::OkStatus();
  if (request_bytes > kRequestBytesMax) return error(EtcdError::request_too_large);
  if (options_.limits.auth_memory.at_most(member().peer_limits().auth_memory).allows(parts_.permissions.memory_bytes()))
    return absl::OkStatus();
  return absl::ResourceExhaustedError("etcdserver: too many users, roles and permissions");
}

void V3Server::execute(const api::CallContext& context, api::Command command, std::string_view bytes, api::Done done) {
  if (absl::Status status = check_auth_size(command, bytes.size()); !status.ok()) return done(std::move(status));
  parts_.proposer.propose(context, command, bytes, respond(std::move(done)));
}

// Replaces the password by its hash, so that the Raft log never contains a password, and proposes the request.
template <class Request>
void V3Server::propose_hashed(const api::CallContext& context, api::Command command, std::unique_ptr<Request> request,
                              api::Done done) {
  // Apply checks this again. Here it keeps unauthorized clients from using the CPU for bcrypt.
  const auto check = [this, caller = context.caller] { return parts_.permissions.require_admin(caller); };
  const absl::Status first = check();
  if (first.ok()) return hash_and_propose(context, command, std::move(request), std::move(done));
  recheck(parts_.reader, parts_.permissions, context, first, check,
          [this, context, command, request = std::move(request), done = std::move(done)](absl::Status status) mutable {
            if (!status.ok()) return done(std::move(status));
            hash_and_propose(context, command, std::move(request), std::move(done));
          });
}

template <class Request>
void V3Server::hash_and_propose(const api::CallContext& context, api::Command command, std::unique_ptr<Request> request,
                                api::Done done) {
  std::string password = std::move(*request->mutable_password());
  request->clear_password();
  parts_.passwords.hash(std::move(password), *context.client, *context.reply_on,
                        [this, context, command, request = std::move(request),
                         done = std::move(done)](absl::StatusOr<std::string> hash) mutable {
                          if (!hash.ok()) return done(hash.status());
                          request->set_hashedpassword(absl::Base64Escape({hash->data(), hash->size()}));
                          execute(context, command, apply::serialize_small(*request), std::move(done));
                        });
}

void V3Server::user_add(const api::CallContext& context, std::unique_ptr<pb::AuthUserAddRequest> request,
                        api::Done done) {
  if (!request->options().no_password())
    return propose_hashed(context, api::Command::auth_user_add, std::move(request), std::move(done));
  request->clear_password();
  execute(context, api::Command::auth_user_add, apply::serialize_small(*request), std::move(done));
}

void V3Server::user_change_password(const api::CallContext& context,
                                    std::unique_ptr<pb::AuthUserChangePasswordRequest> request, api::Done done) {
  if (!request->password().empty())
    return propose_hashed(context, api::Command::auth_user_change_password, std::move(request), std::move(done));
  constexpr size_t kHashTextBytesMax = 256;  // bcrypt's has 80
  if (request->hashedpassword().size() > kHashTextBytesMax) return done(error(EtcdError::request_too_large));
  if (std::string hash; absl::Base64Unescape(request->hashedpassword(), &hash) && parts_.passwords.is_too_costly(hash))
    return done(invalid_argument("etcdserver: the bcrypt cost of the hashed password is too high"));
  execute(context, api::Command::auth_user_change_password, apply::serialize_small(*request), std::move(done));
}

}  // namespace holdfast::server
