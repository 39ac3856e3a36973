// Simulates a machine with a disk, a clock and at most one server process. The process runs a complete member::Member
// with simulated network, disk and time. Its backend is the real LMDB engine (simulated_lmdb.h).
//
// A machine is either a cluster member or a spare. Initial members bootstrap the cluster. A spare is added with join(),
// using the id that the cluster has assigned to it. After the cluster has removed a machine, call leave(), which wipes
// its disk; it may then join again with a new id.
//
// With --initial-cluster-state=auto, all machines count as part of the cluster, and their ids change automatically.
//
// Call all methods from scheduler events, never from a task of the process.
//
// SimMetrics keeps the machine's gauges for the checkers to read.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "absl/functional/function_ref.h"
#include "backend/lmdb/lmdb_engine.h"
#include "base/log.h"
#include "consensus/received_snapshots.h"
#include "env/metrics.h"
#include "member/boot.h"
#include "membership/initial_cluster.h"
#include "raft/invariants.h"
#include "sim/network.h"
#include "sim/sim_disk.h"
#include "sim/sim_process.h"
#include "watch/watch_hub.h"

namespace holdfast::sim {

// Metrics of a simulated machine: keeps the gauges without labels, which checkers read, and ignores everything else.
class SimMetrics final : public env::NullMetrics {
 public:
  env::Gauge& gauge(const std::string& name, const std::string& help, const env::Labels& labels) override {
    return labels.empty() ? gauges_[name] : NullMetrics::gauge(name, help, labels);
  }
  // Sets all gauges to 0. Call it when a new process starts.
  void clear() {
    for (auto& [name, gauge] : gauges_) gauge.set(0);
  }
  // Returns 0 if the gauge was never set.
  double value(const std::string& name) const {
    const auto found = gauges_.find(name);
    return found == gauges_.end() ? 0 : found->second.value;
  }

 private:
  struct Value : env::Gauge {
    void set(double v) override { value = v; }
    void add(double n) override { value += n; }
    double value = 0;
  };
  std::map<std::string, Value> gauges_;
};

class SimRemoteCalls;
class SimulatedBackup;

// Which parts of the member share a thread (docs/decisions/0080). All variants must work.
enum class Wiring : uint8_t { own_executors, raft_and_log_share, all_share };

// Why a process has ended by itself.
struct OwnExit {
  enum class Cause : uint8_t {
    error,         // env::Process::die()
    restart,       // env::Process::restart()
    failed_start,  // member::Boot has returned `status`
    failed_join,   // the same, while it had no WAL yet and was looking for the cluster to join
    power_cut,     // see Machine::crash_at_disk_operation()
    lost_entries,  // see Machine::World::ends_after_loss
  };
  Cause cause = Cause::error;
  std::string message;
  absl::Status status = {};
  GivenFaults given = {};
  bool was_detached = false;
};

class Machine {
 public:
  struct World {
    SimScheduler& scheduler;
    SimNetwork& network;
    Logger& log;
    raft::ClusterInvariants& cluster_invariants;
    raft::ConfigurationHistory& configurations;
    std::function<void(std::string)> violation;
    // Called after the process has ended by itself; see last_exit(). Runs outside of its tasks.
    std::function<void(Machine&)> ended;
    // Called after each task of the apply executor.
    std::function<void(Machine&)> applied;
    // Returns the machine of a member, running or not, or null.
    std::function<Machine*(MemberId)> find;
    // Returns the machine with this peer URL, or null.
    std::function<Machine*(const std::string&)> find_url;
    // Returns --initial-cluster for a joining member, as known when its process starts.
    std::function<membership::InitialCluster()> initial_cluster;
    // Called when a process has exited while its machine still has power, so that dials are refused. Runs outside of
    // its tasks.
    std::function<void(Machine&)> refuses;
    // Called after each task that has changed the state of raft. May be empty.
    std::function<void(const raft::Raft&)> stepped = {};
    // If set, a member that lacks entries that it has acknowledged is killed some seconds later.
    bool ends_after_loss = false;
    // Called before a member with automatic membership gives up its ID. May be empty.
    std::function<void(Machine&)> gives_up_id = {};
    // Called when a request arrives that may write. Returns a function that gets its status. May be empty.
    std::function<UniqueFunction<void(const absl::Status&)>(Machine&, std::string_view method,
                                                            const std::string& request)>
        writes = {};
  };
  // What a crash loses. power: some unsynced data. process: nothing that was written. cache: all unsynced data, and
  // data whose fsync returned OK but was lost (DiskFaults::lost_sync_ppm).
  enum class Loss : uint8_t { power, process, cache };

  enum class Role : uint8_t { initial_member, spare, clone };

  Machine(World world, Address address, Role role, cluster::MemberConfig config, Wiring wiring,
          size_t snapshot_piece_bytes, SimProcess::Options process_options = {});
  ~Machine();
  Machine(const Machine&) = delete;
  Machine& operator=(const Machine&) = delete;

  const std::string& name() const { return config_.name; }
  Address address() const { return address_; }
  bool in_cluster() const { return in_cluster_; }
  // Joins or leaves the cluster. The process must not be running.
  void join(MemberId id);
  void leave();
  // Replaces the disk by an empty one. The machine must be down, and have --initial-cluster-state=auto.
  void wipe();
  bool has_had_data() const { return has_had_data_; }  // since the last wipe()
  // Number of member ids that it has had, not counting its id as an initial member.
  uint64_t lives() const { return lives_; }
  const std::string& peer_url() const { return config_.advertise_peer_urls.front(); }
  // A second URL for the same address, as localhost is for 127.0.0.1.
  std::string alias_url() const { return "http://" + name() + ":2380"; }

  // Copy the data directory, and replace it with a copy or an empty one. The machine must be down, and keeps its id.
  struct Backup {
    std::map<std::string, std::string> files;
  };
  Backup back_up();
  void restore(const Backup& backup);

  // A disk's contents, with what the checkers know about them.
  struct Volume {
    std::unique_ptr<SimDisk> disk = std::make_unique<SimDisk>(0);
    MemberId id = {};
    bool has_had_data = false, expects_corruption = false, has_lost_fsyncs = false;
  };
  Volume copy_volume() const;
  // A running process keeps its open files and its ID, and is_detached() until it exits.
  void mount(Volume volume);
  bool is_detached() const { return mounted_id_.has_value(); }
  // Returns another machine with a copy of this one's disk. It reaches the members, but no URL leads to it. It is a
  // violation if a member admits it. With `is_staging`, it has other settings, and must send nothing at all.
  std::unique_ptr<Machine> make_clone(Address address, bool is_staging) const;

  // Starts the process, unless the machine is_held_down. It must be down and belong to the cluster.
  void start();
  // Kills the process at once.
  void crash(Loss loss);
  // Calls `use`, which reads the member's state from outside of its tasks. Like a client's read, that may kill it.
  void examine(absl::FunctionRef<void()> use);
  // Stops the member gracefully and then terminates the process. Does nothing if it isn't serving.
  void stop();
  // Cuts the power during the `nth` disk operation from now on (1: the next one).
  void crash_at_disk_operation(uint64_t nth);

  bool down() const { return process_ == nullptr; }
  // The member has started and isn't stopping.
  bool serving() const { return running() && started_ && !stopping_; }
  // The member is open, even if it hasn't started yet or is stopping.
  bool running() const { return member_ != nullptr && process_->alive(); }
  // Null unless the process waits for a cluster.
  startup::AutoFinder* waiting() {
    return process_ != nullptr && process_->alive() && !started_ ? boot_->auto_finder() : nullptr;
  }
  // Null unless the process repairs its data at startup.
  startup::DataRepair* repairing() {
    return process_ != nullptr && process_->alive() && boot_state_ == member::Boot::State::repairing
               ? boot_->data_repair()
               : nullptr;
  }
  // What the last process with this disk has applied, and its members then. Null if there was none.
  Index last_applied() const { return last_applied_; }
  const membership::RaftCluster* last_cluster() const { return last_cluster_.get(); }
  ClusterId cluster_id() const { return cluster_; }  // of the last member that was opened
  const World& world() const { return world_; }
  Index index_at_open() const { return index_at_open_; }  // what the database had applied at the last start
  const std::string& boot_progress() const { return boot_progress_; }
  const cluster::MemberConfig& config() const { return config_; }
  // The last process has learned that its member was removed.
  bool was_told_of_removal() const { return told_; }
  // True if any process has learned that the member was removed, and so has exited or will exit.
  bool exits_as_removed() const { return id_ && id_ == removed_id_; }
  bool stopping() const { return process_ != nullptr && stopping_; }
  member::Boot::State boot_state() const { return boot_state_; }  // of the last process
  backup::Uploader& uploader() { return *boot_->uploader(); }     // while it is serving, with a backup_store
  SimProcess* process() { return process_.get(); }
  member::Member& member() { return *member_; }
  env::Executor& rpc() { return *rpc_; }
  // Context of a call on rpc() by a client with root's certificate.
  api::CallContext root_context();
  // The hub of all watch streams, on rpc(). Destroyed with the process, and shared only as a weak pointer.
  const std::shared_ptr<watch::WatchHub>& watch_hub();
  cluster::MemberConfig& next_config() { return config_; }  // for the next start
  const Thresholds& thresholds() const { return config_.thresholds; }
  env::Executor& bulk() { return *bulk_; }
  consensus::SnapshotAdmission& snapshot_admission() { return snapshot_admission_; }
  std::string snap_dir() const { return config_.snap_dir(); }
  std::string wal_dir() const { return config_.wal_path(); }
  SimClock& clock() { return clock_; }
  SimDisk& disk() { return disk_; }
  std::string database_path() const { return config_.backend_path(); }
  MemberId id() const { return id_; }
  uint64_t starts() const { return starts_; }
  // Time of the last start, in true time.
  env::Instant started_at() const { return started_at_; }
  const OwnExit& last_exit() const { return last_exit_; }
  // Totals of all processes of this machine.
  uint64_t snapshots_sent() const { return snapshots_sent_; }
  uint64_t snapshots_installed() const { return snapshots_installed_; }
  uint64_t misdelivered() const { return misdelivered_; }  // received messages that were meant for another member
  size_t deepest_queue() const;
  // Proposals of this process that are still pending.
  uint64_t proposals_pending() const { return static_cast<uint64_t>(metrics_.value("etcd_server_proposals_pending")); }

  SimulatedBackup* backup_store = nullptr;  // for the next start; null: no backup
  // The text of --members-file, and whether the operator wants this machine.
  std::string members_file;
  bool is_wanted = true;
  bool is_held_down = false;
  // Set by a fault that hides what the member has promised. Like expects_corruption, it ends when the machine becomes a
  // new member.
  bool may_lose_id = false;
  bool has_lost_fsyncs = false;
  bool detects_stalls = false;  // for the next start
  // Unless it is set, corruption that the member finds in its files is a violation.
  bool expects_corruption = false;
  // For the next start; without the path.
  backend::LmdbOptions database_options{.map_bytes = 1 << 30, .reserve_bytes = 64 << 10};
  // Longest time that a client takes to read a large response from this machine.
  env::Duration read_time_max{0};
  // Whether messages to and from the client library can be lost. If so, a response of hundreds of fragments might never
  // get through.
  bool loses_messages = true;
  // See WatchHub::Options. Set them before the first call of watch_hub().
  size_t fragment_bytes_max = 2 << 20;

 private:
  class Link;
  void on_transition(member::Boot::State to);
  void on_opened();
  void begin_life(MemberId id);
  void receive(raft::Message message);
  void use_mounted_id();
  void take_part();
  void told_of_removal();
  void inspect(const SimExecutor& executor);
  void note_applied();
  [[noreturn]] void fail_start(absl::Status status);
  void on_death(std::string message);
  void end_after(env::Duration delay, OwnExit exit);
  void end(Loss loss);

  const World world_;
  const Address address_;
  const bool is_clone_;
  bool must_stay_silent_ = false;
  std::optional<MemberId> mounted_id_;
  MemberId removed_id_;
  cluster::MemberConfig config_;
  const Wiring wiring_;
  const size_t snapshot_piece_bytes_;
  consensus::SnapshotAdmission snapshot_admission_;
  SimProcess::Options process_options_;  // each start draws a new seed
  SimClock clock_;
  SimDisk disk_;
  raft::Invariants invariants_;
  struct GivenVote {
    Term term;
    MemberId candidate;
    env::Instant sent;
  };
  std::vector<GivenVote> given_votes_;    // no restart may forget them
  std::optional<uint64_t> raft_changes_;  // raft's change counter at the last check of the invariants, in this process
  MemberId id_;                           // 0: not in the cluster
  ClusterId cluster_;                     // of the last member that was opened
  bool in_cluster_;
  bool has_had_data_ = false;
  uint64_t lives_ = 0;
  env::Instant started_at_{0};
  OwnExit last_exit_;
  absl::Status start_error_;  // of this process
  Index last_applied_;
  std::shared_ptr<const membership::RaftCluster> last_cluster_;  // shared with the member
  bool told_ = false;                                            // the process has learned that its member was removed
  std::string boot_progress_;
  Index index_at_open_;
  bool lacks_entries_ = false;  // the process has learned that it has lost entries
  bool power_is_cut_ = false;   // but the process hasn't died yet
  uint64_t snapshots_installed_ = 0;
  uint64_t starts_ = 0;
  uint64_t snapshots_sent_ = 0;
  uint64_t misdelivered_ = 0;
  size_t deepest_queue_ = 0;
  SimMetrics metrics_;  // outlives the process: its watchers may still decrement gauges
  watch::WatchMetrics watch_metrics_{metrics_};
  limits::MemoryBudget client_memory_{{.total = config_.limits.client_memory}, metrics_, "client"};
  std::unique_ptr<SimProcess> process_;
  std::unique_ptr<Link> link_;
  std::unique_ptr<SimRemoteCalls> calls_;
  SimExecutor* rpc_ = nullptr;
  SimExecutor* raft_ = nullptr;
  SimExecutor* apply_ = nullptr;
  SimExecutor* bulk_ = nullptr;
  SimExecutor* timers_ = nullptr;
  uint64_t database_reads_ = 0;  // before the current task
  std::unique_ptr<member::Boot> boot_;
  member::Member* member_ = nullptr;  // owned by boot_
  member::Boot::State boot_state_{};
  bool is_joining_ = false;  // the process looks for a cluster to join, and has no member yet
  std::shared_ptr<watch::WatchHub> watch_hub_;
  bool started_ = false;  // member_->start() was called
  bool stopping_ = false;
  uint64_t disk_operations_left_ = 0;  // before the power cut
};

}  // namespace holdfast::sim
