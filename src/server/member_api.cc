#include "server/member_api.h"

#include <utility>

#include "apply/range_pieces.h"
#include "apply/serialize.h"
#include "base/errors.h"
#include "base/wire.h"
#include "consensus/snapshot.h"
#include "google/protobuf/descriptor.h"
#include "google/protobuf/message.h"
#include "membership/cluster.h"
#include "mvcc/store.h"
#include "rpc.pb.h"
#include "server/response_header.h"

namespace holdfast::server {

namespace {

namespace pb = etcdserverpb;

// Reads the chunks on a reader thread, if there is one. A chunk may be large, and the last one counts all further keys.
class ChunkStream final : public api::ResponseStream {
 public:
  ChunkStream(std::unique_ptr<RangeStream> chunks, LongReads* readers, env::Executor& executor, api::Requester client)
      : chunks_(std::move(chunks)), readers_(readers), executor_(executor), client_(client) {}

  void next(api::Done done) override {
    if (readers_ == nullptr) return done(chunks_->next());
    readers_->run(client_, [this] { return chunks_->next(); }, executor_, std::move(done));
  }
  bool is_done() const override { return chunks_->is_done(); }
  absl::Status final_status() const override { return chunks_->final_status(); }

 private:
  const std::unique_ptr<RangeStream> chunks_;
  LongReads* const readers_;  // null: the calling thread reads
  env::Executor& executor_;
  const api::Requester client_;
};

class OpenedSnapshot final : public api::DatabaseSnapshot {
 public:
  explicit OpenedSnapshot(V3Server::ClientSnapshot snapshot) : snapshot_(std::move(snapshot)) {}

  uint64_t bytes() const override { return snapshot_.pieces->bytes(); }
  const std::string& storage_version() const override { return snapshot_.pieces->storage_version(); }
  void next(size_t size, env::Executor& reply_on, api::Done done) override {
    snapshot_.pieces->next(size, reply_on, std::move(done));
  }
  std::string digest() override { return snapshot_.pieces->digest(); }

 private:
  const V3Server::ClientSnapshot snapshot_;
};

// Returns a callback for a complete response message.
auto answer_with_message(api::Done done) {
  return [done = std::move(done)](auto response) mutable {
    if (!response.ok()) return done(response.status());
    done(apply::serialize(**response));
  };
}

// Returns a callback for a response without fields, not even a header (GEN-06).
auto answer_without_fields(api::Done done) {
  return [done = std::move(done)](absl::Status status) mutable {
    if (!status.ok()) return done(std::move(status));
    done(std::string());
  };
}

// Completes a LeaseKeepAliveResponse that has a header.
absl::StatusOr<std::string> encode_keep_alive(std::string response, LeaseId id, const absl::StatusOr<int64_t>& ttl) {
  if (!ttl.ok() && !is(ttl.status(), EtcdError::lease_not_found)) return ttl.status();
  wire::Writer writer(response);
  writer.put_nonzero_int64(2, id.value);
  writer.put_nonzero_int64(3, ttl.ok() ? *ttl : 0);  // TRP-26
  return response;
}

}  // namespace

// Encodes the response of a proposal.
absl::StatusOr<std::string> MemberApi::encode(apply::Result& result) const {
  if (!result.status.ok()) return std::move(result.status);
  if (result.response == nullptr) {
    std::string out;
    out.reserve(kHeaderBytesMax);
    append_header(out, result.revision ? result.revision : member().store()->current_revision());
    return out;
  }
  auto& message = static_cast<google::protobuf::Message&>(*result.response);
  constexpr int kHeaderField = 1;  // in every response
  google::protobuf::Message* header =
      message.GetReflection()->MutableMessage(&message, message.GetDescriptor()->FindFieldByNumber(kHeaderField));
  fill_header(static_cast<pb::ResponseHeader&>(*header), member());
  return apply::serialize(message);
}

consensus::ProposalDone MemberApi::answer(api::Done done) const {
  return [this, done = std::move(done)](std::unique_ptr<apply::Result> result) mutable { done(encode(*result)); };
}

// The same for responses that may be large.
template <class Response>
consensus::ProposalDone MemberApi::answer_large(api::AnswerDone done) const {
  return [this, done = std::move(done)](std::unique_ptr<apply::Result> result) mutable {
    if (!result->status.ok()) return done(std::move(result->status));
    fill_header(*result->as<Response>().mutable_header(), member());
    done(apply::serialize_answer(*result->response, std::move(result->left_out)));
  };
}

// --- Kv ---

void MemberApi::range(const api::CallContext& context, const api::RangeView& request, api::Requester client,
                      api::Done done) {
  parts_.v3.range(context, request, client, std::move(done));
}

void MemberApi::range_in_pieces(const api::CallContext& context, const api::RangeView& request, api::Requester client,
                                api::AnswerDone&& done) {
  parts_.v3.range_in_pieces(context, request, client, std::move(done));
}

void MemberApi::range_stream(const api::CallContext& context, const api::RangeView& request, api::Requester client,
                             StreamOpened opened) {
  parts_.v3.range_stream(context, request, client,
                         [readers = parts_.v3.long_reads(), &reply_on = *context.reply_on, client,
                          opened = std::move(opened)](absl::StatusOr<std::unique_ptr<RangeStream>> chunks) mutable {
                           if (!chunks.ok()) return opened(chunks.status());
                           std::unique_ptr<api::ResponseStream> stream =
                               std::make_unique<ChunkStream>(*std::move(chunks), readers, reply_on, client);
                           opened(std::move(stream));
                         });
}

void MemberApi::put(const api::CallContext& context, const api::PutView& request, api::Done done) {
  parts_.v3.put(context, request, answer(std::move(done)));
}

void MemberApi::delete_range(const api::CallContext& context, const pb::DeleteRangeRequest& request,
                             std::string_view bytes, api::Requester client, api::Done done) {
  delete_range_in_pieces(context, request, bytes, client, api::joining_pieces(std::move(done)));
}

void MemberApi::delete_range_in_pieces(const api::CallContext& context, const pb::DeleteRangeRequest& request,
                                       std::string_view bytes, api::Requester client, api::AnswerDone&& done) {
  parts_.v3.delete_range(context, request, bytes, answer_large<pb::DeleteRangeResponse>(std::move(done)));
}

void MemberApi::txn(const api::CallContext& context, std::unique_ptr<pb::TxnRequest> request, std::string_view bytes,
                    api::Requester client, api::Done done) {
  txn_in_pieces(context, std::move(request), bytes, client, api::joining_pieces(std::move(done)));
}

void MemberApi::txn_in_pieces(const api::CallContext& context, std::unique_ptr<pb::TxnRequest> request,
                              std::string_view bytes, api::Requester client, api::AnswerDone&& done) {
  parts_.v3.txn(context, std::move(request), bytes, client, answer_large<pb::TxnResponse>(std::move(done)));
}

void MemberApi::compact(const api::CallContext& context, const pb::CompactionRequest& request, std::string_view bytes,
                        api::Done done) {
  parts_.v3.compact(context, request, bytes, answer(std::move(done)));
}

// --- Lease ---

void MemberApi::grant(const api::CallContext& context, const pb::LeaseGrantRequest& request, std::string_view bytes,
                      api::Done done) {
  parts_.v3.lease_grant(context, request, bytes, answer(std::move(done)));
}

void MemberApi::revoke(const api::CallContext& context, const pb::LeaseRevokeRequest& request, std::string_view bytes,
                       api::Done done) {
  parts_.v3.lease_revoke(context, request, bytes, answer(std::move(done)));
}

// Returns the header with the current revision. It must be read before a renewal. Otherwise a response could report a
// live lease with a revision at which it was already revoked.
std::string MemberApi::header() const {
  std::string out;
  out.reserve(kHeaderBytesMax + 24);
  append_header(out, member().store()->current_revision());
  return out;
}

void MemberApi::keep_alive(const api::CallContext& context, LeaseId id, api::Done done) {
  parts_.leases.renew(context, id,
                      [id, response = header(), done = std::move(done)](absl::StatusOr<int64_t> ttl) mutable {
                        done(encode_keep_alive(std::move(response), id, ttl));
                      });
}

std::optional<absl::StatusOr<std::string>> MemberApi::keep_alive_at_once(const api::CallContext& context, LeaseId id) {
  std::string response = header();
  const auto ttl = parts_.leases.renew_at_once(context, id);
  if (!ttl) return std::nullopt;
  return encode_keep_alive(std::move(response), id, *ttl);
}

void MemberApi::time_to_live(const api::CallContext& context, const pb::LeaseTimeToLiveRequest& request,
                             api::Done done) {
  const LeaseId id(request.id());
  parts_.leases.time_to_live(context, id, request.keys() ? LeaseKeys::included : LeaseKeys::left_out,
                             [this, id, done = std::move(done)](absl::StatusOr<LeaseInfo> info) mutable {
                               pb::LeaseTimeToLiveResponse response;
                               response.set_id(id.value);
                               if (info.ok()) {
                                 response.set_ttl(info->ttl);
                                 response.set_grantedttl(info->granted_ttl);
                                 for (std::string& key : info->keys) response.add_keys(std::move(key));
                               } else if (is(info.status(), EtcdError::lease_not_found)) {
                                 response.set_ttl(-1);  // TRP-26: no error
                               } else {
                                 return done(info.status());
                               }
                               fill_header(*response.mutable_header(), member());
                               done(apply::serialize(response));
                             });
}

void MemberApi::list(const api::CallContext& context, api::Requester client, api::Done done) {
  const auto read = [this, context, client]() -> absl::StatusOr<std::string> {
    if (client.gone()) return error(EtcdError::canceled);
    const absl::StatusOr<std::vector<LeaseId>> leases = parts_.leases.list(context);
    if (!leases.ok()) return leases.status();
    pb::LeaseLeasesResponse response;
    fill_header(*response.mutable_header(), member());
    for (const LeaseId lease : *leases) response.add_leases()->set_id(lease.value);
    return apply::serialize(response);
  };
  LongReads* const readers = parts_.v3.long_reads();
  if (readers == nullptr) return done(read());
  readers->run(client, read, *context.reply_on, std::move(done));
}

// --- Watch ---

absl::Status MemberApi::may_watch(const auth::Caller& who, std::string_view key, std::string_view end) const {
  return parts_.v3.may_watch(who, key, end);
}

void MemberApi::append_header(std::string& out, Revision revision) const {
  server::append_header(out, member(), revision);
}

// --- Cluster; response headers have no revision (GEN-06) ---

template <class Response>
MembershipChanges::MembersDone MemberApi::answer_with_members(api::Done done) const {
  return [this, done = std::move(done)](absl::StatusOr<MembershipChanges::Members> members) mutable {
    if (!members.ok()) return done(members.status());
    Response response;
    fill_identity(*response.mutable_header(), member());
    for (const membership::MemberRecord& each : *members) fill_member(*response.add_members(), each);
    done(apply::serialize(response));
  };
}

void MemberApi::member_list(const api::CallContext& context, api::Consistency consistency, api::Done done) {
  parts_.v3.member_list(context, consistency, answer_with_message(std::move(done)));
}

void MemberApi::member_add(const api::CallContext& context, const pb::MemberAddRequest& request, api::Done done) {
  const auto& urls = request.peerurls();
  parts_.cluster.membership.add(context, {urls.begin(), urls.end()},
                                request.islearner() ? MembershipChanges::Role::learner : MembershipChanges::Role::voter,
                                [this, done = std::move(done)](absl::StatusOr<MembershipChanges::Added> added) mutable {
                                  if (!added.ok()) return done(added.status());
                                  pb::MemberAddResponse response;
                                  fill_identity(*response.mutable_header(), member());
                                  fill_member(*response.mutable_member(), added->member);
                                  for (const membership::MemberRecord& each : added->members)
                                    fill_member(*response.add_members(), each);
                                  done(apply::serialize(response));
                                });
}

void MemberApi::member_remove(const api::CallContext& context, MemberId id, api::Done done) {
  parts_.cluster.membership.remove(context, id, answer_with_members<pb::MemberRemoveResponse>(std::move(done)));
}

void MemberApi::member_update(const api::CallContext& context, const pb::MemberUpdateRequest& request, api::Done done) {
  const auto& urls = request.peerurls();
  parts_.cluster.membership.update(context, MemberId(request.id()), {urls.begin(), urls.end()},
                                   answer_with_members<pb::MemberUpdateResponse>(std::move(done)));
}

void MemberApi::member_promote(const api::CallContext& context, MemberId id, std::string token, api::Done done) {
  parts_.cluster.membership.promote(context, id, std::move(token),
                                    answer_with_members<pb::MemberPromoteResponse>(std::move(done)));
}

// --- Maintenance ---

void MemberApi::alarm(const api::CallContext& context, const pb::AlarmRequest& request, std::string_view bytes,
                      api::Done done) {
  parts_.v3.alarm(context, request, bytes, answer(std::move(done)));
}

void MemberApi::status(const api::CallContext& context, api::Done done) {
  answer_with_message(std::move(done))(parts_.v3.status(context));
}

void MemberApi::hash(const api::CallContext& context, api::Requester client, api::Done done) {
  parts_.v3.hash(context, client, answer_with_message(std::move(done)));
}

void MemberApi::hash_kv(const api::CallContext& context, api::Requester client, Revision revision, api::Done done) {
  parts_.v3.hash_kv(context, client, revision, answer_with_message(std::move(done)));
}

void MemberApi::defragment(const api::CallContext& context, api::Requester client, api::Done done) {
  parts_.v3.defragment(context, client, answer_without_fields(std::move(done)));
}

void MemberApi::snapshot(const api::CallContext& context, api::Requester client, SnapshotOpened opened) {
  parts_.v3.snapshot(
      context, client, [opened = std::move(opened)](absl::StatusOr<V3Server::ClientSnapshot> snapshot) mutable {
        if (!snapshot.ok()) return opened(snapshot.status());
        std::unique_ptr<api::DatabaseSnapshot> database = std::make_unique<OpenedSnapshot>(*std::move(snapshot));
        opened(std::move(database));
      });
}

void MemberApi::move_leader(const api::CallContext& context, MemberId to, api::Done done) {
  parts_.cluster.transfer.move(context, to, answer_without_fields(std::move(done)));
}

void MemberApi::downgrade(const api::CallContext& context, const pb::DowngradeRequest& request, api::Done done) {
  auto answer = [this, done = std::move(done)](absl::StatusOr<std::string> version) mutable {
    if (!version.ok()) return done(version.status());
    pb::DowngradeResponse response;
    fill_header(*response.mutable_header(), member());
    response.set_version(*std::move(version));
    done(apply::serialize(response));
  };
  switch (request.action()) {
    case pb::DowngradeRequest::VALIDATE:
      return parts_.cluster.downgrades.validate(context, request.version(), std::move(answer));
    case pb::DowngradeRequest::ENABLE:
      return parts_.cluster.downgrades.enable(context, request.version(), std::move(answer));
    case pb::DowngradeRequest::CANCEL:
      return parts_.cluster.downgrades.cancel(context, std::move(answer));
    default:
      return answer(error(EtcdError::unknown_method));
  }
}

// --- Auth ---

void MemberApi::authenticate(const api::CallContext& context, std::unique_ptr<pb::AuthenticateRequest> request,
                             api::Requester client, api::Done done) {
  if (parts_.authenticator == nullptr) return done(error(EtcdError::auth_not_enabled));
  parts_.authenticator->log_in(context,
                               {std::move(*request->mutable_name()), std::move(*request->mutable_password()),
                                std::string(client.address()), [client] { return client.gone(); }},
                               [this, done = std::move(done)](absl::StatusOr<std::string> token) mutable {
                                 if (!token.ok()) return done(token.status());
                                 pb::AuthenticateResponse response;
                                 fill_header(*response.mutable_header(), member());
                                 response.set_token(*std::move(token));
                                 done(apply::serialize(response));
                               });
}

void MemberApi::user_add(const api::CallContext& context, std::unique_ptr<pb::AuthUserAddRequest> request,
                         api::Done done) {
  parts_.v3.user_add(context, std::move(request), answer(std::move(done)));
}

void MemberApi::user_change_password(const api::CallContext& context,
                                     std::unique_ptr<pb::AuthUserChangePasswordRequest> request, api::Done done) {
  parts_.v3.user_change_password(context, std::move(request), answer(std::move(done)));
}

void MemberApi::execute(const api::CallContext& context, api::Command command, std::string_view bytes, api::Done done) {
  parts_.v3.propose_auth(context, command, bytes, answer(std::move(done)));
}

}  // namespace holdfast::server
