// Finishes unary calls: converts errors to etcd's and logs slow requests (GEN-12, GEN-13). Also parses requests, and
// rejects malformed ones as etcd does.
#pragma once

#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "api/call.h"
#include "apply/serialize.h"
#include "base/log.h"
#include "env/clock.h"
#include "google/protobuf/message.h"
#include "grpc/grpc_call.h"
#include "limits/stop_token.h"

namespace holdfast::rpc {

// grpc-go's errors for a message that can't be parsed: in a unary call, and in a stream. `why` has protobuf-go's text.
inline constexpr std::string_view kMalformed = "proto: cannot parse invalid wire-format data";
absl::Status malformed_request(std::string_view why = kMalformed);
absl::Status malformed_stream_message(std::string_view why = kMalformed);

// Converts an error to the one that the client gets. Errors that aren't etcd's gRPC errors become Unknown with their
// text (GEN-12), unless it begins with "holdfast: ".
absl::Status to_wire(absl::Status status);

// Parses a message. Allows deeper nesting than protobuf's default: enough for the deepest transaction that
// --max-txn-ops can permit.
bool parse(std::string_view bytes, google::protobuf::MessageLite& message);

// Parses a client's request, and rejects what etcd rejects, because the bytes may go into the Raft log unchanged.
// Returns the reason for a rejection, otherwise "".
std::string_view parse_request(std::string_view bytes, google::protobuf::Message& message);

class Replies {
 public:
  struct Options {
    env::Duration warning_unary_request_duration = std::chrono::milliseconds(300);
  };
  Replies(Logger& log, Options options) : log_(log), options_(options) {}

  // Rejects a call before its method runs. Such calls aren't logged as slow requests.
  void refuse(grpc::UnaryCall& call, const absl::Status& status) const { call.finish(status); }
  // Sends a serialized response that includes its header.
  void respond(grpc::UnaryCall& call, std::string response) const {
    log_if_slow(call, response);
    call.finish(std::move(response));
  }
  void respond(grpc::UnaryCall& call, const absl::Status& status) const {
    log_if_slow(call, {});
    call.finish(to_wire(status));
  }
  // Sends a response whose header is complete, or an error if it is too large.
  void respond(grpc::UnaryCall& call, const google::protobuf::MessageLite& response) const {
    absl::StatusOr<std::string> bytes = apply::serialize(response);
    if (!bytes.ok()) return respond(call, bytes.status());
    respond(call, *std::move(bytes));
  }

  // Responds to a read-only call. If the response is large and the client has many unread ones, the call runs again
  // later.
  void respond_to_read(grpc::UnaryCall& call, absl::StatusOr<std::string> response) const {
    if (!response.ok()) return respond_or_retry(call, response.status());
    log_if_slow(call, *response);
    call.finish(grpc::OutMessage{.head = *std::move(response), .repeatable = true});
  }

  // Responds with the error `status`. But if the error says that a read was held back (stopped because its client has
  // too many unread responses), runs the method again once the client has read more.
  void respond_or_retry(grpc::UnaryCall& call, const absl::Status& status) const {
    if (!limits::is_held_back(status) || !call.repeat_if_held_back()) respond(call, status);
  }

  // The of_*() functions return a completion callback, to pass to a method of api::Services, that sends the method's
  // response or error to `call`. This callback takes a serialized response.
  auto of_bytes(grpc::UnaryCallRef call) const {
    return [this, call = std::move(call)](absl::StatusOr<std::string> response) {
      if (!response.ok()) return respond_or_retry(*call, response.status());
      respond(*call, *std::move(response));
    };
  }
  // Like of_bytes(), for a read-only call, which respond_to_read() may run again later.
  auto of_read(grpc::UnaryCallRef call) const {
    return [this, call = std::move(call)](absl::StatusOr<std::string> response) {
      respond_to_read(*call, std::move(response));
    };
  }
  // Like of_bytes(), but the callback takes an api::EncodedResponse, which is sent piece by piece if it is large.
  auto of_response(grpc::UnaryCallRef call) const {
    return [this, call = std::move(call)](absl::StatusOr<api::EncodedResponse>&& response) {
      if (!response.ok()) return respond_or_retry(*call, response.status());
      if (response->pieces == nullptr) return respond(*call, std::move(response->bytes));
      log_if_slow(*call, response->bytes, response->pieces.get());
      call->finish(grpc::OutMessage{.pieces = std::move(response->pieces)});
    };
  }

 private:
  // `response` and `pieces` are as in api::EncodedResponse.
  void log_if_slow(const grpc::UnaryCall& call, std::string_view response, const Pieces* pieces = nullptr) const {
    const env::Duration took = call.executor().now() - call.started_at();
    if (took > options_.warning_unary_request_duration || log_.enabled(LogLevel::debug))
      log_request(call, response, pieces, took);
  }
  void log_request(const grpc::UnaryCall& call, std::string_view response, const Pieces* pieces,
                   env::Duration took) const;

  Logger& log_;
  const Options options_;
};

}  // namespace holdfast::rpc
