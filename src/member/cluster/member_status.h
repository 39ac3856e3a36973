// MemberStatus is the status that a Holdfast member reports on its peer port (GET /holdfast/status), even before it
// belongs to a cluster. Automatic membership, leader priorities and `holdfastctl doctor` rely on it
// (docs/decisions/0100).
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "base/types.h"
#include "cluster/finding.h"
#include "cluster/incarnations.h"
#include "env/mount_point.h"
#include "limits/limit_table.h"
#include "membership/cluster.h"
#include "membership/initial_cluster.h"

namespace holdfast::cluster {

inline constexpr uint64_t kDefaultLeaderPriority = 1;  // also that of an etcd member

// A member's load over the last ten seconds or so, for the console.
struct MemberLoad {
  uint64_t requests_per_minute = 0;
  uint64_t p99_us = 0;   // request latency in the worst second
  uint64_t sync_us = 0;  // mean WAL fsync latency; 0: there was none
  bool operator==(const MemberLoad&) const = default;
};

// What a member tells its peers for their diagnosis (docs/decisions/0119). It contains no keys or secrets.
struct MemberHealth {
  std::string release;                          // of Holdfast; empty until its first diagnosis
  std::string rules_digest;                     // of its prefix rules
  std::map<std::string, std::string> settings;  // those that must agree, by flag
  std::map<std::string, Severity> findings;     // of its local checks, by ID
  bool operator==(const MemberHealth&) const = default;
};

struct MemberStatus {
  enum class State : uint8_t {
    empty,     // it waits for a cluster, and has never had data
    unusable,  // it waits for a cluster, because its data is corrupt or that of a removed member
    starting,  // it has found its cluster
    running
  };
  bool is_waiting() const { return state == State::empty || state == State::unusable; }
  bool is_running() const { return state == State::running; }
  bool leads() const { return is_running() && leader == id; }
  bool can_vote() const { return !lacks_entries && !has_other_history && !duplicates.contains(id); }
  bool operator==(const MemberStatus&) const = default;

  State state = State::running;
  MemberId id = {};  // while is_waiting(): the new, unused ID under which it will join
  std::string name = {};
  env::MountPoints mount_points = {};  // see MemberConfig; while it runs, those at its start

  // Only with --initial-cluster-state=auto.
  bool is_auto = false;
  std::string token = {};                  // token_digest() of --initial-cluster-token
  membership::InitialCluster wanted = {};  // the desired members, from --members-file or --initial-cluster
  std::string restores = {};               // --restore-from-backup, while it waits
  std::string waits_for = {};              // why it doesn't run, or why the cluster differs from `wanted`

  // Only while it runs.
  Incarnation incarnation = Incarnation::unknown;
  ClusterId cluster = {};
  Term term = {};
  MemberId leader = {};
  Index applied = {};
  std::vector<membership::MemberRecord> members = {};
  std::set<MemberId> removed = {};
  std::set<MemberId> connected = {};   // the peers to which it has an active connection
  std::set<MemberId> duplicates = {};  // IDs under which a second process runs; its own if this process is the second
  std::string server_version = {};     // of the etcd API, regardless of --max-cluster-version
  std::string cluster_version = {};    // empty: not decided
  bool is_downgrading = false;
  // --leader-priority; higher values are preferred as leader. Reported as 0 while --members-file doesn't list the
  // member, or any of the conditions below is true.
  uint64_t leader_priority = kDefaultLeaderPriority;
  bool lacks_entries = false;      // its log has lost acknowledged entries, so it doesn't vote
  bool has_other_history = false;  // see consensus::Fence
  bool has_slow_disk = false;      // jobs::StallMonitor has recently found its disk slow
  bool has_full_disk = false;      // or nearly full; see jobs::SpaceMonitor
  bool has_corruption = false;     // in its database, not repaired yet
  bool is_stopping = false;
  bool starts_over = false;      // see MemberConfig
  bool compares_hashes = false;  // its hashes are fit for jobs::DivergenceCheck
  // The backend quota at which it agrees to jobs::EmergencyCompactor; 0: never.
  uint64_t compacts_at_bytes = 0;
  uint64_t max_learners = 0;        // 0: unknown
  uint64_t fragmented_percent = 0;  // of its --limit-index-memory; see limits::IndexUsage
  limits::ApplyLimits limits = {};
  bool is_detached = false;  // its data directory is no longer the one that it has opened; see jobs::DirectoryMonitor
  MemberLoad load = {};
  MemberHealth health = {};
  std::string backup = {};  // an encoded backup::PeerState; empty without --backup-url
  Index backup_end = {};    // the last entry that it knows to be in the backup; 0: unknown
  // Its WAL has all entries from this one on, so it can continue a backup that ends there or later; 0: it can't.
  Index backup_from = {};
  int64_t unix_ms = 0;  // its clock; 0: unknown
};

// True if the response to a status request shows an etcd member, which doesn't have that endpoint.
inline bool runs_etcd(const absl::StatusOr<MemberStatus>& status) { return absl::IsUnimplemented(status.status()); }

// Returns a digest that is sent in place of --initial-cluster-token, which some operators keep secret.
std::string token_digest(std::string_view token);

std::string to_json(const MemberStatus& status);
// Skips unknown fields. Returns nothing if the text is malformed, or has no valid state or ID.
std::optional<MemberStatus> parse_member_status(std::string_view text);

}  // namespace holdfast::cluster
