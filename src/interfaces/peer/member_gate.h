// MemberGate keeps everyone but the members away from the routes of the peer port that carry or change data, with or
// without TLS (docs/decisions/0170).
//
// A process sends a proof with each request: a keyed hash of the URL that it has dialled, which is useless at any other
// URL. If the receiver doesn't know the proof, it asks the members at their stored URLs for digests of the proofs that
// they use for it. Source addresses don't matter, so NAT and proxies work. etcd sends no proof, so every request is
// admitted while a member's URL leads to a server without kProofsPath.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "base/mutex.h"
#include "cluster/member_config.h"
#include "cluster/member_status.h"
#include "http/http_client.h"
#include "peer/transport_environment.h"

namespace holdfast::peer {

inline constexpr const char* kProofsPath = "/holdfast/proofs";

// Used on `thread`, except where noted.
class MemberGate {
 public:
  // The arguments must outlive this object.
  MemberGate(net::IoThread& thread, const TransportSettings& settings, const cluster::MemberConfig& config)
      : thread_(thread), settings_(settings), config_(config) {}

  // `describe` returns what this member knows about its cluster. Without it, nobody is admitted. Any thread.
  void use(std::function<cluster::MemberStatus()> describe);
  // Drops the waiting requests, and closes the connections.
  void stop();

  // Runs `serve`, now or later, if the request comes from a member. Otherwise responds with kConflict.
  void admit(const http::HttpExchangeRef& exchange, Task serve);
  // For a request that can't wait: returns false, and responds with kConflict, unless its sender is known already.
  // A member succeeds when it tries again.
  bool admit_now(http::HttpExchange& exchange);
  // Like admit_now(), without a response.
  bool knows(const http::HttpRequest& request);
  // Serves kProofsPath.
  void serve_proofs(const http::HttpExchangeRef& exchange);

 private:
  // What the process at one URL has last responded.
  struct Witness {
    std::vector<std::string> digests;
    bool lacks_proofs = false;
    bool is_silent = false;  // no member has responded to the last request
    Index applied;
    std::vector<std::string> member_urls;  // at `applied`
    env::Instant asked_at;
    std::unique_ptr<http::HttpClient> client;  // during a request
  };
  struct Waiter {
    std::string digest;
    env::Instant deadline;
    http::HttpExchangeRef exchange;  // null if the request couldn't wait
    Task serve;
  };
  std::set<std::string> own_urls_to_trust() const;
  void update_witnesses();
  bool is_proven(const std::string& digest) const;
  void wait(std::string digest, http::HttpExchangeRef exchange, Task serve);
  void poll();
  void ask(const std::string& url, Witness& witness);
  void on_response(const std::string& url, const absl::Status& status, const http::HttpResponse& response);
  void on_members(const std::string& url, const absl::Status& status, const http::HttpResponse& response);
  bool is_own_cluster(const http::HttpResponse& response) const;
  void refuse(http::HttpExchange& exchange) const;

  net::IoThread& thread_;
  const TransportSettings& settings_;
  const cluster::MemberConfig& config_;
  Mutex mutex_;
  std::function<cluster::MemberStatus()> describe_ ABSL_GUARDED_BY(mutex_);
  env::Instant described_until_ ABSL_GUARDED_BY(mutex_);
  cluster::MemberStatus self_;
  std::set<std::string> trusted_;
  std::map<std::string, Witness> witnesses_;  // by URL; one that isn't in trusted_ only finishes its request
  std::deque<Waiter> waiters_;
  env::TimerId timer_ = 0;
  bool is_stopped_ = false;
};

}  // namespace holdfast::peer
