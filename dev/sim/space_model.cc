#include "sim/space_model.h"

#include <algorithm>
#include <utility>

#include "apply/alarm_store.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "fmt/format.h"
#include "rpc.pb.h"
#include "sim/library_client.h"

namespace holdfast::sim {

namespace {

// Allowances for what the members store besides keys and values: in the database, in the index, and under a prefix.
constexpr std::array<int64_t, 3> kEmptyBytes = {24'000, 16'000, 0}, kRevisionBytes = {100, 64, 100};
constexpr int64_t kIndexEntryBytes = 208, kIndexKeyCopies = 3;
// From here on, a limit is near.
constexpr int64_t kNearPercent = 75;
// A member may act on what it has seen this long ago, because it was paused or its messages were delayed.
constexpr env::Duration kDecisionDelayMax = std::chrono::seconds(30);
constexpr env::Duration kClockStepMax = std::chrono::seconds(1);

void add_to(std::array<int64_t, 3>& sum, const std::array<int64_t, 3>& bytes, int sign = 1) {
  for (size_t i = 0; i < sum.size(); ++i) sum[i] += sign * bytes[i];
}

}  // namespace

bool is_refused_for_space(const absl::Status& status) {
  return absl::IsResourceExhausted(status) && message(status).contains("database space exceeded");
}

SpaceModel::SpaceModel(const SimScheduler& scheduler, const std::vector<std::unique_ptr<Machine>>& machines,
                       const cluster::MemberConfig& config, std::function<void(std::string)> violation)
    : scheduler_(scheduler),
      machines_(machines),
      violation_(std::move(violation)),
      counts_free_pages_(config.quota_like_etcd),
      limits_{config.quota_backend_bytes > 0 ? config.quota_backend_bytes : int64_t{2} << 30,
              static_cast<int64_t>(config.limits.index_memory.value),
              config.first_prefix_rules.empty() ? INT32_MAX : kPrefixLimitBytes},
      counted_(kEmptyBytes),
      members_(machines.size()) {}

SpaceModel::Bytes SpaceModel::size_of(std::string_view key, size_t value_bytes, bool is_new_key) {
  const int64_t stored = std::ssize(key) + static_cast<int64_t>(value_bytes);
  return {kRevisionBytes[quota] + stored,
          kRevisionBytes[index] + (is_new_key ? kIndexEntryBytes + kIndexKeyCopies * std::ssize(key) : 0),
          key.starts_with(kLimitedPrefix) ? kRevisionBytes[prefix] + stored : 0};
}

// A key's entry in the index is counted with its newest revision, which may be a tombstone.
void SpaceModel::on_change(const WatchEvent& change) {
  known_revision_ = std::max(known_revision_, change.revision);
  if (auto previous = newest_.extract(change.key)) {
    Bytes& bytes = previous.mapped();
    counted_[index] -= std::exchange(bytes[index], kRevisionBytes[index]) - kRevisionBytes[index];
    obsolete_.emplace(change.revision, bytes);
  }
  const Bytes bytes = size_of(change.key, change.value.size(), /*is_new_key=*/true);
  add_to(counted_, bytes);
  if (change.type == WatchEvent::Type::put)
    newest_[change.key] = bytes;
  else
    obsolete_.emplace(change.revision, bytes);
}

void SpaceModel::on_gap(int64_t revision) {
  known_revision_ = revision;
  while (!newest_.empty())
    on_change({.type = WatchEvent::Type::erase, .key = newest_.begin()->first, .revision = revision});
}

void SpaceModel::on_compaction(int64_t revision) {
  update();
  for (; !obsolete_.empty() && obsolete_.begin()->first < revision; obsolete_.erase(obsolete_.begin()))
    add_to(counted_, obsolete_.begin()->second, -1);
}

bool SpaceModel::is_recent(std::optional<env::Instant> time) const { return time && now_ - *time <= kDecisionDelayMax; }

void SpaceModel::update() {
  for (; !in_flight_.empty() && !is_recent(in_flight_.begin()->second.arrived); in_flight_.erase(in_flight_.begin()))
    add_to(counted_, in_flight_.begin()->second.bytes, -1);
  for (const Reason limit : {quota, index, prefix})
    if (100 * counted_[limit] >= kNearPercent * limits_[limit] || known_revision_ < applied_revision_)
      held_at_[limit] = applied_;
  if (counts_free_pages_) held_at_[quota] = applied_;  // as in etcd, only a defragmentation frees them
  if (!alarms_.empty()) held_at_[alarm] = applied_;
  for (size_t i = 0; i < members_.size(); ++i) {
    Member& member = members_[i];
    for (size_t reason = 0; reason < reasons; ++reason)
      if (const auto& held = held_at_[reason]; held && member.applied <= *held) member.had_reason[reason] = now_;
    if (const uint64_t shortages = machines_[i]->disk().shortages();
        std::exchange(member.shortages, shortages) != shortages)
      disk_was_full_ = now_;
  }
}

std::string SpaceModel::describe() const {
  return fmt::format(
      "no disk is full, and the data needs at most {} of {} bytes in the database, and {} of {} in the index",
      counted_[quota], limits_[quota], counted_[index], limits_[index]);
}

void SpaceModel::on_applied(Machine& machine) {
  const consensus::MemberInfo& info = machine.member().info();
  const bool is_first = info.applied() > applied_;
  if (is_first)
    now_ = now_ + std::min(scheduler_.now() - std::exchange(progressed_at_, scheduler_.now()), kClockStepMax);
  applied_ = std::max(applied_, info.applied());
  applied_revision_ = std::max(applied_revision_, info.store()->current_revision().value);
  update();
  members_[machine.address().value].applied = info.applied();
  if (!is_first) return;
  const std::set<MemberId> before = std::exchange(alarms_, {});
  for (const apply::Alarm& each : info.alarms()) {
    if (each.type != apply::AlarmType::nospace) continue;
    alarms_.insert(each.member);
    const auto owner = std::ranges::find(machines_, each.member, &Machine::id);
    if (before.contains(each.member) || owner == machines_.end() || is_recent(disk_was_full_)) continue;
    if (!is_recent(members_[(*owner)->address().value].had_reason[quota]))
      violation_(fmt::format("{} raises the NOSPACE alarm, although {}", (*owner)->name(), describe()));
  }
  if (!alarms_.empty()) held_at_[alarm] = applied_;
}

UniqueFunction<void(const absl::Status&)> SpaceModel::on_write(Machine& machine, std::string_view method,
                                                               const std::string& request) {
  Bytes bytes = {};
  const auto add_put = [&](const etcdserverpb::PutRequest& put) {
    add_to(bytes, size_of(put.key(), put.value().size(), /*is_new_key=*/true));
  };
  if (method == "Put") add_put(decode<etcdserverpb::PutRequest>(request));
  if (method == "Txn") {
    const auto txn = decode<etcdserverpb::TxnRequest>(request);
    for (const auto* branch : {&txn.success(), &txn.failure()})
      for (const etcdserverpb::RequestOp& op : *branch)
        if (op.has_request_put()) add_put(op.request_put());
  }
  in_flight_[++writes_] = {now_, bytes};
  add_to(counted_, bytes);
  members_[machine.address().value].applied = machine.member().info().applied();
  update();
  return [this, &machine, number = writes_, has_prefix = bytes[prefix] != 0](const absl::Status& status) {
    // No transaction of the workload comes near the lowest limits on its cost.
    if (is(status, EtcdError::too_many_ops) || is(status, EtcdError::request_too_large))
      violation_(fmt::format("{} refuses an ordinary write: {}", machine.name(), message(status)));
    const bool is_refused = is_refused_for_space(status);
    if (is_refused) update();
    if (const auto write = in_flight_.find(number); (status.ok() || is_refused) && write != in_flight_.end()) {
      add_to(counted_, write->second.bytes, -1);
      in_flight_.erase(write);
    }
    if (!is_refused) return;
    coverage_probe<"sim.refusal_judged">();
    const auto& had = members_[machine.address().value].had_reason;
    if (is_recent(disk_was_full_) || is_recent(had[quota]) || is_recent(had[index]) || is_recent(had[alarm]) ||
        (has_prefix && is_recent(had[prefix])))
      return;
    violation_(fmt::format("{} refuses a write, although {}: {}", machine.name(), describe(), message(status)));
  };
}

}  // namespace holdfast::sim
