// Serves etcdserverpb.Maintenance and etcdserverpb.Cluster.
#include <algorithm>
#include <memory>
#include <string>
#include <utility>

#include "apply/serialize.h"
#include "base/errors.h"
#include "grpc/grpc_call.h"
#include "rpc.pb.h"
#include "rpc/rpc.h"

namespace holdfast::rpc {

namespace {

constexpr size_t kBlobBytes = 32 * 1024;  // etcd's snapshotSendBufferSize
// Size of each piece that is read in the background.
constexpr size_t kPieceBytes = 8 * kBlobBytes;

// While space is short, a client must read this much in each DatabaseSnapshot::pause_seconds().
constexpr uint64_t kProgressBytesMin = 1 << 20;
constexpr env::Duration kCheckInterval = std::chrono::seconds(1);

// The state of the call. Shared with pending reads, because the client may disconnect before they finish.
struct Transfer : std::enable_shared_from_this<Transfer> {
  grpc::StreamCallRef call;
  std::unique_ptr<api::DatabaseSnapshot> snapshot;
  std::function<absl::Status()> check_permission;  // for each piece
  uint64_t sent = 0;
  bool waiting = false;
  env::TimerId timer = 0;  // runs while there is a snapshot

  void start(std::unique_ptr<api::DatabaseSnapshot> opened) {
    snapshot = std::move(opened);
    watch(0, call->executor().now());
    pump();
  }
  void close() {
    call->executor().cancel(std::exchange(timer, 0));
    snapshot.reset();
  }
  void pump() {
    if (!snapshot || waiting || call->done()) return;
    if (sent == snapshot->bytes()) return finish();
    if (call->is_full()) return;  // until on_drained()
    waiting = true;
    snapshot->next(kPieceBytes, call->executor(), [self = shared_from_this()](absl::StatusOr<std::string> piece) {
      self->waiting = false;
      if (self->call->done() || !self->snapshot) return;
      if (!piece.ok()) return self->call->finish(to_wire(piece.status()));
      if (const absl::Status status = self->check_permission(); !status.ok())
        return self->call->finish(to_wire(status));
      self->write(*piece);
      self->pump();
    });
  }
  // Ends the call if the client stalls while space is short, or if its host has too many open snapshots. The client had
  // read `read_before` bytes at `last_read`.
  void watch(uint64_t read_before, env::Instant last_read) {
    timer = call->executor().post_after(kCheckInterval, [self = shared_from_this(), read_before, last_read] {
      self->timer = 0;
      if (self->call->done() || !self->snapshot) return;
      const uint64_t read = self->sent - std::min<uint64_t>(self->sent, self->call->outbox_bytes());
      const env::Instant now = self->call->executor().now();
      const auto pressure = self->snapshot->pressure();
      if (pressure == api::DatabaseSnapshot::Pressure::taken_back) return self->end("its host has too many open");
      if (read >= read_before + kProgressBytesMin || self->waiting) return self->watch(read, now);
      const limits::Limit pause = self->snapshot->pause_seconds();
      if (now - last_read < std::chrono::seconds(pause.value) || pressure == api::DatabaseSnapshot::Pressure::none)
        return self->watch(read_before, last_read);
      pause.count_action();
      self->end(fmt::format("space is short and the client read less than 1 MiB in {} s", pause.value));
    });
  }

  void end(std::string_view reason) {
    close();
    call->finish(
        make_status(absl::StatusCode::kUnavailable, fmt::format("the snapshot was closed, because {}", reason)));
  }
  void write(std::string_view piece) {
    for (; !piece.empty(); piece.remove_prefix(std::min(kBlobBytes, piece.size()))) {
      const std::string_view blob = piece.substr(0, kBlobBytes);
      sent += blob.size();
      write_blob(blob);
    }
  }
  void write_blob(std::string_view blob) {
    etcdserverpb::SnapshotResponse response;
    response.set_remaining_bytes(snapshot->bytes() - sent);
    response.set_blob(blob.data(), blob.size());
    response.set_version(snapshot->storage_version());
    call->write(apply::serialize_small(response));
  }
  void finish() {
    write_blob(snapshot->digest());
    close();
    call->finish(absl::OkStatus());
  }
};

class SnapshotSession : public grpc::StreamSession {
 public:
  SnapshotSession(const Rpc& rpc, grpc::StreamCallRef call, api::CallContext context)
      : rpc_(rpc), context_(std::move(context)), transfer_(std::make_shared<Transfer>()) {
    if (CallGate::requires_leader(*call)) ticket_ = rpc.leader.watch(call);
    transfer_->call = std::move(call);
    transfer_->check_permission = [&rpc, caller = context_.caller] {
      return rpc.gate.check_role_again(caller, auth::kBackupRole);
    };
  }
  ~SnapshotSession() override { transfer_->close(); }

  void on_message(std::string_view) override {
    rpc_.services.maintenance.snapshot(
        context_, *transfer_->call,
        [transfer = transfer_](absl::StatusOr<std::unique_ptr<api::DatabaseSnapshot>> snapshot) {
          if (transfer->call->done()) return;
          if (!snapshot.ok()) return transfer->call->finish(to_wire(snapshot.status()));
          transfer->start(*std::move(snapshot));
        });
  }
  size_t memory_bytes() const override { return 0; }
  void on_half_close() override {}
  void on_drained() override { transfer_->pump(); }

 private:
  const Rpc& rpc_;
  const api::CallContext context_;
  const std::shared_ptr<Transfer> transfer_;  // shared with pending reads
  LeaderMonitor::Ticket ticket_;
};

}  // namespace

// Serves a Maintenance.Snapshot call: reads the next piece once the client has received the previous ones (MNT-08,
// TRP-37). Returns null if the call was rejected; it is finished then.
std::unique_ptr<grpc::StreamSession> open_snapshot(const Rpc& rpc, grpc::StreamCallRef call) {
  absl::Status status = rpc.gate.admit(*call, OnLearner::served, MayQueue::no);
  if (status.ok()) {
    auto context = rpc.gate.context(*call);
    if (context.ok()) return std::make_unique<SnapshotSession>(rpc, std::move(call), *std::move(context));
    status = context.status();
  }
  call->finish(to_wire(status));
  return nullptr;
}

namespace pb = etcdserverpb;

void register_cluster(grpc::GrpcServer& server, const Rpc& rpc) {
  register_unary<pb::MemberListRequest>(
      server, rpc, "/etcdserverpb.Cluster/MemberList", OnLearner::refused,
      [&rpc](grpc::UnaryCallRef call, auto request, const api::CallContext& context) {
        const auto consistency = request->linearizable() ? api::Consistency::linearizable : api::Consistency::local;
        rpc.services.cluster.member_list(context, consistency, rpc.replies.of_bytes(std::move(call)));
      });
  register_unary<pb::MemberAddRequest>(server, rpc, "/etcdserverpb.Cluster/MemberAdd", OnLearner::refused,
                                       [&rpc](grpc::UnaryCallRef call, auto request, const api::CallContext& context) {
                                         rpc.services.cluster.member_add(context, *request,
                                                                         rpc.replies.of_bytes(std::move(call)));
                                       });
  register_unary<pb::MemberRemoveRequest>(
      server, rpc, "/etcdserverpb.Cluster/MemberRemove", OnLearner::refused,
      [&rpc](grpc::UnaryCallRef call, auto request, const api::CallContext& context) {
        rpc.services.cluster.member_remove(context, MemberId(request->id()), rpc.replies.of_bytes(std::move(call)));
      });
  register_unary<pb::MemberUpdateRequest>(
      server, rpc, "/etcdserverpb.Cluster/MemberUpdate", OnLearner::refused,
      [&rpc](grpc::UnaryCallRef call, auto request, const api::CallContext& context) {
        rpc.services.cluster.member_update(context, *request, rpc.replies.of_bytes(std::move(call)));
      });
  register_unary<pb::MemberPromoteRequest>(
      server, rpc, "/etcdserverpb.Cluster/MemberPromote", OnLearner::refused,
      [&rpc](grpc::UnaryCallRef call, auto request, const api::CallContext& context) {
        std::string token(token_of(*call).value_or(""));
        rpc.services.cluster.member_promote(context, MemberId(request->id()), std::move(token),
                                            rpc.replies.of_bytes(std::move(call)));
      });
}

namespace pb = etcdserverpb;

namespace {

void defragment(const Rpc& rpc, grpc::UnaryCallRef call, const api::CallContext& context) {
  if (rpc.during_defragment == HealthDuringDefragment::not_serving) rpc.health.set(GrpcHealth::Serving::no);
  const limits::Requester& client = *call;
  rpc.services.maintenance.defragment(context, client,
                                      [&rpc, call = std::move(call)](absl::StatusOr<std::string> response) {
                                        rpc.health.set(GrpcHealth::Serving::yes);
                                        if (!response.ok()) return rpc.replies.respond(*call, response.status());
                                        rpc.replies.respond(*call, *std::move(response));
                                      });
}

// Registers a method whose calls wait for a server::SingleFlight. They keep their requests even if they are cancelled,
// so those must be small. Only padding can make them large.
template <class Request, class Run>
void register_single_flight(grpc::GrpcServer& server, const Rpc& rpc, api::RouteRef route, Run run) {
  constexpr size_t kRequestBytesMax = 4096;
  register_unary<Request>(server, rpc, route, OnLearner::refused,
                          [&rpc, run](grpc::UnaryCallRef call, auto request, const api::CallContext& context) {
                            if (call->request().size() > kRequestBytesMax)
                              return rpc.replies.refuse(*call, error(EtcdError::request_too_large));
                            run(std::move(call), std::move(request), context);
                          });
}

}  // namespace

void register_maintenance(grpc::GrpcServer& server, const Rpc& rpc) {
  register_unary<pb::AlarmRequest>(server, rpc, "/etcdserverpb.Maintenance/Alarm", OnLearner::refused,
                                   [&rpc](grpc::UnaryCallRef call, auto request, const api::CallContext& context) {
                                     const std::string_view bytes = call->request();
                                     rpc.services.maintenance.alarm(context, *request, bytes,
                                                                    rpc.replies.of_bytes(std::move(call)));
                                   });
  register_unary<pb::StatusRequest>(server, rpc, "/etcdserverpb.Maintenance/Status", OnLearner::served,
                                    [&rpc](grpc::UnaryCallRef call, auto, const api::CallContext& context) {
                                      rpc.services.maintenance.status(context, rpc.replies.of_bytes(std::move(call)));
                                    });
  register_single_flight<pb::HashRequest>(server, rpc, "/etcdserverpb.Maintenance/Hash",
                                          [&rpc](grpc::UnaryCallRef call, auto, const api::CallContext& context) {
                                            const limits::Requester& client = *call;
                                            rpc.services.maintenance.hash(context, client,
                                                                          rpc.replies.of_bytes(std::move(call)));
                                          });
  register_single_flight<pb::HashKVRequest>(
      server, rpc, "/etcdserverpb.Maintenance/HashKV",
      [&rpc](grpc::UnaryCallRef call, auto request, const api::CallContext& context) {
        const limits::Requester& client = *call;
        rpc.services.maintenance.hash_kv(context, client, Revision(request->revision()),
                                         rpc.replies.of_bytes(std::move(call)));
      });
  server.register_stream(
      "/etcdserverpb.Maintenance/Snapshot", grpc::MethodKind::server_stream,
      rpc.gate.after_login([&rpc](grpc::StreamCallRef call) { return open_snapshot(rpc, std::move(call)); }));
  register_single_flight<pb::DefragmentRequest>(server, rpc, "/etcdserverpb.Maintenance/Defragment",
                                                [&rpc](grpc::UnaryCallRef call, auto, const api::CallContext& context) {
                                                  defragment(rpc, std::move(call), context);
                                                });
  register_unary<pb::MoveLeaderRequest>(server, rpc, "/etcdserverpb.Maintenance/MoveLeader", OnLearner::refused,
                                        [&rpc](grpc::UnaryCallRef call, auto request, const api::CallContext& context) {
                                          rpc.services.maintenance.move_leader(context, MemberId(request->targetid()),
                                                                               rpc.replies.of_bytes(std::move(call)));
                                        });
  register_unary<pb::DowngradeRequest>(server, rpc, "/etcdserverpb.Maintenance/Downgrade", OnLearner::refused,
                                       [&rpc](grpc::UnaryCallRef call, auto request, const api::CallContext& context) {
                                         rpc.services.maintenance.downgrade(context, *request,
                                                                            rpc.replies.of_bytes(std::move(call)));
                                       });
}

}  // namespace holdfast::rpc
