#include "grpc/http2_stream.h"

#include <algorithm>
#include <utility>

#include "base/errors.h"

namespace holdfast::grpc {
namespace {

// Limits for the body of a rejected request: enough for requests made by hand.
constexpr size_t kRefusedBodyMax = 64 * 1024;
constexpr env::Duration kRefusedBodyTimeout = std::chrono::seconds(1);
// Limit for the header fields of a connection's open calls. Ten thousand watches with tokens have a tenth of it.
constexpr size_t kHeadBytesMax = 64 * 1024 * 1024;

}  // namespace

void Http2Stream::begin(int32_t id) {
  id_ = id;
  receiver_ = Receiver::nobody;
  head_.begin(session_.grpc_options().max_header_list_bytes);
  grpc_.begin(id);
}

void Http2Stream::on_headers_done() {
  if (head_.too_long()) return session_.reset_stream(id_, NGHTTP2_FRAME_SIZE_ERROR);  // as grpc-go
  if (head_.malformed()) return session_.reset_stream(id_, NGHTTP2_PROTOCOL_ERROR);
  if (session_.account_head(accounted_head_, head_.list_bytes()) > kHeadBytesMax)
    return session_.reset_stream(id_, NGHTTP2_REFUSED_STREAM);
  const bool http = session_.serves_http();
  if (http && (session_.grpc() == nullptr || !head_.grpc())) return serve_http();
  using Parser = GrpcRequestHead::Parser;
  const env::Instant arrived = session_.thread().now();
  const GrpcRequestHead::ValidationResult judgement =
      head_.judge(session_.grpc(), http ? Parser::net_http : Parser::grpc_go, arrived);
  if (judgement.status.ok()) {
    receiver_ = Receiver::grpc;
    return grpc_.start(judgement, arrived);
  }
  if (judgement.http_status == 200) return grpc_.refuse(200, judgement.status);
  if (http) return serve_http();  // refuse_malformed_grpc()
  refuse_behind_body(judgement.http_status, judgement.status);
}

void Http2Stream::serve_http() {
  receiver_ = Receiver::http;
  http_ = std::make_unique<Http2HttpStream>(session_, id_);
  http_->on_head(head_.method(), head_.path(), head_.fields());
}

// Rejects a request from a client that doesn't speak gRPC. Some clients (curl 7) lose a response that arrives while
// they still send. So the response waits for the end of the body, within limits on size and time.
void Http2Stream::refuse_behind_body(int http_status, const absl::Status& status) {
  receiver_ = Receiver::refusal;
  refusal_ = {http_status, status, kRefusedBodyMax};
  refusal_.timer = session_.thread().post_after(kRefusedBodyTimeout, [this] {
    refusal_.timer = 0;
    refuse_now();
  });
}

void Http2Stream::refuse_now() {
  receiver_ = Receiver::nobody;
  session_.thread().cancel(std::exchange(refusal_.timer, 0));
  grpc_.refuse(refusal_.http_status, refusal_.status);
}

size_t Http2Stream::on_data(std::string_view bytes) {
  if (receiver_ == Receiver::grpc) return grpc_.on_data(bytes);
  if (receiver_ == Receiver::http) {
    http_->on_data(bytes);
    return http_->take_withheld();
  }
  if (receiver_ == Receiver::refusal) {
    refusal_.body_left -= std::min(refusal_.body_left, bytes.size());
    if (refusal_.body_left == 0) refuse_now();
  }
  return 0;
}

size_t Http2Stream::missing_bytes() const {
  if (receiver_ == Receiver::grpc) return grpc_.missing_bytes();
  return receiver_ == Receiver::http && http_->is_collecting_body() ? session_.http_options().max_body_bytes / 2 : 0;
}

void Http2Stream::on_end_of_input() {
  if (receiver_ == Receiver::grpc) return grpc_.on_end_of_input();
  if (receiver_ == Receiver::http) return http_->on_end();
  if (receiver_ == Receiver::refusal) refuse_now();
}

void Http2Stream::drop_input() {
  if (receiver_ == Receiver::http) return http_->refuse(503, "Service Unavailable");
  if (receiver_ == Receiver::grpc)
    grpc_.drop_input(
        make_status(absl::StatusCode::kResourceExhausted, "grpc: too many unfinished messages on one connection"));
}

void Http2Stream::start_delayed() {
  if (receiver_ == Receiver::http) return http_->start_request();
  grpc_.start_delayed();
}

void Http2Stream::on_closed() {
  if (receiver_ == Receiver::grpc) {
    grpc_.on_closed();
  } else if (receiver_ == Receiver::http) {
    http_->on_closed();
    http_.reset();
  } else {
    session_.thread().cancel(std::exchange(refusal_, {}).timer);
  }
  session_.account_head(accounted_head_, 0);
  head_.trim();
}

}  // namespace holdfast::grpc
