// DivergenceCheck finds out whether this member's keys differ from those of a majority of the cluster, although all
// checksums are right, as after a fault of the memory. It compares hashes as soon as the member follows a leader, and
// again after writes. Each member judges only itself, so the others continue without an alarm.
#pragma once

#include <functional>
#include <optional>
#include <utility>

#include "jobs/corruption_monitor.h"
#include "jobs/peer_cache.h"

namespace holdfast::jobs {

class DivergenceCheck final : public PeriodicJob {
 public:
  struct Parts {
    CorruptionMonitor::Parts cluster;
    const PeerCache& peers;
    env::Duration timeout;
    std::function<void(const absl::Status&)> replace_database;
  };
  explicit DivergenceCheck(Parts parts);

 private:
  void run() override;
  env::Async<> compare(std::vector<membership::MemberRecord> peers);

  const Parts parts_;
  env::Instant next_comparison_;
  std::optional<Revision> confirmed_;  // at which all members were last equal
};

}  // namespace holdfast::jobs
