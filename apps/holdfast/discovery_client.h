// Implements startup::DiscoveryStore: reads and writes the keys of v3 discovery in another etcd cluster, with the
// client library (F-036..F-045; etcd api/v3discovery).
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "client/options.h"
#include "config/config.h"
#include "net/io_thread.h"
#include "startup/discovery.h"

namespace holdfast::app {

struct DiscoveryClientOptions {
  client::Options connection;
  env::Duration request_timeout = std::chrono::seconds(5);
};

class DiscoveryClient final : public startup::DiscoveryStore {
 public:
  // `thread` must outlive the client, and run until then.
  DiscoveryClient(net::IoThread& thread, DiscoveryClientOptions options);
  // Operations in progress end without a callback.
  ~DiscoveryClient() override;

  void open(env::Executor& executor, Finished done) override;
  void get(const std::string& key, Done<Response> done) override;
  void get_prefix(const std::string& prefix, Done<Response> done) override;
  void put(const std::string& key, const std::string& value, Finished done) override;
  void watch(const std::string& prefix, int64_t revision, UniqueFunction<void(std::vector<Pair>)> on_pairs,
             Finished ended) override;
  void stop_watching() override;

 private:
  struct Core;
  class Listener;
  template <class Request, class Work>
  void send_request(Request request, Work on_response);

  net::IoThread& thread_;
  const DiscoveryClientOptions options_;
  env::Executor* executor_ = nullptr;  // the caller's, from open() on
  std::unique_ptr<Core> core_;         // used on the thread
  std::shared_ptr<bool> listening_;  // false after stop_watching(); used on the executor; shared with the watch's tasks
};

// Client of the discovery service, with its own thread for the connection.
class DiscoverySession {
 public:
  DiscoverySession(const config::DiscoveryConfig& discovery, const env::Clock& clock, Logger& log);
  startup::Discovery& discovery() { return discovery_; }

 private:
  net::IoPool io_;
  DiscoveryClient client_;
  startup::V3Discovery discovery_;
};

}  // namespace holdfast::app
