// LeaderMonitor closes the gRPC streams that require a leader, once the member has had none for three election timeouts
// (GEN-09; etcd v3rpc/interceptor.go monitorLeader). New calls are rejected immediately; streams get more time, because
// reconnecting costs more. A fenced member also closes its other watch streams.
#pragma once

#include <memory>
#include <utility>

#include "consensus/member_info.h"
#include "env/clock.h"
#include "env/executor.h"
#include "grpc/grpc_call.h"

namespace holdfast::rpc {

// The error for a stream on a fenced member. etcd's client resumes its watches elsewhere after this error, but
// would close them after `no_leader`.
absl::Status fenced_stream_error();

class LeaderMonitor {
 public:
  // Checks for a leader once per `election_timeout`, on `executor`.
  LeaderMonitor(const consensus::MemberInfo& member, env::Executor& executor, env::Duration election_timeout);
  ~LeaderMonitor();
  LeaderMonitor(const LeaderMonitor&) = delete;
  LeaderMonitor& operator=(const LeaderMonitor&) = delete;

  void start();

  class Core;
  // Registration of a stream: it is monitored while the ticket exists.
  class Ticket {
   public:
    Ticket() = default;
    Ticket(Ticket&& other) noexcept;
    Ticket& operator=(Ticket&& other) noexcept;
    ~Ticket();

   private:
    friend class LeaderMonitor;
    Ticket(std::shared_ptr<Core> core, uint64_t id) : core_(std::move(core)), id_(id) {}
    std::shared_ptr<Core> core_;  // shared with the monitor, which may be destroyed first
    uint64_t id_ = 0;
  };
  // Monitors a stream while the returned ticket exists. After three election timeouts without a leader, the stream is
  // finished with the error `no_leader`, on the stream's own thread. Thread-safe.
  Ticket watch(grpc::StreamCallRef call);
  // Like watch(), but ends the stream only if the member is also fenced.
  Ticket watch_fence(grpc::StreamCallRef call);

 private:
  std::shared_ptr<Core> core_;  // shared with the timer and the tickets
};

}  // namespace holdfast::rpc
