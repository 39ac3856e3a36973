#include "jobs/version_monitor.h"

#include <algorithm>

#include "apply/serialize.h"
#include "base/errors.h"
#include "jobs/awaitables.h"
#include "membership.pb.h"
#include "membership/version.h"
#include "server/downgrades.h"

namespace holdfast::jobs {

using membership::Version;

namespace {
constexpr env::Duration kVersionCheckInterval = std::chrono::seconds(4);
const Version kFirstVersion{3, 0, 0, {}};

absl::Status invalid_target() { return make_status(absl::StatusCode::kFailedPrecondition, "invalid downgrade target"); }
}  // namespace

QueryMemberVersions query_member_versions(const consensus::MemberInfo& member, cluster::VersionSurvey survey,
                                          std::string max_cluster_version) {
  return [&member, survey, limit = std::move(max_cluster_version)](UniqueFunction<void(cluster::MemberVersions)> done) {
    const auto cluster = member.cluster();
    const std::string version = cluster->version() ? cluster->version()->to_string() : std::string("not_decided");
    const cluster::RemoteCluster::Versions own{membership::limited_server_version(limit, cluster->version()), version,
                                               true};
    survey.query(cluster->members_except(member.member_id()),
                 [self = member.member_id(), own, done = std::move(done)](cluster::MemberVersions versions) mutable {
                   versions[self] = own;
                   done(std::move(versions));
                 });
  };
}

std::optional<Version> lowest_version(const cluster::MemberVersions& versions) {
  std::optional<Version> lowest;
  for (const auto& [id, version] : versions) {
    const auto parsed = version ? membership::parse_version(version->server) : std::nullopt;
    if (!parsed) return std::nullopt;
    lowest = lowest ? std::min(*lowest, *parsed) : *parsed;
  }
  return lowest;
}

absl::StatusOr<std::optional<Version>> next_cluster_version(const membership::RaftCluster& cluster,
                                                            const std::optional<Version>& lowest) {
  const std::optional<Version>& current = cluster.version();
  if (!current) return lowest ? lowest->without_patch() : kFirstVersion;
  if (!lowest) return std::nullopt;
  if (cluster.downgrade().enabled) {
    const auto target = membership::parse_version(cluster.downgrade().target_version);
    if (!target || *target == *current) return std::nullopt;
    if (*target != membership::allowed_downgrade(*current) || *target != membership::allowed_downgrade(*lowest))
      return invalid_target();
    return target;
  }
  if (*current < *lowest && membership::is_valid_cluster_version_change(*current, *lowest))
    return lowest->without_patch();
  return std::nullopt;
}

VersionMonitor::VersionMonitor(Parts parts, env::Duration request_timeout)
    : PeriodicJob(parts.executor, kVersionCheckInterval, FirstRun::after_interval),
      parts_(std::move(parts)),
      request_timeout_(request_timeout) {}

void VersionMonitor::check_soon() {
  parts_.executor.post([this] { run_now(); });
}

void VersionMonitor::run() {
  if (!is_busy() && parts_.member.leader() == parts_.member.member_id()) spawn(update());
}

env::Async<> VersionMonitor::update() {
  const auto versions = co_await env::call<cluster::MemberVersions>(parts_.query);
  const Version own = membership::own_version();
  for (const auto& [id, version] : versions) {
    const auto parsed = version ? membership::parse_version(version->server) : std::nullopt;
    if (parsed && own < *parsed)
      parts_.log.warn("leader found higher-versioned member", {{"local-member-version", membership::kEtcdVersion},
                                                               {"remote-member-id", id},
                                                               {"remote-member-version", version->server}});
  }
  const auto cluster = parts_.member.cluster();
  const auto next = next_cluster_version(*cluster, lowest_version(versions));
  if (!next.ok()) co_return parts_.log.error("Failed to monitor cluster version", {{"error", message(next.status())}});
  const std::optional<Version>& version = *next;
  if (!version) co_return;
  if (const std::optional<Version> current = cluster->version())
    parts_.log.audited(Audited::version, LogLevel::info, "updating cluster version using v3 API",
                       {{"from", current->major_minor()}, {"to", version->major_minor()}});
  else
    parts_.log.info("setting up initial cluster version using v3 API", {{"cluster-version", version->major_minor()}});
  membershippb::ClusterVersionSetRequest request;
  request.set_ver(version->to_string());
  const absl::Status status = co_await propose(
      parts_.proposer, {.reply_on = &parts_.executor, .deadline = parts_.executor.now() + request_timeout_},
      api::Command::cluster_version_set, apply::serialize_small(request));
  if (!status.ok()) co_return parts_.log.warn("failed to update cluster version", {{"error", message(status)}});
  parts_.log.info("cluster version is updated", {{"cluster-version", version->major_minor()}});
}

void ReleaseMonitor::run() {
  const api::Release oldest = parts_.releases.oldest();
  if (std::exchange(logged_, oldest) != oldest) {
    parts_.log.info("applying entries by the rules of the oldest member", {{"version", oldest.to_string()}});
    if (!api::is_safe_in_mixed_clusters(oldest))
      parts_.log.warn("a member runs a release of etcd that applies some entries differently from later ones",
                      {{"version", oldest.to_string()}, {"safe-since", api::safe_releases()}});
  }
  if (is_busy() || oldest == api::kOwnRelease) return;
  const api::Release present = parts_.releases.oldest_present(*parts_.member.cluster()).value_or(oldest);
  if (present > oldest) spawn(raise_to(present));
}

env::Async<> ReleaseMonitor::raise_to(api::Release present) {
  if ((co_await wait_read(parts_.reader, {.reply_on = &parts_.executor})).ok())
    parts_.releases.raise(*parts_.member.cluster(), present);
}

bool all_run(const cluster::MemberVersions& versions, const Version& target) {
  return std::all_of(versions.begin(), versions.end(), [&](const auto& entry) {
    const auto version = entry.second ? membership::parse_version(entry.second->server) : std::nullopt;
    return version && version->without_patch() == target.without_patch();
  });
}

DowngradeMonitor::DowngradeMonitor(Parts parts, env::Duration interval, env::Duration request_timeout)
    : PeriodicJob(parts.executor, interval, FirstRun::after_interval),
      parts_(std::move(parts)),
      request_timeout_(request_timeout) {}

void DowngradeMonitor::run() {
  const auto cluster = parts_.member.cluster();
  if (is_busy() || !cluster->downgrade().enabled || parts_.member.leader() != parts_.member.member_id()) return;
  const auto target = membership::parse_version(cluster->downgrade().target_version);
  if (target) spawn(end_if_all_run(*target));
}

env::Async<> DowngradeMonitor::end_if_all_run(Version target) {
  if (!all_run(co_await env::call<cluster::MemberVersions>(parts_.query), target)) co_return;
  parts_.log.audited(Audited::version, LogLevel::info, "the cluster has been downgraded",
                     {{"cluster-version", target.to_string()}});
  const absl::Status status = co_await propose(
      parts_.proposer, {.reply_on = &parts_.executor, .deadline = parts_.executor.now() + request_timeout_},
      api::Command::downgrade_info_set, server::downgrade_request(false, ""));
  if (!status.ok()) parts_.log.warn("failed to cancel downgrade", {{"error", message(status)}});
}

}  // namespace holdfast::jobs
