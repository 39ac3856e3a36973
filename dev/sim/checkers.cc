#include "sim/checkers.h"

#include <algorithm>
#include <map>
#include <string_view>

#include "base/check.h"
#include "fmt/format.h"

namespace holdfast::sim {

size_t HistoryRecorder::invoke(int client, MemberId member, KvOp op) {
  HistoryEntry entry;
  entry.client = client;
  entry.member = member;
  entry.op = std::move(op);
  entry.invoked = ++step_;
  history_.push_back(std::move(entry));
  return history_.size() - 1;
}

void HistoryRecorder::finish(size_t index, Outcome outcome, KvResult result) {
  HistoryEntry& entry = history_[index];
  CHECK(entry.returned == kNeverReturned);
  entry.outcome = outcome;
  // An operation of unknown outcome may take effect at any later time, so it never returns.
  if (outcome != Outcome::unknown) entry.returned = ++step_;
  entry.result = std::move(result);
}

std::string describe(const HistoryEntry& entry) {
  static constexpr const char* kOutcomes[] = {"ok", "unknown", "refused", "compacted", "future revision"};
  std::string text = fmt::format("client {} at member {:x} [{}, {}] {} -> {}", entry.client, entry.member.value,
                                 entry.invoked, entry.returned == kNeverReturned ? "?" : std::to_string(entry.returned),
                                 describe(entry.op), kOutcomes[static_cast<int>(entry.outcome)]);
  if (entry.outcome == Outcome::ok) text += " " + describe(entry.result);
  return text;
}

namespace {
// Number of compared points that are kept, per kind; the oldest are dropped.
constexpr size_t kPointsMax = 10'000;
}  // namespace

Verdict StateDigests::compare(const First& first, MemberId member, uint64_t value, const char* what, int64_t at) {
  if (first.member == member && first.value == value) return {};
  ++compared_;
  if (first.value == value) return {};
  return Verdict::violation(fmt::format("members differ at {} {}: {:x} has {:x}, {:x} has {:x}", what, at,
                                        first.member.value, first.value, member.value, value));
}

Verdict StateDigests::add(MemberId member, int64_t revision, int64_t compacted, uint64_t hash) {
  auto [first, is_new] = by_revision_.try_emplace({revision, compacted}, First{member, hash});
  const First seen = first->second;
  if (by_revision_.size() > kPointsMax) by_revision_.erase(by_revision_.begin());
  return is_new ? Verdict{} : compare(seen, member, hash, "revision", revision);
}

Verdict StateDigests::add_applied(MemberId member, Index index, int64_t revision) {
  auto [first, is_new] = by_index_.try_emplace(index, First{member, static_cast<uint64_t>(revision)});
  const First seen = first->second;
  if (by_index_.size() > kPointsMax) by_index_.erase(by_index_.begin());
  return is_new ? Verdict{}
                : compare(seen, member, static_cast<uint64_t>(revision), "applied index",
                          static_cast<int64_t>(index.value));
}

namespace {

// Calls see(key, value), or see(key, null) for a deletion, for each key that the operation certainly changed.
template <class See>
void visit_changes(const KvOp& op, const KvResult& result, See see) {
  if (op.kind == KvKind::put) return see(op.key, &op.value);
  if (op.kind == KvKind::delete_range && op.end.empty() && result.count > 0) return see(op.key, nullptr);
  if (op.kind != KvKind::txn) return;
  const std::vector<KvOp>& ops = result.succeeded ? op.then_ops : op.else_ops;
  for (size_t i = 0; i < ops.size() && i < result.children.size(); ++i) visit_changes(ops[i], result.children[i], see);
}

}  // namespace

Verdict check_acknowledged(const History& history, const std::vector<KvPair>& pairs, int64_t revision) {
  std::map<std::string, const KvPair*> present;
  for (const KvPair& pair : pairs) {
    if (pair.mod_revision > revision)
      return Verdict::violation(
          fmt::format("{} is newer than the store: {} > {}", pair.key, pair.mod_revision, revision));
    present[pair.key] = &pair;
  }
  for (const HistoryEntry& e : history) {
    if (e.outcome != Outcome::ok || !e.op.writes() || !e.result.changed(e.op)) continue;
    const int64_t at = e.result.revision;
    if (at > revision)
      return Verdict::violation(
          fmt::format("an acknowledged change is lost, the store ends at {}: {}", revision, describe(e)));
    std::string lost;
    visit_changes(e.op, e.result, [&](const std::string& key, const std::string* value) {
      auto found = present.find(key);
      const KvPair* pair = found == present.end() ? nullptr : found->second;
      // A missing pair isn't an error: it may have been deleted later, which the linearizability check covers. An older
      // pair means that the change was lost.
      if (pair == nullptr) return;
      if (pair->mod_revision < at) lost = fmt::format("{} has mod revision {}", key, pair->mod_revision);
      if (pair->mod_revision == at && value != nullptr && pair->value != *value && e.op.kind == KvKind::put)
        lost = fmt::format("{} has another value", key);
      if (pair->mod_revision == at && value == nullptr && e.op.kind == KvKind::delete_range)
        lost = fmt::format("{} was deleted then", key);
    });
    if (!lost.empty())
      return Verdict::violation(fmt::format("an acknowledged change is lost: {}; {}", lost, describe(e)));
  }
  return {};
}

Verdict check_queues(std::string_view member, size_t deepest) {
  if (deepest <= kExecutorQueueMax) return {};
  return Verdict::violation(fmt::format("{}: {} tasks waited on one executor", member, deepest));
}

Verdict check_lease(const LeaseHistory& lease, const LeaseBounds& bounds) {
  const bool gone = lease.seen_gone.nanoseconds >= 0;
  const bool revoked = lease.revoked_by_client.nanoseconds >= 0;
  env::Instant alive_until{0};
  env::Instant last_response{0};
  int64_t last_ttl = 0;
  for (const LeaseHistory::Renewal& r : lease.renewals) {
    if (r.ttl_seconds <= 0) continue;
    if (gone && lease.seen_gone < r.asked)
      return Verdict::violation(fmt::format("lease {} was kept alive after it was gone", lease.id));
    const __int128 ttl = static_cast<__int128>(r.ttl_seconds) * 1'000'000'000;
    const env::Duration least(static_cast<int64_t>(ttl * 1'000'000 / (1'000'000 + bounds.clock_fast_ppm)));
    alive_until = std::max(alive_until, r.asked + least);
    last_response = std::max(last_response, r.responded);
    last_ttl = r.ttl_seconds;
  }
  if (gone && !(revoked && lease.revoked_by_client <= lease.seen_gone) && lease.seen_gone < alive_until)
    return Verdict::violation(
        fmt::format("lease {} was gone {} ms early", lease.id, (alive_until - lease.seen_gone).count() / 1'000'000));
  if (!gone && bounds.late_max.count() > 0) {
    const env::Instant due = last_response + std::chrono::seconds(last_ttl) + bounds.late_max;
    if (lease.watched_until > due)
      return Verdict::violation(fmt::format("lease {} is still there {} ms after its end", lease.id,
                                            (lease.watched_until - due + bounds.late_max).count() / 1'000'000));
  }
  return {};
}

namespace {

bool matches(const WatchRecord& watch, const WatchEvent& event) {
  if (event.revision < watch.start_revision) return false;
  if (watch.end.empty()) return event.key == watch.key;
  return event.key >= watch.key && (watch.end == std::string_view("\0", 1) || event.key < watch.end);
}

std::string text(const WatchEvent& e) {
  return fmt::format("{} {} at {}", e.type == WatchEvent::Type::put ? "put" : "delete", e.key, e.revision);
}

bool same(const WatchEvent& received, const WatchEvent& truth) {
  return received.type == truth.type && received.key == truth.key && received.value == truth.value &&
         received.revision == truth.revision;
}

}  // namespace

Verdict check_watch(const WatchRecord& watch, const std::vector<WatchEvent>& truth) {
  std::vector<const WatchEvent*> expected;
  for (const WatchEvent& e : truth)
    if (matches(watch, e)) expected.push_back(&e);
  size_t next = 0;
  int64_t promised = 0;
  for (const WatchRecord::Response& response : watch.responses) {
    if (response.compact_revision > 0) {
      const int64_t wanted = next < expected.size() ? expected[next]->revision : INT64_MAX;
      if (response.compact_revision <= watch.start_revision && wanted >= response.compact_revision)
        return Verdict::violation(
            fmt::format("cancelled for a compaction at {} that was not needed", response.compact_revision));
      return {};
    }
    for (const WatchEvent& event : response.events) {
      if (event.revision <= promised)
        return Verdict::violation(fmt::format("{} came after progress {}", text(event), promised));
      if (next == expected.size())
        return Verdict::violation(fmt::format("{} never happened, or came twice", text(event)));
      if (!same(event, *expected[next]))
        return Verdict::violation(fmt::format("got {}, next was {}", text(event), text(*expected[next])));
      ++next;
    }
    // Atomic: a response must not end in the middle of a transaction.
    if (!response.events.empty() && next < expected.size() &&
        expected[next]->revision == response.events.back().revision)
      return Verdict::violation(fmt::format("revision {} was torn apart", expected[next]->revision));
    if (response.progress_revision > 0) {
      promised = std::max(promised, response.progress_revision);
      if (next < expected.size() && expected[next]->revision <= promised)
        return Verdict::violation(fmt::format("progress {} promised before {}", promised, text(*expected[next])));
    }
  }
  if (next < expected.size() && expected[next]->revision <= watch.complete_to)
    return Verdict::violation(fmt::format("{} was never delivered", text(*expected[next])));
  return {};
}

}  // namespace holdfast::sim
