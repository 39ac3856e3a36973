#include "grpc/local_call.h"

#include <utility>

#include "base/errors.h"
#include "fmt/format.h"

namespace holdfast::grpc {
namespace {

// A message whose tail goes to many calls, each of which would otherwise copy it whole.
class SharedPieces final : public Pieces {
 public:
  SharedPieces(std::string head, SharedBytes tail) : head_(std::move(head)), tail_(std::move(tail)) {}
  size_t size() const override { return head_.size() + tail_.size() - offset_; }
  size_t memory_bytes() const override { return tail_.size(); }
  std::unique_ptr<Pieces> duplicate() const override { return std::make_unique<SharedPieces>(*this); }

 private:
  absl::Status produce(std::string& out) override {
    const std::string_view piece = tail_.view().substr(offset_, kDefaultPieceBytes / 4);
    out.append(std::exchange(head_, {})).append(piece);
    offset_ += piece.size();
    return absl::OkStatus();
  }

  std::string head_;
  SharedBytes tail_;
  size_t offset_ = 0;
};

}  // namespace

namespace {
// After more unaccepted bytes than this, the client should wait for on_accepting().
constexpr size_t kUnacceptedHigh = 64 * 1024;
}  // namespace

LocalCall::LocalCall(const GrpcServer& server, net::IoThread& thread, LocalClient& client, Counted counted)
    : server_(server), thread_(thread), client_(&client), counted_(counted) {}

std::shared_ptr<LocalCall> LocalCall::start(const GrpcServer& server, net::IoThread& thread, Request request,
                                            LocalClient& client, Counted counted) {
  std::shared_ptr<LocalCall> call(new LocalCall(server, thread, client, counted));
  call->self_ = call;
  call->metadata_ = std::move(request.metadata);
  call->peer_ = std::move(request.peer);
  call->deadline_ = request.deadline;
  call->started_ = thread.now();
  call->post([path = std::string(request.path)](LocalCall& self) { self.begin(path); });
  return call;
}

template <class Run>
void LocalCall::post(Run run) {
  thread_.post([self = shared_from_this(), run = std::move(run)]() mutable { run(*self); });
}

void LocalCall::begin(std::string path) {
  if (over_) return;
  begun_ = true;
  method_ = server_.find(path);
  if (method_ == nullptr) return notify_end(server_.unknown_method(path));
  if (deadline_) {
    if (*deadline_ <= thread_.now())
      return notify_end(make_status(absl::StatusCode::kDeadlineExceeded, "context deadline exceeded"));
    deadline_timer_ = thread_.post_at(*deadline_, [self = shared_from_this()] {
      self->deadline_timer_ = 0;
      self->abort(make_status(absl::StatusCode::kDeadlineExceeded, "context deadline exceeded"));
    });
  }
  if (method_->info.kind != MethodKind::unary)
    if (auto unused = lifecycle_.start_stream(call_start())) thread_.post([unused = std::move(unused)] {});
  deliver();
}

CallLifecycle::Start LocalCall::call_start() {
  GrpcObserver* const observer = counted_ == Counted::yes ? server_.observer() : nullptr;
  return {*this, *method_, observer, thread_, peer_, deadline_, started_, metadata_};
}

void LocalCall::send(std::string message) {
  unaccepted_bytes_ += sizeof(std::string) + message.size();
  if (unaccepted_bytes_ > kUnacceptedHigh) was_full_ = true;
  waiting_.push_back(std::move(message));
  post([](LocalCall& self) { self.deliver(); });
}

void LocalCall::half_close() {
  half_closed_ = true;
  post([](LocalCall& self) { self.deliver(); });
}

void LocalCall::deliver() {
  if (!begun_) return;
  while (!over_ && !paused_ && !waiting_.empty()) {
    std::string message = std::move(waiting_.front());
    waiting_.pop_front();
    unaccepted_bytes_ -= sizeof(std::string) + message.size();
    deliver_message(std::move(message));
  }
  if (over_ || paused_) return;
  const bool was_full = std::exchange(was_full_, false);
  if (was_full && client_ != nullptr) client_->on_accepting();
  if (half_closed_ && waiting_.empty() && lifecycle_.session() && !half_close_delivered_) {
    half_close_delivered_ = true;
    lifecycle_.session()->on_half_close();
  }
}

void LocalCall::deliver_message(std::string message) {
  const size_t limit = server_.options().max_receive_message_bytes;
  if (message.size() > limit) {
    const absl::Status refused =
        make_status(absl::StatusCode::kResourceExhausted,
                    fmt::format("grpc: received message larger than max ({} vs. {})", message.size(), limit));
    return lifecycle_.call() != nullptr ? abort(refused) : notify_end(refused);
  }
  if (method_->info.kind == MethodKind::unary) return start_unary(std::move(message));
  lifecycle_.deliver(message);
  if (method_->info.kind == MethodKind::server_stream && lifecycle_.session()) {
    half_closed_ = true;
  }
}

void LocalCall::start_unary(std::string message) {
  if (lifecycle_.unary() != nullptr) return;  // a unary call takes one message
  lifecycle_.start_unary(call_start(), [&](std::string& request) { request = std::move(message); });
  method_->unary(UnaryCallRef(lifecycle_.unary()));
}

void LocalCall::take_headers(Call* call) {
  if (call == nullptr) return;
  for (auto& field : call->headers_) headers_.emplace_back(std::move(field.name), std::move(field.value));
  call->headers_.clear();
}

void LocalCall::end(absl::StatusCode code) {
  over_ = true;
  take_headers(lifecycle_.call());
  thread_.cancel(std::exchange(deadline_timer_, 0));
  // The session's methods and this object's may be on the call stack: destroy both later.
  StreamCallRef held = lifecycle_.stream();
  thread_.post([self = std::move(self_), session = lifecycle_.end(code), held = std::move(held)] {});
  waiting_.clear();
  unaccepted_bytes_ = 0;
}

// Reports the end of a call that has just ended or never started.
void LocalCall::notify_end(const absl::Status& status) {
  const auto alive = shared_from_this();
  if (!over_) {
    over_ = true;
    thread_.cancel(std::exchange(deadline_timer_, 0));
    thread_.post([self = std::move(self_)] {});
  }
  if (LocalClient* client = std::exchange(client_, nullptr)) client->on_end(status);
}

// Makes a message in pieces an ordinary one, unless the client takes it as it is.
absl::Status LocalCall::join_pieces(OutMessage& message) const {
  if (message.pieces == nullptr || client_ == nullptr || client_->takes_pieces()) return absl::OkStatus();
  absl::StatusOr<std::string> whole = read_whole(*message.pieces);
  if (!whole.ok()) return whole.status();
  message = {*std::move(whole)};
  return absl::OkStatus();
}

void LocalCall::finish_unary(OutMessage&& message) {
  if (const absl::Status status = join_pieces(message); !status.ok()) return finish_call(status);
  const auto alive = shared_from_this();
  lifecycle_.count_sent(message.size());
  end(absl::StatusCode::kOk);
  if (client_ != nullptr && message.pieces != nullptr) {
    client_->on_pieces(std::move(message.pieces));
  } else if (client_ != nullptr) {
    client_->on_response(std::move(message));
  }
  notify_end(absl::OkStatus());
}

void LocalCall::finish_call(const absl::Status& status) {
  const auto alive = shared_from_this();
  const absl::Status result = send_error_.ok() ? status : send_error_;
  end(result.code());
  notify_end(result);
}

void LocalCall::write_message(OutMessage&& message) {
  if (!send_error_.ok()) return;
  if (const absl::Status status = join_pieces(message); !status.ok()) {
    send_error_ = status;
    return post([status](LocalCall& self) { self.abort(status); });  // the service is on the call stack
  }
  lifecycle_.count_sent(message.size());
  take_headers(lifecycle_.call());
  if (client_ == nullptr) return;
  if (message.tail.size() > kDefaultPieceBytes && client_->takes_pieces())
    message.pieces = std::make_unique<SharedPieces>(message.head, message.tail);
  if (message.pieces != nullptr) return client_->on_pieces(std::move(message.pieces));
  client_->on_message(message.head, message.tail.view());
}

void LocalCall::resume() {
  if (!std::exchange(paused_, false)) return;
  post([](LocalCall& self) { self.deliver(); });
}

void LocalCall::report_outbox(size_t bytes) {
  if (over_ || !lifecycle_.stream()) return;
  lifecycle_.stream()->outbox_bytes_ = bytes;
  if (bytes > kOutboxLowWaterBytes) above_low_water_ = true;
  if (!above_low_water_ || bytes > kOutboxLowWaterBytes) return;
  above_low_water_ = false;
  post([](LocalCall& self) { self.lifecycle_.drained(); });
}

void LocalCall::abort(const absl::Status& reason) {
  if (over_) return;
  const auto alive = shared_from_this();
  if (lifecycle_.call() != nullptr) lifecycle_.cancel(reason, [&] { end(reason.code()); });
  notify_end(reason);
}

void LocalCall::cancel() {
  client_ = nullptr;
  post([](LocalCall& self) { self.abort(make_status(absl::StatusCode::kCancelled, "context canceled")); });
}

}  // namespace holdfast::grpc
