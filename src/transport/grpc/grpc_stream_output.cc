// The response side of GrpcStream: queues messages and passes headers, data and trailers to nghttp2.
#include <algorithm>
#include <utility>

#include "base/errors.h"
#include "fmt/format.h"
#include "grpc/grpc_stream.h"
#include "grpc/http2_fields.h"
#include "grpc/http2_session.h"

namespace holdfast::grpc {
namespace {

// Position of the flags in a frame's header.
constexpr size_t kFrameFlagsAt = 4;
// A smaller tail counts for each stream that sends it, because finding the others costs more than it saves.
constexpr size_t kSharedTailMin = 16 * 1024;

absl::Status too_much_unread() {
  return make_status(absl::StatusCode::kResourceExhausted, "grpc: too many unread answers on one connection");
}

absl::Status too_large_to_send(size_t size, size_t limit) {
  return make_status(absl::StatusCode::kResourceExhausted,
                     fmt::format("grpc: trying to send message larger than max ({} vs. {})", size, limit));
}

}  // namespace

void GrpcStream::finish_unary(OutMessage&& message) {
  size_t size = message.size();
  size_t limit = session_.grpc_options().max_send_message_bytes;
  if (size > limit) return finish_call(too_large_to_send(size, limit));
  const bool is_large = size > Http2DelayedCalls::kSmallResponse;
  const bool is_costly = is_large && message.pieces == nullptr;
  const bool refused = session_.refuses_response(is_costly);
  const bool may_repeat = attempt_ == Attempt::small_response || (attempt_ == Attempt::first && message.repeatable) ||
                          (refused && (message.repeatable || attempt_ == Attempt::any_response));
  const bool is_read = message.repeatable || attempt_ != Attempt::first;
  if ((may_repeat && is_large && session_.delayed().holds_back()) ||
      (is_costly && is_read && session_.delayed().must_wait_for_memory(size))) {
    end_attempt();
    return session_.delayed().repeat_large(id_, UnaryCallRef(lifecycle_.unary()));
  }
  if (refused) return finish_call(too_much_unread());
  lifecycle_.count_sent(size);
  end_call(absl::StatusCode::kOk);
  if (message.pieces != nullptr) pieces_turn_ = PiecesTurn::needed;
  push(std::move(message));
  finishing_ = true;
  submit_headers();
  account();
  if (is_large) session_.report_memory();  // hundreds of connections may get one in this turn
}

void GrpcStream::finish_call(const absl::Status& status) {
  if (message_dropped_ && status.ok()) return;  // the call is about to be cancelled
  end_call(status.code());
  finishing_ = true;
  status_ = status;
  if (response_state_ == ResponseState::none && outbox_.bytes() == 0 && headers_.empty()) {
    refuse(200, status);
  } else if (response_state_ == ResponseState::none) {
    submit_headers();
  } else {
    resume_output();
  }
  account();
}

// Ends the response now and drops unsent messages.
void GrpcStream::end_response(const absl::Status& status) {
  input_done_ = true;
  outbox_.drop();
  if (response_state_ == ResponseState::none) {
    refuse(200, status);
    return;
  }
  if (response_state_ == ResponseState::ended) return;
  finishing_ = true;
  status_ = status;
  if (nghttp2_session_get_stream_remote_window_size(session_.nghttp2(), id_) <= 0) {
    session_.reset_stream(id_, NGHTTP2_CANCEL);  // trailers would wait behind DATA, which has no window
  } else {
    resume_output();
  }
}

// The handler is on the call stack, so the call is cancelled later.
void GrpcStream::drop_message(absl::Status reason) {
  if (std::exchange(message_dropped_, true)) return;
  session_.thread().post([call = lifecycle_.stream(), reason = std::move(reason)] {
    if (GrpcStream* stream = of(call)) stream->cancel_call(reason, Notify::client);
  });
}

void GrpcStream::produce_in_turn(Task produce) {
  producer_ = std::move(produce);
  session_.delayed().produce_in_turn(id_, large_message_bytes_);
}

void GrpcStream::start_producing() {
  if (!producer_) return;  // the call has ended
  producing_ = true;
  session_.delayed().production_started();
  std::exchange(producer_, {})();
}

void GrpcStream::end_production() {
  if (producer_)
    session_.thread().post([unused = std::exchange(producer_, {})] {});  // its owner may be on the call stack
  if (std::exchange(producing_, false)) session_.delayed().production_ended();
}

void GrpcStream::start_pieces() {
  pieces_turn_ = PiecesTurn::taken;
  session_.delayed().pieces_started();
  resume_output();
}

void GrpcStream::write_message(OutMessage&& message) {
  if (producing_) {
    large_message_bytes_ = message.size() > kOutboxFullBytes ? std::max(message.size(), message.head.capacity()) : 0;
    end_production();
  }
  if (message_dropped_ || session_.refuses_response(message.head.size() > Http2DelayedCalls::kSmallResponse))
    return drop_message(too_much_unread());
  const size_t limit = session_.grpc_options().max_send_message_bytes;
  if (message.size() > limit) return drop_message(too_large_to_send(message.size(), limit));
  lifecycle_.count_sent(message.size());
  push(std::move(message));
  if (response_state_ == ResponseState::none) {
    send_headers();
  } else {
    resume_output();
  }
  account();
}

void GrpcStream::send_headers() {
  if (response_state_ != ResponseState::none) return;
  headers_.swap(lifecycle_.stream()->headers_);
  submit_headers();
}

void GrpcStream::push(OutMessage&& message) {
  const std::string_view tail = message.tail.view();
  limits::SharedCharge charge =
      tail.size() >= kSharedTailMin ? limits::SharedCharge(session_.memory(), tail) : limits::SharedCharge();
  if (compressing_ && message.size() != 0 && session_.grpc_options().compressed_response.allows(message.size())) {
    outbox_.push_to_compress(std::move(message), std::move(charge));
  } else {
    outbox_.push(std::move(message), std::move(charge));
  }
  if (lifecycle_.stream()) lifecycle_.stream()->outbox_bytes_ = outbox_.bytes();
  if (outbox_.bytes() > kOutboxLowWaterBytes) above_low_water_ = true;
}

OutboxCapacity GrpcStream::outbox_capacity() const {
  if (session_.memory().scarce()) return OutboxCapacity::none;
  return outbox_.messages() < kSpareResponses && session_.memory().plentiful() ? OutboxCapacity::spare
                                                                               : OutboxCapacity::usual;
}

void GrpcStream::resume_output() {
  session_.flush_soon();
  if (std::exchange(output_deferred_, false)) nghttp2_session_resume_data(session_.nghttp2(), id_);
}

void GrpcStream::submit_headers() {
  FieldList fields;
  fields.add(fixed_field(":status", "200"));
  if (head_.content_type().starts_with("application/grpc+")) {
    fields.add(varying_field("content-type", head_.content_type()));
  } else {
    fields.add(fixed_field("content-type", "application/grpc"));
  }
  if (compressing_) fields.add(fixed_field("grpc-encoding", kGrpcGzip));
  for (const auto& field : headers_) fields.add(field.name, field.value);
  nghttp2_data_provider provider;
  provider.source.ptr = this;
  provider.read_callback = [](nghttp2_session*, int32_t, uint8_t*, size_t max, uint32_t* flags,
                              nghttp2_data_source* source,
                              void*) -> ssize_t { return static_cast<GrpcStream*>(source->ptr)->produce(max, flags); };
  response_state_ = ResponseState::headers_sent;
  table_size_changes_ = session_.table_size_changes();
  nghttp2_submit_response(session_.nghttp2(), id_, fields.data(), fields.size(), &provider);
  session_.flush_soon();
}

void GrpcStream::refuse(int http_status, const absl::Status& status) {
  FieldList fields;
  std::string text = http_status == 200 ? std::string() : std::to_string(http_status);
  fields.add(http_status == 200 ? fixed_field(":status", "200") : varying_field(":status", text));
  fields.add(fixed_field("content-type", "application/grpc"));
  fields.add_status(status, FieldList::Message::always);
  for (const auto& field : trailers_) fields.add(field.name, field.value);
  response_state_ = ResponseState::ended;
  input_done_ = finishing_ = true;
  session_.thread().cancel(std::exchange(deadline_timer_, 0));
  nghttp2_submit_response(session_.nghttp2(), id_, fields.data(), fields.size(), nullptr);
  session_.flush_soon();
}

void GrpcStream::submit_trailers() {
  FieldList fields;
  fields.add_status(status_, FieldList::Message::unless_ok);
  for (const auto& field : trailers_) fields.add(field.name, field.value);
  response_state_ = ResponseState::ended;
  nghttp2_submit_trailer(session_.nghttp2(), id_, fields.data(), fields.size());
}

// Reads pieces until there is something to send. Returns false if the connection's turn ends first.
bool GrpcStream::read_pieces() {
  while (outbox_.needs_piece()) {
    if (!session_.may_read_piece()) return false;
    // Pieces and shared tails take little memory only as long as they aren't compressed.
    if (session_.delayed().has_too_much_unread()) outbox_.avoid_costly_compression();
    if (!outbox_.needs_piece()) break;
    const absl::Status status = outbox_.read_piece();
    if (status.ok()) continue;
    if (lifecycle_.call() != nullptr) cancel_call(status, Notify::none);
    outbox_.drop();
    finishing_ = true;
    status_ = status;
  }
  return true;
}

ssize_t GrpcStream::produce(size_t max, uint32_t* flags) {
  if (outbox_.needs_piece()) {
    if (pieces_turn_ == PiecesTurn::needed && outbox_.bytes() <= Http2DelayedCalls::kSmallResponse) {
      pieces_turn_ = PiecesTurn::none;
    } else if (pieces_turn_ == PiecesTurn::needed) {
      pieces_turn_ = PiecesTurn::awaited;
      session_.delayed().send_pieces_in_turn(id_);
    }
    if (pieces_turn_ == PiecesTurn::awaited) {
      output_deferred_ = true;
      return NGHTTP2_ERR_DEFERRED;
    }
    const bool ready = read_pieces();
    account();
    if (!ready) return NGHTTP2_ERR_PAUSE;
  }
  size_t size = outbox_.ready_bytes(max);
  if (size == outbox_.bytes() && finishing_) {
    *flags |= NGHTTP2_DATA_FLAG_EOF;
    if (size != 0 && status_.ok() && trailers_.empty() && table_size_changes_ == session_.table_size_changes()) {
      trailers_behind_data_ = true;
      response_state_ = ResponseState::ended;
    } else {
      *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
      submit_trailers();
    }
  }
  if (size != 0) {
    *flags |= NGHTTP2_DATA_FLAG_NO_COPY;
    outbox_.announce(size);
  } else if (!finishing_) {
    output_deferred_ = true;
    return NGHTTP2_ERR_DEFERRED;
  }
  return static_cast<ssize_t>(size);
}

void GrpcStream::write_frame(const uint8_t* frame_header, size_t size, std::string& out) {
  const size_t frame_begin = out.size();
  out.append(reinterpret_cast<const char*>(frame_header), kFrameHeaderBytes);
  if (trailers_behind_data_) out[frame_begin + kFrameFlagsAt] &= static_cast<char>(~NGHTTP2_FLAG_END_STREAM);
  outbox_.take(size, out);
  if (trailers_behind_data_) append_ok_trailers(out, frame_header);
  account();
  if (!lifecycle_.stream()) return;
  lifecycle_.stream()->outbox_bytes_ = outbox_.bytes();
  if (above_low_water_ && outbox_.bytes() <= kOutboxLowWaterBytes) {
    above_low_water_ = false;
    // Posted because the session may write or finish, while nghttp2 is sending.
    session_.thread().post([call = lifecycle_.stream()] {
      if (GrpcStream* stream = of(call)) stream->lifecycle_.drained();
    });
  }
}

void GrpcStream::account() {
  HeldBytes now{.incomplete = reader_.buffered_bytes(),
                .complete = waiting_.size() + single_request_.size() + request_bytes_};
  if (outbox_.bytes() != 0) {
    const bool before_first_piece = pieces_turn_ == PiecesTurn::needed || pieces_turn_ == PiecesTurn::awaited;
    now.outgoing = outbox_.memory_bytes(before_first_piece ? 0 : kPieceBytesCounted);
    if (method_->info.kind == MethodKind::unary) now.unary = now.outgoing + outbox_.charged_bytes();
  }
  if (lifecycle_.session() != nullptr) now.sessions = lifecycle_.session_bytes() + outbox_.slot_bytes();
  session_.account(accounted_, now);
}

}  // namespace holdfast::grpc
