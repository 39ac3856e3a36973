// Boot is the startup state machine: it takes a member from its data directory to serving clients. It decides whether
// to open the data as it is, convert it from etcd's format, repair it from a peer, rejoin without it under a new ID, or
// restore a backup. The server and the simulator both use it (docs/decisions/0112; ARCHITECTURE.md has the diagram).
//
//   boot.open([&](absl::Status status) { ... connect boot.member() to the network ...; boot.start(events); });
//
// Boot owns the member and its backup uploader. Stop all executors before you destroy it.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "backend/lmdb/lmdb_engine.h"
#include "backup/uploader.h"
#include "base/mutex.h"
#include "datadir/attached_files.h"
#include "env/async.h"
#include "member/backup_restore.h"
#include "member/member.h"
#include "startup/auto_finder.h"
#include "startup/data_repair.h"
#include "startup/start_plan.h"

namespace holdfast::member {

class Boot {
 public:
  enum class State : uint8_t {
    waiting_for_lock,     // another process may still have the database open, or its volume is missing
    inspecting,           // makes a startup::StartPlan, and deletes what an interrupted restore has left
    finding_cluster,      // no WAL, with --initial-cluster-state=new or existing
    waiting_for_cluster,  // no usable data, with --initial-cluster-state=auto
    restoring,            // --restore-from-backup
    checking_takeover,    // the data is etcd's: checks that no peer runs etcd 3.4 or older
    opening,              // reads the WAL and the database, and converts etcd's
    repairing,            // repairs the WAL or the database with the peers' help
    verifying,            // compares hashes with the peers, if InitialCorruptCheck is on
    waiting_for_leader,
    waiting_for_second_voter,  // after a restore, serves no clients until another voter has the data
    serving,
    failed,
  };

  // Everything referenced must outlive the Boot.
  struct Parts {
    env::Executor& executor;  // runs all steps and callbacks; may block on the disk, DNS and the object store
    cluster::Environment environment;
    Member::Executors member_executors;
    Member::Network network;  // `remote` must not be null
    env::NameResolver& names;
    backend::LmdbOptions database;  // Boot sets the path
    std::optional<BackupParts> backup = {};
    std::optional<RestoreSource> restore = {};
    // Connects to the discovery service. Empty without one.
    std::function<startup::Discovery&()> discovery = {};
    // Called on each transition, before the new state begins its work.
    std::function<void(State from, State to)> on_transition;
    // Gets a line for operators about what startup is doing or waiting for.
    std::function<void(const std::string&)> on_progress;
  };
  Boot(Parts parts, cluster::MemberConfig config)
      : parts_(std::move(parts)), config_(std::move(config)), member_files_(parts_.environment.files, config_) {}

  // Runs until the member is open and verified, which may wait for peers indefinitely. Any thread, once.
  // is_permanent() is true for an error that another start would repeat.
  void open(UniqueFunction<void(absl::Status)> done);
  // Starts the member after open() has succeeded. `events.ready` runs when it may serve clients. Any thread, once;
  // on_transition and on_progress for the state `waiting_for_leader` run inside the call.
  void start(Member::Events events);
  // Prevents all further transitions and callbacks of open(). Returns false and does nothing while the member is being
  // opened or verified, because it must then be stopped properly. Any thread.
  bool cancel();
  // True while startup reads, converts, restores or repairs data, which a start timeout shouldn't interrupt. Any thread.
  bool is_processing_data() const;

  // Call these from a callback, or after open() has finished.
  bool had_wal() const { return plan_.has_wal; }  // known after `inspecting`
  // True if, when it was opened, the member held a restored backup that no second voter had yet.
  bool is_restored_alone() const { return is_restored_alone_; }
  const std::optional<cluster::ClusterOrigin>& origin() const { return origin_; }  // of a new member
  startup::AutoFinder* auto_finder() { return auto_finder_.get(); }                // null before `waiting_for_cluster`
  startup::DataRepair* data_repair() { return repair_.get(); }                     // null before `repairing`
  Member* member() { return member_.get(); }                                       // null before `verifying`
  // Null before `verifying`, and if no backup is configured.
  backup::Uploader* uploader() { return uploader_.get(); }

 private:
  [[nodiscard]] bool enter(State next);  // false after cancel()
  bool is_cancelled() const;

  env::Async<> run(UniqueFunction<void(absl::Status)> done);
  env::Async<absl::Status> open_and_verify();
  env::Async<> wait_for_lock();
  env::Async<> wait_for_volume();
  void report_wait(const std::string& what, const std::string& reason);
  env::Async<absl::Status> inspect();
  absl::Status check_founding_records();
  env::Async<absl::Status> find_cluster();
  absl::Status set_origin(const absl::StatusOr<cluster::ClusterOrigin>& origin);
  env::Async<absl::Status> wait_for_cluster(absl::Status unusable);
  env::Async<absl::Status> restore(membership::MemberRecord self);
  env::Async<absl::Status> check_takeover();
  env::Async<absl::Status> open_or_repair();
  env::Async<absl::Status> repair(absl::Status corruption);
  env::Async<absl::Status> verify();
  void report_wait_for_leader();
  env::Async<> serve();
  backend::Sync database_sync() const { return config_.unsafe_no_fsync ? backend::Sync::no : backend::Sync::yes; }
  cluster::OpenEngine engine_opener(backend::Sync sync);

  const Parts parts_;
  cluster::MemberConfig config_;  // Boot decides force_new_cluster and starts_over
  const bool has_force_flag_ = config_.force_new_cluster;
  datadir::AttachedFiles member_files_;
  Task ready_;
  startup::StartPlan plan_;
  absl::Status founding_objection_;  // the last result of check_founding_records()
  env::Instant next_founding_check_, next_warning_;
  bool is_restored_alone_ = false;  // see datadir::Marker::restored_alone
  std::optional<cluster::ClusterOrigin> origin_;

  // Each exists from its state on, so a run replaces its data at most once.
  std::unique_ptr<startup::AutoFinder> auto_finder_;
  std::unique_ptr<startup::DataRepair> repair_;
  std::unique_ptr<BackupRestore> restore_;
  std::unique_ptr<Member> member_;
  std::unique_ptr<backup::Uploader> uploader_;
  env::Workflow workflow_;

  mutable Mutex mutex_;
  State state_ ABSL_GUARDED_BY(mutex_) = State::waiting_for_lock;
  bool is_cancelled_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace holdfast::member
