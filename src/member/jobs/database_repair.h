// DatabaseRepair repairs the corruption that reads and the background scan (the scrubber) have found in the database
// (docs/decisions/0116). The member keeps running.
//  - It replaces a corrupt value with any other member's copy.
//  - After other corruption, it rebuilds the file, and fetches the records that the rebuild lacks.
//  - If that fails, it restarts the process when another member has its database ready and the quorum can spare this
//    member. Startup then fetches that database (startup::DataRepair).
//  - While no peer can supply a copy, the member serves the intact data and gives up leadership, and the server log
//    says what is corrupt and what to do.
#pragma once

#include <functional>
#include <set>
#include <string>
#include <vector>

#include "cluster/remote_cluster.h"
#include "cluster/repair_messages.h"
#include "consensus/member_view.h"
#include "jobs/periodic_job.h"
#include "server/leader_transfer.h"

namespace holdfast::jobs {

// True if the member `self`, which has applied up to `applied`, needn't stay up for the quorum. It judges by the voters
// and connections of the peer that has applied the most. False unless a peer with a leader has applied more.
bool peers_keep_quorum(MemberId self, ClusterId cluster, Index applied, const cluster::MemberStatuses& peers);

class DatabaseRepair : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;
    env::Executor& bulk;  // for slow work: finding the key of a corrupt record
    const consensus::MemberView& member;
    cluster::RemoteCluster* remote;  // if null, corruption is reported but not repaired
    const consensus::Peers& peers;
    const Thresholds& thresholds;
    server::StepDown step_down;
    env::Metrics& metrics;
    Logger& log;
  };
  // `advice` tells the operator how to recover. It is logged if the database is corrupt and the cluster has no other
  // member.
  DatabaseRepair(Parts parts, std::string advice);

 private:
  void run() override;
  void on_stop() override;
  std::vector<membership::MemberRecord> others() const;
  void report(const backend::CorruptionReport& corruption);
  void report_record(const std::string& key);
  // Sends the request to the member that `turn` selects.
  env::Pending<absl::StatusOr<cluster::RepairResponse>> send(size_t turn, cluster::RepairRequest request);
  void step_down();
  env::Async<> fetch_records();
  void store_copies(std::vector<backend::StoredRecord> records, Task done);
  env::Async<> rebuild();
  size_t connected_voters() const;
  env::Async<> restart_if_a_member_can_help();

  const Parts parts_;
  const std::string advice_;
  env::Gauge& corrupt_records_;
  env::Gauge& corrupt_structure_;
  env::Counter& repaired_records_;
  env::Counter& rebuilds_;
  env::Workflow fetching_, rebuilding_, restarting_;
  size_t record_turns_ = 0, gap_turns_ = 0, database_turns_ = 0;
  std::optional<env::Instant> stuck_since_;  // the rebuild has failed or lacks records
  bool is_copying_ = false;                  // the last step of the rebuild made progress
  env::Instant next_rebuild_, rebuilt_at_, next_survey_;
  absl::Status rebuilt_for_;  // the corruption that the last rebuild should have removed
  int repetitions_ = 0;       // of rebuilds for it
  Index applied_before_;      // at the last request for a database
  std::set<std::string> reported_;
  bool has_reported_structure_ = false;
  bool has_transferred_leadership_ = false;  // because of the present corruption
  std::optional<env::Instant> next_advice_;  // while there is corruption
};

}  // namespace holdfast::jobs
