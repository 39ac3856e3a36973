#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/errors.h"
#include "base/text.h"
#include "base/url.h"
#include "grpc/grpc_client_parts.h"
#include "grpc/http2_fields.h"

namespace holdfast::grpc {
namespace {

using absl::StatusCode;

// Maximum number of header fields of a call without its metadata, and the size of a successful response's fields.
constexpr size_t kFieldsOfCall = 8;
constexpr size_t kResponseFields = 3;
constexpr size_t kResponseFieldBytes = 64;

// Status code of a response without grpc-status (grpc/doc/http-grpc-status-mapping.md).
StatusCode code_for_http(std::string_view status) {
  if (status == "400") return StatusCode::kInternal;
  if (status == "401") return StatusCode::kUnauthenticated;
  if (status == "403") return StatusCode::kPermissionDenied;
  if (status == "404") return StatusCode::kUnimplemented;
  if (status == "429" || status == "502" || status == "503" || status == "504") return StatusCode::kUnavailable;
  return StatusCode::kUnknown;
}

// Status code of a call that the server has reset (grpc/doc/PROTOCOL-HTTP2.md, "Errors").
StatusCode code_for_reset(uint32_t error) {
  if (error == NGHTTP2_ENHANCE_YOUR_CALM) return StatusCode::kResourceExhausted;
  if (error == NGHTTP2_INADEQUATE_SECURITY) return StatusCode::kPermissionDenied;
  return StatusCode::kInternal;
}

}  // namespace

void GrpcClient::Stream::submit(Session& session) {
  std::vector<nghttp2_nv> list;
  list.reserve(kFieldsOfCall + options_.metadata.size());
  list.push_back(fixed_field(":method", "POST"));
  list.push_back(fixed_field(":scheme", core_->options().tls ? "https" : "http"));
  list.push_back(copied_field(":path", path_));
  list.push_back(copied_field(":authority", core_->options().authority));
  list.push_back(fixed_field("content-type", "application/grpc"));
  list.push_back(fixed_field("te", "trailers"));
  list.push_back(fixed_field("user-agent", "holdfast"));
  std::string timeout;
  if (options_.timeout) {
    timeout = format_grpc_timeout(*options_.timeout);
    list.push_back(varying_field("grpc-timeout", timeout));
  }
  for (auto& [name, value] : options_.metadata) {
    if (name.ends_with("-bin")) value = encode_base64(value);
    list.push_back(copied_field(name, value));
  }
  nghttp2_data_provider provider;
  provider.source.ptr = this;
  provider.read_callback = [](nghttp2_session*, int32_t, uint8_t*, size_t max, uint32_t* flags,
                              nghttp2_data_source* source,
                              void*) -> ssize_t { return static_cast<Stream*>(source->ptr)->produce(max, flags); };
  reader_.reset(core_->options().max_receive_message_bytes, "");
  fields_.fields.reserve(kResponseFields);
  fields_.text.reserve(kResponseFieldBytes);
  id = nghttp2_submit_request(session.get(), nullptr, list.data(), list.size(), &provider, this);
  CHECK(id > 0, "nghttp2: {}", nghttp2_strerror(id));
  session_ = &session;
  ++session.calls;
  session.flush_soon();
}

void GrpcClient::Stream::leave_session() { --std::exchange(session_, nullptr)->calls; }

void GrpcClient::Stream::write(OutMessage message) {
  if (!core_ || half_closed_) return;
  outbox_.push(std::move(message));
  if (outbox_.bytes() > core_->options().outbox_low_water_bytes) above_low_water_ = true;
  continue_sending();
}

void GrpcClient::Stream::half_close() {
  half_closed_ = true;
  continue_sending();
}

void GrpcClient::Stream::continue_sending() {
  if (!session_) return;
  if (std::exchange(deferred_, false)) nghttp2_session_resume_data(session_->get(), id);
  session_->flush_soon();
}

void GrpcClient::Stream::resume() {
  paused_ = false;
  const size_t size = std::exchange(withheld_window_, 0);
  if (!session_ || size == 0) return;
  nghttp2_session_consume_stream(session_->get(), id, size);
  session_->flush_soon();
}

size_t GrpcClient::Stream::window_increment(size_t size) {
  if (!paused_) return size;
  withheld_window_ += size;
  return 0;
}

void GrpcClient::Stream::cancel() {
  if (!core_) return;
  core_->thread().post(
      [self = shared_from_this()] { self->finish(make_status(StatusCode::kCancelled, "context canceled")); });
}

ssize_t GrpcClient::Stream::produce(size_t max, uint32_t* flags) {
  size_t size = std::min(max, outbox_.bytes());
  if (size == outbox_.bytes() && half_closed_) *flags |= NGHTTP2_DATA_FLAG_EOF;
  if (size != 0) {
    *flags |= NGHTTP2_DATA_FLAG_NO_COPY;
    outbox_.announce(size);
  } else if (!half_closed_) {
    deferred_ = true;
    return NGHTTP2_ERR_DEFERRED;
  }
  return static_cast<ssize_t>(size);
}

void GrpcClient::Stream::write_frame(const uint8_t* header, size_t size, std::string& out) {
  out.append(reinterpret_cast<const char*>(header), kFrameHeaderBytes);
  outbox_.take(size, out);
  if (above_low_water_ && outbox_.bytes() <= core_->options().outbox_low_water_bytes) {
    above_low_water_ = false;
    core_->thread().post([self = shared_from_this()] {
      if (self->core_) self->events_->on_drained();
    });
  }
}

void GrpcClient::Stream::on_header(std::string_view name, std::string_view value) {
  header_bytes_ += name.size() + value.size() + 32;
  if (header_bytes_ <= kMaxHeaderListBytes) fields_.add(name, value);
}

void GrpcClient::Stream::on_data(std::string_view bytes) {
  if (fields_.find(":status").value_or("200") != "200") return;  // a proxy's error page; final_status() reports it
  auto keep = shared_from_this();
  while (!bytes.empty() && core_ && read_error_.ok()) {
    switch (reader_.consume(bytes)) {
      case MessageReader::Event::need_more:
        break;
      case MessageReader::Event::message:
        events_->on_message(reader_.message());
        reader_.release_message();
        break;
      case MessageReader::Event::failed:
        read_error_ = reader_.error();
        core_->thread().post([keep] { keep->finish(keep->read_error_); });
        break;
    }
  }
}

absl::Status GrpcClient::Stream::final_status(uint32_t error) const {
  if (!read_error_.ok()) return read_error_;
  const std::string_view http = fields_.find(":status").value_or("200");
  if (auto code = fields_.find("grpc-status")) {
    StatusCode c = grpc_code(*code);
    if (c != StatusCode::kOk) return make_status(c, percent_decode(fields_.find("grpc-message").value_or("")));
    if (reader_.inside_message()) return make_status(StatusCode::kInternal, "unexpected EOF");
    if (http == "200") return absl::OkStatus();
  }
  if (error == NGHTTP2_REFUSED_STREAM)
    return unsent(make_status(StatusCode::kUnavailable, "stream refused by the server"));
  if (error == NGHTTP2_CANCEL) return make_status(StatusCode::kCancelled, "stream cancelled by the server");
  if (error == NGHTTP2_NO_ERROR && http != "200")
    return make_status(code_for_http(http), fmt::format("unexpected HTTP status code received from server: {}", http));
  if (response_ended_) return make_status(StatusCode::kInternal, "server closed the stream without sending trailers");
  return make_status(code_for_reset(error),
                     fmt::format("stream terminated by RST_STREAM with error code: {}", nghttp2_http2_strerror(error)));
}

// A server needn't reset the stream after its trailers. If the request is complete, on_closed() follows at once.
void GrpcClient::Stream::on_response_end() {
  response_ended_ = true;
  if (nghttp2_session_get_stream_local_close(session_->get(), id) == 0) finish(final_status(NGHTTP2_NO_ERROR));
}

void GrpcClient::Stream::on_closed(uint32_t error) {
  leave_session();
  closed_ = true;
  finish(final_status(error));
}

void GrpcClient::Stream::finish(const absl::Status& status) {
  if (!core_) return;
  auto keep = shared_from_this();
  Core& core = *std::exchange(core_, nullptr);
  core.thread().cancel(std::exchange(timer_, 0));
  if (session_) {
    nghttp2_session_set_stream_user_data(session_->get(), id, nullptr);
    nghttp2_submit_rst_stream(session_->get(), NGHTTP2_FLAG_NONE, id, NGHTTP2_CANCEL);
    session_->flush_soon();
    leave_session();
  }
  auto events = std::move(events_);
  // nghttp2 may use this object as a data source until the reset is sent.
  if (!closed_) core.thread().post([keep] {});
  core.remove(*this);
  events->on_finished(status);
}

}  // namespace holdfast::grpc
