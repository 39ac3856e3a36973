// Calls a method of a GrpcServer in the same process, without a connection. Handlers, observer, the limit on a
// request's size and cancellation work as in any other call. Used by the JSON gateway, and by services that are clients
// of other services. A LocalClient receives the responses.
//
// Threads: everything runs on the call's I/O thread. The client's messages are delivered in posted tasks, never inside
// send(). The service's responses reach the client inside the service's write() or finish().
#pragma once

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "grpc/call_lifecycle.h"
#include "grpc/grpc_call.h"
#include "grpc/grpc_server.h"

namespace holdfast::grpc {

// Receives the responses of a LocalCall.
class LocalClient {
 public:
  virtual ~LocalClient() = default;
  // Gets one serialized response, which is `head` followed by `tail`. The views are valid until this method returns.
  virtual void on_message(std::string_view head, std::string_view tail) = 0;
  // Gets the response of a unary call. Override it to keep a large response without copying it.
  virtual void on_response(OutMessage message) { on_message(message.head, message.tail.view()); }
  // Return true to get large, incrementally encoded responses (Pieces) through on_pieces(). Otherwise they are encoded
  // completely, and delivered like any other response.
  virtual bool takes_pieces() const { return false; }
  virtual void on_pieces(std::unique_ptr<Pieces> message) {}
  // Called once at the end, even if the call was refused, but not after LocalCall::cancel(). LocalCall::headers() is
  // complete by then.
  virtual void on_end(const absl::Status& status) = 0;
  // Called when the service has caught up after LocalCall::unaccepted_bytes() exceeded 64 KiB. A client that has
  // stopped sending can continue.
  virtual void on_accepting() {}
  // Tells the service how much more it may write. Override it if the client queues responses, and reports the queue's
  // size with LocalCall::report_outbox().
  virtual OutboxCapacity outbox_capacity() const { return OutboxCapacity::usual; }
};

class LocalCall final : public CallTransport, public std::enable_shared_from_this<LocalCall> {
 public:
  struct Request {
    std::string_view path;
    HeaderFields metadata;  // names in lower case; "-bin" values decoded
    std::optional<env::Instant> deadline;
    std::shared_ptr<const tls::PeerInfo> peer;  // shared with the client's connection
  };
  // Whether the server's observer sees the call. etcd's gateway makes real calls, which count in its metrics; the
  // internal calls of its services don't.
  enum class Counted : uint8_t { no, yes };

  // Starts a call in a posted task. `client` must live until on_end() or cancel().
  static std::shared_ptr<LocalCall> start(const GrpcServer& server, net::IoThread& thread, Request request,
                                          LocalClient& client, Counted counted);
  ~LocalCall() = default;

  // Sends a message. Unary and server_stream methods take exactly one, without half_close().
  void send(std::string message);
  void half_close();
  // The client gets no further callbacks. The service sees CANCELLED.
  void cancel();

  // Bytes that were passed to send(), but not delivered to the service yet.
  size_t unaccepted_bytes() const { return unaccepted_bytes_; }
  // unaccepted_bytes() plus the memory that the service's StreamSession keeps for this call.
  size_t memory_bytes() const { return unaccepted_bytes_ + lifecycle_.session_bytes(); }
  // Reports how many bytes of responses the client has queued. The service sees them as StreamCall::outbox_bytes(), so
  // it can stop writing until the queue has drained.
  void report_outbox(size_t bytes);
  // Response headers that the service has added so far.
  const std::vector<std::pair<std::string, std::string>>& headers() const { return headers_; }

 private:
  LocalCall(const GrpcServer& server, net::IoThread& thread, LocalClient& client, Counted counted);

  // CallTransport
  void finish_unary(OutMessage&& message) override;
  void finish_call(const absl::Status& status) override;
  void write_message(OutMessage&& message) override;
  void send_headers() override { take_headers(lifecycle_.call()); }
  void pause() override { paused_ = true; }
  void resume() override;
  OutboxCapacity outbox_capacity() const override {
    return client_ != nullptr ? client_->outbox_capacity() : OutboxCapacity::usual;
  }

  void begin(std::string path);
  CallLifecycle::Start call_start();
  void deliver();
  void deliver_message(std::string message);
  void start_unary(std::string message);
  absl::Status join_pieces(OutMessage& message) const;
  void end(absl::StatusCode code);
  void abort(const absl::Status& reason);
  void notify_end(const absl::Status& status);
  void take_headers(Call* call);
  template <class Run>
  void post(Run run);

  const GrpcServer& server_;
  net::IoThread& thread_;
  LocalClient* client_;  // null after cancel() and on_end()
  const Counted counted_;
  const GrpcServer::Method* method_ = nullptr;
  HeaderFields metadata_;
  std::shared_ptr<const tls::PeerInfo> peer_;  // see Request
  std::optional<env::Instant> deadline_;
  env::TimerId deadline_timer_ = 0;
  env::Instant started_;

  std::deque<std::string> waiting_;
  size_t unaccepted_bytes_ = 0;
  bool was_full_ = false;
  bool half_closed_ = false;
  bool half_close_delivered_ = false;
  bool paused_ = false;
  bool begun_ = false;
  bool over_ = false;
  absl::Status send_error_;  // why a message was lost; the call ends with it

  CallLifecycle lifecycle_;
  bool above_low_water_ = false;
  std::vector<std::pair<std::string, std::string>> headers_;
  std::shared_ptr<LocalCall> self_;  // keeps the object alive until the call is over
};

}  // namespace holdfast::grpc
