// RepairPeers is the client that fetches WAL entries and database records from other members during a repair at startup.
// read_local_data() collects what the local member can still read about itself and its cluster.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <vector>

#include "cluster/member_config.h"
#include "cluster/remote_cluster.h"
#include "cluster/repair_messages.h"
#include "env/async.h"

namespace holdfast::startup {

struct LocalData {
  wal::Metadata self;
  wal::SalvagedLog log;
  raft::Snapshot applied = {};  // describes the database's state; empty if that can't be read
  cluster::LogSummary summary = {};
  std::vector<std::string> peer_urls = {};             // empty if the member is alone, and with --force-new-cluster
  std::vector<std::string> own_urls = {};              // as the cluster stores them
  std::vector<membership::MemberRecord> members = {};  // one may occur again, with later URLs
  std::set<MemberId> removed = {};
  // False if the cluster may have been restored, and the record of that snapshot is lost.
  bool may_replay_from_start = true;
  bool lacks_entries = false;  // see datadir::Marker
  bool has_diverged = false;   // its database is known to differ from those of the other members
  // It is the only voter, and its WAL is intact but older than its other files, as in a file-by-file copy.
  bool has_older_log = false;
};
// Changes nothing, and blocks on the disk. DataLoss if not even the member's ID can be read.
absl::StatusOr<LocalData> read_local_data(const wal::WalEnvironment& environment, const cluster::MemberConfig& config);

// Returns the peer URLs in `list`, without those of this member.
std::set<std::string> urls_of_others(const membership::InitialCluster& list, const cluster::MemberConfig& config);

// Adjusts the lease records that another member has sent for `gaps` to this member's applied index, using the grants and
// revocations in the local WAL. The result is a guess, which the rebuild verifies against its digest.
void align_leases(const LocalData& local, std::span<const backend::Gap> gaps,
                  std::vector<backend::StoredRecord>& records);

// Use it on `executor`.
class RepairPeers {
 public:
  // `local` must outlive this object, and may change between requests.
  RepairPeers(env::Executor& executor, cluster::RemoteCluster& remote, const LocalData& local,
              env::Duration survey_timeout)
      : executor_(executor), remote_(remote), local_(local), survey_timeout_(survey_timeout) {}

  struct Survey {
    std::vector<cluster::LogSummary> logs;
    std::vector<std::string> donors;       // the URLs of the members in `logs`
    std::map<std::string, Index> running;  // the URLs of members that can send a snapshot, with their applied indexes
    bool has_leader = false;
    bool has_other_history = false;  // some members are left out, because their lineage diverges
    size_t etcd_urls = 0;            // of etcd members, which can't report their logs
    std::string removed_by;          // the URL of a member that has removed this one
    absl::Status error;              // of the first URL that failed
  };
  // Asks all known peers, and the members at `further_urls`, for their state.
  env::Async<Survey> survey(std::set<std::string> further_urls);

  bool is_other_history(const membership::Lineage& lineage) const {
    return lineage.diverges_from(local_.summary.lineage);
  }

  // Sends `request` to all `urls` concurrently, and returns the responses in the same order.
  using Responses = std::vector<absl::StatusOr<cluster::RepairResponse>>;
  env::Async<Responses> send(std::vector<std::string> urls, cluster::RepairRequest request);
  env::Pending<absl::StatusOr<cluster::RepairResponse>> send_to(const std::string& url, cluster::RepairRequest request);

 private:
  void add_status(Survey& survey, const std::string& url, const absl::StatusOr<cluster::MemberStatus>& status);

  env::Executor& executor_;
  cluster::RemoteCluster& remote_;
  const LocalData& local_;
  const env::Duration survey_timeout_;
  std::set<std::string> learned_urls_;  // including those of members that have joined since this one stopped
};

}  // namespace holdfast::startup
