// ClusterReport holds what `holdfastctl doctor` has collected from the members. It is the input of diagnose().
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/str_join.h"
#include "cluster/member_status.h"
#include "fmt/format.h"
#include "monitor.pb.h"
#include "rpc.pb.h"

namespace holdfast::doctor {

namespace pb = etcdserverpb;

struct StateComparison {
  // For each part that differs, such as "leases": the endpoints, grouped by what they have.
  using Groups = std::vector<std::vector<std::string>>;
  std::map<std::string, Groups> different;
  Groups passwords;  // if their hashes differ. That is harmless if the passwords were set under etcd 3.4.
  std::set<std::string> unsettled;               // parts that changed during each attempt
  std::map<std::string, absl::Status> left_out;  // by endpoint; Unimplemented for an etcd member
  size_t compared = 0;                           // endpoints
};

// The revision at which to compare the keys: the highest that an endpoint has.
struct CommonRevision {
  int64_t revision = 0;
  std::vector<std::string> lacking;  // endpoints that don't have it after a linearizable read, so they differ
  bool has_timed_out = false;        // one of these reads
};

// Returns "a, b and c" for the groups {a, b} and {c}.
inline std::string list_groups(const StateComparison::Groups& groups) {
  return absl::StrJoin(groups, " and ",
                       [](std::string* out, const auto& group) { *out += absl::StrJoin(group, ", "); });
}

inline std::string id_metric(uint64_t member) { return fmt::format("etcd_server_id{{server_id=\"{:x}\"}}", member); }

struct MemberReport {
  pb::Member member;
  std::string endpoint;       // the client URL that responded, or the first one; empty if the member was never started
  absl::Status error;         // why the member doesn't respond to this machine, with the cause
  pb::StatusResponse status;  // empty if it doesn't respond
  std::string stall;          // what it fails to do although it knows a leader; empty if it makes progress
  std::optional<absl::StatusOr<pb::AlarmResponse>> alarms;  // only voters with a leader are queried
  std::optional<pb::HashKVResponse> hash;
  absl::Status hash_error;
  std::string metrics_page;               // empty if the member doesn't serve /metrics on its client port
  std::map<std::string, double> metrics;  // value by name with labels, as in the page
  std::optional<double> clock_ahead;      // relative to this machine's clock, in seconds; a lower bound
  std::optional<int> certificate_days;    // until the server's certificate expires
  double lagging_watchers = 0;            // behind in two samples, a second apart
  // Empty for an etcd member, and after `inspection_error`.
  holdfastpb::InspectResponse inspection;
  holdfastpb::TopResponse top;
  holdfastpb::UsageResponse usage;  // the largest prefixes, if the database may be full
  absl::Status inspection_error;

  std::string starting;  // what /readyz says that it waits for; empty once it serves
  // The status that the process at its peer URL reports, to this machine or to another member. Holdfast only.
  std::optional<cluster::MemberStatus> view;
  // True if that process runs as this member. One that was started alone may have the same ID in another cluster.
  bool is_own_view = false;
  std::optional<std::set<MemberId>> connected;  // its peers; unknown if neither it nor its metrics report them
  std::map<MemberId, std::string> dial_errors;  // of its calls to its peers

  MemberId id() const { return MemberId(member.id()); }
  std::string name() const { return member.name().empty() ? fmt::format("{:x}", member.id()) : member.name(); }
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
  absl::Status error;                     // why no member could list the others
  std::vector<MemberReport> members;      // after `error`: the given endpoints, with what they expose without gRPC
  std::vector<MemberReport> non_members;  // given endpoints of no member: unresponsive or in another cluster
  std::map<std::string, cluster::MemberStatus> outsiders;  // desired members that haven't joined, by name
  CommonRevision common;
  StateComparison state;
};

}  // namespace holdfast::doctor
