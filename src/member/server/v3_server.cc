#include "server/v3_server.h"

#include "api/checks.h"
#include "apply/serialize.h"
#include "base/errors.h"
#include "google/protobuf/descriptor.h"
#include "google/protobuf/message.h"
#include "mvcc/store.h"
#include "rpc.pb.h"
#include "server/v3_server_parts.h"

namespace holdfast::server {

namespace pb = etcdserverpb;

V3Server::V3Server(Parts parts, Options options)
    : parts_(parts),
      options_(options),
      quota_(options.quota_backend_bytes),
      metrics_(std::make_unique<Metrics>(parts.metrics)),
      costly_writes_({.proposer = parts.proposer,
                      .reader = parts.reader,
                      .member = parts.member,
                      .permissions = parts.permissions,
                      .readers = parts.readers},
                     options.limits, options.max_txn_ops),
      snapshots_(options.limits.open_snapshots),
      hashes_(
          [this](int64_t, env::Executor& reply_on, auto done) { parts_.operations.hash(reply_on, std::move(done)); }),
      kv_hashes_([this](int64_t revision, env::Executor& reply_on, auto done) {
        parts_.operations.hash_kv(reply_on, Revision(revision), std::move(done));
      }),
      defragmentations_(
          [this](int64_t, env::Executor& reply_on, auto done) { start_defragmentation(reply_on, std::move(done)); }),
      opened_snapshots_([this](int64_t, env::Executor& reply_on, auto done) {
        parts_.operations.open_snapshot(reply_on, std::move(done));
      }) {}

V3Server::~V3Server() = default;

absl::StatusOr<std::string> V3Server::encode(apply::Result& result) const {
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

consensus::ProposalDone V3Server::respond(api::Done done) const {
  return [this, done = std::move(done)](std::unique_ptr<apply::Result> result) mutable { done(encode(*result)); };
}

void V3Server::append_header(std::string& out, Revision revision) const {
  server::append_header(out, member(), revision);
}

absl::Status V3Server::may_watch(const auth::Caller& who, std::string_view key, std::string_view end) const {
  return parts_.permissions.may_range(who, key, end);
}

// --- writes ---

void V3Server::put(const api::CallContext& context, const api::PutView& request, api::ResponseDone&& on_response) {
  consensus::ProposalDone done =
      request.prev_kv ? respond_large<pb::PutResponse>(std::move(on_response)) : respond_to_put(std::move(on_response));
  if (absl::Status status = api::check_put_request(request); !status.ok()) return fail(done, std::move(status));
  if (request.ignore_value || request.ignore_lease || member().lacks_space())
    return costly_writes_.propose_put(context, request, std::move(done));
  parts_.proposer.propose_put(context, request, std::move(done));
}

// Only for a response that is just a header.
consensus::ProposalDone V3Server::respond_to_put(api::ResponseDone&& done) const {
  return [this, done = std::move(done)](std::unique_ptr<apply::Result> result) mutable {
    if (!result->status.ok()) return done(std::move(result->status));
    absl::StatusOr<api::EncodedResponse> response = api::EncodedResponse();
    response->bytes.reserve(kHeaderBytesMax);
    append_header(response->bytes, result->revision);
    done(std::move(response));
  };
}

void V3Server::delete_range(const api::CallContext& context, const pb::DeleteRangeRequest& request,
                            std::string_view bytes, api::ResponseDone&& done) {
  if (absl::Status status = api::check_delete_request(request); !status.ok()) return done(std::move(status));
  parts_.proposer.propose(context, api::Command::delete_range, bytes,
                          respond_large<pb::DeleteRangeResponse>(std::move(done)));
}

void V3Server::compact(const api::CallContext& context, const pb::CompactionRequest& request, std::string_view bytes,
                       api::Done done) {
  if (absl::Status status = authorize("/etcdserverpb.KV/Compact", context); !status.ok())
    return done(std::move(status));
  consensus::ProposalDone finish = [this, done = std::move(done)](std::unique_ptr<apply::Result> result) mutable {
    if (result->status.ok())  // KV-31
      result->as<pb::CompactionResponse>().mutable_header()->set_revision(member().store()->current_revision().value);
    done(encode(*result));
  };
  if (!request.physical()) return parts_.proposer.propose(context, api::Command::compaction, bytes, std::move(finish));
  env::Executor& executor = *context.reply_on;
  auto wait_and_finish = [this, &executor, finish = std::move(finish)](std::unique_ptr<apply::Result> result) mutable {
    if (!result->compaction) return finish(std::move(result));
    apply::CompactionBarrier& barrier = *result->compaction;
    // Wait for the deletion, then make it durable. Otherwise, a crash could bring back revisions after the client got
    // the response that they are gone.
    barrier.on_done(executor, [this, &executor, finish = std::move(finish), result = std::move(result)]() mutable {
      if (result->status.ok() && !result->compaction->is_finished())
        return fail(finish, absl::UnavailableError(
                                "holdfast: the revision is compacted, but a snapshot or a shutdown has interrupted "
                                "the deletion; repeat the request to wait for it"));
      parts_.operations.commit_backend(executor, [finish = std::move(finish), result = std::move(result)](
                                                     const absl::Status&) mutable { finish(std::move(result)); });
    });
  };
  parts_.proposer.propose(context, api::Command::compaction, bytes, std::move(wait_and_finish));
}

}  // namespace holdfast::server
