#include "net/name_cache.h"

#include <algorithm>
#include <utility>

namespace holdfast::net {
namespace {

using Purpose = NameCache::Purpose;

constexpr env::Duration kRefreshInterval = std::chrono::seconds(10);
// An address that hasn't been used for this long may have changed owners unnoticed.
constexpr env::Duration kIdleMax = std::chrono::seconds(30);
// How long callers other than clients wait for a look-up before they fall back to the previous one.
constexpr env::Duration kFallbackDelay = std::chrono::milliseconds(300);
// A member admits a peer's connections only after its own dial has ended (cluster::IncarnationGate).
constexpr env::Duration kPeerWaitMax = std::chrono::seconds(1);
// A look-up survives the backoff between a caller's attempts, because slow DNS may need longer than one attempt.
constexpr env::Duration kCancelDelay = std::chrono::seconds(3);
// If one candidate is pinned or guessed, the others are queried this many times less often.
constexpr int kPinnedSlowdown = 60, kGuessedSlowdown = 5;

// A peer's budget covers a pod's four candidates within two seconds, and keeps three members below ten queries a second.
env::Duration time_per_query(Purpose purpose) {
  return std::chrono::milliseconds(purpose == Purpose::client ? 200 : purpose == Purpose::peer ? 400 : 700);
}

}  // namespace

// One call of poll(), which holds the mutex.
class NameCache::Search {
 public:
  Search(const std::map<std::string, Entry>& entries, Entry& entry, const Request& request, env::Instant now)
      : entries_(entries),
        entry_(entry),
        request_(request),
        now_(now),
        purpose_(request.purpose == Purpose::client && entry.is_peer ? Purpose::peer : request.purpose) {}

  Advice run() && {
    if (!is_candidate(entry_.pinned)) entry_.pinned.clear();  // the search list has changed
    if (purpose_ != Purpose::client) expected_ = entry_.pinned;
    if (purpose_ == Purpose::peer && expected_.empty()) expected_ = guess();
    interval_ = share_budget();
    advice_.result = purpose_ == Purpose::client ? walk_for_client() : walk_for_peer();
    return std::move(advice_);
  }

 private:
  using Result = std::optional<absl::StatusOr<DnsRecords>>;

  bool is_candidate(const std::string& name) const { return std::ranges::count(request_.candidates, name) != 0; }

  // Returns the candidate that will probably get records, or an empty string.
  std::string guess() const {
    if (std::ranges::any_of(entry_.candidates, [](const auto& each) { return !each.second.records.empty(); }))
      return "";
    const std::string& name = request_.name;
    // The members of a cluster have similar names.
    for (const auto& [other, entry] : entries_) {
      if (entry.pinned.empty() || std::ranges::count(other, '.') != std::ranges::count(name, '.')) continue;
      if (std::string similar = name + entry.pinned.substr(other.size()); is_candidate(similar)) return similar;
    }
    // A name that already ends in a search domain is complete.
    std::string absolute = name + '.';
    for (const std::string& each : request_.candidates)
      if (each.size() > absolute.size() && absolute.ends_with(each.substr(name.size()))) return absolute;
    return "";
  }

  int slowdown(const std::string& name, const Candidate& candidate) const {
    if (expected_.empty() || name == expected_ || !candidate.outcome || !candidate.records.empty()) return 1;
    return entry_.pinned.empty() ? kGuessedSlowdown : kPinnedSlowdown;
  }

  // Records this name's cost, and returns the retry interval at which all failing names fit into the budget. A
  // certificate check only polls if no record has matched, so all its names count.
  env::Duration share_budget() {
    Load& own = entry_.loads[purpose_] = {.at = now_};
    if ((purpose_ == Purpose::client || purpose_ == Purpose::peer) && !entry_.is_failing(now_)) return kRetryInterval;
    for (const auto& [name, candidate] : entry_.candidates)
      if (is_candidate(name)) own.queries += static_cast<double>(candidate.cost) / slowdown(name, candidate);
    double queries = 0;
    for (const auto& [name, entry] : entries_)
      if (const auto load = entry.loads.find(purpose_); load != entry.loads.end())
        queries += now_ - load->second.at <= kCancelDelay ? load->second.queries : 0;
    return std::max(kRetryInterval, std::chrono::duration_cast<env::Duration>(queries * time_per_query(purpose_)));
  }

  void query_if_due(const std::string& name, Candidate& candidate) {
    candidate.wanted_at = now_;
    env::Duration interval = interval_ * slowdown(name, candidate);
    if (purpose_ == Purpose::peer && !entry_.is_failing(now_)) interval = std::max(interval, kRefreshInterval);
    if (!candidate.is_due && now_ - candidate.sent_at < env::jittered(interval, candidate.sent_at)) return;
    candidate.is_due = false;
    candidate.sent_at = now_;
    candidate.must_retransmit = std::exchange(candidate.is_in_flight, true);
    if (candidate.must_retransmit) return;
    candidate.began_at = now_;
    const bool needs_both_families = purpose_ == Purpose::client || now_ >= candidate.both_families_at;
    if (needs_both_families) candidate.both_families_at = now_ + kRetryInterval * kPinnedSlowdown;
    advice_.tasks.push_back({request_.name, name, needs_both_families ? DnsRecords() : candidate.example});
  }

  // Keeps the most informative error.
  void note_failure(const Outcome& outcome) {
    if (are_all_absent_ && !outcome.records.ok()) error_ = outcome.records.status();
    are_all_absent_ &= outcome.is_absent;
  }

  Result walk_for_client() {
    for (const std::string& name : request_.candidates) {
      Candidate& candidate = entry_.candidates[name];
      if (!candidate.outcome || candidate.finished_at + kRetryInterval < request_.since) {
        query_if_due(name, candidate);
        return std::nullopt;
      }
      if (candidate.outcome->records.ok()) return candidate.outcome->records;
      note_failure(*candidate.outcome);
    }
    entry_.is_distrusted = true;
    return error_;
  }

  // Keeps querying the earlier candidates while a later one is silent, and the reverse once the earlier has timed out.
  Result walk_for_peer() {
    bool must_wait = false;
    for (const std::string& name : request_.candidates) {
      Candidate& candidate = entry_.candidates[name];
      query_if_due(name, candidate);
      if (slowdown(name, candidate) == 1) {
        const bool is_pending =
            !candidate.outcome || (candidate.is_in_flight && candidate.finished_at <= request_.since);
        if (is_pending && now_ - candidate.began_at < kFallbackDelay) return std::nullopt;
        must_wait |= is_pending && !(request_.accepts_stale && now_ - candidate.began_at >= kPeerWaitMax);
        advice_.is_fresh &= candidate.outcome_began_at >= request_.since;
      }
      if (!candidate.outcome) break;
      if (candidate.is_usable(now_) || (request_.accepts_stale && !candidate.records.empty()))
        return choose(name, candidate);
      note_failure(*candidate.outcome);
      if (!candidate.records.empty()) break;  // an outage of DNS doesn't move a peer to a later domain
    }
    return must_wait ? Result() : error_;
  }

  DnsRecords choose(const std::string& name, Candidate& candidate) {
    const auto position = [&](const std::string& each) { return std::ranges::find(request_.candidates, each); };
    if (position(name) < position(entry_.pinned)) entry_.pinned = are_all_absent_ ? name : "";
    std::erase_if(entry_.candidates,
                  [&](const auto& each) { return position(each.first) > position(name) && !each.second.is_in_flight; });
    if (!entry_.is_failing(now_)) candidate.usable_until = now_ + kIdleMax;
    return candidate.records;
  }

  const std::map<std::string, Entry>& entries_;
  Entry& entry_;
  const Request& request_;
  const env::Instant now_;
  const Purpose purpose_;
  std::string expected_;  // the pinned or guessed candidate, if any
  env::Duration interval_{};
  bool are_all_absent_ = true;  // the candidates so far
  absl::Status error_ = absl::NotFoundError("lookup " + request_.name + ": i/o timeout");
  Advice advice_;
};

bool NameCache::Entry::is_failing(env::Instant now) const {
  return is_distrusted ||
         std::ranges::none_of(candidates, [&](const auto& each) { return each.second.is_usable(now); });
}

bool NameCache::Entry::is_in_flight() const {
  return std::ranges::any_of(candidates, [](const auto& each) { return each.second.is_in_flight; });
}

NameCache::Entry* NameCache::find_or_add(const std::string& name, env::Instant now) {
  if (entries_.size() >= kNamesMax && !entries_.contains(name)) {
    const auto oldest = std::ranges::min_element(
        entries_, {}, [](const auto& each) { return std::pair(each.second.is_in_flight(), each.second.wanted_at); });
    if (oldest->second.is_in_flight()) return nullptr;
    entries_.erase(oldest);
  }
  Entry& entry = entries_[name];
  entry.wanted_at = now;
  return &entry;
}

NameCache::Advice NameCache::poll(const Request& request, env::Instant now) {
  const MutexLock lock(mutex_);
  Entry* const entry = find_or_add(request.name, now);
  return entry == nullptr ? Advice() : Search(entries_, *entry, request, now).run();
}

DnsRecords NameCache::peek(const std::string& name, env::Instant now) {
  const MutexLock lock(mutex_);
  const auto found = entries_.find(name);
  if (found == entries_.end() || found->second.is_distrusted) return {};
  const auto pinned = found->second.candidates.find(found->second.pinned);
  if (pinned == found->second.candidates.end()) return {};
  const Candidate& candidate = pinned->second;
  const bool is_recent = now - candidate.answered_at < kRefreshInterval;
  return candidate.is_usable(now) && is_recent ? candidate.records : DnsRecords();
}

NameCache::Step NameCache::next_step(const Task& task, int cost, env::Instant now) {
  const MutexLock lock(mutex_);
  Candidate& candidate = entries_.at(task.name).candidates.at(task.candidate);
  if (now - candidate.wanted_at > kCancelDelay) return Step::cancel;
  if (!std::exchange(candidate.must_retransmit, false)) return Step::wait;
  candidate.cost = cost;
  return Step::retransmit;
}

void NameCache::finish(const Task& task, const Outcome& outcome, env::Instant now) {
  const MutexLock lock(mutex_);
  Entry& entry = entries_.at(task.name);
  Candidate& candidate = entry.candidates.at(task.candidate);
  candidate.is_in_flight = false;
  candidate.outcome = outcome;
  candidate.cost = outcome.cost;
  candidate.outcome_began_at = candidate.began_at;
  candidate.finished_at = now;
  if (outcome.is_absent) candidate.records.clear();
  if (!outcome.records.ok()) return;
  // An earlier candidate may have got its first records at the same time, and takes precedence.
  if (candidate.example.empty())
    for (auto& [name, other] : entry.candidates)
      other.is_due |= other.finished_at + kFallbackDelay < candidate.began_at;
  candidate.records = candidate.example = *outcome.records;
  candidate.answered_at = now;
  candidate.usable_until = now + kIdleMax;
  entry.is_distrusted = false;
}

void NameCache::abandon(const Task& task) {
  const MutexLock lock(mutex_);
  entries_.at(task.name).candidates.at(task.candidate).is_in_flight = false;
}

void NameCache::mark_peer(const std::string& name, env::Instant now) {
  const MutexLock lock(mutex_);
  if (Entry* const entry = find_or_add(name, now)) entry->is_peer = true;
}

void NameCache::distrust(const std::string& name) {
  const MutexLock lock(mutex_);
  const auto found = entries_.find(name);
  if (found == entries_.end()) return;
  found->second.is_distrusted = true;
  for (auto& [absolute, each] : found->second.candidates) each.usable_until = each.answered_at + kRefreshInterval;
}

void NameCache::confirm(const std::string& name, env::Instant now) {
  const MutexLock lock(mutex_);
  const auto found = entries_.find(name);
  if (found == entries_.end()) return;
  found->second.is_distrusted = false;
  for (auto& [absolute, each] : found->second.candidates) each.usable_until = now + kIdleMax;
}

}  // namespace holdfast::net
