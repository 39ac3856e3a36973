#include "net/name_cache.h"

#include <algorithm>
#include <utility>

namespace holdfast::net {
namespace {

constexpr env::Duration kRefreshInterval = std::chrono::seconds(10);
// An address that hasn't been used for this long may have changed owners unnoticed.
constexpr env::Duration kIdleMax = std::chrono::seconds(30);
// How long callers wait for a look-up before they fall back to the last good records.
constexpr env::Duration kFallbackDelay = std::chrono::milliseconds(300);
// A member admits a peer's connections only after its own dial has ended (cluster::IncarnationGate).
constexpr env::Duration kPeerWaitMax = std::chrono::seconds(1);
// A look-up survives the backoff between a caller's attempts, because slow DNS may need longer than one attempt.
constexpr env::Duration kCancelDelay = std::chrono::seconds(3);

bool is_among(const std::vector<std::string>& names, const std::string& name) {
  return std::ranges::find(names, name) != names.end();
}

}  // namespace

const DnsRecords& NameCache::Entry::use(env::Instant now) {
  if (!is_failing(now)) usable_until = now + kIdleMax;
  return records;
}

NameCache::Advice NameCache::poll(const std::string& name, const Caller& caller, env::Instant now) {
  const MutexLock lock(mutex_);
  if (entries_.size() >= kNamesMax && !entries_.contains(name)) {
    const auto oldest = std::ranges::min_element(
        entries_, {}, [](const auto& each) { return std::pair(each.second.is_in_flight, each.second.wanted_at); });
    if (oldest->second.is_in_flight) return {};
    entries_.erase(oldest);
  }
  Entry& entry = entries_[name];
  entry.wanted_at = now;
  entry.is_peer |= caller.accepts_stale;
  const bool has_new_result = entry.finished_at > caller.since;
  if (!has_new_result && entry.is_due(now)) {
    entry.is_in_flight = true;
    entry.began_at = now;
    return {.must_look_up = true};
  }
  const bool is_pending = entry.is_in_flight && !has_new_result;
  if (is_pending && now - entry.began_at < kFallbackDelay) return {};
  if (entry.is_usable(now) || (caller.accepts_stale && !entry.records.empty())) return {.result = entry.use(now)};
  if (is_pending && !(caller.accepts_stale && now - entry.began_at >= kPeerWaitMax)) return {};
  return {.result =
              is_pending || entry.error.ok() ? absl::NotFoundError("lookup " + name + ": i/o timeout") : entry.error};
}

DnsRecords NameCache::peek(const std::string& name, env::Instant now) {
  const MutexLock lock(mutex_);
  const auto found = entries_.find(name);
  if (found == entries_.end() || found->second.is_failing(now) || found->second.is_due(now)) return {};
  return found->second.use(now);
}

NameCache::Plan NameCache::plan(const std::string& name, std::vector<std::string> candidates, env::Instant now) {
  const MutexLock lock(mutex_);
  Entry& entry = entries_.at(name);
  // Searches are slow and expensive, so a name that has worked is only probed while its server restarts.
  if (!entry.is_failing(now) && entry.source == entry.probe_name)
    entry.search_at = now + env::jittered(kSearchInterval, now);
  if (!entry.probe_name.empty() && !is_among(candidates, entry.probe_name)) {  // the search list has changed
    entry.probe_name.clear();
    entry.search_at = now;
  }
  if (now >= entry.search_at)
    entry.plan = {.names = std::move(candidates)};
  else if (entry.probe_name.empty())
    entry.plan = guess(name, candidates);
  else
    entry.plan = {.names = {entry.probe_name}, .is_probe = true, .example = entry.probe_example};
  return entry.plan;
}

// Chooses the probe for a name that has never had records. A wrong choice delays the result until the next search.
NameCache::Plan NameCache::guess(const std::string& name, const std::vector<std::string>& candidates) {
  // The members of a cluster have similar names.
  for (const auto& [other, entry] : entries_) {
    if (entry.probe_name.empty() || std::ranges::count(other, '.') != std::ranges::count(name, '.')) continue;
    const std::string similar = name + entry.probe_name.substr(other.size());
    if (is_among(candidates, similar)) return {.names = {similar}, .is_probe = true, .example = entry.probe_example};
  }
  // A name that already ends in a search domain is complete.
  const std::string absolute = name + '.';
  for (const std::string& each : candidates)
    if (each.size() > absolute.size() && absolute.ends_with(each.substr(name.size())))
      return {.names = {absolute}, .is_probe = true};
  return {.names = {candidates[entries_.at(name).guesses++ % candidates.size()]}, .is_probe = true};
}

// Up to eight failing names share the rate of two. Other names, such as those in certificates, don't slow down a peer's.
env::Duration NameCache::retry_interval(const Entry& entry, env::Instant now) const {
  const int64_t failing = std::ranges::count_if(entries_, [&](const auto& each) {
    const Entry& other = each.second;
    return other.is_failing(now) && now - other.wanted_at <= kCancelDelay && (other.is_peer || !entry.is_peer);
  });
  return env::jittered(kRetryInterval * std::clamp<int64_t>(failing, 2, 8) / 2, now);
}

NameCache::Demand NameCache::demand(const std::string& name, env::Instant now) {
  const MutexLock lock(mutex_);
  const Entry& entry = entries_.at(name);
  return {.is_wanted = now - entry.wanted_at <= kCancelDelay,
          .is_failing = entry.is_failing(now),
          .retry_interval = retry_interval(entry, now)};
}

void NameCache::finish(const std::string& name, const Outcome& outcome, env::Instant now) {
  const MutexLock lock(mutex_);
  Entry& entry = entries_.at(name);
  entry.is_in_flight = false;
  const bool is_dns_down = !outcome.records.ok() && outcome.absent.empty();
  if (!entry.plan.is_probe) {
    entry.search_at = now + (is_dns_down ? env::jittered(kSearchInterval, now) : entry.searches.next(now));
    entry.was_dns_down = is_dns_down;
  } else if (entry.probe_name.empty() && (outcome.records.ok() || (entry.was_dns_down && !is_dns_down))) {
    entry.search_at = now;  // a guess only detects a change: an earlier name in the search list takes precedence
    return;
  }
  entry.finished_at = now;
  // A probe that has asked several servers delays the next one accordingly.
  const int cost = entry.plan.is_probe ? outcome.queries : 1;
  entry.retry_at = entry.began_at + retry_interval(entry, now) * std::min(cost, 3);
  entry.refresh_at = entry.began_at + env::jittered(kRefreshInterval, now);
  if (!outcome.records.ok()) {
    entry.error = outcome.records.status();
    if (is_among(outcome.absent, entry.source)) entry.records.clear();
    // The records come from a later name in the search list, which only searches refresh.
    if (entry.plan.is_probe && !is_dns_down && !entry.records.empty()) {
      entry.answered_at = now;
      entry.usable_until = now + kRefreshInterval;
    }
    return;
  }
  entry.records = *outcome.records;
  entry.source = outcome.source;
  entry.answered_at = now;
  entry.usable_until = now + kIdleMax;
  entry.is_distrusted = false;
  if (std::ranges::find(entry.plan.names, entry.source) <= std::ranges::find(entry.plan.names, entry.probe_name)) {
    entry.probe_name = entry.source;
    entry.probe_example = entry.records;
  }
}

void NameCache::abandon(const std::string& name) {
  const MutexLock lock(mutex_);
  entries_.at(name).is_in_flight = false;
}

void NameCache::distrust(const std::string& name) {
  const MutexLock lock(mutex_);
  const auto found = entries_.find(name);
  if (found == entries_.end()) return;
  found->second.is_distrusted = true;
  found->second.usable_until = found->second.answered_at + kRefreshInterval;
}

void NameCache::confirm(const std::string& name, env::Instant now) {
  const MutexLock lock(mutex_);
  const auto found = entries_.find(name);
  if (found == entries_.end()) return;
  found->second.is_distrusted = false;
  found->second.usable_until = now + kIdleMax;
}

}  // namespace holdfast::net
