// GrpcServer holds the methods and limits of a gRPC server. It doesn't listen itself: choose_protocol() passes the
// HTTP/2 connections of a port to it. Status codes, error texts, keepalive enforcement and GOAWAY follow grpc-go v1.82,
// because etcd's clients expect them. A GrpcObserver is notified of calls, for metrics and logs.
//
//   grpc::GrpcServer grpc({.max_receive_message_bytes = 2 << 20}, observer);
//   grpc.register_unary("/etcdserverpb.KV/Put", [&](grpc::UnaryCallRef call) { ... call->finish(bytes); });
//   grpc.register_stream("/etcdserverpb.Watch/Watch", grpc::MethodKind::bidi_stream,
//                        [&](grpc::StreamCallRef call) { return std::make_unique<WatchSession>(std::move(call)); });
//   listener.start(grpc::choose_protocol({.grpc = &grpc}));
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "absl/status/status.h"
#include "grpc/grpc_call.h"
#include "limits/limit_table.h"

namespace holdfast::grpc {

// Called on the connection's I/O thread when the request message is complete; like grpc-go, it doesn't wait for the
// client's half-close. May finish the call at once, or keep the handle and finish later. Must not block. If all handles
// are dropped before that, the client gets INTERNAL "call dropped".
using UnaryHandler = std::function<void(UnaryCallRef)>;

// Called on the I/O thread when the request headers have arrived. Returns the session that will get the messages, or
// null if it has called finish().
using StreamHandler = std::function<std::unique_ptr<StreamSession>(StreamCallRef)>;

// Describes a finished call, for metrics and the slow-request log.
struct CallSummary {
  absl::StatusCode code;
  env::Duration duration;  // from the headers' arrival to finish() or cancellation
  size_t messages_received, messages_sent;
  size_t bytes_received, bytes_sent;  // message bytes, without gRPC's prefix
};

// Observes calls, for metrics and logs. The methods are called on I/O threads, possibly concurrently. Calls of unknown
// methods aren't reported, like in grpc-go's interceptors.
class GrpcObserver {
 public:
  virtual ~GrpcObserver() = default;
  virtual void call_started(const MethodInfo& method) {}
  // `bytes` is the size of the message as the codec sees it (GEN-14).
  virtual void message_received(const MethodInfo& method, size_t bytes) {}
  virtual void message_sent(const MethodInfo& method, size_t bytes) {}
  virtual void call_handled(const Call& call, const CallSummary& summary) {}
};

// Limits for a client's PING frames, and the server's own pings that detect dead clients (GEN-04). The rules are
// grpc-go's.
struct KeepaliveOptions {
  env::Duration min_ping_interval = std::chrono::seconds(5);
  enum class PingsWithoutStreams : uint8_t { forbidden, permitted };
  PingsWithoutStreams pings_without_streams = PingsWithoutStreams::forbidden;
  env::Duration ping_after_idle = std::chrono::hours(2);  // zero: never
  env::Duration ping_timeout = std::chrono::seconds(20);
};

struct GrpcOptions {
  size_t max_receive_message_bytes = 2 * 1024 * 1024;  // GEN-02: --max-request-bytes + 512 KiB
  size_t max_send_message_bytes = INT32_MAX;
  // GEN-03. Advertised and enforced as min(this, kStreamsPerConnectionMax).
  uint32_t max_concurrent_streams = UINT32_MAX;
  KeepaliveOptions keepalive;
  // Paths of the methods whose calls may wait forever. A graceful stop ends these calls, and all bidirectional streams,
  // at once with UNAVAILABLE. Other calls may finish.
  std::vector<std::string> waiting_methods;

  // grpc-go starts at 64 KiB and adapts. A fixed 1 MiB keeps a link of 1 Gbit/s with 8 ms latency busy.
  uint32_t stream_window_bytes = 1024 * 1024;
  uint32_t connection_window_bytes = 4 * 1024 * 1024;
  // A connection gets no more flow-control credit while the requests of its open calls exceed 32 MiB. If set, this
  // function can return a higher limit, so that new requests can overtake those that wait for a prefix quota. Called on
  // the I/O threads.
  std::function<size_t()> read_ahead_bytes = {};
  // Limit for the names and values of one request's headers, plus 32 bytes for each field. Real clients send less than
  // 1 KiB. The only large field is a JWT token of a few KiB, so 64 KiB is ample. grpc-go's 16 MiB would let a single
  // frame occupy that much memory.
  size_t max_header_list_bytes = 64 * 1024;
  // Bytes of partly received requests on one connection, above which Http2InputThrottle slows the client down.
  limits::Limit unfinished_requests = limits::Limits().unfinished_requests;
  // Calls per second that one connection may cancel before the server pauses reading from it (CVE-2023-44487).
  limits::Limit cancelled_calls = limits::Limits().cancelled_calls;
  // Larger responses are sent uncompressed, because a message must be compressed completely before it is sent, which
  // takes about 10 ms a megabyte.
  limits::Limit compressed_response = limits::Limits().compressed_response;
};

// Maximum of open streams on one connection, at about 1 KiB each. Further streams are refused; clients can retry them.
inline constexpr uint32_t kStreamsPerConnectionMax = 65536;

class GrpcServer {
 public:
  // `observer` may be null; it must outlive the server.
  explicit GrpcServer(GrpcOptions options, GrpcObserver* observer = nullptr);

  // Must be called before a listener uses the server. `path` is "/package.Service/Method". Registering a path twice
  // fails a CHECK.
  void register_unary(std::string_view path, UnaryHandler handler);
  void register_stream(std::string_view path, MethodKind kind, StreamHandler handler);
  void set_error_hook(ErrorHook hook) { on_error_ = std::move(hook); }

  const GrpcOptions& options() const { return options_; }
  // True if a graceful stop must cancel this method's calls instead of waiting for them to finish.
  bool may_wait_for_ever(MethodKind kind, const std::string& path) const {
    return kind == MethodKind::bidi_stream || std::ranges::count(options_.waiting_methods, path) != 0;
  }
  GrpcObserver* observer() const { return observer_; }
  size_t method_count() const { return methods_.size(); }
  const MethodInfo& method_at(size_t index) const { return methods_[index]->info; }

  struct Method {
    MethodInfo info;
    UnaryHandler unary;
    StreamHandler stream;
  };
  // Lets `wrap` replace the handler of each method. Must be called before a listener uses the server.
  void wrap_handlers(const std::function<void(Method&)>& wrap) {
    for (const auto& method : methods_) wrap(*method);
  }
  // Returns null if there is no such method. unknown_method() returns the error for the client, with grpc-go's text.
  const Method* find(std::string_view path) const {
    auto it = by_path_.find(path);
    return it == by_path_.end() ? nullptr : it->second;
  }
  absl::Status unknown_method(std::string_view path) const;

 private:
  Method& add(std::string_view path, MethodKind kind);

  const GrpcOptions options_;
  GrpcObserver* const observer_;
  ErrorHook on_error_;
  std::vector<std::unique_ptr<Method>> methods_;
  std::unordered_map<std::string_view, Method*> by_path_;  // keys: MethodInfo::path
};

}  // namespace holdfast::grpc
