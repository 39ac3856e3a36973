// Finds the members of a new cluster without --initial-cluster: from DNS SRV records, or through the discovery service
// of another cluster. V3Discovery implements the discovery protocol, and DiscoveryStore is its interface to that
// cluster.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/log.h"
#include "base/task.h"
#include "env/backoff.h"
#include "env/executor.h"
#include "env/process.h"
#include "startup/cluster_finder.h"

namespace holdfast::startup {

// Builds the value of --initial-cluster from DNS SRV records (etcd embed/config.go GetDNSClusterNames, client/pkg/srv;
// OPS-04). Looks up the services _etcd-server-ssl._tcp and _etcd-server._tcp in `domain`, and returns "name=url,...".
// If `suffix` isn't empty, "-suffix" is appended to the service names. The member with the same address as one of the
// `advertised` peer URLs gets the name `name`; the others of each service are named 0, 1, 2... Blocks during the
// lookups. Errors, with etcd's texts: no members found, or this member isn't among them.
absl::StatusOr<std::string> initial_cluster_from_dns(env::NameResolver& names, Logger& log, const std::string& domain,
                                                     const std::string& suffix, const std::string& name,
                                                     const std::vector<std::string>& advertised);

// DiscoveryStore is the client of the cluster that serves the discovery. Call it on the executor that open() was given.
// The callbacks run there, never inside the call. Errors: the server's, or Unavailable and DeadlineExceeded.
class DiscoveryStore {
 public:
  virtual ~DiscoveryStore() = default;

  struct Pair {
    std::string key;
    std::string value;
    int64_t create_revision = 0;
  };
  struct Response {
    std::vector<Pair> pairs;
    int64_t revision = 0;  // of the store
  };
  template <class T>
  using Done = UniqueFunction<void(absl::StatusOr<T>)>;
  using Finished = UniqueFunction<void(absl::Status)>;

  // Must be called first. Reads the certificates and logs in, if configured.
  virtual void open(env::Executor& executor, Finished done) = 0;
  virtual void get(const std::string& key, Done<Response> done) = 0;
  virtual void get_prefix(const std::string& prefix, Done<Response> done) = 0;
  virtual void put(const std::string& key, const std::string& value, Finished done) = 0;
  // Calls `on_pairs` with the keys that are written under `prefix` from `revision` on, until stop_watching(), which
  // `on_pairs` may call. If the watch fails, calls `ended` with the reason.
  virtual void watch(const std::string& prefix, int64_t revision, UniqueFunction<void(std::vector<Pair>)> on_pairs,
                     Finished ended) = 0;
  virtual void stop_watching() = 0;
};

// V3Discovery lets new members that share only a token find each other, with the help of another cluster (etcd
// api/v3discovery/discovery.go; OPS-02, OPS-03). That cluster stores, under /_etcd/registry/TOKEN:
//   _config/size      the number of members of the new cluster, written by its owner
//   members/{hex id}  "name=url,name=url2", written by each member; the first `size` members form the cluster
//
// Runs one join() at a time. It must live until `done` has run; `store` and `log` must outlive it.
class V3Discovery final : public Discovery {
 public:
  // `endpoints` are for the server log.
  V3Discovery(DiscoveryStore& store, Logger& log, std::string token, std::vector<std::string> endpoints);

  void join(MemberId self, const std::string& own_urls, env::Executor& executor,
            UniqueFunction<void(absl::StatusOr<std::string>)> done) override;

 private:
  struct Registered {
    std::string key;
    std::string urls;
    int64_t create_revision;
  };
  using Next = Task;

  void check_cluster(Next next);
  void query_members(Next next);
  void register_self(Next next);
  void wait_for_members();
  void watch_members();
  void add(const DiscoveryStore::Pair& pair);
  bool is_full_without_self() const;
  bool complete() const { return members_.size() >= size_; }
  void retry(std::string_view step, Next again);
  void finish();
  void finish(absl::StatusOr<std::string> result);
  std::string member_key() const;
  void warn(std::string_view text, const std::string& key, const absl::Status& why);

  DiscoveryStore& store_;
  Logger& log_;
  const std::string token_;
  const std::vector<std::string> endpoints_;
  std::string size_key_, members_prefix_;
  env::Executor* executor_ = nullptr;
  MemberId self_;
  std::string own_urls_;
  UniqueFunction<void(absl::StatusOr<std::string>)> done_;
  size_t size_ = 0;
  std::vector<Registered> members_;  // by create revision
  int64_t revision_ = 0;             // members_ is complete up to this revision
  env::Backoff backoff_{std::chrono::seconds(2), std::chrono::seconds(256)};  // OPS-03
};

}  // namespace holdfast::startup
