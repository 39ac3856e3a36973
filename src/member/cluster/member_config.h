// MemberConfig holds the settings of one member. Environment holds its interfaces to clock, files and randomness.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "api/auditor.h"
#include "auth/json_web_tokens.h"
#include "backend/database_file.h"
#include "backend/engine.h"
#include "base/log.h"
#include "base/thresholds.h"
#include "env/clock.h"
#include "env/file_system.h"
#include "env/metrics.h"
#include "env/mount_point.h"
#include "env/process.h"
#include "limits/limit_table.h"
#include "limits/memory_budget.h"
#include "wal/wal.h"

namespace holdfast::cluster {

enum class ClusterState : uint8_t { fresh, existing, automatic };  // --initial-cluster-state new | existing | auto

// --auto-compaction-mode and --auto-compaction-retention: jobs::AutoCompactor keeps the history of the last `period`,
// or the last `revisions` revisions, depending on `mode`.
struct AutoCompaction {
  enum class Mode : uint8_t { off, periodic, revision };
  Mode mode = Mode::off;
  env::Duration period{};
  int64_t revisions = 0;
};

// When jobs::CorruptionMonitor compares the members' hashes. "Gate" means a feature gate (--feature-gates).
struct CorruptionChecks {
  bool initial = false;                                         // gate InitialCorruptCheck
  env::Duration interval{};                                     // --corrupt-check-time; 0: off
  bool compactions = false;                                     // gate CompactHashCheck
  env::Duration compaction_interval = std::chrono::minutes(1);  // --compact-hash-check-time
};

// MemberConfig holds the settings of one member that this library needs. apps/ fills it from the flags and validates
// it.
struct MemberConfig {
  std::string name = "default";
  std::string data_dir = "default.etcd";
  std::string wal_dir;  // empty: data_dir/member/wal

  // --initial-cluster: name to peer URLs.
  std::map<std::string, std::vector<std::string>> initial_cluster;
  std::string initial_cluster_token = "etcd-cluster";
  ClusterState initial_cluster_state = ClusterState::fresh;
  std::string founded_file;  // see member/founding.h; may be empty
  // Returns the text of --members-file, and may block. Empty without that flag.
  std::function<absl::StatusOr<std::string>()> read_members_file;
  // Returns the current mount points of the data directory and of the WAL. May block.
  std::function<env::MountPoints()> mount_points = [] { return env::MountPoints(); };
  // Returns the bytes by which the heap's fragmentation exceeds the usual amount (docs/decisions/0128). Any thread.
  std::function<uint64_t()> excess_fragmentation = [] { return 0; };
  // Returns the text of --prefix-quotas-file, and may block. Empty without that flag.
  std::function<absl::StatusOr<std::string>()> read_prefix_rules;
  std::string first_prefix_rules;   // the validated text of --prefix-quotas-file at startup
  std::string restore_from_backup;  // that flag and a digest of its source, on which the members must agree
  uint64_t leader_priority = 1;     // --leader-priority: higher values are preferred as leader; 0 avoids leading
  std::vector<std::string> advertise_peer_urls;
  std::vector<std::string> advertise_client_urls;
  bool strict_reconfig_check = true;
  bool has_peer_port = true;  // false with --listen-peer-urls=none
  bool force_new_cluster = false;
  bool starts_over = false;  // this process has bootstrapped its cluster after `holdfastutl start-over`
  int max_learners = 1;
  bool learner_serves_clients = false;
  std::string max_cluster_version;                               // "X.Y.0"; empty: no limit
  env::Duration downgrade_check_time = std::chrono::seconds(5);  // 0: never

  env::Duration heartbeat_interval = std::chrono::milliseconds(100);
  int election_ticks = 10;
  bool initial_election_tick_advance = true;
  bool pre_vote = true;
  uint64_t raft_max_size_per_message = 1 << 20;
  int raft_max_inflight_messages = 512;

  uint64_t snapshot_count = 10'000;
  uint64_t snapshot_catchup_entries = 5'000;
  // True if a follower that has missed more than the in-memory catch-up entries gets them from the WAL segments.
  // Otherwise, only one that has just received a snapshot does (docs/decisions/0098).
  bool catches_up_from_files = false;
  int max_snapshots = 5;
  int max_wals = 5;
  uint64_t wal_segment_bytes = 64'000'000;
  uint64_t wal_zero_ahead_bytes = 256 * 1024;
  bool unsafe_no_fsync = false;
  bool time_proposals = false;  // for distributed tracing

  int64_t quota_backend_bytes = 0;  // 0: default, negative: off
  bool quota_like_etcd = false;     // count free pages; never clear the NOSPACE alarm
  limits::Limits limits;
  // The memory budget for large responses in progress whose data must be saved before a compaction deletes it
  // (mvcc::StoreOptions::response_memory). Null: none are saved.
  limits::MemoryBudget* client_memory = nullptr;
  api::Auditor* auditor = nullptr;                        // must outlive the member; null: none
  env::Duration space_check_interval{};                   // how often jobs::SpaceMonitor checks free space; 0: never
  bool maintains_database = false;                        // scrub, defragment and repair the database automatically
  env::Duration scrub_interval = std::chrono::hours(24);  // between passes of jobs::Scrubber; 0: only on request
  env::Duration backend_batch_interval = std::chrono::milliseconds(100);
  // A batch below this size that changes only keys and leases is committed later while writes keep arriving, by up to
  // 100 x backend_batch_interval. 0 disables this.
  size_t backend_small_batch_bytes = 0;
  size_t backend_batch_limit = 10'000;
  // Defragment at startup if that frees at least this many bytes; 0: never.
  uint64_t bootstrap_defragment_threshold_bytes = 0;
  bool paces_compaction = false;  // compaction steps grow beyond compaction_batch_limit with the write rate
  int compaction_batch_limit = 1000;
  env::Duration compaction_sleep_interval = std::chrono::milliseconds(10);
  AutoCompaction auto_compaction;
  CorruptionChecks corruption_checks;

  uint64_t max_request_bytes = 1'572'864;
  int max_txn_ops = 128;
  int bcrypt_cost = 10;
  std::string root_password;               // if not empty, the member enables auth before it serves clients
  std::string auth_token_type = "simple";  // or "jwt", or empty: nobody can log in (AUT-08)
  env::Duration auth_token_ttl = std::chrono::seconds(300);  // of simple tokens
  auth::JwtOptions jwt;
  env::Duration warning_apply_duration = std::chrono::milliseconds(100);
  bool priority_requests = false;
  bool lease_checkpoints = false;         // gate LeaseCheckpoint (LEA-15)
  bool lease_checkpoint_persist = false;  // gate LeaseCheckpointPersist
  bool fast_lease_keep_alive = true;      // gate FastLeaseKeepAlive (LEA-07)
  Thresholds thresholds;

  // How long the server lets a request wait for consensus (etcd's ReqTimeout; PUT-07).
  env::Duration request_timeout() const { return std::chrono::seconds(5) + 2 * election_ticks * heartbeat_interval; }
  env::Duration election_timeout() const { return election_ticks * heartbeat_interval; }
  bool is_auto() const { return initial_cluster_state == ClusterState::automatic; }
  // Scales the buffers to the memory that the process may use (docs/decisions/0128).
  void fit_into_memory(uint64_t memory_bytes) {
    thresholds = Thresholds::for_memory(memory_bytes);
    const uint64_t entries = std::max<uint64_t>(snapshot_catchup_entries, 1);
    thresholds.catchup_entry_bytes =
        std::clamp<uint64_t>(memory_bytes / 16 / entries, 1, thresholds.catchup_entry_bytes);
    wal_segment_bytes = std::min(wal_segment_bytes, memory_bytes / 8);
  }

  std::string member_dir() const { return data_dir + "/member"; }
  std::string snap_dir() const { return member_dir() + "/snap"; }
  std::string wal_path() const { return wal_dir.empty() ? member_dir() + "/wal" : wal_dir; }
  std::string witness_path() const { return member_dir() + "/wal-witness"; }
  std::string restore_dir() const { return snap_dir() + "/holdfast-restore"; }  // temporary
  std::string tokens_path() const { return member_dir() + "/tokens"; }
  // The database, in Holdfast's format or in etcd's.
  std::string backend_path() const { return snap_dir() + "/db"; }
  // The last corrupt database that was replaced with another member's copy.
  std::string corrupt_backend_path() const { return backend_path() + ".damaged"; }
  // Holdfast's database during a conversion from or to etcd's format. Early versions always kept it there.
  std::string interim_backend_path() const { return snap_dir() + "/holdfast.lmdb"; }
};

// Returns the settings of a server without flags. A plain MemberConfig has the background work off, for tests and
// tools.
inline MemberConfig default_server_config() {
  MemberConfig config;
  config.catches_up_from_files = config.maintains_database = config.paces_compaction = true;
  config.space_check_interval = std::chrono::milliseconds(200);
  config.backend_small_batch_bytes = 512 << 10;
  return config;
}

// Environment holds the interfaces through which a member reaches the outside world: clock, files, randomness, metrics
// and the server log. apps/ and sim/ fill it. Everything in it must outlive the member.
struct Environment {
  const env::Clock& clock;
  env::RandomSource& random;
  env::SecretRandom& secrets;
  env::FileSystem& files;
  env::Process& process;
  env::Metrics& metrics;
  Logger& log;

  wal::WalEnvironment for_wal() const { return {files, clock, log, metrics}; }
};

// Opens the backend's storage engine, or creates it if `path` doesn't exist.
using OpenEngine = std::function<absl::StatusOr<std::unique_ptr<backend::Engine>>(const std::string& path)>;
// Opens the file of such an engine for reading.
using OpenBackendFile = std::function<absl::StatusOr<std::unique_ptr<backend::DatabaseFile>>(const std::string& path)>;

}  // namespace holdfast::cluster
