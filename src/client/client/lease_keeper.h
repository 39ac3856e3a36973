// Renews leases over one stream, each after a third of its TTL (CLI-16). Used on the transport's executor.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string_view>

#include "absl/status/status.h"
#include "client/async_client.h"
#include "rpc.pb.h"

namespace holdfast::client {

class LeaseKeeper {
 public:
  class Listener {
   public:
    virtual ~Listener() = default;
    virtual void on_renewed(const pb::LeaseKeepAliveResponse& response) = 0;
    // NOT_FOUND if the lease doesn't exist any more; DEADLINE_EXCEEDED if it couldn't be renewed within its TTL.
    virtual void on_end(const absl::Status& status) = 0;
  };

  // A lease whose TTL isn't known yet must be renewed within `first_timeout`. `client` must outlive the keeper.
  LeaseKeeper(AsyncClient& client, env::Duration first_timeout);
  // Ends all listeners with CANCELLED. The leases remain until they expire.
  ~LeaseKeeper();
  LeaseKeeper(const LeaseKeeper&) = delete;
  LeaseKeeper& operator=(const LeaseKeeper&) = delete;

  // Renews the lease at once, and from then on. The listener is shared with the caller until its end. Returns a number
  // for remove().
  uint64_t add(int64_t lease, std::shared_ptr<Listener> listener);
  // Removes a listener without further events. A lease without listeners isn't renewed any more.
  void remove(uint64_t number);
  // The lease can't expire before this time, which is in the past until the first renewal.
  env::Instant valid_until(int64_t lease) const;

 private:
  class StreamEvents;
  struct Lease {
    std::map<uint64_t, std::shared_ptr<Listener>> listeners;  // by number; shared with the callers
    env::Duration ttl;
    env::Instant expires_at{};
    env::Instant valid_until{};  // counted from the request, not from its response
    env::Instant renew_at{};
    bool awaited = false;  // a request was sent at renew_at or later, and has no response yet
  };

  void renew_due();
  void drop_stream();
  void renew(int64_t id, Lease& lease);
  void on_message(std::string_view bytes);
  void on_stream_end(const absl::Status& status);
  void end(int64_t lease, const absl::Status& status);

  AsyncClient& client_;
  const env::Duration first_timeout_;
  std::map<int64_t, Lease> leases_;
  std::map<uint64_t, int64_t> lease_of_;  // by the listener's number
  uint64_t last_number_ = 0;
  std::shared_ptr<TransportCall> stream_;  // shared with the client
  env::TimerId timer_ = 0;
};

}  // namespace holdfast::client
