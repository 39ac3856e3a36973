// DatabaseRepair repairs the corruption that reads and the background scan (the scrubber) have found in the database
// (docs/decisions/0096).
//  - It replaces a corrupt record with another member's copy, while the member keeps running.
//  - After other corruption, it restarts the process as soon as another member has its database ready to send. Startup
//    then fetches that database (startup::DatabaseFetcher).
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

class DatabaseRepair : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;
    env::Executor& bulk;  // for slow work: finding the key of a corrupt record
    const consensus::MemberView& member;
    cluster::RemoteCluster* remote;  // if null, corruption is reported but not repaired
    server::StepDown step_down;
    env::Metrics& metrics;
    Logger& log;
  };
  // `advice` tells the operator how to recover. It is logged if the database is corrupt and the cluster has no other
  // member.
  DatabaseRepair(Parts parts, std::string advice);

 private:
  void run() override;
  std::vector<membership::MemberRecord> others() const;
  void report(const absl::Status& structure, const std::vector<std::string>& records);
  void report_record(const std::string& key);
  void restart_if_a_member_can_help(absl::Status corruption);
  void fetch_records(std::vector<std::string> keys);
  void repair(const std::vector<std::string>& keys, cluster::RepairResponse response);

  const Parts parts_;
  const std::string advice_;
  env::Gauge& corrupt_records_;
  env::Gauge& corrupt_structure_;
  env::Counter& repaired_records_;
  bool busy_ = false;
  bool requests_records_ = false;  // in the last attempt
  size_t record_turns_ = 0;        // selects the member and the records to request
  size_t database_turns_ = 0;
  Index applied_before_;  // at the last request for a database
  std::set<std::string> reported_;
  bool has_reported_structure_ = false;
  bool has_transferred_leadership_ = false;  // because of the present corruption
  std::optional<env::Instant> next_advice_;  // while there is corruption
};

}  // namespace holdfast::jobs
