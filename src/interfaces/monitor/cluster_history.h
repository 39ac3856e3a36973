// ClusterHistory keeps the last hour of monitoring data for all members, as seen by this member: load, replication lag,
// and events such as elections. It polls the connected members for their status every ten seconds, so a member's
// history stays available when that member goes down. Thread-safe.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <string>

#include "base/mutex.h"
#include "cluster/remote_cluster.h"
#include "consensus/member_info.h"
#include "monitor/traffic.h"

namespace holdfastpb {
class HistoryResponse;
}  // namespace holdfastpb

namespace holdfast::monitor {

class ClusterHistory {
 public:
  // Sum and count of a histogram since startup.
  struct Durations {
    double seconds = 0;
    uint64_t count = 0;
  };
  struct Parts {
    env::Executor& executor;
    const consensus::MemberInfo& member;
    const Traffic& traffic;
    cluster::RemoteCluster& remote;
    std::function<cluster::MemberStatus()> status;                 // returns this member's status
    std::function<void(const cluster::MemberLoad&)> publish_load;  // gets this member's load every ten seconds
    std::function<Durations()> syncs;                              // this member's fsync times
    std::function<Durations(MemberId)> round_trips;                // round-trip times to a peer
  };
  // The executor must be stopped before this object is destroyed.
  explicit ClusterHistory(Parts parts);

  // Must be called on the executor, about once a second.
  void tick();
  // Adds the last hour's samples and events to `response`.
  void describe(holdfastpb::HistoryResponse& response) const;
  // Returns how long member `id` has been disconnected from this member; 0 if it is connected or unknown.
  env::Duration time_down(MemberId id) const;

 private:
  struct Sample {
    env::Instant time;
    std::optional<cluster::MemberLoad> load = {};
    uint64_t entries_behind = 0, round_trip_us = 0;
  };
  struct Series {
    std::string name;
    bool is_learner = false, has_slow_disk = false, was_connected = false, was_reported_down = false;
    std::optional<env::Instant> down_since;
    Durations round_trips;
    uint64_t round_trip_us = 0;  // the last one that was measured
    std::deque<Sample> samples;
  };
  struct Event {
    env::Instant time;
    std::string text;
    bool is_problem;
  };

  void note_members(const cluster::MemberStatus& self) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void note_leader_and_alarms(const cluster::MemberStatus& self) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void note(bool is_problem, std::string text) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  cluster::MemberLoad measure_load();
  void sample(const cluster::MemberStatus& self);
  void add_sample(MemberId id, const cluster::MemberStatus* status, Index committed, env::Instant time);

  const Parts parts_;
  const env::Instant started_;
  // Used on the executor.
  env::Instant sampled_;
  Durations syncs_;
  MemberId leader_;
  Term term_;
  bool lacks_space_ = false, is_corrupt_ = false;

  mutable Mutex mutex_;
  std::map<MemberId, Series> series_ ABSL_GUARDED_BY(mutex_);
  std::deque<Event> events_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::monitor
