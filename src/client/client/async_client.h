// AsyncClient is a non-blocking gRPC client for a cluster with several endpoints. It retries calls when that is safe,
// and authenticates when a token is needed (CLI-03..06). Client is its blocking counterpart.
//
// A client belongs to its transport's executor: it must be created, used and destroyed on that executor.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "base/task.h"
#include "client/balancer.h"
#include "client/encoding.h"
#include "client/methods.h"
#include "client/options.h"
#include "client/transport.h"

namespace holdfast::client {

// Returns the timeout of requests that have none of their own. See Options::request_timeout.
std::optional<BoundedDuration> default_timeout_of(const Options& options);

class AsyncClient {
 public:
  // `transport` must outlive the client.
  AsyncClient(Transport& transport, Options options);
  // Calls in progress end with CANCELLED.
  ~AsyncClient();
  AsyncClient(const AsyncClient&) = delete;
  AsyncClient& operator=(const AsyncClient&) = delete;

  // INVALID_ARGUMENT if the options can't be used. All calls return it, too.
  absl::Status status() const { return status_.ok() ? balancer_->status() : status_; }

  struct Request {
    const char* path;
    Retry retry = Retry::if_not_sent;
    std::string message;
    // `complete`: `message` is the whole request. `open`: the request is a stream, and the caller writes further
    // messages. Once such a call has reached a server, retrying it is up to the caller.
    enum class Body : uint8_t { complete, open };
    Body body = Body::complete;
    // A call without a timeout fails with UNAVAILABLE if no endpoint is reachable for this long. 0: it keeps waiting.
    env::Duration connect_timeout{};
    // The timeout of a call that has none of its own. connect_timeout applies, too.
    std::optional<BoundedDuration> default_timeout{};
  };
  // Starts a call. `events` runs in later tasks. It is shared with the call until that has ended.
  std::shared_ptr<TransportCall> start(Request request, const CallOptions& options, std::shared_ptr<CallEvents> events);

  // Makes a unary call. `done` gets the response's bytes, or "" with an error.
  using Done = UniqueFunction<void(const absl::Status&, std::string_view)>;
  std::shared_ptr<TransportCall> unary(Request request, const CallOptions& options, Done done);

  // Makes a typed unary call.
  template <class Message>
  void call(const Message& request, const CallOptions& options,
            UniqueFunction<void(absl::Status, ResponseTo<Message>)> done) {
    constexpr auto method = method_of(static_cast<const Message*>(nullptr));
    auto message = serialize(request);
    if (!message.ok()) {
      executor().post([refused = message.status(), done = std::move(done)]() mutable { done(std::move(refused), {}); });
      return;
    }
    unary({method.path, method.retry, *std::move(message)}, options,
          [done = std::move(done)](const absl::Status& status, std::string_view bytes) mutable {
            ResponseTo<Message> response;
            absl::Status parsed = status.ok() ? parse_response(bytes, response) : status;
            done(std::move(parsed), std::move(response));
          });
  }

  // Returns UNAVAILABLE with the reason while no connection can be made to `endpoint`, or to any if that is empty.
  absl::Status connection_failure(const std::string& endpoint) const;

  size_t max_request_bytes() const { return options_.max_request_bytes; }
  const std::vector<std::string>& endpoints() const { return options_.endpoints; }
  // Calls that have been sent stay on their connections.
  void set_endpoints(std::vector<std::string> endpoints);
  // Replaces the endpoints by the client URLs of all started voting members (CLI-07).
  void sync(const CallOptions& options, UniqueFunction<void(const absl::Status&)> done);

  // Call this when a request that carried `token` has failed with `error`. Returns true if it is an authentication
  // error that a retry may fix. If so, and `token` is still the current one, a client with a password logs in again
  // before its next call.
  bool renew_token(const absl::Status& error, const std::string& token);
  const std::string& token() const { return token_; }
  // Makes the next call log in, if the client has a password.
  void forget_token() { has_token_ = !has_password(); }

  Transport& transport() { return transport_; }
  env::Executor& executor() { return transport_.executor(); }

 private:
  class RepeatedCall;
  std::shared_ptr<Balancer> balancer_for(const std::string& endpoint);
  void release(std::shared_ptr<Balancer> balancer);
  void sync_later();
  bool has_password() const { return !options_.user.empty() && !options_.password.empty(); }
  void log_in();
  void on_login(absl::Status status, const std::string& token);
  void on_login_timeout();
  env::Duration pause_after(size_t attempt, size_t endpoints);

  Transport& transport_;
  Options options_;
  absl::Status status_;
  std::shared_ptr<Balancer> balancer_;                          // shared with calls that began before set_endpoints()
  std::map<std::string, std::shared_ptr<Balancer>> dedicated_;  // for CallOptions::endpoint; shared likewise
  std::vector<std::shared_ptr<RepeatedCall>> calls_;            // in progress; shared with their owners
  std::vector<std::shared_ptr<Balancer>> retired_;              // see release()
  env::TimerId retire_timer_ = 0;
  env::TimerId sync_timer_ = 0;
  int64_t newest_revision_ = 0;  // in any KV response
  env::Duration login_timeout_;  // for the next attempt
  std::string token_;
  bool has_token_;
  bool logging_in_ = false;
  bool closing_ = false;
};

}  // namespace holdfast::client
