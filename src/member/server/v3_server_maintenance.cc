// V3Server's Maintenance requests (etcd v3rpc/maintenance.go).
#include <utility>

#include "apply/alarm_store.h"
#include "apply/serialize.h"
#include "backend/corruption.h"
#include "base/errors.h"
#include "consensus/snapshot.h"
#include "fmt/format.h"
#include "membership/cluster.h"
#include "membership/version.h"
#include "mvcc/store.h"
#include "rpc.pb.h"
#include "server/v3_server_parts.h"

namespace holdfast::server {

namespace pb = etcdserverpb;

namespace {

// A backup goes to one member, and etcdctl would retry forever on UNAVAILABLE.
absl::Status for_backup(const absl::Status& status) {
  return backend::is_corrupt_read(status) ? absl::DataLossError(status.message()) : status;
}

class OpenedSnapshot final : public api::DatabaseSnapshot {
 public:
  OpenedSnapshot(std::unique_ptr<limits::ClientQuota::Ticket> ticket, std::unique_ptr<consensus::SnapshotPieces> pieces,
                 const consensus::MemberInfo& member, const api::Quota& quota, limits::Limit pause_seconds)
      : ticket_(std::move(ticket)),
        pieces_(std::move(pieces)),
        member_(member),
        quota_(quota),
        pause_seconds_(pause_seconds),
        size_at_start_(member.db_size()) {}

  uint64_t bytes() const override { return pieces_->bytes(); }
  const std::string& storage_version() const override { return pieces_->storage_version(); }
  void next(size_t size, env::Executor& reply_on, api::Done done) override {
    pieces_->next(size, reply_on, [done = std::move(done)](absl::StatusOr<std::string> piece) mutable {
      piece.ok() ? done(std::move(piece)) : done(for_backup(piece.status()));
    });
  }
  std::string digest() override { return pieces_->digest(); }
  limits::Limit pause_seconds() const override { return pause_seconds_; }
  Pressure pressure() const override {
    if (ticket_->is_taken_back()) return Pressure::taken_back;
    constexpr int64_t kGrowthMax = 1 << 30;
    const int64_t size = member_.db_size();
    const std::vector<apply::Alarm> alarms = member_.alarms();
    const bool no_space = std::ranges::count(alarms, apply::Alarm{member_.member_id(), apply::AlarmType::nospace}) != 0;
    const bool is_short =
        no_space || member_.disk_full() || quota_.is_reached_by(size) || size - size_at_start_ > kGrowthMax;
    // The installation may be waiting for the disk space or the address space of a database that was replaced earlier.
    return is_short || member_.installs_snapshot() ? Pressure::short_of_space : Pressure::none;
  }

 private:
  const std::unique_ptr<limits::ClientQuota::Ticket> ticket_;
  const std::unique_ptr<consensus::SnapshotPieces> pieces_;
  const consensus::MemberInfo& member_;
  const api::Quota& quota_;
  const limits::Limit pause_seconds_;
  const int64_t size_at_start_;
};

// Returns a callback for a response without fields, not even a header (GEN-06).
auto respond_without_fields(api::Done done) {
  return [done = std::move(done)](absl::Status status) mutable {
    if (!status.ok()) return done(std::move(status));
    done(std::string());
  };
}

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

void V3Server::alarm(const api::CallContext& context, const pb::AlarmRequest& request, std::string_view bytes,
                     api::Done done) {
  absl::Status status = request.action() == pb::AlarmRequest::GET
                            ? authorize("/etcdserverpb.Maintenance/Alarm (list)", context)
                            : authorize("/etcdserverpb.Maintenance/Alarm", context);
  if (!status.ok()) return done(std::move(status));
  // etcd members crash when they find an unknown number in their WAL. One of them may have raised such an alarm, though.
  const apply::Alarm named{MemberId(request.memberid()), static_cast<apply::AlarmType>(request.alarm())};
  if (!pb::AlarmRequest::AlarmAction_IsValid(request.action()) ||
      (!pb::AlarmType_IsValid(request.alarm()) && !std::ranges::contains(parts_.member.alarms(), named)))
    return done(invalid_argument("holdfast: unknown alarm action or type"));
  if (request.action() == pb::AlarmRequest::GET && !parts_.permissions.require_user(context.caller).ok())
    return list_alarms_locally(context, request, std::move(done));
  // A client can name any member and type.
  if (request.action() == pb::AlarmRequest::ACTIVATE &&
      !options_.limits.alarms.allows(parts_.member.alarms().size() + 1))
    return done(absl::ResourceExhaustedError("etcdserver: too many alarms"));
  parts_.proposer.propose(context, api::Command::alarm, bytes, respond(std::move(done)));
}

// For a caller whose requests must stay out of the Raft log.
void V3Server::list_alarms_locally(const api::CallContext& context, const pb::AlarmRequest& request, api::Done done) {
  parts_.reader.wait_read(context, [this, type = request.alarm(), done = std::move(done)](absl::Status status) mutable {
    if (!status.ok()) return done(std::move(status));
    pb::AlarmResponse response;
    fill_header(*response.mutable_header(), parts_.member);
    for (const apply::Alarm& alarm : parts_.member.alarms()) {
      if (type != pb::NONE && type != static_cast<pb::AlarmType>(alarm.type)) continue;
      pb::AlarmMember& listed = *response.add_alarms();
      listed.set_memberid(alarm.member.value);
      listed.set_alarm(static_cast<pb::AlarmType>(alarm.type));
    }
    done(apply::serialize(response));
  });
}

void V3Server::status(const api::CallContext& context, api::Done done) {
  if (absl::Status status = authorize("/etcdserverpb.Maintenance/Status", context); !status.ok())
    return done(std::move(status));
  const consensus::MemberInfo& member = parts_.member;
  pb::StatusResponse response;
  fill_header(*response.mutable_header(), member);
  response.set_version(std::string(membership::kEtcdVersion));
  response.set_dbsize(member.db_size());
  response.set_leader(member.leader().value);
  response.set_raftindex(member.committed().value);
  response.set_raftterm(member.term().value);
  response.set_raftappliedindex(member.applied().value);
  response.set_dbsizeinuse(member.db_size_in_use());
  response.set_islearner(member.is_learner());
  response.set_storageversion(member.storage_version());
  response.set_dbsizequota(quota_.limit_bytes());
  const membership::DowngradeInfo downgrade = member.cluster()->downgrade();
  response.mutable_downgradeinfo()->set_enabled(downgrade.enabled);
  response.mutable_downgradeinfo()->set_targetversion(downgrade.target_version);
  if (response.leader() == 0) response.add_errors(std::string(text(EtcdError::no_leader)));
  for (const apply::Alarm& alarm : member.alarms()) response.add_errors(alarm_text(alarm));
  done(apply::serialize(response));
}

absl::Status V3Server::authorize(api::RouteRef route, const api::CallContext& context) const {
  return api::authorize(route, context, parts_.permissions, parts_.auditor);
}

// The runs of hash(), defragment() and snapshot() are all equal.
constexpr int64_t kSameRun = 0;

void V3Server::hash(const api::CallContext& context, const limits::Requester& client, api::Done done) {
  if (absl::Status status = authorize("/etcdserverpb.Maintenance/Hash", context); !status.ok())
    return done(std::move(status));
  hashes_.join(kSameRun, context, client,
               [this, done = std::move(done)](absl::StatusOr<consensus::MemberOperations::BackendHash> hash) mutable {
                 if (!hash.ok()) return done(hash.status());
                 pb::HashResponse response;
                 response.mutable_header()->set_revision(hash->revision.value);
                 fill_header(*response.mutable_header(), parts_.member);
                 response.set_hash(hash->hash);
                 done(apply::serialize(response));
               });
}

void V3Server::hash_kv(const api::CallContext& context, const limits::Requester& client, Revision revision,
                       api::Done done) {
  if (absl::Status status = authorize("/etcdserverpb.Maintenance/HashKV", context); !status.ok())
    return done(std::move(status));
  kv_hashes_.join(revision.value, context, client,
                  [this, done = std::move(done)](absl::StatusOr<mvcc::HashResult> hash) mutable {
                    if (!hash.ok()) return done(hash.status());
                    pb::HashKVResponse response;
                    response.mutable_header()->set_revision(hash->current_revision.value);
                    fill_header(*response.mutable_header(), parts_.member);
                    response.set_hash(hash->hash);
                    response.set_compact_revision(hash->compact_revision.value);
                    response.set_hash_revision(hash->hash_revision.value);
                    done(apply::serialize(response));
                  });
}

void V3Server::defragment(const api::CallContext& context, const limits::Requester& client, api::Done done) {
  if (absl::Status status = authorize("/etcdserverpb.Maintenance/Defragment", context); !status.ok())
    return done(std::move(status));
  defragmentations_.join(kSameRun, context, client, respond_without_fields(std::move(done)));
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

void V3Server::snapshot(const api::CallContext& context, const limits::Requester& client, SnapshotOpened done) {
  constexpr api::RouteRef kRoute = "/etcdserverpb.Maintenance/Snapshot";
  if (absl::Status status = api::authorize(kRoute, context, parts_.permissions); !status.ok())
    return done(std::move(status));
  auto ticket = snapshots_.take(client.client_id().host);
  if (!ticket) return done(error(EtcdError::too_many_requests));
  if (parts_.auditor != nullptr) parts_.auditor->on_allowed({kRoute->path, context.caller.username, context.client});
  opened_snapshots_.join(
      kSameRun, context, client,
      [this, ticket = std::move(ticket),
       done = std::move(done)](absl::StatusOr<consensus::MemberOperations::ReadSnapshot> read) mutable {
        if (!read.ok()) return done(for_backup(read.status()));
        std::unique_ptr<api::DatabaseSnapshot> snapshot = std::make_unique<OpenedSnapshot>(
            std::move(ticket), (*read)(), parts_.member, quota_, options_.limits.snapshot_pause_seconds);
        parts_.log.info("sending database snapshot to client",
                        {{"total-bytes", snapshot->bytes()}, {"storage-version", snapshot->storage_version()}});
        done(std::move(snapshot));
      });
}

void V3Server::move_leader(const api::CallContext& context, MemberId to, api::Done done) {
  parts_.cluster.transfer.move(context, to, respond_without_fields(std::move(done)));
}

void V3Server::downgrade(const api::CallContext& context, const pb::DowngradeRequest& request, api::Done done) {
  auto finish = [this, done = std::move(done)](absl::StatusOr<std::string> version) mutable {
    if (!version.ok()) return done(version.status());
    pb::DowngradeResponse response;
    fill_header(*response.mutable_header(), member());
    response.set_version(*std::move(version));
    done(apply::serialize(response));
  };
  switch (request.action()) {
    case pb::DowngradeRequest::VALIDATE:
      return parts_.cluster.downgrades.validate(context, request.version(), std::move(finish));
    case pb::DowngradeRequest::ENABLE:
      return parts_.cluster.downgrades.enable(context, request.version(), std::move(finish));
    case pb::DowngradeRequest::CANCEL:
      return parts_.cluster.downgrades.cancel(context, std::move(finish));
    default:
      return finish(error(EtcdError::unknown_method));
  }
}

}  // namespace holdfast::server
