#include "client_grpc/local_transport.h"

#include <list>
#include <utility>

#include "grpc/local_call.h"

namespace holdfast::client {
namespace {

// Adapts a grpc::LocalCall to TransportCall. It is in its channel's list until it ends.
class InProcessCall final : public TransportCall, private grpc::LocalClient {
 public:
  using List = std::list<std::shared_ptr<TransportCall>>;

  InProcessCall(const grpc::GrpcServer& server, net::IoThread& thread, grpc::LocalCall::Request request,
                std::shared_ptr<CallEvents> events, List& list, List::iterator position)
      : call_(grpc::LocalCall::start(server, thread, std::move(request), *this, grpc::LocalCall::Counted::no)),
        events_(std::move(events)),
        list_(list),
        position_(position) {}

  void write(std::string message) override {
    if (events_) call_->send(std::move(message));
  }
  void half_close() override {
    if (events_) call_->half_close();
  }
  void cancel() override {
    if (!events_) return;
    call_->cancel();
    leave();
  }
  void pause() override { paused_ = true; }
  void resume() override {
    paused_ = false;
    bytes_while_paused_ = 0;
    call_->report_outbox(0);
  }

 private:
  void on_message(std::string_view head, std::string_view tail) override {
    // The service sees these bytes as unsent, and stops at its own limit.
    if (paused_) call_->report_outbox(bytes_while_paused_ += head.size() + tail.size());
    const auto events = events_;
    if (tail.empty()) return events->on_message(head);
    events->on_message(std::string(head).append(tail));
  }
  void on_end(const absl::Status& status) override { leave()->on_end(status, CallEvents::Sent::maybe); }

  // May destroy this object.
  std::shared_ptr<CallEvents> leave() {
    auto events = std::move(events_);
    list_.erase(position_);
    return events;
  }

  const std::shared_ptr<grpc::LocalCall> call_;  // shared with its own tasks
  std::shared_ptr<CallEvents> events_;           // shared with the caller; null after the end
  List& list_;
  const List::iterator position_;
  bool paused_ = false;
  size_t bytes_while_paused_ = 0;
};

// The result is shared by the calls.
std::shared_ptr<const tls::PeerInfo> peer_for(const grpc::Call& call) {
  auto peer = std::make_shared<tls::PeerInfo>(call.peer());
  peer->on_behalf_of = call.method().path;
  peer->is_admitted = call.method().kind == grpc::MethodKind::unary;
  return peer;
}

}  // namespace

class LocalTransport::LocalChannel final : public Channel {
 public:
  explicit LocalChannel(const LocalTransport& transport) : transport_(transport) {}
  ~LocalChannel() override {
    while (!calls_.empty()) calls_.front()->cancel();
  }

  void connect(UniqueFunction<void(const absl::Status&)> done) override { done(absl::OkStatus()); }
  bool connected() const override { return true; }
  std::shared_ptr<TransportCall> start(CallHead head, std::shared_ptr<CallEvents> events) override {
    grpc::LocalCall::Request request{.path = head.path, .metadata = transport_.credentials_, .peer = transport_.peer_};
    for (const auto& [name, value] : head.metadata) request.metadata.add(name, value);
    if (head.timeout) request.deadline = transport_.thread_.now() + *head.timeout;
    const auto position = calls_.emplace(calls_.end());
    *position = std::make_shared<InProcessCall>(transport_.server_, transport_.thread_, std::move(request),
                                                std::move(events), calls_, position);
    return *position;
  }

 private:
  const LocalTransport& transport_;
  std::list<std::shared_ptr<TransportCall>> calls_;  // open ones; shared with their callers
};

LocalTransport::LocalTransport(const grpc::GrpcServer& server, net::IoThread& thread)
    : server_(server), thread_(thread), peer_(std::make_shared<tls::PeerInfo>()) {}

LocalTransport::LocalTransport(const grpc::GrpcServer& server, const grpc::Call& on_behalf_of)
    : server_(server), thread_(on_behalf_of.executor()), peer_(peer_for(on_behalf_of)) {
  for (const char* name : {"token", "authorization", "grpcgateway-accept", grpc::kProxiedField})
    if (const auto value = on_behalf_of.metadata(name)) credentials_.add(name, *value);
}

absl::StatusOr<std::unique_ptr<Channel>> LocalTransport::open(const std::string&) {
  return std::make_unique<LocalChannel>(*this);
}

}  // namespace holdfast::client
