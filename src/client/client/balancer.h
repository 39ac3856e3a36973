// Balancer distributes calls round-robin over the connections to several endpoints. It connects to further endpoints
// when there are more calls, and avoids those that can't be reached or aren't healthy. Used on the transport's
// executor.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "base/task.h"
#include "client/transport.h"
#include "env/backoff.h"

namespace holdfast::client {

class Balancer {
 public:
  // Queries each endpoint's gRPC health service every `health_check_interval` (0: never). An unhealthy endpoint gets no
  // new calls while another is healthy.
  Balancer(Transport& transport, std::vector<std::string> endpoints, env::Duration health_check_interval = {});
  ~Balancer();
  Balancer(const Balancer&) = delete;
  Balancer& operator=(const Balancer&) = delete;

  // Passes a connected channel to `ready`, now or when there is one. Returns a ticket for forget(), or 0 if `ready` has
  // run.
  using Ready = UniqueFunction<void(Channel&)>;
  uint64_t wait(Ready ready);
  // Cancels a wait(), so that its callback never runs.
  void forget(uint64_t ticket) { waiting_.erase(ticket); }
  // Gives the next call the same endpoint as the last one, if that is still connected.
  void repeat_endpoint() { next_ = (next_ == 0 ? endpoints_.size() : next_) - 1; }

  // INVALID_ARGUMENT if an endpoint can't be used.
  const absl::Status& status() const { return status_; }
  // Why the latest attempt to connect failed; OK if an endpoint has been reached since.
  const absl::Status& connection_error() const { return connection_error_; }
  bool is_connected() const;  // to any endpoint
  size_t size() const { return endpoints_.size(); }

 private:
  struct Endpoint {
    std::unique_ptr<Channel> channel;
    bool connecting = false;
    env::Backoff backoff{std::chrono::milliseconds(100), std::chrono::seconds(3)};
    env::Instant retry_at{};  // no attempt before
    bool healthy = true;
    std::shared_ptr<TransportCall> health_check;  // in flight; shared with the channel
  };
  class HealthEvents;

  Channel* next_connected();
  bool may_connect(const Endpoint& endpoint) const;
  void connect(Endpoint& endpoint);
  void connect_next();
  void on_connected(Endpoint& endpoint, const absl::Status& status);
  void serve_waiting();
  void check_health();

  Transport& transport_;
  absl::Status status_;
  absl::Status connection_error_;
  std::vector<Endpoint> endpoints_;  // never resized
  size_t next_ = 0;
  std::map<uint64_t, Ready> waiting_;  // by ticket, oldest first
  uint64_t last_ticket_ = 0;
  env::TimerId timer_ = 0;
  const env::Duration health_check_interval_;
  env::TimerId health_timer_ = 0;
};

}  // namespace holdfast::client
