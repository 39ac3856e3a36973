#include "consensus/wait_table.h"

#include <algorithm>

#include "api/failover.h"
#include "base/check.h"
#include "base/errors.h"

namespace holdfast::consensus {

namespace {
constexpr int kSuffixBits = 48;
constexpr uint64_t kSuffixMask = (uint64_t{1} << kSuffixBits) - 1;
}  // namespace

RequestIdGenerator::RequestIdGenerator(MemberId member, uint64_t random)
    : prefix_(member.value << kSuffixBits), suffix_(random) {}

uint64_t RequestIdGenerator::next() {
  return prefix_ | ((suffix_.fetch_add(1, std::memory_order_relaxed) + 1) & kSuffixMask);
}

RequestMetrics::RequestMetrics(env::Metrics& metrics)
    : pending_(metrics.gauge("etcd_server_proposals_pending", "Pending proposals to commit.")),
      failed_(metrics.counter("etcd_server_proposals_failed_total", "Failed proposals seen.")) {
  const std::vector<double> buckets = env::exponential_buckets(0.001, 2, 14);
  const auto add = [&](api::Command command) {
    const auto series = [&](const char* success) {
      return &metrics.histogram("etcd_server_request_duration_seconds",
                                "Seconds from proposing a request to its result.", buckets,
                                {{"type", std::string(name(command))}, {"success", success}});
    };
    durations_[command] = {series("true"), series("false")};
  };
  for (const api::CommandRow& row : api::commands())
    if (row.command != api::Command::downgrade_version_test) add(row.command);  // no member proposes it
  add(api::Command::conf_change);
}

void RequestMetrics::on_responded(api::Command command, env::Duration took, bool success, Outcome outcome) {
  pending_.add(-1);
  if (outcome == Outcome::gave_up) failed_.increment();
  const auto it = durations_.find(command);
  if (it == durations_.end()) return;
  const double seconds = env::in_seconds(took);
  (success ? it->second.success : it->second.failure)->observe(seconds);
}

namespace {
void deliver(WaitTable::Waiter waiter, std::unique_ptr<apply::Result> result) {
  env::Executor* executor = waiter.reply_on;
  executor->post([done = std::move(waiter.done), result = std::move(result)]() mutable { done(std::move(result)); });
}
}  // namespace

void WaitTable::respond(Waiter waiter, absl::Status status) {
  auto result = std::make_unique<apply::Result>();
  result->status = std::move(status);
  deliver(std::move(waiter), std::move(result));
}

void WaitTable::count(const Waiter& waiter, bool success, RequestMetrics::Outcome outcome) {
  metrics_.on_responded(waiter.command, clock_.now() - waiter.started, success, outcome);
}

void WaitTable::give_up(Waiter waiter, absl::Status status) {
  count(waiter, false, RequestMetrics::Outcome::gave_up);
  respond(std::move(waiter), std::move(status));
}

void WaitTable::add(uint64_t id, Waiter waiter) {
  absl::Status refused;
  {
    MutexLock lock(mutex_);
    if (closed_.ok()) {
      const Due due{waiter.deadline, id};
      const bool inserted = waiters_.try_emplace(id, std::move(waiter)).second;
      CHECK(inserted, "duplicate request id {:x}", id);
      drop_finished_locked();
      if (rising_.empty() || !(rising_.back().deadline > due.deadline)) {
        rising_.push_back(due);
      } else {
        others_.push(due);
      }
      return;
    }
    refused = closed_;
  }
  give_up(std::move(waiter), std::move(refused));
}

bool WaitTable::contains(uint64_t id) const {
  MutexLock lock(mutex_);
  return waiters_.contains(id);
}

limits::ClientId WaitTable::client_of(uint64_t id) const {
  const MutexLock lock(mutex_);
  const auto it = waiters_.find(id);
  return it == waiters_.end() ? limits::ClientId() : it->second.client->client_id();
}

template <class Condition>
bool WaitTable::give_up_if(uint64_t id, Condition condition, absl::Status (*status)()) {
  Waiter waiter;
  {
    MutexLock lock(mutex_);
    const auto it = waiters_.find(id);
    if (it == waiters_.end() || !condition(it->second)) return false;
    waiter = std::move(it->second);
    waiters_.erase(it);
  }
  give_up(std::move(waiter), status());
  return true;
}

void WaitTable::drop_if_abandoned(uint64_t id) {
  give_up_if(id, [](const Waiter& waiter) { return waiter.client->gone(); }, [] { return error(EtcdError::canceled); });
}

bool WaitTable::refuse_if_due(uint64_t id, env::Instant now) {
  return give_up_if(id, [now](const Waiter& waiter) { return waiter.refuse_at <= now; }, api::try_elsewhere);
}

bool WaitTable::trigger(uint64_t id, std::unique_ptr<apply::Result> result) {
  Waiter waiter;
  {
    MutexLock lock(mutex_);
    auto it = waiters_.find(id);
    if (it == waiters_.end()) return false;
    waiter = std::move(it->second);
    waiters_.erase(it);
  }
  count(waiter, result->status.ok(), RequestMetrics::Outcome::result);
  deliver(std::move(waiter), std::move(result));
  return true;
}

void WaitTable::trigger_all(std::vector<Completion>& responses) {
  using One = std::pair<ProposalDone, std::unique_ptr<apply::Result>>;
  Deliveries<One> deliveries(responses.size());
  const env::Instant now = clock_.now();
  {
    MutexLock lock(mutex_);
    for (Completion& response : responses) {
      auto it = waiters_.find(response.id);
      if (it == waiters_.end()) continue;
      Waiter& waiter = it->second;
      metrics_.on_responded(waiter.command, now - waiter.started, response.result->status.ok(),
                            RequestMetrics::Outcome::result);
      deliveries.add(*waiter.reply_on, {std::move(waiter.done), std::move(response.result)});
      waiters_.erase(it);
    }
  }
  responses.clear();
  deliveries.post([](One& one) { one.first(std::move(one.second)); });
}

bool WaitTable::fail(uint64_t id, absl::Status status) {
  auto result = std::make_unique<apply::Result>();
  result->status = std::move(status);
  return trigger(id, std::move(result));
}

void WaitTable::drop_finished_locked() {
  while (!rising_.empty() && !waiters_.contains(rising_.front().id)) rising_.pop_front();
  while (!others_.empty() && !waiters_.contains(others_.top().id)) others_.pop();
}

std::vector<WaitTable::Waiter> WaitTable::take_due(env::Instant now) {
  std::vector<Waiter> due;
  MutexLock lock(mutex_);
  const auto take = [&](uint64_t id) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    auto it = waiters_.find(id);
    if (it == waiters_.end()) return;
    due.push_back(std::move(it->second));
    waiters_.erase(it);
  };
  while (!rising_.empty() && rising_.front().deadline <= now) {
    take(rising_.front().id);
    rising_.pop_front();
  }
  while (!others_.empty() && others_.top().deadline <= now) {
    take(others_.top().id);
    others_.pop();
  }
  return due;
}

void WaitTable::close(const absl::Status& status) {
  std::vector<std::pair<uint64_t, Waiter>> waiting;
  {
    MutexLock lock(mutex_);
    closed_ = status;
    for (auto& [id, waiter] : waiters_) waiting.emplace_back(id, std::move(waiter));
    waiters_.clear();
    rising_.clear();
    others_ = {};
  }
  // Request ids grow with time. Respond in that order, not in the hash table's.
  std::sort(waiting.begin(), waiting.end(), [](const auto& a, const auto& b) { return a.first < b.first; });
  for (auto& [id, waiter] : waiting) give_up(std::move(waiter), status);
}

size_t WaitTable::size() const {
  MutexLock lock(mutex_);
  return waiters_.size();
}

}  // namespace holdfast::consensus
