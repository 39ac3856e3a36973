// Member runs one server of a cluster: it opens the data directory, creates the components (consensus, replicated
// state, request handling, background jobs), and starts and stops them in order.
//
// Threads: the parts run on six executors, and long reads on a few more. The caller (apps/, sim/) may back them with a
// thread each, with fewer threads, or with one simulated scheduler. The member must outlive every task on them: stop
// the executors before you destroy it.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "api/services.h"
#include "cluster/incarnations.h"
#include "cluster/member_config.h"
#include "cluster/remote_cluster.h"
#include "consensus/executors.h"
#include "consensus/peers.h"
#include "consensus/repair_source.h"
#include "consensus/request_proposer.h"
#include "env/executor.h"
#include "env/file_system.h"
#include "jobs/prefix_quotas.h"
#include "jobs/version_monitor.h"
#include "raft/raftpb.h"
#include "raft/raw_node.h"
#include "server/authenticator.h"
#include "server/lease_requests.h"
#include "server/membership_changes.h"
#include "server/v3_server.h"
#include "startup/cluster_finder.h"
#include "watch/watch_feed.h"

namespace holdfast::consensus {
struct BackupSource;  // consensus/backup_source.h
}

namespace holdfast::jobs {
class TimeKeeper;
class Scrubber;
}  // namespace holdfast::jobs

namespace holdfast::member {

class Member final : public consensus::PeerListener {
 public:
  using Executors = consensus::Executors;
  // How the member reaches the others.
  struct Network {
    consensus::Peers& peers;
    cluster::RemoteCluster* remote = nullptr;  // null in a single-member cluster
    // Sends lease requests to the leader; null in a single-member cluster.
    server::LeaderLessor* leader_lessor = nullptr;
  };

  // Creates a new member or reopens an existing one. Call it on the apply executor. Nothing runs before start().
  // `origin` is what a ClusterFinder found for a new member; without it, the flags alone must describe a new cluster.
  // It is ignored if the member already has a WAL.
  static absl::StatusOr<std::unique_ptr<Member>> open(const cluster::MemberConfig& config,
                                                      const cluster::Environment& environment,
                                                      const Executors& executors,
                                                      const cluster::OpenEngine& open_engine, Network network,
                                                      std::optional<cluster::ClusterOrigin> origin = {});
  ~Member() override;
  Member(const Member&) = delete;
  Member& operator=(const Member&) = delete;

  // Compares a restarted member's data with the other members' (OPS-14, --feature-gates=InitialCorruptCheck=true).
  // Returns an error if they differ, and OK if the check is off. Call it before start(). `done` runs on the timers
  // executor.
  void check_for_corruption(UniqueFunction<void(absl::Status)> done);
  // Any thread. `ready` runs on the timers executor once the member has published its name and URLs (TRP-65).
  // `removed` runs on the apply executor if the cluster has removed this member (MEM-15); the caller should then stop
  // it soon. With --initial-cluster-state=auto it never runs, because the member restarts the process itself.
  struct Events {
    Task ready;
    Task removed;
  };
  // `suspended` is for a member that may lead before clients can reach the cluster to renew their leases.
  enum class LeaseExpiry : uint8_t { running, suspended };
  void start(Events events, LeaseExpiry expiry = LeaseExpiry::running);
  // Ends LeaseExpiry::suspended. Any thread; only before stop(). Lease TTLs restart as under a new leader (LEA-13).
  void resume_lease_expiry();
  // Any thread. From now on, status() tells a leader not to transfer leadership to this member.
  void announce_stop();
  // Any thread; only before stop(). A leader tries to transfer leadership to another member (OPS-11), unless an earlier
  // call has timed out. `done` runs on the timers' executor.
  void transfer_leadership(Task done);
  // Any thread; call it once. It begins with transfer_leadership(). Pending requests fail with `stopped`. Everything
  // applied is committed to the backend, and the files are closed. `stopped` runs on one of the member's executors.
  void stop(Task stopped);

  api::Services services();
  server::V3Server& v3();
  server::Authenticator& authenticator();
  server::LongReads& readers();
  server::LeaseRequests& leases();
  const apply::GuardedLessor& lessor() const;
  const auth::Permissions& permissions() const;
  server::ClusterServices cluster_services();
  const consensus::MemberInfo& info() const;
  cluster::Incarnation incarnation() const;            // identifies this process to its peers
  cluster::MemberStatus status() const;                // thread-safe
  void publish_load(const cluster::MemberLoad& load);  // for status(); thread-safe
  void publish_health(cluster::MemberHealth health);   // likewise
  const jobs::PrefixQuotas& prefix_quotas() const;
  jobs::Scrubber* scrubber();  // null before start(), and without MemberConfig::maintains_database
  // The feed of all changes to the store, shared with the watch hubs.
  const std::shared_ptr<watch::WatchFeed>& watch_feed();
  consensus::RequestProposer& proposer();     // thread-safe
  consensus::MemberOperations& operations();  // thread-safe
  consensus::RepairSource& repair_source();   // sends data to peers whose database is corrupt
  consensus::BackupSource backup_source();    // what the continuous backup reads from; call it before start()
  const jobs::TimeKeeper& time_keeper() const;
  std::shared_ptr<backend::Backend> backend() const;  // installing a snapshot replaces the backend
  // Null without MemberConfig::time_proposals.
  consensus::ProposalTimer* proposal_timer();

  // consensus::PeerListener: what the transport gets from other members. Any thread.
  void receive(std::vector<raft::Message> messages, Task taken) override;
  absl::Status receive_snapshot(raft::Message message, const std::string& received_path) override;
  bool may_need_snapshot() const override;
  bool is_voter() const override;
  bool is_removed(MemberId id) const override;
  void report_unreachable(MemberId id) override;
  void report_gone(MemberId id) override;
  void report_version(MemberId id, std::string_view version, std::string_view rules) override;
  std::string rules_version() const override;
  void report_snapshot(MemberId id, raft::SnapshotStatus status) override;
  void report_snapshot_refused(MemberId id) override;
  void report_duplicate(MemberId id, std::string_view address) override;
  void report_unknown_peer(MemberId id, bool leads) override;
  void removed_by_peers() override;
  // For tests and simulations: the raft node. Read it on the raft executor only.
  const raft::RawNode& node() const;
  // For tests and simulations, on the raft executor only: true if a heartbeat since startup has shown that the log had
  // lost acknowledged entries.
  bool has_missed_entries() const;

 private:
  struct Parts;
  explicit Member(std::unique_ptr<Parts> parts);
  std::unique_ptr<Parts> parts_;
};

}  // namespace holdfast::member
