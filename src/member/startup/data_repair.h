// DataRepair repairs a WAL or a database that keeps the member from starting, with data from the other members
// (docs/decisions/0115, 0116). Meanwhile it responds to their repair requests, so members with different corruption can
// repair each other without a leader. It works in rounds, each of which begins with a survey of the peers.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <variant>

#include "backend/database_file.h"
#include "backend/lmdb/lmdb_engine.h"
#include "base/mutex.h"
#include "cluster/desired_members.h"
#include "env/backoff.h"
#include "env/process.h"
#include "startup/database_fetcher.h"

namespace holdfast::startup {

// What an operator can do about corruption that no other member can repair.
std::string advice_without_peers(const cluster::MemberConfig& config);
// True if DataRepair may help with this error of Member::open().
bool is_repairable(const absl::Status& status);
// Says how startup would repair a corrupt WAL, as the end of "A start would ...", or returns why it can't. Contacts no
// other member, and changes nothing.
absl::StatusOr<std::string> predict_log_repair(const wal::WalEnvironment& environment,
                                               const cluster::MemberConfig& config);

// Must be destroyed on its executor, or after that has stopped.
class DataRepair {
 public:
  struct Parts {
    env::Executor& executor;  // may block on the disk
    cluster::RemoteCluster& remote;
    wal::WalEnvironment environment;
    env::Process& process;
    backend::LmdbOptions database;
    std::function<void(const std::string&)> on_progress;  // gets a line for operators
  };
  // `config` must outlive this object.
  DataRepair(Parts parts, const cluster::MemberConfig& config);

  // Takes the next step against `error`, for which is_repairable() is true: it recovers the WAL, rebuilds the database,
  // or fetches a whole one. Returns OK when the member should be opened again. It may wait for peers indefinitely.
  // Call it on the executor, and only if can_try(error).
  env::Async<absl::Status> run(absl::Status error);
  // False if all steps against this error were taken already.
  bool can_try(const absl::Status& error) const;
  // True from a round that couldn't repair anything until a download begins or run() is called again. Any thread.
  bool is_waiting() const { return is_waiting_; }

  // Returns what this member can still read about its cluster. Any thread.
  cluster::MemberStatus status() const;
  // Handles an encoded RepairRequest while run() is in progress. Any thread; `done` runs on any thread.
  void respond(std::string_view request, UniqueFunction<void(absl::StatusOr<std::string>)> done);

 private:
  struct Obstacle {
    std::string text;
  };
  using Outcome = std::variant<absl::Status, Obstacle>;  // of a round: the result of run(), or why another is needed

  absl::StatusOr<cluster::RepairResponse> donate(const cluster::RepairRequest& request);
  absl::Status begin(absl::Status error);
  env::Async<Outcome> run_round();
  absl::Status report_or_give_up(std::string obstacle);
  absl::Status give_up(std::string_view reason) const;
  void close_database();
  bool has_timed_out(env::Instant since) const;
  bool is_overdue() const { return has_timed_out(began_); }
  bool should_ask_again() const;
  std::vector<std::string> database_donors(Index needed) const;
  env::Async<std::variant<raft::Snapshot, Obstacle>> fetch_database(Index needed, std::string obstacle);

  env::Async<Outcome> recover_log();
  env::Async<std::optional<absl::Status>> complete_log(size_t target);
  absl::Status write_log(const raft::Snapshot& base, std::span<const raft::Entry> entries);

  env::Async<Outcome> rebuild_database();
  env::Async<Outcome> replace_database(std::string obstacle);

  const Parts parts_;
  const cluster::MemberConfig& config_;
  cluster::DesiredMembers desired_;
  std::atomic<bool> is_waiting_ = false;
  LocalData local_;
  RepairPeers peers_;
  DatabaseFetcher fetcher_;
  std::atomic<int> queued_requests_ = 0;
  mutable Mutex mutex_;
  cluster::MemberStatus status_ ABSL_GUARDED_BY(mutex_);
  bool has_recovered_log_ = false, has_rebuilt_ = false, has_replaced_ = false;

  // The current run().
  absl::Status error_;
  bool is_running_ = false;
  bool is_for_log_ = false;
  bool lacked_database_ = false;  // its volume may not be mounted yet
  env::Instant began_, next_warning_, next_download_, next_rebuild_;
  env::Instant unrepairable_since_;  // one survey that a busy peer misses must not cost the member its ID
  env::Backoff backoff_{std::chrono::milliseconds(250), std::chrono::seconds(1)};  // between rounds
  size_t downloads_ = 0;
  std::vector<raft::Snapshot> bases_;  // committed states at which a recovered log may begin, ascending
  std::unique_ptr<backend::OfflineRebuild> rebuild_;
  absl::StatusOr<std::unique_ptr<backend::DatabaseFile>> original_;  // for donate(); opening may read all of it
  std::string first_gap_;

  // The current round.
  RepairPeers::Survey survey_;
  bool has_failed_request_ = false;  // in this round
  size_t fetched_bytes_ = 0;         // see Thresholds::fetched_entry_bytes()
  bool lacks_memory_ = false;        // to fetch further entries
  cluster::LogRecoveryPlan plan_;
  Index missing_;  // the lowest index at which a target is incomplete
};

}  // namespace holdfast::startup
