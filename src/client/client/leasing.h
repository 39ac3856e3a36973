// Leasing is a client-side cache that serves linearizable reads of single keys from memory. It implements the protocol
// of clientv3's leasing package (CNC-10).
//
// To cache a key, a client claims it: it writes an ownership key (the claim), named by the leasing prefix followed by
// the key, and attaches its lease. A writer sets the claims of others to "REVOKE" and waits until they are deleted. So
// reads are only up to date if ALL writers use leasing with the same prefix. Cached keys are returned without a
// permission check.
//
// Client uses this class if Options::leasing_prefix is set. Used on the transport's executor.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "client/async_client.h"
#include "client/async_session.h"
#include "client/steps.h"
#include "client/watcher.h"

namespace holdfast::client {

struct LeasingOptions {
  // The leasing prefix, under which the claims are stored.
  std::string prefix;
  // The client's namespace (Options::key_prefix). Keys in requests must already have it. It is also prepended to
  // claims.
  std::string key_prefix;
  int64_t ttl_seconds = 60;              // writers wait this long for a client that has crashed
  size_t max_bytes = 256 * 1024 * 1024;  // when the cache is full, further keys are read from the server
};

class Leasing {
 public:
  // `client` must outlive it.
  Leasing(AsyncClient& client, LeasingOptions options);
  // Calls in progress end with CANCELLED.
  ~Leasing();

  // Use this instead of AsyncClient::unary(), for every gRPC method. Requests that don't involve the cache are
  // forwarded unchanged. The call is shared with the caller, who can cancel it.
  std::shared_ptr<TransportCall> unary(AsyncClient::Request request, const CallOptions& options,
                                       AsyncClient::Done done);
  // Releases all claims, so that no writer has to wait for the TTL. `done` runs in a later task, within two seconds.
  void close(Task done);

 private:
  class Operation;
  class Read;
  class Write;
  class Release;
  struct Entry {
    int64_t claim_revision = 0;              // mod revision of this client's claim; 0: none is known
    uint64_t reader = 0;                     // the operation that may set `value`
    std::optional<pb::RangeResponse> value;  // none: the key must be claimed again
    size_t bytes = 0;
  };

  std::string claim_of(const std::string& key) const;
  std::string key_of(const std::string& claim) const;
  void watch_claims(int64_t revision);
  void on_claim(const mvccpb::Event& event);
  void request_reader_pause();
  void expire_delays();
  bool may_claim(const std::string& key);
  void delay_claim(const std::string& key);
  void set_value(const std::string& key, std::optional<pb::RangeResponse> value);
  void invalidate(const std::string& key, const std::string& range_end);
  void evict(const std::string& key);
  void clear();
  template <class Kind>
  std::shared_ptr<Kind> begin(const CallOptions& options, AsyncClient::Done done);

  AsyncClient& client_;
  const LeasingOptions options_;
  const std::string claims_;  // the prefix of all claims
  std::map<std::string, Entry> entries_;
  size_t bytes_ = 0;               // of entries_ and delayed_
  std::set<std::string> delayed_;  // keys that aren't claimed for a while
  std::deque<std::pair<env::Instant, std::set<std::string>::iterator>> delay_ends_;  // oldest first
  env::Instant all_delayed_until_{};
  Watcher watcher_;
  Steps claim_watch_;
  AsyncSession session_;
  std::map<uint64_t, std::shared_ptr<Operation>> operations_;  // in progress; shared with their callers
  uint64_t last_operation_ = 0;
};

}  // namespace holdfast::client
