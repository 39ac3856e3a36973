// RaftCluster is the membership of the cluster: its members, the removed members, the cluster's version and its
// downgrade state (etcd membership.RaftCluster; CLU-05, MEM-01..09, VER-01..03). A plain value without I/O or locks.
// The thread that applies Raft entries changes its own copy and publishes immutable copies for readers
// (apply::StateMachine::cluster()).
//
// Functions that change the cluster append the records to store to a list, in etcd's format (BKT-07, MEM-09, VER-02,
// VER-07). The state machine writes them in the same backend batch as the entry.
//
// MemberRecord describes one member. Free functions compute member and cluster ids, and convert members, their
// attributes, conf change contexts and the downgrade state to and from JSON.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/types.h"
#include "membership/version.h"
#include "raft/raftpb.h"

namespace holdfast::membership {

// A member of the cluster, with Go's JSON encoding of it (etcd membership.Member; MEM-04, MEM-09, TRP-42). The JSON is
// used in the members bucket, in the contexts of conf changes, and in HTTP responses between peers.
struct MemberRecord {
  MemberId id;
  std::vector<std::string> peer_urls;
  bool is_learner = false;
  std::string name;  // empty until the member has published its attributes
  std::vector<std::string> client_urls;

  bool is_started() const { return !name.empty(); }  // MEM-08
  bool operator==(const MemberRecord&) const = default;
};

// Format: {"id":1,"peerURLs":[..],"isLearner":true,"name":"..","clientURLs":[..]}. False and empty fields are left out,
// except id and peerURLs, which is null if empty.
std::string to_json(const MemberRecord& member);

// The list as the peer port's /members returns it: "null" if empty, followed by a newline as in Go (PEERH-02).
std::string to_json(const std::vector<MemberRecord>& members);

// The attributes that a member publishes about itself (etcd membership.Attributes). Format:
// {"name":"..","clientURLs":[..]}. Empty fields are left out.
struct Attributes {
  std::string name;
  std::vector<std::string> client_urls;
  bool operator==(const Attributes&) const = default;
};
std::string to_json(const Attributes& attributes);
std::optional<Attributes> parse_attributes(std::string_view json);

// The context of a conf change that adds or promotes a member (etcd ConfigChangeContext): the member's JSON, optionally
// with isPromote.
struct ConfChangeContext {
  MemberRecord member;
  bool is_promote = false;
  bool operator==(const ConfChangeContext&) const = default;
};
// Always writes "isPromote". To add a member, propose to_json(member) instead (MEM-04).
std::string to_json(const ConfChangeContext& context);

// These parse like Go's encoding/json: names in any case, unknown names are skipped, and null leaves a field unchanged.
// They return nothing if the text is malformed or has wrong types. Nesting is limited.
std::optional<MemberRecord> parse_member(std::string_view json);
std::optional<std::vector<MemberRecord>> parse_members(std::string_view json);
std::optional<ConfChangeContext> parse_conf_change_context(std::string_view json);

// The maximum size of a proposed change to a member's record.
inline constexpr size_t kMemberChangeBytesMax = 32 << 10;

// Computes a member's id (MEM-01): SHA-1 over the sorted URLs and the cluster's token. For a member that is added to a
// running cluster, `unix_seconds` is hashed too and the token is empty. The result may be 0, which isn't a valid id:
// the caller must reject it (MEM-03).
MemberId member_id(std::vector<std::string> peer_urls, std::string_view token,
                   std::optional<int64_t> unix_seconds = std::nullopt);
// Computes the cluster's id: SHA-1 over the sorted member ids (MEM-02).
ClusterId cluster_id(std::vector<MemberId> ids);

enum class RecordBucket : uint8_t { members, members_removed, cluster };

// A change of one stored record.
struct RecordChange {
  RecordBucket bucket = RecordBucket::members;
  std::string key;
  std::optional<std::string> value;  // no value: erase the record
  bool operator==(const RecordChange&) const = default;
};
using RecordChanges = std::vector<RecordChange>;

struct DowngradeInfo {
  bool enabled = false;
  std::string target_version;
  bool operator==(const DowngradeInfo&) const = default;
};

// The records of the three buckets, as read from the backend.
struct StoredRecords {
  std::vector<std::pair<std::string, std::string>> members;
  std::vector<std::string> members_removed;  // keys
  std::optional<std::string> cluster_version;
  std::optional<std::string> downgrade;
};
// Keys of the bucket `cluster`.
inline constexpr std::string_view kClusterVersionKey = "clusterVersion";
inline constexpr std::string_view kDowngradeKey = "downgrade";

class RaftCluster {
 public:
  RaftCluster() = default;
  // Creates a cluster whose members are known from flags or from other members, but not yet from the Raft log. They are
  // listed like others, but don't conflict with the conf changes that add them.
  static RaftCluster provisional(ClusterId id, const std::vector<MemberRecord>& members);
  // Creates the cluster from stored records. Returns DataLoss if one is corrupt.
  static absl::StatusOr<RaftCluster> from_records(ClusterId id, const StoredRecords& records);

  ClusterId id() const { return id_; }
  const std::map<MemberId, MemberRecord>& members() const { return members_; }
  const MemberRecord* find(MemberId id) const;
  bool is_removed(MemberId id) const { return removed_.contains(id); }
  const std::set<MemberId>& removed() const { return removed_; }
  // Returns true if at least one member came from the Raft log or the backend, or if a member was removed.
  bool is_established() const;
  const std::optional<Version>& version() const { return version_; }  // none: not decided yet
  const DowngradeInfo& downgrade() const { return downgrade_; }
  std::vector<MemberId> voters() const;                         // ascending
  std::vector<MemberRecord> members_except(MemberId id) const;  // sorted by ID
  std::vector<MemberId> learners() const;                       // ascending
  // The voters and learners for raft, ascending, without provisional members (MEM-07).
  raft::ConfState conf_state() const;

  // --- checks before a conf change is proposed (CLU-03, CLU-06, CLU-09) ---

  // These return true if the started voters (those that have published their name; they needn't be running now) would
  // be a quorum after the change. A single started voter may always add a second one.
  bool is_ready_to_add_voter() const;
  bool is_ready_to_remove_voter(MemberId id) const;
  bool is_ready_to_promote() const;

  // --- applying entries ---

  // Checks a conf change (CLU-05). Errors: member_not_found, member_exist, peer_url_exist, member_not_learner,
  // too_many_learners, and member_not_enough_started for the removal of the last voter. A malformed context returns
  // InvalidArgument; etcd panics then, on all members.
  absl::Status validate(const raft::ConfChange& change, int max_learners) const;

  // Applies a conf change, which must have passed validate().
  void apply(const raft::ConfChange& change, RecordChanges& records);

  void add(const MemberRecord& member, RecordChanges& records);
  void remove(MemberId id, RecordChanges& records);
  // These three return false and change nothing if there is no such member.
  bool promote(MemberId id, RecordChanges& records);
  // Changes only the peer URLs (CLU-08).
  bool update_peer_urls(MemberId id, const std::vector<std::string>& urls, RecordChanges& records);
  bool update_attributes(MemberId id, std::string name, std::vector<std::string> client_urls, RecordChanges& records);
  void set_version(const Version& version, RecordChanges& records);
  void set_downgrade(DowngradeInfo info, RecordChanges& records);

  bool operator==(const RaftCluster&) const = default;

 private:
  void store(const MemberRecord& member, RecordChanges& records);

  ClusterId id_;
  std::map<MemberId, MemberRecord> members_;
  std::set<MemberId> provisional_;
  std::set<MemberId> removed_;
  std::optional<Version> version_;
  DowngradeInfo downgrade_;
};

// Format: {"voters":[..],"learners":[..],"auto_leave":false}. Stored in meta as confState (BKT-10).
std::string to_json(const raft::ConfState& state);
// Reads only the voters and learners.
std::optional<raft::ConfState> parse_conf_state(std::string_view json);
// Format: {"target-version":"3.6.0","enabled":true} (VER-07).
std::string to_json(const DowngradeInfo& info);
std::optional<DowngradeInfo> parse_downgrade(std::string_view json);

// The keys of the members buckets: lower-case hex without leading zeros (MEM-09).
std::string member_key(MemberId id);
std::optional<MemberId> parse_member_key(std::string_view key);

}  // namespace holdfast::membership
