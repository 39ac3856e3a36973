#include "startup/cluster_finder.h"

#include <algorithm>
#include <map>
#include <ranges>
#include <set>

#include "base/errors.h"
#include "base/permanent_error.h"
#include "base/url.h"
#include "env/backoff.h"
#include "fmt/format.h"
#include "fmt/ranges.h"
#include "membership/initial_cluster.h"
#include "membership/version.h"

namespace holdfast::startup {

using membership::Version;

namespace {

// Timeouts for one peer URL: when bootstrapping a cluster, where other members may not run yet, and when joining one.
constexpr env::Duration kBootstrapTimeout = std::chrono::seconds(1);
constexpr env::Duration kJoinTimeout = std::chrono::seconds(10);
// When machines start together, DNS may not know their names yet.
constexpr env::Duration kResolveTimeout = std::chrono::seconds(30);
constexpr env::Duration kResolveRetry = std::chrono::seconds(1);

bool has_duplicate_url(const membership::InitialCluster& cluster) {
  std::set<std::string> seen;
  for (const auto& [name, urls] : cluster)
    for (const std::string& url : urls)
      if (!seen.insert(url).second) return true;
  return false;
}

absl::Status check_initial_cluster(const cluster::MemberConfig& config) {
  if (!config.initial_cluster.contains(config.name))
    return make_permanent(failed_precondition(
        fmt::format("couldn't find local name \"{}\" in the initial cluster configuration", config.name)));
  if (has_duplicate_url(config.initial_cluster))
    return make_permanent(failed_precondition(
        fmt::format("initial cluster {} has duplicate url", membership::to_string(config.initial_cluster))));
  return absl::OkStatus();
}

absl::Status describe_url_mismatch(const cluster::MemberConfig& config, const absl::Status& why) {
  const std::vector<std::string>& cluster = config.initial_cluster.at(config.name);
  const std::vector<std::string>& advertised = config.advertise_peer_urls;
  const auto missing = [](const auto& from, const auto& in) {
    std::vector<std::string> urls;
    for (const std::string& url : from)
      if (std::find(in.begin(), in.end(), url) == in.end()) urls.push_back(url);
    return urls;
  };
  if (auto urls = missing(cluster, advertised); !urls.empty()) {
    for (std::string& url : urls) url = config.name + '=' + url;
    return failed_precondition(
        fmt::format("--initial-cluster has {} but missing from --initial-advertise-peer-urls={} ({})",
                    fmt::join(urls, ","), fmt::join(advertised, ","), message(why)));
  }
  const std::string own = membership::to_string({{config.name, advertised}});
  if (auto urls = missing(advertised, cluster); !urls.empty())
    return failed_precondition(fmt::format("--initial-advertise-peer-urls has {} but missing from --initial-cluster={}",
                                           fmt::join(urls, ","), own));
  return failed_precondition(fmt::format("failed to resolve {} to match --initial-cluster={} ({})",
                                         fmt::join(advertised, ","), own, message(why)));
}

// Returns the error for an --initial-advertise-peer-urls that differs from this member's URLs in --initial-cluster.
// It is permanent unless a URL has a host name: DNS may change, and the default "localhost" stands in for the address
// of a network that isn't up yet.
absl::Status not_advertised(const cluster::MemberConfig& config, const absl::Status& why) {
  const auto has_name = [](const std::string& url) {
    const Url parts = split_url(url);
    return !parts.is_unix() && !is_ip_address(parts.hostname());
  };
  const absl::Status status = describe_url_mismatch(config, why);
  const bool may_heal = std::ranges::any_of(config.advertise_peer_urls, has_name) ||
                        std::ranges::any_of(config.initial_cluster.at(config.name), has_name);
  return may_heal ? status : make_permanent(status);
}

// Replaces host names by addresses. Keeps "localhost" and unix sockets. Unavailable if a name can't be resolved.
absl::StatusOr<std::vector<std::string>> resolved(env::NameResolver& names, const std::vector<std::string>& urls) {
  std::vector<std::string> result;
  for (const std::string& url : urls) {
    const Url parts = split_url(url);
    if (parts.is_unix() || parts.hostname() == "localhost") {
      result.push_back(url);
      continue;
    }
    auto addresses = names.addresses(parts.hostname());
    if (!addresses.ok())
      return make_status(absl::StatusCode::kUnavailable,
                         fmt::format("failed to resolve \"{}\" ({})", url, message(addresses.status())));
    // Like Go, it prefers IPv4.
    const auto ipv4 = std::ranges::find_if(*addresses, [](const std::string& each) { return !each.starts_with('['); });
    result.push_back(
        fmt::format("{}://{}:{}", parts.scheme, ipv4 != addresses->end() ? *ipv4 : addresses->front(), parts.port()));
  }
  std::sort(result.begin(), result.end());
  return result;
}

// Compares two URL lists, by resolved addresses if the texts differ. Unavailable if a name can't be resolved now.
absl::Status urls_equal(env::NameResolver& names, std::vector<std::string> a, std::vector<std::string> b) {
  if (a.size() != b.size())
    return failed_precondition(fmt::format("len([{}]) != len([{}])", fmt::join(a, " "), fmt::join(b, " ")));
  std::sort(a.begin(), a.end());
  std::sort(b.begin(), b.end());
  if (a == b) return absl::OkStatus();
  auto left = resolved(names, a);
  if (!left.ok()) return left.status();
  auto right = resolved(names, b);
  if (!right.ok()) return right.status();
  for (size_t i = 0; i < left->size(); ++i)
    if ((*left)[i] != (*right)[i])
      return failed_precondition(fmt::format("resolved urls: \"{}\" != \"{}\"", (*left)[i], (*right)[i]));
  return absl::OkStatus();
}

bool has_started(const std::vector<membership::MemberRecord>& members, MemberId id) {
  return std::ranges::any_of(members,
                             [id](const auto& member) { return member.id == id && !member.client_urls.empty(); });
}

// Formats the cluster as Go prints etcd's RaftCluster.
std::string describe(const cluster::RemoteCluster::Membership& cluster) {
  std::map<MemberId, std::string> ordered;
  for (const membership::MemberRecord& member : cluster.members)
    ordered[member.id] =
        fmt::format("&{{ID:{} RaftAttributes:{{PeerURLs:[{}] IsLearner:{}}} Attributes:{{Name:{} ClientURLs:[{}]}}}}",
                    hex_id(member.id.value), fmt::join(member.peer_urls, " "), member.is_learner, member.name,
                    fmt::join(member.client_urls, " "));
  std::vector<std::string> members;
  for (auto& [id, text] : ordered) members.push_back(std::move(text));
  return fmt::format("{{ClusterID:{} Members:[{}] RemovedMemberIDs:[]}}", hex_id(cluster.cluster.value),
                     fmt::join(members, " "));
}

}  // namespace

absl::Status verify_bootstrap(env::NameResolver& names, const cluster::MemberConfig& config) {
  RETURN_IF_ERROR(check_initial_cluster(config));
  absl::Status equal = urls_equal(names, config.advertise_peer_urls, config.initial_cluster.at(config.name));
  return equal.ok() ? equal : not_advertised(config, equal);
}

ClusterFinder::ClusterFinder(Parts parts, const cluster::MemberConfig& config)
    : parts_(std::move(parts)), config_(config) {}

env::Async<ClusterFinder::Result> ClusterFinder::find() {
  CO_RETURN_IF_ERROR(check_initial_cluster(config_));
  auto members = membership::bootstrap_members(config_.initial_cluster, config_.initial_cluster_token);
  CO_RETURN_IF_ERROR(members.status());
  members_ = *std::move(members);
  unasked_urls_ = urls_of_others();
  co_return co_await (config_.initial_cluster_state == cluster::ClusterState::existing ? join() : bootstrap());
}

const membership::MemberRecord& ClusterFinder::self() const {
  return *std::find_if(members_.begin(), members_.end(),
                       [&](const membership::MemberRecord& m) { return m.name == config_.name; });
}

ClusterFinder::Members ClusterFinder::others() const {
  Members others = members_;
  std::erase_if(others, [&](const membership::MemberRecord& member) { return member.name == config_.name; });
  return others;
}

std::vector<std::string> ClusterFinder::urls_of_others() const {
  std::vector<std::string> urls;
  for (const membership::MemberRecord& member : others())
    urls.insert(urls.end(), member.peer_urls.begin(), member.peer_urls.end());
  std::sort(urls.begin(), urls.end());
  return urls;
}

env::Async<absl::StatusOr<ClusterFinder::Membership>> ClusterFinder::query_members(env::Duration timeout) {
  while (parts_.remote != nullptr && !unasked_urls_.empty()) {
    const cluster::RemoteCluster::Request request{unasked_urls_.front(), timeout, &parts_.executor};
    unasked_urls_.erase(unasked_urls_.begin());
    auto cluster =
        co_await env::call<absl::StatusOr<Membership>>(&cluster::RemoteCluster::get_members, parts_.remote, request);
    if (cluster.ok() && cluster->members.empty())
      co_return failed_precondition("failed to get raft cluster member(s) from the given URLs");
    if (cluster.ok()) co_return cluster;
    if (config_.initial_cluster_state == cluster::ClusterState::existing)
      parts_.log.warn("failed to get cluster response",
                      {{"address", request.url + "/members"}, {"error", message(cluster.status())}});
  }
  co_return failed_precondition("could not retrieve cluster information from the given URLs");
}

env::Pending<cluster::MemberVersions> ClusterFinder::query_versions(env::Duration timeout, LogLevel failures) {
  const cluster::VersionSurvey survey{parts_.executor, parts_.remote, parts_.log, timeout, failures};
  return env::call<cluster::MemberVersions>(&cluster::VersionSurvey::query, survey, others());
}

env::Async<absl::Status> ClusterFinder::compare_urls(std::vector<std::string> a, std::vector<std::string> b) {
  for (const env::Instant deadline = parts_.executor.now() + kResolveTimeout;;) {
    const absl::Status status = urls_equal(parts_.names, a, b);
    if (!absl::IsUnavailable(status) || parts_.executor.now() + kResolveRetry > deadline) co_return status;
    parts_.log.warn("failed to resolve URL Host", {{"error", message(status)}});
    co_await env::delay(parts_.executor, env::jittered(kResolveRetry, parts_.executor.now()));
  }
}

// --- a new cluster ---

env::Async<ClusterFinder::Result> ClusterFinder::bootstrap() {
  const absl::Status equal =
      co_await compare_urls(config_.advertise_peer_urls, config_.initial_cluster.at(config_.name));
  if (!equal.ok()) co_return not_advertised(config_, equal);
  const MemberId own = self().id;
  // An initial member may start late, so a cluster that has had a leader counts for more than a record.
  absl::StatusOr<Membership> cluster;
  while (true) {
    cluster = co_await query_members(kBootstrapTimeout);
    const auto is_published = [](const membership::MemberRecord& member) { return !member.client_urls.empty(); };
    if (cluster.ok() && std::ranges::any_of(cluster->members, is_published)) break;
    const absl::Status objection = parts_.check_may_bootstrap();
    if (objection.ok() || (cluster.ok() && co_await does_another_start_over())) break;
    parts_.on_wait(std::string(message(objection)));
    co_await env::delay(parts_.executor, kBootstrapTimeout);
    unasked_urls_ = urls_of_others();
  }
  // MEM-12: a member that lost its disk must not bootstrap the cluster again, because it may already have voted.
  if (cluster.ok()) {
    if (has_started(cluster->members, own))
      co_return failed_precondition(fmt::format("member {} has already been bootstrapped", hex_id(own.value)));
    CO_RETURN_IF_ERROR(cluster::check_none_too_old(co_await query_versions(kBootstrapTimeout, LogLevel::debug)));
  }
  if (parts_.discovery != nullptr) CO_RETURN_IF_ERROR(co_await discover());
  co_return cluster::ClusterOrigin{.kind = cluster::ClusterOrigin::Kind::bootstrapped,
                                   .self = own,
                                   .cluster = membership::bootstrap_cluster_id(members_),
                                   .members = members_};
}

env::Async<bool> ClusterFinder::does_another_start_over() {
  const cluster::StatusSurvey survey{parts_.executor, parts_.remote, kBootstrapTimeout};
  const auto statuses =
      co_await env::call<cluster::MemberStatuses>(&cluster::StatusSurvey::query_members, survey, others());
  co_return std::ranges::any_of(statuses,
                                [](const auto& each) { return each.second.ok() && each.second->starts_over; });
}

// Replaces the members from the flags.
env::Async<absl::Status> ClusterFinder::discover() {
  parts_.log.info("Bootstrapping cluster using v3 discovery.");
  const auto text = co_await env::call<absl::StatusOr<std::string>>(
      &Discovery::join, parts_.discovery, self().id, membership::to_string(config_.initial_cluster), parts_.executor);
  if (!text.ok())
    co_return failed_precondition(fmt::format("failed to join discovery cluster ({})", message(text.status())));
  const auto cluster = membership::parse_initial_cluster(*text);
  CO_RETURN_IF_ERROR(cluster.status());
  if (has_duplicate_url(*cluster))
    co_return failed_precondition(
        fmt::format("discovery cluster {} has duplicate url", membership::to_string(*cluster)));
  auto members = membership::bootstrap_members(*cluster, config_.initial_cluster_token);
  CO_RETURN_IF_ERROR(members.status());
  members_ = *std::move(members);
  co_return absl::OkStatus();
}

// --- an existing cluster ---

env::Async<ClusterFinder::Result> ClusterFinder::join() {
  if (parts_.discovery != nullptr)
    co_return failed_precondition("discovery URL should not be set when joining existing initial cluster");
  const absl::StatusOr<Membership> existing = co_await find_matching_membership();
  CO_RETURN_IF_ERROR(existing.status());
  std::ranges::sort(members_, {}, &membership::MemberRecord::id);
  const cluster::MemberVersions versions = co_await query_versions(config_.request_timeout(), LogLevel::warn);
  CO_RETURN_IF_ERROR(cluster::check_none_too_old(versions));
  if (!is_compatible(versions, co_await is_downgrading(), parts_.log))
    co_return failed_precondition("incompatible with current running cluster");
  if (std::ranges::count_if(existing->members, &membership::MemberRecord::is_learner) > config_.max_learners)
    co_return failed_precondition("membership: too many learner members in cluster");
  co_return cluster::ClusterOrigin{.kind = cluster::ClusterOrigin::Kind::joined,
                                   .self = self().id,
                                   .cluster = existing->cluster,
                                   .members = members_,
                                   .remotes = existing->members};
}

// Unlike etcd, asks the next peer if a list differs from the flags. That peer may lag, and may be unable to catch up
// until this member votes.
env::Async<absl::StatusOr<ClusterFinder::Membership>> ClusterFinder::find_matching_membership() {
  absl::Status mismatch;  // of the first list
  Membership existing;
  Members seen;  // in any list
  for (bool is_found = false; !is_found;) {
    absl::StatusOr<Membership> cluster = co_await query_members(kJoinTimeout);
    if (!cluster.ok() && !mismatch.ok()) co_return mismatch;
    if (!cluster.ok())
      co_return failed_precondition(
          fmt::format("cannot fetch cluster info from peer urls: {}", message(cluster.status())));
    if (!mismatch.ok() && cluster->cluster != existing.cluster) continue;
    existing = *std::move(cluster);
    seen.insert(seen.end(), existing.members.begin(), existing.members.end());
    const std::string reason = co_await match(existing.members);
    if (!reason.empty())
      mismatch.Update(failed_precondition(fmt::format("error validating peerURLs {}: {}", describe(existing), reason)));
    is_found = reason.empty() && (mismatch.ok() || !has_started(seen, self().id));
  }
  // If the peers disagree, the matching list may be the outdated one, so no peer may have seen this ID in use.
  while (!mismatch.ok()) {
    const absl::StatusOr<Membership> other = co_await query_members(kJoinTimeout);
    if (!other.ok()) break;
    if (has_started(other->members, self().id)) co_return mismatch;
  }
  co_return existing;
}

// Gives each member in the flags the ID of the existing one with the same URLs. Returns why that fails, or "".
env::Async<std::string> ClusterFinder::match(Members existing) {
  if (existing.size() != members_.size()) co_return "member count is unequal";
  auto free = std::views::iota(size_t{0}, members_.size()) | std::ranges::to<std::vector>();
  for (auto member = existing.begin(); member != existing.end();) {
    absl::Status last;
    const auto found = std::ranges::find_if(free, [&](size_t candidate) {
      last = urls_equal(parts_.names, member->peer_urls, members_[candidate].peer_urls);
      return last.ok();
    });
    if (found != free.end()) {
      members_[*found].id = member->id;
      members_[*found].is_learner = false;  // the log will set it
      free.erase(found);
      ++member;
      continue;
    }
    // If a name can't be resolved, it waits until it can, and then matches this member again.
    if (absl::IsUnavailable(last)) {
      last = co_await compare_urls(member->peer_urls, members_[free.back()].peer_urls);
      if (!absl::IsUnavailable(last)) continue;
    }
    co_return fmt::format("PeerURLs: no match found for existing member ({}, [{}]), last resolver error ({})",
                          hex_id(member->id.value), fmt::join(member->peer_urls, " "), message(last));
  }
  co_return "";
}

env::Async<bool> ClusterFinder::is_downgrading() {
  for (const std::string& url : urls_of_others()) {
    const cluster::RemoteCluster::Request request{url, config_.request_timeout(), &parts_.executor};
    const auto downgrading =
        co_await env::call<absl::StatusOr<bool>>(&cluster::RemoteCluster::is_downgrading, parts_.remote, request);
    if (downgrading.ok()) co_return *downgrading;
  }
  co_return false;
}

bool is_compatible(const cluster::MemberVersions& versions, bool downgrading, Logger& log) {
  Version lowest{3, 0, 0, {}};
  Version highest = membership::own_version().without_patch();
  if (downgrading) lowest = highest = Version{highest.major, highest.minor + 1, 0, {}};
  bool any = false;
  for (const auto& [id, response] : versions) {
    if (!response) continue;
    const auto cluster = membership::parse_version(response->cluster);
    if (!cluster) {
      log.warn("failed to parse cluster version of remote member",
               {{"remote-member-id", id}, {"remote-member-cluster-version", response->cluster}});
      continue;
    }
    if (*cluster < lowest || highest < *cluster) {
      log.warn(*cluster < lowest ? "cluster version of remote member is not compatible; too low"
                                 : "cluster version of remote member is not compatible; too high",
               {{"remote-member-id", id},
                {"remote-member-cluster-version", cluster->to_string()},
                {"minimum-cluster-version-supported", lowest.to_string()},
                {"maximum-cluster-version-supported", highest.to_string()}});
      return false;
    }
    any = true;
  }
  return any;
}

}  // namespace holdfast::startup
