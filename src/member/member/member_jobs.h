// MemberJobs creates, starts and stops a member's background jobs, such as lease expiry, compaction and the purge of
// old files.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <vector>

#include "cluster/incarnations.h"
#include "cluster/remote_cluster.h"
#include "consensus/consensus.h"
#include "consensus/member_dependencies.h"
#include "consensus/replicated_state.h"
#include "jobs/auto_membership.h"
#include "jobs/background_job.h"
#include "jobs/corruption_monitor.h"
#include "jobs/directory_monitor.h"
#include "jobs/lease_jobs.h"
#include "jobs/prefix_quotas.h"
#include "jobs/scrubber.h"
#include "jobs/time_keeper.h"
#include "member/member.h"
#include "member/member_services.h"

namespace holdfast::member {

class MemberJobs {
 public:
  // All arguments must be open, but not started yet.
  MemberJobs(const Member::Network& network, const consensus::MemberDependencies& dependencies,
             consensus::MemberShared& shared, consensus::ReplicatedState& state, consensus::Consensus& consensus,
             MemberServices& services);

  // Compares a restarted member's hash with its peers', if the feature gate InitialCorruptCheck is on. `done` runs on
  // the timers executor, with an error if they differ. Call it before start().
  void check_for_corruption(UniqueFunction<void(absl::Status)> done);
  // Runs CorruptionMonitor::check_import(). If that fails, the member restarts and fetches another member's database.
  void check_import(Task passed);
  // Creates the jobs and registers them as listeners of raft and apply. Call it before the consensus starts.
  void listen(Member::Events events);
  // Any thread.
  void start();
  void stop();
  // Returns what this member reports at GET /holdfast/status. Thread-safe.
  cluster::MemberStatus status() const;
  // Makes status() report that the member is stopping, so that no leader transfers leadership to it.
  void announce_stop() { is_stopping_ = true; }
  // Tells jobs::AutoMembership, if it runs, that a peer has rejected this member as removed from the cluster.
  void on_removed_by_peers();
  const jobs::PrefixQuotas& prefix_quotas() const { return prefix_quotas_; }
  const jobs::TimeKeeper& time_keeper() const { return time_keeper_; }
  jobs::LeaseExpirer& lease_expirer() { return *lease_expirer_; }  // after listen()
  void publish_load(const cluster::MemberLoad& load);              // sets the load that status() reports
  void publish_health(cluster::MemberHealth health);

  const cluster::Incarnation incarnation;
  cluster::DuplicateReports duplicates;
  std::atomic<Index> backup_index;  // the oldest log index that the backup still needs from the WAL; 0: none
  std::function<void(cluster::MemberStatus&)> backup_status;  // for status(); set it before start()
  std::atomic<jobs::Scrubber*> scrubber = nullptr;            // after listen(), with MemberConfig::maintains_database

 private:
  std::vector<consensus::RetentionRequest> log_needs() const;
  jobs::QueryMemberVersions query_versions(env::Duration timeout);
  jobs::CorruptionMonitor::Parts monitor_parts() const;
  void replace_database(const absl::Status& reason) const;
  std::function<void()> leadership_request() const;
  std::function<void(consensus::Fence)> fence_request() const;
  server::StepDown step_down_on(env::Executor& executor) const;
  Task add_auth_bootstrap(Task on_enabled);
  void add_disk_monitors();
  template <class C>
  C& add(std::unique_ptr<C> job);

  cluster::RemoteCluster* const remote_;  // null in a single-member cluster
  const consensus::MemberDependencies& dependencies_;
  consensus::MemberShared& shared_;
  consensus::ReplicatedState& state_;
  consensus::Consensus& consensus_;
  MemberServices& services_;
  std::vector<std::unique_ptr<jobs::BackgroundJob>> jobs_;
  jobs::PeerCache& peer_cache_;
  jobs::TimeKeeper& time_keeper_;
  jobs::CorruptionMonitor& corruption_;
  jobs::PrefixQuotas& prefix_quotas_;
  jobs::DirectoryMonitor& directory_;
  jobs::LeaseExpirer* lease_expirer_ = nullptr;
  jobs::AutoMembership* auto_membership_ = nullptr;  // only with --initial-cluster-state=auto
  std::atomic<bool> is_stopping_ = false;
  const env::MountPoints mount_points_ = dependencies_.config.mount_points();
  mutable Mutex mutex_;
  cluster::MemberLoad load_ ABSL_GUARDED_BY(mutex_);
  cluster::MemberHealth health_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace holdfast::member
