#include "jobs/time_keeper.h"

#include <algorithm>
#include <vector>

#include "jobs/awaitables.h"
#include "mvcc/store.h"

namespace holdfast::jobs {

namespace {
constexpr int64_t kSkewMax = 1'000'000'000, kSampleValidity = 1'500'000'000;
constexpr size_t kSpansMax = 86'400;
constexpr env::Duration kRenewalMargin = std::chrono::seconds(2);  // so every other run reads
}  // namespace

bool is_clock_confirmed(int64_t offset, MemberId self, std::span<const MemberId> voters,
                        const std::map<MemberId, PeerCache::Peer>& peers) {
  size_t counted = 0, agreeing = 0;
  for (const MemberId id : voters) {
    const auto peer = peers.find(id);
    if (peer != peers.end() && !peer->second.clock_offset) continue;
    ++counted;
    if (id == self || (peer != peers.end() && std::abs(peer->second.clock_offset.value_or(0) - offset) <= kSkewMax))
      ++agreeing;
  }
  return counted == 0 || 2 * agreeing > counted;
}

int64_t clock_deficit(int64_t offset, MemberId self, std::span<const MemberId> voters,
                      const std::map<MemberId, PeerCache::Peer>& peers) {
  std::vector<int64_t> ahead;  // for the voters that is_clock_confirmed() counts
  for (const MemberId id : voters) {
    const auto peer = peers.find(id);
    if (peer == peers.end())
      ahead.push_back(id == self ? 0 : kSkewMax);
    else if (const std::optional<int64_t> other = peer->second.clock_offset)
      ahead.push_back(*other - offset);
  }
  std::ranges::sort(ahead);
  return ahead.empty() ? 0 : std::clamp<int64_t>(ahead[ahead.size() / 2], 0, kSkewMax);
}

void TimeKeeper::run() {
  const env::Instant now = parts_.executor.now();
  const int64_t offset = parts_.executor.clock().unix_nanoseconds() - now.nanoseconds;
  const std::vector<MemberId> voters = parts_.member.cluster()->voters();
  const std::map<MemberId, PeerCache::Peer> peers = parts_.peers.peers();
  const bool is_confirmed = is_clock_confirmed(offset, parts_.member.member_id(), voters, peers);
  if (is_confirmed) deficit_ = clock_deficit(offset, parts_.member.member_id(), voters, peers);
  confirmed_offset_ = is_confirmed ? offset : 0;
  if (!is_confirmed) parts_.peers.refresh(std::chrono::seconds(3));
  if (parts_.reader.can_read_now()) current_until_ = now + kLagMax;  // a single member needn't wake other threads
  sample();
  if (!is_confirmed || !keeps_up()) run_after(std::chrono::milliseconds(250));
  if (!is_busy() && parts_.member.leader() && now + kRenewalMargin >= current_until_.load()) spawn(catch_up());
}

env::Async<> TimeKeeper::catch_up() {
  const env::Instant began = parts_.executor.now();
  if ((co_await wait_read(parts_.reader, {.reply_on = &parts_.executor})).ok()) current_until_ = began + kLagMax;
}

int64_t TimeKeeper::confirmed_time() const {
  const int64_t time = parts_.executor.clock().unix_nanoseconds(), offset = confirmed_offset_;
  const bool has_jumped = std::abs(time - parts_.executor.now().nanoseconds - offset) > kSkewMax / 2;
  return offset == 0 || has_jumped || time < 0 || !keeps_up() ? 0 : (time + deficit_) / 1000 * 1000;
}

void TimeKeeper::sample() {
  const Revision revision = parts_.member.store()->current_revision();
  const int64_t time = confirmed_time();
  const MutexLock lock(mutex_);
  if (time <= (spans_.empty() ? 0 : spans_.back().until)) return;
  if (spans_.empty() || spans_.back().revision != revision || time - spans_.back().until > kSampleValidity)
    spans_.push_back({time, time, revision});
  spans_.back().until = time;
  if (spans_.size() > kSpansMax) spans_.pop_front();
}

TimeKeeper::Candidates TimeKeeper::revision_at(int64_t time) const {
  const MutexLock lock(mutex_);
  const auto later = std::ranges::upper_bound(spans_, time, {}, &Span::from);
  const Revision latest = later == spans_.end() ? Revision(0) : later->revision;
  if (later == spans_.begin()) return {.latest = latest};
  return {std::prev(later)->revision, latest, time <= std::prev(later)->until + kSampleValidity};
}

int64_t TimeKeeper::time_of(Revision revision) const {
  const MutexLock lock(mutex_);
  const auto span = std::ranges::lower_bound(spans_, revision, {}, &Span::revision);
  if (span == spans_.begin() || span == spans_.end()) return 0;
  return span->from - std::prev(span)->until <= kSampleValidity ? span->from : 0;
}

}  // namespace holdfast::jobs
