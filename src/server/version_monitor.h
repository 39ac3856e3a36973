// VersionMonitor keeps the cluster version up to date: the lowest "major.minor" that all members run, or the target of
// an enabled downgrade (etcd es/version/monitor.go; VER-01, VER-08, TRP-51). Only the leader does this, every four
// seconds and when it has applied the first entry of its term. If a member doesn't answer, the version stays as it is.
// A cluster that has no version yet then gets 3.0.0.
//
// ClusterAttributes proposes changes of the cluster version and of members' names and client URLs, in the encoding (v2
// or v3) that the oldest member can read. Free functions choose that encoding, ask the members for their versions, and
// compute the next cluster version.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "base/log.h"
#include "consensus/member_info.h"
#include "consensus/peers.h"
#include "consensus/request_path.h"
#include "env/executor.h"
#include "membership/v2_store.h"
#include "server/periodic_job.h"
#include "startup/remote_cluster.h"

namespace holdfast::server {

enum class AttributeForm : uint8_t { v2, v3 };

// Returns the encoding that all members can read. The cluster version decides if it is above 3.0.0. etcd also sets
// 3.0.0 when it doesn't know better; then the versions of the members that answered decide.
AttributeForm attribute_form(const std::optional<membership::Version>& cluster, const startup::MemberVersions& members);
// Returns whether attribute_form() may be wrong, because the cluster version is undecided and a member's version is
// unknown. A v3 request in the log makes a 3.4 member crash at every start, so the caller must ask again after
// kSilencePause. It retries without limit while the member is connected and thus only busy, but for at most kSilenceMax
// if the member seems to be down: a cluster must be able to start without it.
enum class MissingVersion : uint8_t { none, member_down, member_connected };
MissingVersion missing_version(const std::optional<membership::Version>& cluster,
                               const startup::MemberVersions& members, const consensus::Peers& peers);
inline constexpr env::Duration kSilenceMax = std::chrono::seconds(5);
inline constexpr env::Duration kSilencePause = std::chrono::milliseconds(100);
// Returns whether to ask again. `asked_for` is the time since the first attempt.
inline bool ask_again(MissingVersion doubt, env::Duration asked_for) {
  return doubt == MissingVersion::member_connected || (doubt == MissingVersion::member_down && asked_for < kSilenceMax);
}

// Proposes changes of the cluster version and of the members' names and client URLs. There are two encodings: v2
// requests, which are all that etcd 3.4 can read, and v3 requests, which are all that etcd 3.7 can read (MEM-08,
// MEM-10, VER-01). The oldest member decides which one is used. Thread-safe. Calls `done` as Proposer::propose() does.
class ClusterAttributes {
 public:
  ClusterAttributes(consensus::Proposer& proposer, consensus::V2Proposer& v2_proposer)
      : proposer_(proposer), v2_proposer_(v2_proposer) {}

  void set_version(const consensus::CallContext& context, AttributeForm form, const membership::Version& version,
                   consensus::ProposalDone done);
  void set_attributes(const consensus::CallContext& context, AttributeForm form, MemberId member,
                      const membership::Attributes& attributes, consensus::ProposalDone done);

 private:
  consensus::Proposer& proposer_;
  consensus::V2Proposer& v2_proposer_;
};

// Returns the versions of all members, including this one. The callback runs on the executor of the `survey`.
using AskMemberVersions = std::function<void(UniqueFunction<void(startup::MemberVersions)>)>;
AskMemberVersions ask_member_versions(const consensus::MemberInfo& member, startup::VersionSurvey survey);

class VersionMonitor : public PeriodicJob {
 public:
  struct Parts {
    env::Executor& executor;
    ClusterAttributes& shared;
    const consensus::MemberInfo& member;
    const consensus::Peers& peers;
    AskMemberVersions ask;
    Logger& log;
  };
  VersionMonitor(Parts parts, env::Duration request_timeout);

  // Any thread. Checks the version now, without waiting for the next interval.
  void check_soon();

 private:
  void run() override;
  void decide(const startup::MemberVersions& versions);
  void propose(const membership::Version& version, AttributeForm form);

  Parts parts_;
  const env::Duration request_timeout_;
  bool busy_ = false;
  std::optional<env::Instant> guessing_since_;
};

// Returns the lowest server version; nullopt if one is missing or malformed.
std::optional<membership::Version> lowest_version(const startup::MemberVersions& versions);
// Returns the version that the cluster must change to; nullopt if it stays. FailedPrecondition if a downgrade's target
// is invalid.
absl::StatusOr<std::optional<membership::Version>> next_cluster_version(
    const membership::RaftCluster& cluster, const std::optional<membership::Version>& lowest);

}  // namespace holdfast::server
