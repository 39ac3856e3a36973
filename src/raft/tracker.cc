#include "raft/tracker.h"

#include <algorithm>

#include "base/check.h"
#include "fmt/format.h"

namespace holdfast::raft {

void Inflights::add(Index last, uint64_t bytes) {
  CHECK(!full(), "cannot add into a Full inflights");
  if (count_ == ring_.size()) grow();
  ring_[(start_ + count_) % ring_.size()] = Inflight{last, bytes};
  ++count_;
  bytes_ += bytes;
}

void Inflights::grow() {
  const size_t size = std::min(std::max<size_t>(ring_.size() * 2, 1), max_messages_);
  std::vector<Inflight> ring(size);
  for (size_t i = 0; i < count_; ++i) ring[i] = ring_[(start_ + i) % ring_.size()];
  ring_ = std::move(ring);
  start_ = 0;
}

void Inflights::free_up_to(Index index) {
  while (count_ > 0 && ring_[start_].last <= index) {
    bytes_ -= ring_[start_].bytes;
    start_ = (start_ + 1) % ring_.size();
    --count_;
  }
}

void Inflights::reset() {
  start_ = 0;
  count_ = 0;
  bytes_ = 0;
}

std::string_view name(ProgressState state) {
  switch (state) {
    case ProgressState::probe:
      return "StateProbe";
    case ProgressState::replicate:
      return "StateReplicate";
    case ProgressState::snapshot:
      return "StateSnapshot";
  }
  return "?";
}

void Progress::reset_state(ProgressState to) {
  append_paused = false;
  pending_snapshot = Index(0);
  state = to;
  inflights.reset();
}

void Progress::become_probe() {
  // Assume that the snapshot has arrived, and start probing after it instead of after match.
  const Index from = std::max(match, state == ProgressState::snapshot ? pending_snapshot : Index(0));
  reset_state(ProgressState::probe);
  next = from + 1;
  sent_commit = std::min(sent_commit, next - 1);
}

void Progress::become_replicate() {
  reset_state(ProgressState::replicate);
  next = match + 1;
}

void Progress::become_snapshot(Index snapshot_index) {
  reset_state(ProgressState::snapshot);
  pending_snapshot = snapshot_index;
  next = snapshot_index + 1;
  sent_commit = snapshot_index;
}

void Progress::sent_entries(size_t entries, uint64_t bytes) {
  switch (state) {
    case ProgressState::replicate:
      if (entries > 0) {
        next = next + entries;
        inflights.add(next - 1, bytes);
      }
      append_paused = inflights.full();
      return;
    case ProgressState::probe:
      if (entries > 0) append_paused = true;
      return;
    case ProgressState::snapshot:
      break;
  }
  CHECK(false, "sending append in unhandled state {}", name(state));
}

bool Progress::maybe_update(Index index) {
  if (index <= match) return false;
  match = index;
  next = std::max(next, index + 1);
  append_paused = false;
  return true;
}

bool Progress::maybe_decrease_to(Index rejected, Index match_hint) {
  if (state == ProgressState::replicate) {
    if (rejected <= match) return false;
    next = match + 1;
    sent_commit = std::min(sent_commit, next - 1);
    return true;
  }
  // In the other states only one append is sent at a time, so a rejection of any other index is stale.
  if (next - 1 != rejected) return false;
  next = std::max(std::min(rejected, match_hint + 1), match + 1);
  sent_commit = std::min(sent_commit, next - 1);
  append_paused = false;
  return true;
}

std::string describe(const Progress& progress) {
  std::string out = fmt::format("{} match={} next={}", name(progress.state), progress.match.value, progress.next.value);
  const auto to_out = std::back_inserter(out);
  if (progress.is_learner) out += " learner";
  if (progress.paused()) out += " paused";
  if (progress.pending_snapshot > Index(0)) fmt::format_to(to_out, " pendingSnap={}", progress.pending_snapshot.value);
  if (!progress.recent_active) out += " inactive";
  if (progress.inflights.count() > 0) {
    fmt::format_to(to_out, " inflight={}", progress.inflights.count());
    if (progress.inflights.full()) out += "[full]";
  }
  return out;
}

namespace {
template <class Members>
auto position(Members& members, MemberId id) {
  return std::lower_bound(members.begin(), members.end(), id,
                          [](const auto& member, MemberId key) { return member.first < key; });
}
}  // namespace

Progress* ProgressMap::find(MemberId id) {
  const auto at = position(members_, id);
  return at != members_.end() && at->first == id ? &at->second : nullptr;
}

const Progress* ProgressMap::find(MemberId id) const {
  const auto at = position(members_, id);
  return at != members_.end() && at->first == id ? &at->second : nullptr;
}

Progress& ProgressMap::set(MemberId id, Progress progress) {
  auto at = position(members_, id);
  if (at != members_.end() && at->first == id) {
    at->second = std::move(progress);
  } else {
    at = members_.emplace(at, id, std::move(progress));
  }
  return at->second;
}

void ProgressMap::erase(MemberId id) {
  const auto at = position(members_, id);
  if (at != members_.end() && at->first == id) members_.erase(at);
}

std::string describe(const ProgressMap& map) {
  std::string out;
  for (const auto& [id, progress] : map)
    fmt::format_to(std::back_inserter(out), "{}: {}\n", id.value, describe(progress));
  return out;
}

std::string describe(const TrackerConfig& config) {
  std::string out = "voters=" + describe(config.voters);
  if (!config.learners.empty()) out += " learners=" + describe(config.learners);
  if (!config.learners_next.empty()) out += " learners_next=" + describe(config.learners_next);
  if (config.auto_leave) out += " autoleave";
  return out;
}

ConfState conf_state(const TrackerConfig& config) {
  return ConfState{.voters = config.voters.incoming.ids(),
                   .learners = config.learners.ids(),
                   .voters_outgoing = config.voters.outgoing.ids(),
                   .learners_next = config.learners_next.ids(),
                   .auto_leave = config.auto_leave};
}

Progress ProgressTracker::fresh_progress() const {
  Progress fresh;
  fresh.inflights = Inflights(max_inflight_, max_inflight_bytes_);
  return fresh;
}

Index ProgressTracker::committed() const {
  return config.voters.committed_index([this](MemberId id) -> std::optional<Index> {
    const Progress* member = progress.find(id);
    return member ? std::optional<Index>(member->match) : std::nullopt;
  });
}

bool ProgressTracker::quorum_active() const {
  return config.voters.vote_result([this](MemberId id) -> std::optional<bool> {
    const Progress* member = progress.find(id);
    if (member == nullptr || member->is_learner) return std::nullopt;
    return member->recent_active;
  }) == VoteResult::won;
}

std::optional<bool> ProgressTracker::vote_of(MemberId id) const {
  const auto at = std::find_if(votes_.begin(), votes_.end(), [id](const Vote& vote) { return vote.from == id; });
  return at == votes_.end() ? std::nullopt : std::optional<bool>(at->granted);
}

void ProgressTracker::record_vote(MemberId id, bool granted) {
  if (!vote_of(id)) votes_.push_back({id, granted});
}

VoteTally ProgressTracker::tally_votes() const {
  VoteTally tally;
  for (const auto& [id, member] : progress) {
    if (member.is_learner) continue;
    const std::optional<bool> vote = vote_of(id);
    if (!vote) continue;
    ++(*vote ? tally.granted : tally.rejected);
  }
  tally.result = config.voters.vote_result([this](MemberId id) { return vote_of(id); });
  return tally;
}

}  // namespace holdfast::raft
