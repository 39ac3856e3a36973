// Serves etcdserverpb.KV. Range and Put are the most frequent calls, so they are parsed and served without protobuf
// objects.
#include <memory>
#include <string>
#include <utility>

#include "api/request_views.h"
#include "base/errors.h"
#include "grpc/grpc_call.h"
#include "rpc.pb.h"
#include "rpc/rpc.h"

namespace holdfast::rpc {

namespace {

// The state of the call. Shared with the pending read, because the client may disconnect before it is ready.
struct Exchange : std::enable_shared_from_this<Exchange> {
  grpc::StreamCallRef call;
  std::string request;  // the stream's opening uses views of it
  std::unique_ptr<api::ResponseStream> stream;
  bool reading = false;  // until the stream has passed on the next message
  bool pumping = false;  // pump() is running

  // Sends messages until the client has enough to read. The stream may pass on a message inside next(), and then the
  // loop continues instead of the inner call.
  void pump() {
    if (std::exchange(pumping, true)) return;
    while (stream != nullptr && !reading && !call->done()) {
      if (stream->is_done()) {
        call->finish(absl::OkStatus());
        break;
      }
      if (call->is_full()) break;  // until on_drained()
      reading = true;
      call->produce_in_turn([self = shared_from_this()] { self->read(); });
    }
    pumping = false;
  }
  void read() {
    stream->next([self = shared_from_this()](absl::StatusOr<std::string> message) {
      self->reading = false;
      self->send(std::move(message));
      self->pump();
    });
  }
  void send(absl::StatusOr<std::string> message) {
    if (!message.ok()) return call->finish(to_wire(message.status()));
    call->write(*std::move(message));
  }
};

class RangeStreamSession : public grpc::StreamSession {
 public:
  RangeStreamSession(const Rpc& rpc, grpc::StreamCallRef call, api::CallContext context)
      : rpc_(rpc), context_(std::move(context)), exchange_(std::make_shared<Exchange>()) {
    if (CallGate::requires_leader(*call)) ticket_ = rpc.leader.watch(call);
    exchange_->call = std::move(call);
  }

  void on_message(std::string_view message) override {
    exchange_->request.assign(message);
    const auto request = api::parse_range(exchange_->request);
    if (!request) return exchange_->call->finish(malformed_stream_message());
    rpc_.metrics.count_message(*exchange_->call, monitor::RequestKind::read, request->key, message.size());
    if (rpc_.key_audit != nullptr &&
        !rpc_.key_audit->on_read(*exchange_->call, context_.caller, request->key, request->range_end))
      return exchange_->call->finish(error(EtcdError::too_many_requests));
    rpc_.services.kv.range_stream(context_, *request, *exchange_->call,
                                  [exchange = exchange_](absl::StatusOr<std::unique_ptr<api::ResponseStream>> stream) {
                                    if (!stream.ok()) return exchange->call->finish(to_wire(stream.status()));
                                    exchange->stream = *std::move(stream);
                                    exchange->pump();
                                  });
  }
  size_t memory_bytes() const override { return 2 * exchange_->request.size(); }  // the stream has a copy
  void on_half_close() override {}
  void on_drained() override { exchange_->pump(); }

 private:
  const Rpc& rpc_;
  const api::CallContext context_;
  const std::shared_ptr<Exchange> exchange_;
  LeaderMonitor::Ticket ticket_;
};

}  // namespace

// Serves a RangeStream call: reads the next chunk once the client has received the previous ones (RS-01..08). Returns
// null if the call was rejected; it is finished then.
std::unique_ptr<grpc::StreamSession> open_range_stream(const Rpc& rpc, grpc::StreamCallRef call) {
  absl::Status status = rpc.gate.admit(*call, OnLearner::refused);
  if (status.ok()) {
    auto context = rpc.gate.context(*call);
    if (context.ok()) return std::make_unique<RangeStreamSession>(rpc, std::move(call), *std::move(context));
    status = context.status();
  }
  call->finish(to_wire(status));
  return nullptr;
}

namespace {

namespace pb = etcdserverpb;

void range(const grpc::GrpcServer& server, const Rpc& rpc, grpc::UnaryCallRef call) {
  const auto request = api::parse_range(call->request());
  if (!request) return rpc.replies.refuse(*call, malformed_request());
  const OnLearner on_learner = request->serializable ? OnLearner::served : OnLearner::refused;
  const MayQueue may_queue = request->serializable && request->range_end.empty() ? MayQueue::no : MayQueue::yes;
  if (absl::Status status = rpc.gate.admit(*call, on_learner, may_queue); !status.ok())
    return rpc.replies.refuse(*call, status);
  const auto context = rpc.gate.context(*call);
  if (!context.ok()) return rpc.gate.refuse_or_retry(server, rpc.replies, std::move(call), context.status());
  const limits::Requester& client = *call;
  if (rpc.key_audit != nullptr && !rpc.key_audit->on_read(*call, context->caller, request->key, request->range_end))
    return rpc.replies.refuse(*call, error(EtcdError::too_many_requests));
  rpc.services.kv.range(*context, *request, client, rpc.replies.of_response(std::move(call)));
}

void put(const grpc::GrpcServer& server, const Rpc& rpc, grpc::UnaryCallRef call) {
  const auto request = api::parse_put(call->request());
  if (!request) return rpc.replies.refuse(*call, malformed_request());
  if (absl::Status status = rpc.gate.admit(*call, OnLearner::refused); !status.ok())
    return rpc.replies.refuse(*call, status);
  const auto context = rpc.gate.context(*call);
  if (!context.ok()) return rpc.gate.refuse_or_retry(server, rpc.replies, std::move(call), context.status());
  if (rpc.key_audit != nullptr && !rpc.key_audit->on_put(*call, context->caller, *request))
    return rpc.replies.refuse(*call, error(EtcdError::too_many_requests));
  rpc.services.kv.put(*context, *request, rpc.replies.of_response(std::move(call)));
}

}  // namespace

void register_kv(grpc::GrpcServer& server, const Rpc& rpc) {
  server.register_unary("/etcdserverpb.KV/Range",
                        [&](grpc::UnaryCallRef call) { range(server, rpc, std::move(call)); });
  server.register_unary("/etcdserverpb.KV/Put", [&](grpc::UnaryCallRef call) { put(server, rpc, std::move(call)); });
  server.register_stream(
      "/etcdserverpb.KV/RangeStream", grpc::MethodKind::server_stream,
      rpc.gate.after_login([&rpc](grpc::StreamCallRef call) { return open_range_stream(rpc, std::move(call)); }));
  register_unary<pb::DeleteRangeRequest>(
      server, rpc, "/etcdserverpb.KV/DeleteRange", OnLearner::refused,
      [&rpc](grpc::UnaryCallRef call, auto request, const api::CallContext& context) {
        const std::string_view bytes = call->request();
        if (rpc.key_audit != nullptr && !rpc.key_audit->on_delete(*call, context.caller, *request))
          return rpc.replies.refuse(*call, error(EtcdError::too_many_requests));
        rpc.services.kv.delete_range(context, *request, bytes, rpc.replies.of_response(std::move(call)));
      });
  register_unary<pb::TxnRequest>(
      server, rpc, "/etcdserverpb.KV/Txn", OnLearner::refused,
      [&rpc](grpc::UnaryCallRef call, auto request, const api::CallContext& context) {
        const std::string_view bytes = call->request();
        const limits::Requester& client = *call;
        if (rpc.key_audit != nullptr && !rpc.key_audit->on_txn(*call, context.caller, *request))
          return rpc.replies.refuse(*call, error(EtcdError::too_many_requests));
        rpc.services.kv.txn(context, std::move(request), bytes, client, rpc.replies.of_response(std::move(call)));
      });
  register_unary<pb::CompactionRequest>(server, rpc, "/etcdserverpb.KV/Compact", OnLearner::refused,
                                        [&rpc](grpc::UnaryCallRef call, auto request, const api::CallContext& context) {
                                          const std::string_view bytes = call->request();
                                          rpc.services.kv.compact(context, *request, bytes,
                                                                  rpc.replies.of_bytes(std::move(call)));
                                        });
}

}  // namespace holdfast::rpc
