// ClusterReport holds what doctor or a FindingMonitor has collected from the members. It is the input of diagnose().
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/str_join.h"
#include "base/quoting.h"
#include "cluster/member_status.h"
#include "fmt/format.h"
#include "monitor.pb.h"
#include "rpc.pb.h"

namespace holdfast::doctor {

namespace pb = etcdserverpb;

// The result of comparing the members' replicated state other than keys. Each part of that state (users, roles, leases
// and so on) is compared by its hash.
struct StateComparison {
  // For each part that differs, such as "leases": the endpoints, grouped by what they have.
  using Groups = std::vector<std::vector<std::string>>;
  std::map<std::string, Groups> different;
  // The endpoints, grouped by their password hashes; empty if all agree. A difference is harmless if the passwords were
  // set under etcd 3.4.
  Groups passwords;
  // Parts that couldn't be compared, because they kept changing.
  std::set<std::string> unsettled;
  // The error of each endpoint that returned no hashes; Unimplemented for an etcd member.
  std::map<std::string, absl::Status> left_out;
  // The number of endpoints that were compared.
  size_t compared = 0;
};

// The revision at which to compare the keys: the highest that an endpoint has.
struct CommonRevision {
  int64_t revision = 0;
  // Endpoints that are still below `revision` after a linearizable read, which means that their data differs.
  std::vector<std::string> lacking;
  // True if the linearizable read timed out on any endpoint.
  bool has_timed_out = false;
};

// Returns "a, b and c" for the groups {a, b} and {c}.
inline std::string list_groups(const StateComparison::Groups& groups) {
  return absl::StrJoin(groups, " and ",
                       [](std::string* out, const auto& group) { *out += absl::StrJoin(group, ", "); });
}

// Returns the name and label of the metric that identifies a /metrics page as this member's.
inline std::string id_metric(uint64_t member) { return fmt::format("etcd_server_id{{server_id=\"{:x}\"}}", member); }

inline pb::Member to_message(const membership::MemberRecord& record) {
  pb::Member member;
  member.set_id(record.id.value);
  member.set_name(record.name);
  member.set_islearner(record.is_learner);
  member.mutable_peerurls()->Add(record.peer_urls.begin(), record.peer_urls.end());
  member.mutable_clienturls()->Add(record.client_urls.begin(), record.client_urls.end());
  return member;
}

struct MemberReport {
  pb::Member member;
  std::string endpoint;       // the client URL that responded, or the first one; empty if the member was never started
  absl::Status error;         // why the member doesn't respond to this machine, with the cause
  pb::StatusResponse status;  // empty if it doesn't respond
  // Why the member counts as stalled although it has a leader, such as "a proposal through it fails: ...". Empty if it
  // makes progress.
  std::string stall;
  std::optional<absl::StatusOr<pb::AlarmResponse>> alarms;  // only voters with a leader are queried
  std::optional<pb::HashKVResponse> hash;
  absl::Status hash_error;
  std::string metrics_page;                    // empty if the member doesn't serve /metrics on its client port
  std::map<std::string, double> metrics;       // value by name with labels, as in the page
  std::optional<double> clock_ahead;           // relative to this machine's clock, in seconds; a lower bound
  std::optional<int> certificate_days;         // until the server's certificate expires
  int64_t memory_bytes = 0, memory_limit = 0;  // without the page cache; known only to the member itself
  // The number of slow watchers: the smaller of two samples taken a second apart.
  double lagging_watchers = 0;
  // The next three are responses of Holdfast's Monitor service. They are empty for an etcd member, and may be empty if
  // a request failed with `inspection_error`.
  holdfastpb::InspectResponse inspection;
  holdfastpb::TopResponse top;
  holdfastpb::UsageResponse usage;  // the largest prefixes, if the database may be full
  absl::Status inspection_error;
  // The findings of its own local checks, with their evidence. If nullopt, `view` may have their IDs.
  std::optional<std::vector<cluster::Finding>> findings;

  // What a member that is still starting waits for, according to its /readyz page. Empty once it serves clients.
  std::string starting;
  // The member's own view of itself and its cluster. Queried directly, or else through another member, which asks
  // whichever process listens at this member's peer URL. Holdfast only.
  std::optional<cluster::MemberStatus> view;
  // True if `view` comes from a running member with the expected member ID and cluster ID. The member ID alone isn't
  // proof: a member that was bootstrapped separately may have the same ID in another cluster.
  bool is_own_view = false;
  // The peers that the member is connected to, according to `view` or its metrics; nullopt if unknown.
  std::optional<std::set<MemberId>> connected;
  // For each peer that the member failed to query, the error.
  std::map<MemberId, std::string> dial_errors;

  MemberId id() const { return MemberId(member.id()); }
  // Escaped for messages.
  std::string name() const {
    return member.name().empty() ? fmt::format("{:x}", member.id()) : printable_text(member.name());
  }
  bool responds() const { return error.ok(); }
  bool serves() const { return status.leader() != 0 && stall.empty() && !member.islearner(); }
  bool is_etcd() const { return metrics.contains("go_memstats_next_gc_bytes"); }
  // Metrics need no login, so they are available even from a member that can't authenticate clients.
  bool has_own_metrics() const { return metrics.contains(id_metric(member.id())); }
  std::optional<bool> metrics_show_leader() const {
    const auto found = metrics.find("etcd_server_has_leader");
    return found == metrics.end() ? std::nullopt : std::optional(found->second != 0);
  }
};

struct ClusterReport {
  absl::Status error;  // why no member could list the others
  // One report per member. If `error` is set, the member list is unknown, and there is one per given endpoint instead.
  std::vector<MemberReport> members;
  // Endpoints that the user gave, but that match no member: they don't respond, or belong to another cluster.
  std::vector<MemberReport> non_members;
  // By name, the status of servers that are configured to become members (--initial-cluster-state=auto), but haven't
  // joined yet.
  std::map<std::string, cluster::MemberStatus> outsiders;
  CommonRevision common;
  StateComparison state;
  bool is_from_member = false;  // collected through the peer ports
};

}  // namespace holdfast::doctor
