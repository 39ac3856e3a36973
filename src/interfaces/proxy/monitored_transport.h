// MonitoredTransport keeps the gRPC proxy away from members that are cut off from their cluster, paused or dead. It
// probes each endpoint once a second. While one fails its probes and another passes them, the first one counts as
// disconnected: it gets no new calls, and its watch streams break, so that client::Watcher resumes them elsewhere. If
// no endpoint passes, all stay in use, because a member without a leader still serves serializable reads and watches.
//
// Used on the transport's executor.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/log.h"
#include "client/transport.h"

namespace holdfast::proxy {

class MonitoredTransport final : public client::Transport {
 public:
  // `inner` and `log` must outlive this object.
  MonitoredTransport(client::Transport& inner, Logger& log);
  ~MonitoredTransport() override;

  env::Executor& executor() override { return inner_.executor(); }
  absl::StatusOr<std::unique_ptr<client::Channel>> open(const std::string& endpoint) override;

 private:
  class Endpoint;
  void probe_later();
  bool has_healthy_endpoint() const;

  client::Transport& inner_;
  Logger& log_;
  std::vector<Endpoint*> endpoints_;  // all that exist
  env::TimerId timer_ = 0;
};

}  // namespace holdfast::proxy
