// Keeps all keys with a prefix in memory, and serves reads and watches of them with one watch on the server, like
// etcd's cache package.
//
//   auto cache = Cache::open(client, "pods/");
//   if (!cache.ok()) return cache.status();
//   const auto pods = cache->get(get_prefix_request("pods/web/"));
//
// Thread-safe. The client must be connected to members, not to a gRPC proxy.
#pragma once

#include <chrono>
#include <cstddef>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "client/client.h"

namespace holdfast::recipes {

namespace pb = etcdserverpb;

struct CacheOptions {
  size_t history_revisions = 2048;  // changes that are kept for reads of old revisions, and for slow watches
  client::BoundedDuration wait_timeout = std::chrono::seconds(3);  // for a read, until the cache has caught up
};

class Cache {
 public:
  // Returns when all keys have been read. `client` must outlive the cache.
  [[nodiscard]] static absl::StatusOr<Cache> open(client::Client& client, const std::string& prefix,
                                                  const CacheOptions& cache = {},
                                                  const client::CallOptions& options = {});
  // Ends the watches with CANCELLED.
  ~Cache();
  Cache(Cache&&) noexcept;

  // A serializable read needs no server. A linearizable one queries the current revision and waits until the cache has
  // it, or returns DEADLINE_EXCEEDED. etcd before 3.4.31 and 3.5.13 can't say reliably that a watch is up to date, so
  // the server handles linearizable reads if open() has found such a version, or couldn't query all endpoints.
  //
  // Revisions before the history count as compacted. Returns INVALID_ARGUMENT for keys without the prefix, and
  // UNIMPLEMENTED for sorting and for filters by revision.
  [[nodiscard]] absl::StatusOr<pb::RangeResponse> get(const pb::RangeRequest& request,
                                                      const client::CallOptions& options = {});

  // Like Client::watch(); revision 0 is the cache's next one. A watch ends as compacted if it falls behind the history,
  // or if the cache has missed changes and reads all keys again.
  client::Stream<pb::WatchResponse> watch(const pb::WatchCreateRequest& request);

 private:
  class State;
  explicit Cache(client::Client& client);

  client::Client& client_;
  bool reliable_progress_ = false;
  std::shared_ptr<State> state_;  // the only owner; streams have weak references
};

}  // namespace holdfast::recipes
