#include "grpc/grpc_stream.h"

#include <utility>

#include "base/buffer.h"
#include "base/errors.h"
#include "grpc/http2_session.h"

namespace holdfast::grpc {
namespace {

using absl::StatusCode;

absl::Status status(StatusCode code, std::string_view text) { return make_status(code, text); }

}  // namespace

void GrpcStream::begin(int32_t id) {
  id_ = id;
  waiting_.clear();
  single_request_.clear();
  has_single_request_ = input_done_ = half_closed_ = end_delivered_ = paused_ = false;
  response_state_ = ResponseState::none;
  output_deferred_ = finishing_ = above_low_water_ = message_dropped_ = false;
  large_message_bytes_ = 0;
  attempt_ = Attempt::first;
  trailers_behind_data_ = false;
  status_ = absl::OkStatus();
  headers_.clear();
  trailers_.clear();
  request_bytes_ = 0;
}

void GrpcStream::start(const GrpcRequestHead::ValidationResult& accepted, env::Instant arrived) {
  method_ = accepted.method;
  deadline_ = accepted.deadline;
  arrived_ = arrived;
  reader_.reset(session_.grpc_options().max_receive_message_bytes, head_.encoding());
  compressing_ = head_.encoding() == kGrpcGzip;
  if (deadline_) start_deadline();
  if (method_->info.kind != MethodKind::unary) session_.retire(lifecycle_.start_stream(call_start()));
}

void GrpcStream::start_deadline() {
  deadline_timer_ = session_.thread().post_at(*deadline_, [this] {
    deadline_timer_ = 0;
    give_up(status(StatusCode::kDeadlineExceeded, "context deadline exceeded"));
  });
}

void GrpcStream::drop_input(const absl::Status& reason) {
  give_up(reason);
  reader_.reset(0, {});
  account();
}

void GrpcStream::on_server_stop() {
  if (lifecycle_.call() && session_.grpc()->may_wait_for_ever(method_->info.kind, method_->info.path))
    cancel_call(status(StatusCode::kUnavailable, "the server is stopping"), Notify::client);
}

void GrpcStream::give_up(const absl::Status& reason) {
  if (lifecycle_.call()) {
    cancel_call(reason, Notify::client);
  } else if (!finishing_) {
    end_response(reason);
  }
}

CallLifecycle::Start GrpcStream::call_start() {
  return {*this,    *method_,      session_.grpc()->observer(), session_.thread(), session_.peer(), deadline_,
          arrived_, head_.fields()};
}

void GrpcStream::start_unary_call() {
  lifecycle_.start_unary(call_start(), [this](std::string& request) {
    if (!has_single_request_) return reader_.take_message(request);
    request.swap(single_request_);
    single_request_.clear();
  });
  request_bytes_ = lifecycle_.unary()->request().size();
  input_done_ = true;
  account();
  if (session_.delayed().holds_back()) hold_back();
  method_->unary(UnaryCallRef(lifecycle_.unary()));
}

void GrpcStream::start_delayed() {
  if (!finishing_) start_unary_call();  // unless the deadline has passed
}

void GrpcStream::repeat_later() { session_.delayed().repeat(id_, UnaryCallRef(lifecycle_.unary())); }

void GrpcStream::repeat(const UnaryCallRef& call, Attempt attempt) {
  attempt_ = attempt;
  call->held_back_.store(false, std::memory_order_relaxed);
  method_->unary(call);
}

void GrpcStream::end_attempt() {
  if (std::exchange(attempt_, Attempt::first) != Attempt::first) session_.delayed().repeated_call_ended();
}

void GrpcStream::hold_back() {
  if (lifecycle_.unary() != nullptr && attempt_ == Attempt::first)
    lifecycle_.unary()->held_back_.store(true, std::memory_order_relaxed);
}

size_t GrpcStream::on_data(std::string_view bytes) {
  if (input_done_) return 0;
  const size_t waiting = waiting_.size();
  if (holds_window()) {
    waiting_.append(bytes);
  } else {
    feed(bytes);
  }
  if (lifecycle_.unary() == nullptr) account();  // a call that has just started has done that
  return waiting_.size() - waiting;
}

void GrpcStream::feed(std::string_view bytes) {
  while (!bytes.empty() && !input_done_ && !paused_) {
    switch (reader_.consume(bytes)) {
      case MessageReader::Event::need_more:
        break;
      case MessageReader::Event::message:
        deliver_message();
        break;
      case MessageReader::Event::failed:
        give_up(reader_.error());
        return;
    }
  }
  if (paused_ && !input_done_) waiting_.append(bytes);
}

void GrpcStream::deliver_message() {
  if (method_->info.kind == MethodKind::unary) {
    if (!session_.delayed().must_wait()) return start_unary_call();
    reader_.take_message(single_request_);
    has_single_request_ = input_done_ = true;
    session_.delayed().start_later(id_);
    return;
  }
  if (method_->info.kind == MethodKind::server_stream) {
    // grpc-go delivers the request only once it knows that no second one follows.
    if (has_single_request_) {
      input_done_ = true;
      cancel_call(status(StatusCode::kInternal,
                         "cardinality violation: received multiple request messages for "
                         "non-client-streaming RPC"),
                  Notify::client);
      return;
    }
    has_single_request_ = true;
    reader_.take_message(single_request_);
    return;
  }
  lifecycle_.deliver(reader_.message());
  reader_.release_message();
}

void GrpcStream::on_end_of_input() {
  half_closed_ = true;
  if (input_done_ || holds_window()) return;
  deliver_end();
  account();
}

void GrpcStream::deliver_end() {
  if (std::exchange(end_delivered_, true)) return;
  bool cut = reader_.inside_message();
  if (method_->info.kind == MethodKind::unary) {
    input_done_ = true;
    end_response(status(StatusCode::kUnknown, cut ? "unexpected EOF" : "EOF"));
    return;
  }
  bool missing = method_->info.kind == MethodKind::server_stream && !has_single_request_;
  if (cut || missing) {
    input_done_ = true;
    cancel_call(status(StatusCode::kInternal, cut ? "unexpected EOF"
                                                  : "cardinality violation: received no request message from "
                                                    "non-client-streaming RPC"),
                Notify::client);
    return;
  }
  if (method_->info.kind == MethodKind::server_stream) lifecycle_.deliver(std::exchange(single_request_, {}));
  if (lifecycle_.session()) lifecycle_.session()->on_half_close();
}

void GrpcStream::pause() { paused_ = true; }

void GrpcStream::resume() {
  if (std::exchange(paused_, false)) deliver_waiting_soon();
}

void GrpcStream::deliver_waiting_soon() {
  session_.thread().post([call = lifecycle_.stream()] {
    if (GrpcStream* stream = of(call)) stream->deliver_waiting();
  });
}

void GrpcStream::deliver_waiting() {
  if (paused_) return;
  constexpr size_t kSliceBytes = 2048;  // compressed, they may be a message of the largest size
  limits::TurnDeadline& turn = session_.thread().turn();
  turn.start();
  const std::string bytes = std::exchange(waiting_, {});
  std::string_view rest = bytes;
  do {
    const std::string_view slice = rest.substr(0, kSliceBytes);
    rest.remove_prefix(slice.size());
    feed(slice);
  } while (!rest.empty() && !paused_ && !turn.has_passed());
  if (!input_done_) waiting_.append(rest);
  if (!input_done_ && !paused_ && !waiting_.empty()) deliver_waiting_soon();
  session_.replenish_window(id_, bytes.size() - waiting_.size());
  if (missing_bytes() == 0) session_.on_message_completed(id_);
  if (half_closed_ && !input_done_ && !holds_window()) deliver_end();
  account();
  session_.flush_soon();
}

void GrpcStream::on_closed() {
  if (lifecycle_.call()) cancel_call(status(StatusCode::kCancelled, "context canceled"), Notify::none);
  session_.thread().cancel(std::exchange(deadline_timer_, 0));
  input_done_ = true;
  outbox_.close();
  if (std::exchange(pieces_turn_, PiecesTurn::none) == PiecesTurn::taken) session_.delayed().pieces_sent();
  clear_buffer(waiting_);
  clear_buffer(single_request_);
  request_bytes_ = 0;
  reader_.reset(0, {});
  account();
}

void GrpcStream::cancel_call(const absl::Status& reason, Notify notify) {
  lifecycle_.cancel(reason, [&] { end_call(reason.code()); });
  if (notify == Notify::client) end_response(reason);
}

void GrpcStream::end_call(absl::StatusCode code) {
  Call& ended = *lifecycle_.call();
  headers_.swap(ended.headers_);
  trailers_.swap(ended.trailers_);
  session_.thread().cancel(std::exchange(deadline_timer_, 0));
  input_done_ = true;
  end_attempt();
  if (method_->info.kind != MethodKind::unary) end_production();
  session_.retire(lifecycle_.end(code));
}

}  // namespace holdfast::grpc
