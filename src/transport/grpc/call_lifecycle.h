// CallLifecycle starts, ends and cancels one server-side gRPC call on behalf of its CallTransport, and reports the call
// to the server's observer. HTTP/2 calls and in-process calls both use it, so they follow the same rules.
//
// Used on the call's I/O thread. It can start another call after end(). The methods are inline, because each request
// passes through them.
#pragma once

#include <memory>
#include <optional>
#include <utility>

#include "base/check.h"
#include "grpc/call_pool.h"
#include "grpc/grpc_call.h"
#include "grpc/grpc_server.h"

namespace holdfast::grpc {

class CallLifecycle {
 public:
  struct Start {
    CallTransport& transport;
    const GrpcServer::Method& method;
    GrpcObserver* observer;  // may be null
    net::IoThread& thread;
    const std::shared_ptr<const tls::PeerInfo>& peer;  // shared by the connection's calls
    std::optional<env::Instant> deadline;
    env::Instant arrived;
    HeaderFields& fields;  // the call takes them
  };

  // Creates a unary call. `fill(std::string&)` stores its request. The caller must then run the method.
  template <class Fill>
  void start_unary(const Start& start, Fill fill) {
    unary_ = CallPool<UnaryCall>::take();
    fill(unary_->request_);
    set_up(*unary_, start);
    count_received(unary_->request_.size());
  }
  // Creates a streaming call and runs its method. Normally returns null. If the handler finished the call at once but
  // still created a StreamSession, returns that session for the caller to destroy.
  [[nodiscard]] std::unique_ptr<StreamSession> start_stream(const Start& start) {
    const StreamCallRef handle = stream_ = StreamCallRef(CallPool<StreamCall>::take());
    set_up(*handle, start);
    std::unique_ptr<StreamSession> session = start.method.stream(handle);
    if (handle->done()) return session;
    CHECK(session != nullptr, "{}: no session and no answer", method_->path);
    session_ = std::move(session);
    return nullptr;
  }

  // All are null before the start and after the end.
  Call* call() const { return unary_ != nullptr ? static_cast<Call*>(unary_) : stream_.get(); }
  UnaryCall* unary() const { return unary_; }
  const StreamCallRef& stream() const { return stream_; }
  StreamSession* session() const { return session_.get(); }
  size_t session_bytes() const { return session_ != nullptr ? session_->memory_bytes() : 0; }

  // Passes a request message to the session.
  void deliver(std::string_view message) {
    count_received(message.size());
    session_->on_message(message);
    if (stream_ && stream_->is_full()) stream_->update_input();
  }

  // Must be called when the queue of unsent responses has shrunk to kOutboxLowWaterBytes. Resumes the delivery of
  // requests, unless the session has paused it, and tells the session that it may write again.
  void drained() {
    if (session_ == nullptr) return;
    stream_->update_input();
    session_->on_drained();
  }
  // Reports one response message of this size to the observer.
  void count_sent(size_t bytes) {
    ++summary_.messages_sent;
    summary_.bytes_sent += bytes;
    if (observer_ != nullptr) observer_->message_sent(*method_, bytes);
  }

  // Detaches the call from its transport. Returns the session, if any. Its methods may be on the call stack, so the
  // caller must destroy it later.
  [[nodiscard]] std::unique_ptr<StreamSession> end(absl::StatusCode code) {
    Call& call = *this->call();
    // The server can end a stream whose request is still queued, for example when the leader is lost.
    if (code != absl::StatusCode::kOk && stream_ && !call.abandoned_) charge_as_abandoned(call);
    call.done_ = true;
    call.stream_ = nullptr;
    call.cancel_hook_ = Task();
    if (observer_ != nullptr) {
      summary_.code = code;
      summary_.duration = call.executor().now() - call.started_at();
      observer_->call_handled(call, summary_);
    }
    unary_ = nullptr;
    stream_ = StreamCallRef();
    return std::move(session_);
  }
  // Marks the call as cancelled, runs `end_call()`, which must call end(), and then notifies the handler.
  template <class EndCall>
  void cancel(const absl::Status& reason, EndCall end_call) {
    Call& call = *this->call();
    const bool held = call.try_retain();  // another thread may just have dropped the last handle
    if (held) charge_as_abandoned(call);
    call.cancel_reason_ = reason;
    call.cancelled_.store(true, std::memory_order_release);
    Task hook = std::exchange(call.cancel_hook_, {});
    StreamSession* const session = session_.get();
    end_call();
    if (held && hook) hook();
    if (session != nullptr) session->on_cancel(reason);
    if (held) call.release();
  }

 private:
  // Keeps the request charged to the memory budget until the last handle of the call is dropped.
  void charge_as_abandoned(Call& call) const {
    // The session of a server stream passes its one request on. Other sessions free their memory now.
    const size_t streamed = method_->kind == MethodKind::server_stream ? session_bytes() : 0;
    call.abandoned_ = call.peer().charge_abandoned_request(call.request_bytes() + streamed);
  }
  void set_up(Call& call, const Start& start) {
    observer_ = start.observer;
    summary_ = {};
    call.method_ = method_ = &start.method.info;
    call.thread_ = &start.thread;
    call.peer_ = start.peer;
    call.deadline_ = start.deadline;
    call.started_at_ = start.arrived;
    call.fields_.text.swap(start.fields.text);
    call.fields_.fields.swap(start.fields.fields);
    call.stream_ = &start.transport;
    if (observer_ != nullptr) observer_->call_started(*method_);
  }
  void count_received(size_t bytes) {
    ++summary_.messages_received;
    summary_.bytes_received += bytes;
    if (observer_ != nullptr) observer_->message_received(*method_, bytes);
  }

  // Unary calls are kept alive by their handles only, stream calls by this reference too.
  UnaryCall* unary_ = nullptr;
  StreamCallRef stream_;
  std::unique_ptr<StreamSession> session_;
  const MethodInfo* method_ = nullptr;
  GrpcObserver* observer_ = nullptr;
  CallSummary summary_{};
};

}  // namespace holdfast::grpc
