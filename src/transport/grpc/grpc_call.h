// Represents one gRPC call on the server, as the method's handler sees it. Call is the base class of UnaryCall and
// StreamCall. A service implements StreamSession to handle a streaming call. A CallTransport transports the messages,
// over HTTP/2 or inside the process. HeaderFields stores a request's headers, and OutMessage is an outgoing message
// whose tail several streams may share.
//
// Threads: a call belongs to the I/O thread of its connection. Unless stated otherwise, its methods must be called on
// that thread, for example in a task of call->executor(). The *Ref handles are reference-counted pointers: any thread
// may hold them and read the request's bytes. To respond from another thread:
//   call->executor().post([call = std::move(call), ...] { call->finish(...); });
//
// A call stays valid while handles to it exist, even if the client has cancelled it, its deadline has passed or its
// connection is closed. write() and finish() do nothing then.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "base/pieces.h"
#include "base/ref.h"
#include "base/shared_bytes.h"
#include "base/task.h"
#include "env/clock.h"
#include "limits/requester.h"
#include "net/io_thread.h"
#include "tls/peer_info.h"

namespace holdfast::grpc {

enum class MethodKind : uint8_t { unary, server_stream, client_stream, bidi_stream };

// The proxy adds this metadata to its calls, so that its clients don't get the rights of its certificate.
inline constexpr const char* kProxiedField = "holdfast-proxied";

class Call;
// Gets each error with which a handler finishes a call, even if the client has disconnected by then. Runs on the call's
// thread.
using ErrorHook = std::function<void(const Call&, const absl::Status&)>;

struct MethodInfo {
  std::string path;     // "/etcdserverpb.KV/Put"
  std::string service;  // "etcdserverpb.KV"
  std::string name;     // "Put"
  MethodKind kind;
  size_t index;                         // 0, 1, ... in order of registration; an observer's array index
  const ErrorHook* on_error = nullptr;  // the server's; may be empty
};

class CallLifecycle;
class GrpcStream;
class LocalCall;
struct OutMessage;

// A stream is full while more than this is queued for its client.
inline constexpr size_t kOutboxFullBytes = 256 * 1024;
// StreamSession::on_drained() is called when the queue has shrunk to this size.
inline constexpr size_t kOutboxLowWaterBytes = 64 * 1024;

// While memory is plentiful, a stream with fewer queued messages than this has OutboxCapacity::spare. etcd keeps 128
// responses for a watch stream whose client doesn't read, and one more for each watcher.
inline constexpr size_t kSpareResponses = 256;

// Says how much a handler may put into a stream's outbox (its queue of unsent responses). It depends on how much of the
// connections' memory budget is in use.
enum class OutboxCapacity : uint8_t {
  none,   // memory is short: nothing more until on_drained()
  usual,  // up to kOutboxFullBytes, or the producer's own limit
  spare,  // memory is plentiful: may exceed that limit for messages that might be unavailable later (watch events)
};

// Transports a call's messages: over an HTTP/2 stream (GrpcStream), or inside this process (LocalCall). UnaryCall and
// StreamCall forward finish(), write() and so on to it.
class CallTransport {
 public:
  virtual void finish_unary(OutMessage&& message) = 0;
  virtual void finish_call(const absl::Status& status) = 0;
  virtual void write_message(OutMessage&& message) = 0;
  virtual void send_headers() = 0;
  virtual void pause() = 0;
  virtual void resume() = 0;
  // Schedules the unary handler to run again, for UnaryCall::repeat_if_held_back(). Only HTTP/2 needs it.
  virtual void repeat_later() {}
  virtual void produce_in_turn(Task produce) { produce(); }
  virtual OutboxCapacity outbox_capacity() const { return OutboxCapacity::usual; }

 protected:
  ~CallTransport() = default;
};

// Position of a header field in HeaderFields::text.
struct FieldPosition {
  uint32_t name, name_size, value, value_size;
};
// Header fields in their original order. Reused for later requests, so that they need no allocation.
struct HeaderFields {
  std::string text;
  std::vector<FieldPosition> fields;

  void clear() {
    text.clear();
    fields.clear();
  }
  void add(std::string_view name, std::string_view value);
  std::string_view name(size_t i) const { return std::string_view(text).substr(fields[i].name, fields[i].name_size); }
  std::string_view value(size_t i) const {
    return std::string_view(text).substr(fields[i].value, fields[i].value_size);
  }
  std::optional<std::string_view> find(std::string_view name) const;
};

class Call : public limits::Requester {
 public:
  Call(const Call&) = delete;
  Call& operator=(const Call&) = delete;

  // These may be called on any thread, while a handle is held:
  const MethodInfo& method() const { return *method_; }
  net::IoThread& executor() const { return *thread_; }
  const tls::PeerInfo& peer() const { return *peer_; }
  // Returns the first value of a request header. `key` must be in lower case. Values of keys ending in "-bin" are
  // decoded. Of the names reserved to HTTP/2 and gRPC only ":authority" and "content-type" are available.
  std::optional<std::string_view> metadata(std::string_view key) const;
  // From grpc-timeout, counted from the arrival of the headers. The call is cancelled when it passes.
  std::optional<env::Instant> deadline() const { return deadline_; }
  env::Instant started_at() const { return started_at_; }
  bool cancelled() const { return cancelled_.load(std::memory_order_acquire); }
  // Tells a running request whether to give up. `gone`: the call was cancelled or its deadline has passed. `held_back`:
  // the client has too many unread responses, so a read should stop and call UnaryCall::repeat_if_held_back().
  limits::StopReason stop_reason() const final;
  limits::ClientId client_id() const final { return peer_->id; }
  std::string_view address() const final { return peer_->address; }
  std::string_view certificate_name() const final { return peer_->identity; }
  size_t request_bytes() const override { return fields_.text.size(); }

  // Why the call was cancelled: CANCELLED "context canceled" or DEADLINE_EXCEEDED "context deadline exceeded"; OK if it
  // wasn't.
  const absl::Status& cancel_reason() const { return cancel_reason_; }
  // `hook` runs once, on the I/O thread, if the call is cancelled before it is finished. If it is cancelled already,
  // the hook is posted. Replaces the previous hook. StreamSession::on_cancel() is called as well.
  void on_cancel(Task hook);
  // True once finish() was called or the call was cancelled.
  bool done() const { return done_; }

  // Add response metadata. Headers must be added before the first message, trailers before finish(). Keys are in lower
  // case; "-bin" values are raw bytes. Reserved names (such as ":status", "grpc-status", "content-type") are ignored,
  // as in grpc-go.
  void add_header(std::string_view key, std::string_view value);
  void add_trailer(std::string_view key, std::string_view value);

 protected:
  friend class CallLifecycle;
  friend class GrpcStream;
  friend class LocalCall;
  template <class T>
  friend class holdfast::Ref;
  struct ExtraField {
    std::string name, value;
  };

  Call() = default;
  virtual ~Call() = default;
  void retain() { references_.fetch_add(1, std::memory_order_relaxed); }
  void release() {
    if (references_.fetch_sub(1, std::memory_order_acq_rel) == 1) last_reference_gone();
  }
  // Takes a reference for a holder without one. Returns false if the last handle is gone and the call is about to be
  // recycled.
  bool try_retain();
  virtual void last_reference_gone() = 0;  // runs on the thread that dropped it
  void reset_call();
  void report_error(const absl::Status& status) const;
  virtual void recycle() = 0;
  static bool is_reserved(std::string_view key);

  std::atomic<uint32_t> references_{0};
  std::atomic<bool> cancelled_{false};
  std::atomic<bool> held_back_{false};
  bool done_ = false;
  const MethodInfo* method_ = nullptr;
  net::IoThread* thread_ = nullptr;
  std::shared_ptr<const tls::PeerInfo> peer_;  // shared by the connection's calls, which may outlive it
  std::optional<env::Instant> deadline_;
  env::Instant started_at_;
  absl::Status cancel_reason_;
  Task cancel_hook_;
  std::unique_ptr<limits::AbandonedCharge> abandoned_;  // set when the call is cancelled or fails
  HeaderFields fields_;
  std::vector<ExtraField> headers_;
  std::vector<ExtraField> trailers_;
  CallTransport* stream_ = nullptr;  // null once the transport has detached the call
};

// An outgoing message: `head` followed by `tail` form one protobuf message. `tail` holds bytes that many streams share
// (an event that is encoded once); it isn't copied.
struct OutMessage {
  std::string head;
  SharedBytes tail;
  bool compressed = false;  // by the stream that sends it
  // Set for the response of a unary read, which is safe to run twice. If the response is large and the client has too
  // many unread ones, the transport discards it and runs the handler again later.
  bool repeatable = false;
  // If set, replaces `head` and `tail` with a large response that is encoded incrementally on the I/O thread, as fast
  // as the client reads. Servers only. If encoding fails, the call ends with the error, in the middle of the message.
  std::unique_ptr<Pieces> pieces;
  size_t size() const { return pieces != nullptr ? pieces->size() : head.size() + tail.size(); }
};

class UnaryCall final : public Call {
 public:
  // The request message, without gRPC's prefix. Any thread, while a handle is held.
  std::string_view request() const { return request_; }
  size_t request_bytes() const override { return request_.size() + fields_.text.size(); }

  // Responds and ends the call. Only the first finish() has an effect. The status is OK with a message; `error` must
  // not be OK.
  void finish(std::string message) { finish(OutMessage{std::move(message), {}}); }
  void finish(OutMessage message);
  void finish(const absl::Status& error);

  // A call is "held back" if its client has too many unread responses (see Http2DelayedCalls). In that case this
  // schedules the handler to run again, and returns true; the caller must not finish the call. Otherwise returns false.
  bool repeat_if_held_back();

 private:
  friend class CallLifecycle;
  template <class T>
  friend class CallPool;
  void last_reference_gone() override;
  void recycle() override;

  std::string request_;
};
using UnaryCallRef = Ref<UnaryCall>;

// Finish the call on its own thread: immediately if that is the current thread, otherwise in a posted task. Any thread.
void finish_on_own_thread(UnaryCallRef call, OutMessage message);
void finish_on_own_thread(UnaryCallRef call, absl::Status error);

// Handles one streaming call. The stream handler creates it. Its methods run on the I/O thread, and it is destroyed
// there after the call was finished or cancelled, but never inside one of its own methods. It may hold the call's
// handle.
class StreamSession {
 public:
  virtual ~StreamSession() = default;
  // Gets one request message; `message` is valid during the call only. Called exactly once for server_stream methods.
  virtual void on_message(std::string_view message) = 0;
  // The client will send no more messages.
  virtual void on_half_close() = 0;
  // Called when outbox_bytes() falls to kOutboxLowWaterBytes after having been above it. The session should then
  // produce more.
  virtual void on_drained() {}
  // The client reset the stream, the connection was lost, the deadline passed or the server stops. Not called after
  // finish().
  virtual void on_cancel(const absl::Status& reason) {}
  // Memory that the session keeps because of the client's messages. It counts towards the connection's limit. It has
  // no default, so that a session that wraps another can't forget it.
  virtual size_t memory_bytes() const = 0;
};

class StreamCall final : public Call {
 public:
  // Queues one message. There is no limit: a producer must stop while is_full(), until on_drained().
  void write(std::string message) { write(OutMessage{std::move(message), {}}); }
  void write(OutMessage message);
  // Queued bytes that aren't written to the connection yet.
  size_t outbox_bytes() const { return outbox_bytes_; }
  OutboxCapacity outbox_capacity() const {
    return outbox_bytes_ > kOutboxLowWaterBytes && stream_ != nullptr ? stream_->outbox_capacity()
                                                                      : OutboxCapacity::usual;
  }
  // True if the client must read before more is written. If the outbox is full after StreamSession::on_message(), no
  // further request is delivered until the outbox has drained.
  bool is_full(size_t bytes_max = kOutboxFullBytes) const {
    return outbox_bytes_ > bytes_max || outbox_capacity() == OutboxCapacity::none;
  }
  // Runs `produce`, which must soon lead to write() or finish(), when the connection has capacity for another large
  // message. That may be inside this call, or never if the call ends first.
  void produce_in_turn(Task produce) {
    if (stream_ != nullptr) stream_->produce_in_turn(std::move(produce));
  }
  // Sends the response headers now, before any message (grpc-go's SendHeader).
  void send_headers();
  // Ends the call after all queued messages are sent.
  void finish(const absl::Status& status);

  // Stops the delivery of messages. The client can then send at most one more stream window. Calls don't nest. resume()
  // delivers the buffered messages in a posted task, or once the stream is no longer full.
  void pause();
  void resume();

 private:
  friend class CallLifecycle;
  friend class GrpcStream;
  friend class LocalCall;
  template <class T>
  friend class CallPool;
  void last_reference_gone() override;
  void recycle() override;

  // Pauses or resumes the transport.
  void update_input();

  size_t outbox_bytes_ = 0;
  bool paused_ = false;  // by the session
};
using StreamCallRef = Ref<StreamCall>;

}  // namespace holdfast::grpc
