// V3Server's Auth, Maintenance and Cluster requests (etcd v3_server.go, v3rpc/maintenance.go, v3rpc/member.go). The
// permissions of Auth requests are checked when they are applied (AUT-19).
#include <utility>

#include "absl/strings/escaping.h"
#include "apply/alarm_store.h"
#include "apply/serialize.h"
#include "base/errors.h"
#include "consensus/snapshot.h"
#include "fmt/format.h"
#include "membership/cluster.h"
#include "membership/version.h"
#include "mvcc/store.h"
#include "rpc.pb.h"
#include "server/response_header.h"
#include "server/v3_server_parts.h"

namespace holdfast::server {

namespace pb = etcdserverpb;

// Users and roles stay in memory, and the quota doesn't apply to them. Removing them must always be possible.
absl::Status V3Server::check_auth_size(api::Command command, size_t request_bytes) const {
  constexpr size_t kRequestBytesMax = 32 << 10;  // names become keys, and bbolt stores no longer ones
  constexpr size_t kMemoryBytesMax = 128 << 20;
  using enum api::Command;
  const bool adds = command == auth_user_add || command == auth_role_add || command == auth_user_grant_role ||
                    command == auth_role_grant_permission;
  if (!adds) return absl::OkStatus();
  if (request_bytes > kRequestBytesMax) return error(EtcdError::request_too_large);
  if (parts_.permissions.memory_bytes() < kMemoryBytesMax) return absl::OkStatus();
  return absl::ResourceExhaustedError("etcdserver: too many users, roles and permissions");
}

void V3Server::propose_auth(const consensus::CallContext& context, api::Command command, std::string_view bytes,
                            consensus::ProposalDone done) {
  if (absl::Status status = check_auth_size(command, bytes.size()); !status.ok()) return fail(done, std::move(status));
  parts_.proposer.propose(context, command, bytes, std::move(done));
}

// Replaces the password by its hash, so that the log never contains a password, and proposes the request.
template <class Request>
void V3Server::propose_hashed(const consensus::CallContext& context, api::Command command,
                              std::unique_ptr<Request> request, consensus::ProposalDone done) {
  // Apply checks this again. Here it keeps strangers from using the CPU for bcrypt.
  if (absl::Status status = parts_.permissions.require_admin(context.caller); !status.ok())
    return fail(done, std::move(status));
  std::string password = std::move(*request->mutable_password());
  request->clear_password();
  parts_.passwords.hash(std::move(password), *context.reply_on,
                        [this, context, command, request = std::move(request),
                         done = std::move(done)](absl::StatusOr<std::string> hash) mutable {
                          if (!hash.ok()) return fail(done, hash.status());
                          request->set_hashedpassword(absl::Base64Escape({hash->data(), hash->size()}));
                          propose_auth(context, command, apply::serialize_small(*request), std::move(done));
                        });
}

void V3Server::user_add(const consensus::CallContext& context, std::unique_ptr<pb::AuthUserAddRequest> request,
                        consensus::ProposalDone done) {
  if (!request->options().no_password())
    return propose_hashed(context, api::Command::auth_user_add, std::move(request), std::move(done));
  request->clear_password();
  propose_auth(context, api::Command::auth_user_add, apply::serialize_small(*request), std::move(done));
}

void V3Server::user_change_password(const consensus::CallContext& context,
                                    std::unique_ptr<pb::AuthUserChangePasswordRequest> request,
                                    consensus::ProposalDone done) {
  if (!request->password().empty())
    return propose_hashed(context, api::Command::auth_user_change_password, std::move(request), std::move(done));
  constexpr size_t kHashTextBytesMax = 256;  // bcrypt's has 80
  if (request->hashedpassword().size() > kHashTextBytesMax) return fail(done, error(EtcdError::request_too_large));
  if (std::string hash; absl::Base64Unescape(request->hashedpassword(), &hash) && parts_.passwords.is_too_costly(hash))
    return fail(done, invalid_argument("etcdserver: the bcrypt cost of the hashed password is too high"));
  propose_auth(context, api::Command::auth_user_change_password, apply::serialize_small(*request), std::move(done));
}

namespace {

namespace pb = etcdserverpb;

// An AlarmMember as Go's protobuf prints it (MNT-04).
std::string alarm_text(const apply::Alarm& alarm) {
  std::string text;
  if (alarm.member) text = fmt::format("memberID:{}", alarm.member.value);
  if (alarm.type != apply::AlarmType::none)
    text +=
        fmt::format("{}alarm:{}", text.empty() ? "" : " ", pb::AlarmType_Name(static_cast<pb::AlarmType>(alarm.type)));
  return text;
}

}  // namespace

void V3Server::alarm(const consensus::CallContext& context, const pb::AlarmRequest& request, std::string_view bytes,
                     consensus::ProposalDone done) {
  absl::Status status = request.action() == pb::AlarmRequest::GET ? parts_.permissions.require_user(context.caller)
                                                                  : parts_.permissions.require_admin(context.caller);
  if (!status.ok()) return fail(done, std::move(status));
  constexpr size_t kAlarmsMax = 256;  // a client can name any member and type
  if (request.action() == pb::AlarmRequest::ACTIVATE && parts_.member.alarms().size() >= kAlarmsMax)
    return fail(done, absl::ResourceExhaustedError("etcdserver: too many alarms"));
  parts_.proposer.propose(context, api::Command::alarm, bytes, std::move(done));
}

absl::StatusOr<std::unique_ptr<pb::StatusResponse>> V3Server::status(const consensus::CallContext& context) const {
  if (absl::Status status = parts_.permissions.require_user(context.caller); !status.ok()) return status;
  const consensus::MemberInfo& member = parts_.member;
  auto response = std::make_unique<pb::StatusResponse>();
  fill_header(*response->mutable_header(), member);
  response->set_version(std::string(membership::kEtcdVersion));
  response->set_dbsize(member.db_size());
  response->set_leader(member.leader().value);
  response->set_raftindex(member.committed().value);
  response->set_raftterm(member.term().value);
  response->set_raftappliedindex(member.applied().value);
  response->set_dbsizeinuse(member.db_size_in_use());
  response->set_islearner(member.is_learner());
  response->set_storageversion(member.storage_version());
  response->set_dbsizequota(quota_.limit_bytes());
  const membership::DowngradeInfo downgrade = member.cluster()->downgrade();
  response->mutable_downgradeinfo()->set_enabled(downgrade.enabled);
  response->mutable_downgradeinfo()->set_targetversion(downgrade.target_version);
  if (response->leader() == 0) response->add_errors(std::string(text(EtcdError::no_leader)));
  for (const apply::Alarm& alarm : member.alarms()) response->add_errors(alarm_text(alarm));
  return response;
}

// The runs of hash(), defragment() and snapshot() are all equal.
constexpr int64_t kSameRun = 0;

void V3Server::hash(const consensus::CallContext& context, api::Requester client, MessageDone<pb::HashResponse> done) {
  if (absl::Status status = parts_.permissions.require_admin(context.caller); !status.ok())
    return done(std::move(status));
  hashes_.join(kSameRun, context, client,
               [this, done = std::move(done)](absl::StatusOr<consensus::MemberOperations::BackendHash> hash) mutable {
                 if (!hash.ok()) return done(hash.status());
                 auto response = std::make_unique<pb::HashResponse>();
                 response->mutable_header()->set_revision(hash->revision.value);
                 fill_header(*response->mutable_header(), parts_.member);
                 response->set_hash(hash->hash);
                 done(std::move(response));
               });
}

void V3Server::hash_kv(const consensus::CallContext& context, api::Requester client, Revision revision,
                       MessageDone<pb::HashKVResponse> done) {
  if (absl::Status status = parts_.permissions.require_admin(context.caller); !status.ok())
    return done(std::move(status));
  kv_hashes_.join(revision.value, context, client,
                  [this, done = std::move(done)](absl::StatusOr<mvcc::HashResult> hash) mutable {
                    if (!hash.ok()) return done(hash.status());
                    auto response = std::make_unique<pb::HashKVResponse>();
                    response->mutable_header()->set_revision(hash->current_revision.value);
                    fill_header(*response->mutable_header(), parts_.member);
                    response->set_hash(hash->hash);
                    response->set_compact_revision(hash->compact_revision.value);
                    response->set_hash_revision(hash->hash_revision.value);
                    done(std::move(response));
                  });
}

void V3Server::defragment(const consensus::CallContext& context, api::Requester client,
                          consensus::MemberOperations::Done done) {
  if (absl::Status status = parts_.permissions.require_admin(context.caller); !status.ok())
    return done(std::move(status));
  defragmentations_.join(kSameRun, context, client, std::move(done));
}

void V3Server::start_defragmentation(env::Executor& reply_on, consensus::MemberOperations::Done done) {
  parts_.log.info("starting defragment");
  parts_.operations.defragment(reply_on, [this, done = std::move(done)](absl::Status status) mutable {
    if (status.ok())
      parts_.log.info("finished defragment");
    else
      parts_.log.warn("failed to defragment", {{"error", message(status)}});
    done(std::move(status));
  });
}

void V3Server::snapshot(const consensus::CallContext& context, api::Requester client,
                        UniqueFunction<void(absl::StatusOr<ClientSnapshot>)> done) {
  if (absl::Status status = parts_.permissions.require_admin(context.caller); !status.ok())
    return done(std::move(status));
  auto ticket = snapshots_.take(client.address());
  if (!ticket) return done(error(EtcdError::too_many_requests));
  opened_snapshots_.join(kSameRun, context, client,
                         [this, ticket = *std::move(ticket), done = std::move(done)](
                             absl::StatusOr<consensus::MemberOperations::ReadSnapshot> read) mutable {
                           if (!read.ok()) return done(read.status());
                           ClientSnapshot snapshot{std::move(ticket), (*read)()};
                           parts_.log.info("sending database snapshot to client",
                                           {{"total-bytes", snapshot.pieces->bytes()},
                                            {"storage-version", snapshot.pieces->storage_version()}});
                           done(std::move(snapshot));
                         });
}

void V3Server::member_list(const consensus::CallContext& context, Consistency consistency,
                           MessageDone<pb::MemberListResponse> done) {
  const auto answer = [this](const auth::Caller& who, MessageDone<pb::MemberListResponse>& done) {
    if (absl::Status status = parts_.permissions.require_user(who); !status.ok()) return done(std::move(status));
    auto response = std::make_unique<pb::MemberListResponse>();
    fill_identity(*response->mutable_header(), parts_.member);  // GEN-06: no revision
    const auto cluster = parts_.member.cluster();
    for (const auto& [id, member] : cluster->members()) fill_member(*response->add_members(), member);
    done(std::move(response));
  };
  if (consistency == Consistency::local) return answer(context.caller, done);
  parts_.reader.wait_read(context, [answer, who = context.caller, done = std::move(done)](absl::Status status) mutable {
    if (!status.ok()) return done(std::move(status));
    answer(who, done);
  });
}

}  // namespace holdfast::server
