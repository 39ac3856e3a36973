#include "startup/discovery.h"

#include <algorithm>
#include <charconv>
#include <map>
#include <utility>

#include "base/errors.h"
#include "base/text.h"
#include "base/url.h"
#include "fmt/format.h"
#include "fmt/ranges.h"
#include "membership/initial_cluster.h"

namespace holdfast::startup {

namespace {

// Returns "address:port". Prefers an IPv4 address, as Go's ResolveTCPAddr does.
absl::StatusOr<std::string> resolve(env::NameResolver& names, const std::string& host, std::string_view port) {
  auto addresses = names.addresses(host);
  if (!addresses.ok()) return addresses.status();
  const auto v4 =
      std::find_if(addresses->begin(), addresses->end(), [](const std::string& a) { return !a.contains(':'); });
  return fmt::format("{}:{}", v4 == addresses->end() ? addresses->front() : *v4, port);
}

// Maps the resolved address of each advertised URL to the URL.
absl::StatusOr<std::map<std::string, std::string>> own_addresses(env::NameResolver& names,
                                                                 const std::vector<std::string>& advertised) {
  std::map<std::string, std::string> own;
  for (const std::string& url : advertised) {
    const Url parts = split_url(url);
    if (parts.port().empty())
      return failed_precondition(fmt::format("address {}: missing port in address", parts.socket_path()));
    auto address = resolve(names, parts.hostname(), parts.port());
    if (!address.ok()) return address.status();
    own[*address] = url;
  }
  return own;
}

struct Service {
  std::string scheme;
  std::string name;  // "etcd-server-ssl-suffix"
};

absl::StatusOr<std::vector<std::string>> members_from_dns(env::NameResolver& names, const Service& service,
                                                          const std::string& domain, const std::string& own_name,
                                                          const std::vector<std::string>& advertised) {
  auto own = own_addresses(names, advertised);
  if (!own.ok()) return own.status();
  const auto none = [&](const absl::Status& why) {
    return failed_precondition(fmt::format("error querying DNS SRV records for _{} {}", service.name, message(why)));
  };
  auto records = names.services(fmt::format("_{}._tcp.{}", service.name, domain));
  if (!records.ok()) return none(records.status());
  std::vector<std::string> members;
  absl::Status last;
  int unnamed = 0;
  for (const env::NameResolver::Service& record : *records) {
    std::string host = record.target;
    if (host.ends_with('.')) host.pop_back();
    auto address = resolve(names, host, fmt::format("{}", record.port));
    if (!address.ok()) {
      last = address.status();
      continue;
    }
    const std::string url = fmt::format("{}://{}:{}", service.scheme, host, record.port);
    const auto mine = own->find(*address);
    if (mine != own->end() && split_url(mine->second).scheme != service.scheme) {
      last =
          failed_precondition(fmt::format("bootstrap at {} from DNS for {} has scheme mismatch with expected peer {}",
                                          url, service.name, mine->second));
      continue;
    }
    members.push_back(fmt::format("{}={}", mine != own->end() ? own_name : fmt::format("{}", unnamed++), url));
  }
  if (members.empty() && !last.ok()) return none(last);
  return members;
}

}  // namespace

absl::StatusOr<std::string> initial_cluster_from_dns(env::NameResolver& names, Logger& log, const std::string& domain,
                                                     const std::string& suffix, const std::string& name,
                                                     const std::vector<std::string>& advertised) {
  std::vector<std::string> members;
  std::vector<std::string> errors;
  for (const auto& [scheme, base] :
       {std::pair<std::string, std::string>{"https", "etcd-server-ssl"}, {"http", "etcd-server"}}) {
    const Service service{scheme, suffix.empty() ? base : base + '-' + suffix};
    auto found = members_from_dns(names, service, domain, name, advertised);
    if (!found.ok()) errors.emplace_back(message(found.status()));
    log.info(fmt::format("get cluster for {} SRV", base),
             {{"service-scheme", scheme},
              {"service-name", service.name},
              {"server-name", name},
              {"discovery-srv", domain},
              {"advertise-peer-urls", advertised},
              {"found-cluster", found.ok() ? *found : std::vector<std::string>()},
              {"error", found.ok() ? "" : message(found.status())}});
    if (found.ok()) members.insert(members.end(), found->begin(), found->end());
  }
  const std::string why = fmt::format("{}", fmt::join(errors, "\n"));
  if (!errors.empty()) log.warn("failed to resolve during SRV discovery", {{"error", why}});
  if (members.empty()) return failed_precondition(why);
  for (const std::string& member : members) log.info("got bootstrap from DNS for etcd-server", {{"node", member}});
  const bool has_self = std::any_of(members.begin(), members.end(),
                                    [&](const std::string& member) { return member.starts_with(name + '='); });
  if (!has_self) return failed_precondition(fmt::format("cannot find local etcd member \"{}\" in SRV records", name));
  return fmt::format("{}", fmt::join(members, ","));
}

namespace {

constexpr std::string_view kRegistry = "/_etcd/registry";

// Like Go's path.Join, so that all members derive the same keys from a token with slashes.
std::string join_path(std::string_view base, std::string_view tail) {
  std::vector<std::string> parts;
  const std::string all = fmt::format("{}/{}", base, tail);
  for (size_t from = 0; from < all.size();) {
    const size_t slash = std::min(all.find('/', from), all.size());
    const std::string part = all.substr(from, slash - from);
    from = slash + 1;
    if (part.empty() || part == ".") continue;
    if (part != "..")
      parts.push_back(part);
    else if (!parts.empty())
      parts.pop_back();
  }
  return fmt::format("/{}", fmt::join(parts, "/"));
}

// Returns 0 if `text` isn't a valid size.
size_t parse_size(std::string_view text) {
  if (text.starts_with('+')) text.remove_prefix(1);
  int64_t size = 0;
  const auto parsed = std::from_chars(text.data(), text.data() + text.size(), size);
  if (parsed.ec != std::errc() || parsed.ptr != text.data() + text.size() || size <= 0) return 0;
  return static_cast<size_t>(size);
}

}  // namespace

V3Discovery::V3Discovery(DiscoveryStore& store, Logger& log, std::string token, std::vector<std::string> endpoints)
    : store_(store), log_(log), token_(std::move(token)), endpoints_(std::move(endpoints)) {
  const std::string cluster = join_path(kRegistry, token_);
  size_key_ = join_path(cluster, "_config/size");
  members_prefix_ = join_path(cluster, "members");
}

std::string V3Discovery::member_key() const { return join_path(members_prefix_, hex_id(self_.value)); }

void V3Discovery::join(MemberId self, const std::string& own_urls, env::Executor& executor,
                       UniqueFunction<void(absl::StatusOr<std::string>)> done) {
  self_ = self;
  own_urls_ = own_urls;
  executor_ = &executor;
  done_ = std::move(done);
  store_.open(executor, [this](absl::Status opened) {
    if (!opened.ok()) return finish(std::move(opened));
    // Check first, so that nothing is written if the cluster is already full.
    check_cluster([this] { register_self([this] { check_cluster([this] { wait_for_members(); }); }); });
  });
}

void V3Discovery::finish(absl::StatusOr<std::string> result) {
  if (result.ok()) {
    log_.info("discovery joined cluster successfully",
              {{"discovery-token", token_}, {"discovery-endpoints", endpoints_}, {"cluster", *result}});
  } else {
    log_.error("discovery failed to join cluster",
               {{"discovery-token", token_}, {"discovery-endpoints", endpoints_}, {"error", message(result.status())}});
    log_.warn("failed to bootstrap; discovery token was already used",
              {{"discovery-token", token_}, {"discovery-endpoints", endpoints_}});
    log_.warn("do not reuse discovery token; generate a new one to bootstrap a cluster");
  }
  std::exchange(done_, nullptr)(std::move(result));
}

void V3Discovery::warn(std::string_view text, const std::string& key, const absl::Status& why) {
  log_.warn(text, {{"discovery-token", token_}, {"key", key}, {"error", message(why)}});
}

void V3Discovery::retry(std::string_view step, Next again) {
  const env::Duration pause = backoff_.next(executor_->now());
  log_.warn("retry connecting to discovery service", {{"reason", step}, {"backoff-seconds", env::in_seconds(pause)}});
  executor_->post_after(pause, std::move(again));
}

// --- registered members ---

void V3Discovery::check_cluster(Next next) {
  store_.get(size_key_, [this, next = std::move(next)](absl::StatusOr<DiscoveryStore::Response> response) mutable {
    if (!response.ok()) {
      warn("failed to get cluster size from discovery service", size_key_, response.status());
      return retry("cluster status check",
                   [this, next = std::move(next)]() mutable { check_cluster(std::move(next)); });
    }
    if (response->pairs.empty()) return finish(failed_precondition("discovery: size key not found"));
    size_ = parse_size(response->pairs.front().value);
    if (size_ == 0) return finish(failed_precondition("discovery: size key is bad"));
    query_members(std::move(next));
  });
}

void V3Discovery::query_members(Next next) {
  store_.get_prefix(
      members_prefix_, [this, next = std::move(next)](absl::StatusOr<DiscoveryStore::Response> response) mutable {
        if (!response.ok()) {
          warn("failed to get cluster members from discovery service", members_prefix_, response.status());
          return retry("cluster status check",
                       [this, next = std::move(next)]() mutable { check_cluster(std::move(next)); });
        }
        backoff_.reset();
        members_.clear();
        revision_ = response->revision;
        for (const DiscoveryStore::Pair& pair : response->pairs) add(pair);
        if (is_full_without_self()) return finish(failed_precondition("discovery: cluster is full"));
        next();
      });
}

bool V3Discovery::is_full_without_self() const {
  const auto end = members_.begin() + static_cast<ptrdiff_t>(std::min(size_, members_.size()));
  return members_.size() >= size_ &&
         std::none_of(members_.begin(), end, [key = member_key()](const Registered& m) { return m.key == key; });
}

void V3Discovery::add(const DiscoveryStore::Pair& pair) {
  const std::string key(trim(pair.key)), urls(trim(pair.value));
  const auto say = [&](LogLevel level, std::string_view text) {
    if (log_.enabled(level)) log_.write(level, text, {{"memberKey", key}, {"memberInfo", urls}}, __FILE__, __LINE__);
  };
  if (!urls.contains('=')) return say(LogLevel::warn, "invalid peer info returned from discovery service");
  if (std::any_of(members_.begin(), members_.end(), [&](const Registered& m) { return m.key == key; }))
    return say(LogLevel::warn, "found duplicate peer from discovery service");
  const auto place = std::find_if(members_.begin(), members_.end(),
                                  [&](const Registered& m) { return m.create_revision > pair.create_revision; });
  members_.insert(place, {key, urls, pair.create_revision});
  say(LogLevel::info, "found peer from discovery service");
}

void V3Discovery::register_self(Next next) {
  store_.put(member_key(), own_urls_, [this, next = std::move(next)](absl::Status status) mutable {
    if (!status.ok()) {
      warn("failed to register members itself to the discovery service", member_key(), status);
      return retry("register member itself",
                   [this, next = std::move(next)]() mutable { register_self(std::move(next)); });
    }
    backoff_.reset();
    log_.info("register member itself successfully", {{"memberKey", member_key()}, {"memberInfo", own_urls_}});
    next();
  });
}

// --- waiting for all members ---

void V3Discovery::wait_for_members() {
  if (complete()) return finish();
  log_.info("waiting for peers from discovery service",
            {{"clusterSize", static_cast<uint64_t>(size_)}, {"found-peers", static_cast<uint64_t>(members_.size())}});
  watch_members();
}

void V3Discovery::watch_members() {
  store_.watch(
      members_prefix_, std::min(revision_, INT64_MAX - 1) + 1,
      [this](std::vector<DiscoveryStore::Pair> pairs) {
        backoff_.reset();
        for (const DiscoveryStore::Pair& pair : pairs) add(pair);
        if (!complete()) return;
        store_.stop_watching();
        finish();
      },
      // The connection was lost, or the revision has been compacted: start again.
      [this](absl::Status why) {
        warn("the watch on the discovery service ended", members_prefix_, why);
        retry("watching members", [this] { check_cluster([this] { wait_for_members(); }); });
      });
}

void V3Discovery::finish() {
  log_.info("found all needed peers from discovery service",
            {{"clusterSize", static_cast<uint64_t>(size_)}, {"found-peers", static_cast<uint64_t>(members_.size())}});
  std::vector<std::string> urls;
  for (size_t i = 0; i < size_; ++i) urls.push_back(members_[i].urls);
  std::string cluster = fmt::format("{}", fmt::join(urls, ","));
  if (!membership::parse_initial_cluster(cluster).ok())
    return finish(failed_precondition("discovery: invalid peer URL"));
  finish(std::move(cluster));
}

}  // namespace holdfast::startup
