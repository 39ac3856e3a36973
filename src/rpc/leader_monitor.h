// Ends the streams of clients that require a leader, after three election timeouts without one (GEN-09; etcd
// v3rpc/interceptor.go monitorLeader). New calls are rejected immediately; streams get more time, because reconnecting
// costs more.
#pragma once

#include <memory>

#include "consensus/member_info.h"
#include "env/clock.h"
#include "env/executor.h"
#include "grpc/grpc_call.h"

namespace holdfast::rpc {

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
    std::shared_ptr<Core> core_;  // shared with the monitor, which may be destroyed first
    uint64_t id_ = 0;
  };
  // Monitors a stream while the returned ticket exists. After three election timeouts without a leader, the stream is
  // finished with the error `no_leader`, on the stream's own thread. Thread-safe.
  Ticket watch(grpc::StreamCallRef call);

 private:
  std::shared_ptr<Core> core_;  // shared with the timer and the tickets
};

}  // namespace holdfast::rpc
