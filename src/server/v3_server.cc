#include "server/v3_server.h"

#include "api/checks.h"
#include "api/go_protobuf.h"
#include "apply/alarm_store.h"
#include "apply/serialize.h"
#include "base/errors.h"
#include "base/mark.h"
#include "base/wire.h"
#include "mvcc/store.h"
#include "rpc.pb.h"
#include "server/v3_server_parts.h"

namespace holdfast::server {

namespace pb = etcdserverpb;

// A snapshot keeps old pages in the database's file. Backups need one at a time, and some clients share a proxy.
constexpr ClientLimits::Limits kSnapshotsMax{.connection = 8, .host = 16, .all = 64};

V3Server::V3Server(Parts parts, Options options)
    : parts_(parts),
      options_(options),
      quota_(options.quota_backend_bytes),
      metrics_(std::make_unique<Metrics>(parts.metrics)),
      long_reads_(parts.readers, options.thresholds),
      snapshots_(kSnapshotsMax),
      hashes_(
          [this](int64_t, env::Executor& reply_on, auto done) { parts_.operations.hash(reply_on, std::move(done)); }),
      kv_hashes_([this](int64_t revision, env::Executor& reply_on, auto done) {
        parts_.operations.hash_kv(reply_on, Revision(revision), std::move(done));
      }),
      defragmentations_(
          [this](int64_t, env::Executor& reply_on, auto done) { start_defragmentation(reply_on, std::move(done)); }),
      opened_snapshots_([this](int64_t, env::Executor& reply_on, auto done) {
        parts_.operations.open_snapshot(reply_on, std::move(done));
      }) {
  metrics_->quota_bytes.set(static_cast<double>(quota_.limit_bytes()));
}

V3Server::~V3Server() = default;

// --- quota ---

void V3Server::refuse_for_room(const consensus::CallContext& context, consensus::ProposalDone done) {
  const MemberId self = parts_.member.member_id();
  for (const apply::Alarm& alarm : parts_.member.alarms())
    if (alarm.member == self && alarm.type == apply::AlarmType::nospace) return fail(done, error(EtcdError::no_space));
  mark<"server.quota_exceeded_before_proposal">();
  pb::AlarmRequest raise;
  raise.set_memberid(self.value);
  raise.set_action(pb::AlarmRequest::ACTIVATE);
  raise.set_alarm(pb::NOSPACE);
  parts_.proposer.propose(context, api::Command::alarm, apply::serialize_small(raise),
                          [done = std::move(done)](std::unique_ptr<apply::Result>) mutable {
                            // Return no_space even if the alarm couldn't be raised.
                            fail(done, error(EtcdError::no_space));
                          });
}

// A put with ignore_value is small, but stores a value of any size. The NOSPACE alarm stops only later requests, so
// without a limit, those that are proposed already could fill the disks.
void V3Server::propose_copies(consensus::CallContext context, api::Command command, std::string_view bytes, int copies,
                              consensus::ProposalDone done) {
  constexpr int kValueCopiesMax = 2048;
  if (value_copies_.fetch_add(copies) >= kValueCopiesMax) {
    value_copies_ -= copies;
    return fail(done, error(EtcdError::too_many_requests));
  }
  context.deadline = api::kNoDeadline;  // the copies are made even if the client gives up
  parts_.proposer.propose(context, command, bytes,
                          [this, copies, done = std::move(done)](std::unique_ptr<apply::Result> result) mutable {
                            value_copies_ -= copies;
                            done(std::move(result));
                          });
}

// --- writes ---

void V3Server::put(const consensus::CallContext& context, const api::PutView& request, consensus::ProposalDone done) {
  if (!has_room(api::put_cost(request.key, request.value))) return refuse_for_room(context, std::move(done));
  if (absl::Status status = api::check_put_request(request); !status.ok()) return fail(done, std::move(status));
  if (request.ignore_value) return propose_copies(context, api::Command::put, request.bytes, 1, std::move(done));
  parts_.proposer.propose_put(context, request, std::move(done));
}

void V3Server::delete_range(const consensus::CallContext& context, const pb::DeleteRangeRequest& request,
                            std::string_view bytes, consensus::ProposalDone done) {
  if (absl::Status status = api::check_delete_request(request); !status.ok()) return fail(done, std::move(status));
  parts_.proposer.propose(context, api::Command::delete_range, bytes, std::move(done));
}

void V3Server::compact(const consensus::CallContext& context, const pb::CompactionRequest& request,
                       std::string_view bytes, consensus::ProposalDone done) {
  if (absl::Status status = parts_.permissions.require_admin(context.caller); !status.ok())
    return fail(done, std::move(status));
  const auto answer = [this](consensus::ProposalDone& done, std::unique_ptr<apply::Result> result) {
    if (result->status.ok())  // KV-31
      result->as<pb::CompactionResponse>().mutable_header()->set_revision(
          parts_.member.store()->current_revision().value);
    done(std::move(result));
  };
  if (!request.physical()) {
    parts_.proposer.propose(context, api::Command::compaction, bytes,
                            [answer, done = std::move(done)](std::unique_ptr<apply::Result> result) mutable {
                              answer(done, std::move(result));
                            });
    return;
  }
  env::Executor& executor = *context.reply_on;
  auto wait_and_answer = [this, &executor, answer,
                          done = std::move(done)](std::unique_ptr<apply::Result> result) mutable {
    if (!result->compaction) return answer(done, std::move(result));
    apply::CompactionBarrier& barrier = *result->compaction;
    // Wait for the deletion, then make it durable. Otherwise, a crash could bring back revisions after the client got
    // the answer that they are gone.
    barrier.on_done(executor, [this, &executor, answer, done = std::move(done), result = std::move(result)]() mutable {
      parts_.operations.commit_backend(executor, [answer, done = std::move(done), result = std::move(result)](
                                                     absl::Status) mutable { answer(done, std::move(result)); });
    });
  };
  parts_.proposer.propose(context, api::Command::compaction, bytes, std::move(wait_and_answer));
}

void V3Server::lease_grant(const consensus::CallContext& context, const pb::LeaseGrantRequest& request,
                           std::string_view bytes, consensus::ProposalDone done) {
  if (!has_room(api::kLeaseCostBytes)) return refuse_for_room(context, std::move(done));
  if (absl::Status status = parts_.permissions.require_user(context.caller); !status.ok())
    return fail(done, std::move(status));
  if (request.id() != 0) {
    parts_.proposer.propose(context, api::Command::lease_grant, bytes, std::move(done));
    return;
  }
  // LEA-01. The last value of a field wins, so the id can simply be appended to the message.
  uint64_t id = 0;
  while (id == 0) id = parts_.ids.next() & ~(uint64_t{1} << 63);
  std::string with_id(bytes);
  wire::Writer(with_id).put_uint64(2, id);
  parts_.proposer.propose(context, api::Command::lease_grant, with_id, std::move(done));
}

void V3Server::lease_revoke(const consensus::CallContext& context, const pb::LeaseRevokeRequest& request,
                            std::string_view bytes, consensus::ProposalDone done) {
  if (absl::Status status = parts_.permissions.require_user(context.caller); !status.ok())
    return fail(done, std::move(status));
  parts_.proposer.propose(context, api::Command::lease_revoke, bytes, std::move(done));
}

}  // namespace holdfast::server
