// LeaseRequests serves keep-alive, time-to-live and list requests for leases (etcd v3_server.go LeaseRenew,
// LeaseTimeToLive, LeaseLeases; LEA-05..12). Only the leader's lessor knows the remaining time of a lease. Other members
// forward keep-alive and time-to-live requests to it through a LeaderLessor, with retries until Options::request_timeout
// has passed. On the leader, the peer port passes them to renew_for_peer() and time_to_live_for_peer(). NoLeaderLessor
// is for a member without peers, and fails every call.
//
// Methods must be called on the executor context.reply_on; `done` runs on that executor exactly once, possibly inside
// the call. Thread-safe: the class has no state, and several I/O threads call it at once.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "apply/guarded_lessor.h"
#include "auth/permissions.h"
#include "base/errors.h"
#include "base/task.h"
#include "base/types.h"
#include "consensus/leadership.h"
#include "consensus/member_info.h"
#include "consensus/request_path.h"
#include "env/executor.h"
#include "limits/memory_budget.h"
#include "limits/requester.h"

namespace holdfast::server {

// The state of a lease, as LeaseTimeToLive returns it.
struct LeaseInfo {
  int64_t ttl = 0;                // remaining time, in whole seconds
  int64_t granted_ttl = 0;        // seconds
  std::vector<std::string> keys;  // only with LeaseKeys::included
};
enum class LeaseKeys : uint8_t { left_out, included };

// Renews and looks up leases on the leader, for members that aren't the leader (etcd server/lease/leasehttp; LEA-05,
// LEA-10, LEA-11, PEERH-04, PEERH-05). Renewals don't go through raft, so these members send them to the leader's peer
// port. An interface: peer/ implements it over HTTP, the simulator over its network.
class LeaderLessor {
 public:
  virtual ~LeaderLessor() = default;

  // `url` is one of the leader's peer URLs, `call_timeout` the timeout. Both methods call `done` exactly once, on
  // `reply_on`, never inside the call. The error lease_not_found is the leader's response. Any other error means that
  // the leader couldn't be reached or couldn't serve the request; a retry may help.
  struct Question {
    std::string url;
    LeaseId id;
    env::Executor* reply_on;
    env::Duration call_timeout;
  };
  // Returns the granted TTL in seconds.
  virtual void renew(Question question, UniqueFunction<void(absl::StatusOr<int64_t>)> done) = 0;
  virtual void time_to_live(Question question, LeaseKeys keys,
                            UniqueFunction<void(absl::StatusOr<LeaseInfo>)> done) = 0;
};

// For a member without peers: every call fails with no_leader.
class NoLeaderLessor : public LeaderLessor {
 public:
  void renew(Question question, UniqueFunction<void(absl::StatusOr<int64_t>)> done) override {
    question.reply_on->post([done = std::move(done)]() mutable { done(error(EtcdError::no_leader)); });
  }
  void time_to_live(Question question, LeaseKeys, UniqueFunction<void(absl::StatusOr<LeaseInfo>)> done) override {
    question.reply_on->post([done = std::move(done)]() mutable { done(error(EtcdError::no_leader)); });
  }
};

class LongReads;

class LeaseRequests {
 public:
  struct Options {
    bool fast_keep_alive = true;                              // gate FastLeaseKeepAlive
    env::Duration request_timeout = std::chrono::seconds(7);  // PUT-07
    env::Duration election_timeout = std::chrono::seconds(1);
  };
  struct Parts {
    apply::GuardedLessor& lessor;
    const consensus::MemberInfo& member;
    const consensus::Leadership& leadership;
    consensus::LinearizableReader& reader;
    consensus::Proposer& proposer;
    const auth::Permissions& permissions;
    LeaderLessor& leader;
    // The threads that list a lease's keys. If null, the keys are listed on the caller's thread.
    LongReads* readers = nullptr;
    limits::MemoryBudget* memory = nullptr;  // for long lists of keys; null: no limit
  };
  LeaseRequests(Parts parts, Options options) : parts_(parts), options_(options) {}

  // Renews a lease and returns its granted TTL in seconds. Errors: lease_not_found, no_leader, timeout, stopped, and
  // those of auth::Permissions.
  using RenewDone = UniqueFunction<void(absl::StatusOr<int64_t>)>;
  void renew(const consensus::CallContext& context, LeaseId id, RenewDone done);
  // Fast path of renew(), because keep-alives are the most frequent requests. Returns nothing if the renewal can't
  // finish at once; the caller must then call renew().
  std::optional<absl::StatusOr<int64_t>> renew_at_once(const consensus::CallContext& context, LeaseId id);

  // Returns a lease's remaining time, and its keys if requested. Errors: lease_not_found, leader_changed, no_leader,
  // timeout, stopped, too_many_requests if Parts::memory has no room for the keys within
  // Options::request_timeout, and those of auth::Permissions.
  using InfoDone = UniqueFunction<void(absl::StatusOr<LeaseInfo>)>;
  void time_to_live(const consensus::CallContext& context, LeaseId id, LeaseKeys keys, const limits::Requester& client,
                    InfoDone done);

  // Returns the leases that this member knows, sorted by expiry (LEA-12).
  absl::StatusOr<std::vector<LeaseId>> list(const consensus::CallContext& context) const;

  // Serve requests that other members forwarded. Permissions aren't checked here. Errors: lease_not_found,
  // timeout, not_primary_lessor, stopped.
  void renew_for_peer(env::Executor& reply_on, LeaseId id, RenewDone done);
  void time_to_live_for_peer(env::Executor& reply_on, LeaseId id, LeaseKeys keys, InfoDone done);

 private:
  // A keep-alive in progress, owned by the callback that continues it.
  struct Renewal {
    consensus::CallContext context;
    LeaseId id;
    RenewDone done;
    enum class For : uint8_t { client, peer } on_behalf = For::client;
    bool is_linearizable = false;  // the leader must have applied all that was committed before the request
  };
  using RenewalRef = std::unique_ptr<Renewal>;
  struct Lookup {
    consensus::CallContext context;
    LeaseId id;
    LeaseKeys keys;
    const limits::Requester& client;
    InfoDone done;
  };
  using LookupRef = std::unique_ptr<Lookup>;

  void renew_as_leader(RenewalRef renewal);
  void renew_here(RenewalRef renewal);
  void renew_expired(RenewalRef renewal);
  void reset_checkpoint(RenewalRef renewal);
  void not_primary(RenewalRef renewal);
  size_t keys_bytes(LeaseId id) const;
  bool reserve_memory(LeaseId id, LeaseKeys keys, InfoDone& done) const;
  void retry_for_memory(Lookup lookup);
  void look_up_here(LookupRef lookup);
  absl::StatusOr<LeaseInfo> info(env::Instant now, LeaseId id, LeaseKeys keys) const;

  void forward(RenewalRef renewal);
  void forward(LookupRef lookup);

  absl::Status check_renew(const auth::Caller& who, LeaseId id) const;
  absl::Status check_keys_readable(const auth::Caller& who, LeaseId id) const;
  InfoDone checking_keys(const consensus::CallContext& context, InfoDone done) const;
  consensus::CallContext with_timeout(consensus::CallContext context) const;

  const Parts parts_;
  const Options options_;
};

}  // namespace holdfast::server
