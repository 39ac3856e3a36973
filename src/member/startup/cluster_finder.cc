#include "startup/cluster_finder.h"

#include <algorithm>
#include <map>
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

ClusterFinder::ClusterFinder(Parts parts, const cluster::MemberConfig& config) : parts_(parts), config_(config) {}

void ClusterFinder::find(Done done) {
  parts_.executor.post([this, done = std::move(done)]() mutable {
    done_ = std::move(done);
    if (absl::Status s = check_initial_cluster(config_); !s.ok()) return finish(std::move(s));
    auto members = membership::bootstrap_members(config_.initial_cluster, config_.initial_cluster_token);
    if (!members.ok()) return finish(members.status());
    members_ = *std::move(members);
    unasked_urls_ = urls_of_others();
    if (config_.initial_cluster_state == cluster::ClusterState::existing) return join();
    bootstrap();
  });
}

void ClusterFinder::finish(absl::StatusOr<cluster::ClusterOrigin> origin) {
  std::exchange(done_, nullptr)(std::move(origin));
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

void ClusterFinder::query_members(env::Duration timeout,
                                  UniqueFunction<void(absl::StatusOr<cluster::RemoteCluster::Membership>)> done) {
  if (parts_.remote == nullptr || unasked_urls_.empty())
    return done(failed_precondition("could not retrieve cluster information from the given URLs"));
  const std::string url = unasked_urls_.front();
  unasked_urls_.erase(unasked_urls_.begin());
  const cluster::RemoteCluster::Request request{url, timeout, &parts_.executor};
  parts_.remote->get_members(request, [this, url, timeout, done = std::move(done)](
                                          absl::StatusOr<cluster::RemoteCluster::Membership> cluster) mutable {
    if (!cluster.ok()) {
      if (config_.initial_cluster_state == cluster::ClusterState::existing)
        parts_.log.warn("failed to get cluster response",
                        {{"address", url + "/members"}, {"error", message(cluster.status())}});
      return query_members(timeout, std::move(done));
    }
    if (cluster->members.empty())
      return done(failed_precondition("failed to get raft cluster member(s) from the given URLs"));
    done(std::move(cluster));
  });
}

void ClusterFinder::compare_urls(std::vector<std::string> a, std::vector<std::string> b, env::Instant deadline,
                                 Next next) {
  absl::Status status = urls_equal(parts_.names, a, b);
  if (status.code() != absl::StatusCode::kUnavailable || parts_.executor.now() + kResolveRetry > deadline)
    return next(std::move(status));
  parts_.log.warn("failed to resolve URL Host", {{"error", message(status)}});
  parts_.executor.post_after(env::jittered(kResolveRetry, parts_.executor.now()),
                             [this, a = std::move(a), b = std::move(b), deadline, next = std::move(next)]() mutable {
                               compare_urls(std::move(a), std::move(b), deadline, std::move(next));
                             });
}

// --- a new cluster ---

void ClusterFinder::bootstrap() {
  compare_urls(config_.advertise_peer_urls, config_.initial_cluster.at(config_.name),
               parts_.executor.now() + kResolveTimeout, [this](absl::Status equal) {
                 if (!equal.ok()) return finish(not_advertised(config_, equal));
                 query_bootstrapped();
               });
}

// MEM-12: a member that lost its disk must not bootstrap the cluster again, because it may already have voted.
void ClusterFinder::query_bootstrapped() {
  query_members(kBootstrapTimeout, [this](absl::StatusOr<cluster::RemoteCluster::Membership> cluster) {
    if (!cluster.ok()) return discover();
    for (const membership::MemberRecord& member : cluster->members)
      if (member.id == self().id && !member.client_urls.empty())
        return finish(
            failed_precondition(fmt::format("member {} has already been bootstrapped", hex_id(member.id.value))));
    const cluster::VersionSurvey survey{parts_.executor, parts_.remote, parts_.log, kBootstrapTimeout, LogLevel::debug};
    survey.query(others(), [this](const cluster::MemberVersions& versions) {
      if (absl::Status status = cluster::check_none_too_old(versions); !status.ok()) return finish(std::move(status));
      discover();
    });
  });
}

void ClusterFinder::discover() {
  const auto bootstrap_with = [this](MemberId own) {
    finish(cluster::ClusterOrigin{.kind = cluster::ClusterOrigin::Kind::bootstrapped,
                                  .self = own,
                                  .cluster = membership::bootstrap_cluster_id(members_),
                                  .members = members_});
  };
  const MemberId own = self().id;
  if (parts_.discovery == nullptr) return bootstrap_with(own);
  parts_.log.info("Bootstrapping cluster using v3 discovery.");
  parts_.discovery->join(own, membership::to_string(config_.initial_cluster), parts_.executor,
                         [this, own, bootstrap_with](absl::StatusOr<std::string> text) {
                           if (!text.ok())
                             return finish(failed_precondition(
                                 fmt::format("failed to join discovery cluster ({})", message(text.status()))));
                           auto cluster = membership::parse_initial_cluster(*text);
                           if (!cluster.ok()) return finish(cluster.status());
                           if (has_duplicate_url(*cluster))
                             return finish(failed_precondition(fmt::format("discovery cluster {} has duplicate url",
                                                                           membership::to_string(*cluster))));
                           auto members = membership::bootstrap_members(*cluster, config_.initial_cluster_token);
                           if (!members.ok()) return finish(members.status());
                           members_ = *std::move(members);
                           bootstrap_with(own);
                         });
}

// --- an existing cluster ---

void ClusterFinder::join() {
  if (parts_.discovery != nullptr)
    return finish(failed_precondition("discovery URL should not be set when joining existing initial cluster"));
  query_membership();
}

void ClusterFinder::query_membership() {
  query_members(kJoinTimeout, [this](absl::StatusOr<cluster::RemoteCluster::Membership> cluster) {
    if (!cluster.ok() && !mismatch_.ok()) return finish(mismatch_);
    if (!cluster.ok())
      return finish(
          failed_precondition(fmt::format("cannot fetch cluster info from peer urls: {}", message(cluster.status()))));
    if (!mismatch_.ok() && cluster->cluster != existing_.cluster) return query_membership();
    existing_ = *std::move(cluster);
    for (const membership::MemberRecord& member : existing_.members)
      if (!member.client_urls.empty()) started_.insert(member.id);
    if (existing_.members.size() != members_.size()) return on_mismatch("member count is unequal");
    std::vector<size_t> free(members_.size());
    for (size_t i = 0; i < free.size(); ++i) free[i] = i;
    match(0, std::move(free));
  });
}

// Unlike etcd, asks the next peer. This one may lag, and may be unable to catch up until this member votes.
void ClusterFinder::on_mismatch(std::string_view reason) {
  mismatch_.Update(failed_precondition(fmt::format("error validating peerURLs {}: {}", describe(existing_), reason)));
  query_membership();
}

// If the peers disagree, the matching list may be the outdated one, so no peer may have seen this ID in use.
void ClusterFinder::on_match() {
  if (mismatch_.ok()) return check_compatible();
  if (started_.contains(self().id)) return query_membership();
  query_members(kJoinTimeout, [this](absl::StatusOr<cluster::RemoteCluster::Membership> other) {
    if (!other.ok()) return check_compatible();
    for (const membership::MemberRecord& member : other->members)
      if (member.id == self().id && !member.client_urls.empty()) return finish(mismatch_);
    on_match();
  });
}

// Finds the member in the flags that has the same URLs as the cluster's member number `existing`, and sets its id. Then
// continues with the next member.
void ClusterFinder::match(size_t existing, std::vector<size_t> free) {
  if (existing == existing_.members.size()) return on_match();
  const membership::MemberRecord& member = existing_.members[existing];
  absl::Status last;
  for (size_t i = 0; i < free.size(); ++i) {
    membership::MemberRecord& candidate = members_[free[i]];
    absl::Status equal = urls_equal(parts_.names, member.peer_urls, candidate.peer_urls);
    if (equal.ok()) {
      candidate.id = member.id;
      candidate.is_learner = false;  // the log will set it
      free.erase(free.begin() + static_cast<ptrdiff_t>(i));
      return match(existing + 1, std::move(free));
    }
    last = std::move(equal);
  }
  const auto refuse = [this, member](const absl::Status& why) {
    on_mismatch(fmt::format("PeerURLs: no match found for existing member ({}, [{}]), last resolver error ({})",
                            hex_id(member.id.value), fmt::join(member.peer_urls, " "), message(why)));
  };
  if (free.empty() || last.code() != absl::StatusCode::kUnavailable) return refuse(last);
  // A name can't be resolved: retry until it can, then match this member again.
  const std::vector<std::string> candidate = members_[free.back()].peer_urls;
  compare_urls(member.peer_urls, candidate, parts_.executor.now() + kResolveTimeout,
               [this, existing, free = std::move(free), refuse](absl::Status equal) mutable {
                 if (equal.code() == absl::StatusCode::kUnavailable) return refuse(equal);
                 match(existing, std::move(free));
               });
}

void ClusterFinder::check_compatible() {
  std::sort(members_.begin(), members_.end(),
            [](const membership::MemberRecord& a, const membership::MemberRecord& b) { return a.id < b.id; });
  const cluster::VersionSurvey survey{parts_.executor, parts_.remote, parts_.log, config_.request_timeout()};
  survey.query(others(), [this](cluster::MemberVersions versions) {
    if (absl::Status status = cluster::check_none_too_old(versions); !status.ok()) return finish(std::move(status));
    versions_ = std::move(versions);
    query_downgrading(0);
  });
}

void ClusterFinder::query_downgrading(size_t next) {
  const std::vector<std::string> urls = urls_of_others();
  if (parts_.remote == nullptr || next >= urls.size()) return check_versions(false);
  parts_.remote->is_downgrading({urls[next], config_.request_timeout(), &parts_.executor},
                                [this, next](absl::StatusOr<bool> downgrading) {
                                  if (downgrading.ok()) return check_versions(*downgrading);
                                  query_downgrading(next + 1);
                                });
}

void ClusterFinder::check_versions(bool downgrading) {
  if (!is_compatible(versions_, downgrading, parts_.log))
    return finish(failed_precondition("incompatible with current running cluster"));
  const auto learners = std::count_if(existing_.members.begin(), existing_.members.end(),
                                      [](const membership::MemberRecord& m) { return m.is_learner; });
  if (learners > config_.max_learners)
    return finish(failed_precondition("membership: too many learner members in cluster"));
  finish(cluster::ClusterOrigin{.kind = cluster::ClusterOrigin::Kind::joined,
                                .self = self().id,
                                .cluster = existing_.cluster,
                                .members = members_,
                                .remotes = existing_.members});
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
