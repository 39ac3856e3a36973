// LeaderCall forwards a request that only the leader can serve to the leader's peer URLs, one after the other, until
// there is a final response or the deadline has passed (LEA-10, FWD-02). It waits while there is no leader, and follows
// a change of the leader. To use it, fill in the fields and call run(). T is the type of the response.
#pragma once

#include <algorithm>
#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "absl/status/statusor.h"
#include "api/call.h"
#include "api/failover.h"
#include "base/check.h"
#include "base/errors.h"
#include "base/task.h"
#include "consensus/member_info.h"
#include "env/backoff.h"
#include "env/executor.h"
#include "limits/requester.h"
#include "membership/cluster.h"

namespace holdfast::server {

template <class T>
struct LeaderCall {
  using Done = UniqueFunction<void(absl::StatusOr<T>)>;

  const consensus::MemberInfo& member;
  const limits::Requester& client;  // must exist until `done` runs
  // Runs the retries and the callbacks.
  env::Executor& executor;
  env::Instant deadline;
  // As in CallContext. Only for a request that may safely run twice, because an earlier attempt may have arrived.
  env::Instant refuse_at = api::kNoDeadline;
  // While there is no leader, the call looks for one at this interval, but at least once a second.
  env::Duration election_timeout;
  // Called before each request. An error ends the call. May be empty.
  std::function<absl::Status()> check;
  // Sends the request to one URL.
  std::function<void(const std::string& url, env::Duration timeout, Done done)> send_request;
  // Returns true if the error is the leader's response. Such an error ends the call. After any other error, such as a
  // failed connection, the request is sent again.
  std::function<bool(const absl::Status&)> is_final;
  // Called if this member is the leader. Takes `done` and returns true if it can serve the request. If it isn't ready
  // yet, it returns false, and is called again after a pause.
  std::function<bool(Done& done)> serve_here;

  // Errors besides those of the leader: no_leader, timeout, canceled and api::try_elsewhere(). `done` may run
  // inside the call.
  void run(Done done) && {
    next(std::make_shared<Running>(Running{std::move(*this), std::move(done)}));  // shared by the consecutive steps
  }

 private:
  struct Running {
    LeaderCall call;
    Done done;
    size_t next_url = 0;
    // Before the leader's URLs are tried again; etcd has none. The maximum is low, because a lease may be expiring.
    env::Backoff backoff{std::chrono::milliseconds(50), std::chrono::milliseconds(200)};
  };
  using RunningRef = std::shared_ptr<Running>;  // shared by the consecutive steps

  static constexpr env::Duration kLeaderPollMax = std::chrono::seconds(1);

  static void next(const RunningRef& running) {
    CHECK(running->done, "the call continues after its response");
    const LeaderCall& call = running->call;
    const auto again_after = [&](env::Duration pause) {
      call.executor.post_after(pause, [running] { next(running); });
    };
    const env::Instant now = call.executor.now();
    const auto cluster = call.member.cluster();
    const membership::MemberRecord* leader = cluster->find(call.member.leader());
    if (now >= call.deadline) return running->done(error(leader ? EtcdError::timeout : EtcdError::no_leader));
    if (call.client.gone()) return running->done(error(EtcdError::canceled));
    if (now >= call.refuse_at && call.member.is_cut_off()) return running->done(api::try_elsewhere());
    if (!leader) {
      const env::Instant due = now < call.refuse_at ? std::min(call.refuse_at, call.deadline) : call.deadline;
      return again_after(std::min({call.election_timeout, kLeaderPollMax, due - now}));
    }
    if (leader->peer_urls.empty()) return running->done(error(EtcdError::no_leader));
    if (leader->id == call.member.member_id()) {
      if (!call.serve_here(running->done)) again_after(std::min(running->backoff.next(now), call.deadline - now));
      return;
    }
    if (running->next_url >= leader->peer_urls.size()) {
      running->next_url = 0;
      return again_after(std::min(running->backoff.next(now), call.deadline - now));
    }
    if (call.check)
      if (absl::Status status = call.check(); !status.ok()) return running->done(std::move(status));
    call.send_request(leader->peer_urls[running->next_url++], call.deadline - now,
                      [running](absl::StatusOr<T> response) {
                        if (response.ok() || running->call.is_final(response.status()))
                          return running->done(std::move(response));
                        next(running);
                      });
  }
};

}  // namespace holdfast::server
