#include "limits/memory_budget.h"

#include <algorithm>
#include <utility>

#include "base/check.h"

namespace holdfast::limits {
namespace {

constexpr int kPassesMax = 8;
// While memory is exhausted, a connection that holds much of it must move this much in each interval.
constexpr size_t kProgressBytesMin = 64 * 1024;
// One that may be waiting for the server gets this many intervals.
constexpr int kWaitingIntervalsMax = 10;
// About what a queued request occupies besides its message.
constexpr size_t kRequestOverheadBytes = 2048;

}  // namespace

MemoryBudget::MemoryBudget(const MemoryLimits& limits, env::Metrics& metrics, const std::string& ports)
    : limits_(limits),
      held_metric_(metrics.gauge("holdfast_connections_memory_bytes",
                                 "Memory used by connection buffers: unprocessed input and unread output.",
                                 {{"port", ports}})),
      abandoned_metric_(metrics.gauge("holdfast_abandoned_requests_memory_bytes",
                                      "Memory of cancelled requests that are still queued.", {{"port", ports}})),
      closed_metric_(metrics.counter("holdfast_connections_closed_for_memory_total",
                                     "Number of connections that were closed because of a memory limit.",
                                     {{"port", ports}})) {}

bool MemoryBudget::Reservation::try_add(size_t bytes) {
  const uint64_t total = budget_.limits_.total.value;
  if (budget_.reserved_ + bytes > budget_.reservable_bytes() ||
      static_cast<uint64_t>(budget_.held()) + bytes > total / 2)
    return false;
  bytes_ += bytes;
  budget_.reserved_ += bytes;
  budget_.add(static_cast<int64_t>(bytes));
  return true;
}

void MemoryBudget::Reservation::release(size_t bytes) {
  CHECK(bytes <= bytes_);
  bytes_ -= bytes;
  budget_.reserved_ -= bytes;
  budget_.add(-static_cast<int64_t>(bytes));
}

void MemoryBudget::add(int64_t bytes) {
  const int64_t held = held_.fetch_add(bytes, std::memory_order_relaxed) + bytes;
  CHECK(held >= 0, "more memory was released than charged");
  // Two threads may overwrite each other's value here. Both are close to the highest one.
  if (held > highest_.load(std::memory_order_relaxed)) highest_.store(held, std::memory_order_relaxed);
  held_metric_.add(static_cast<double>(bytes));
}

void MemoryBudget::add(Host& host, int64_t bytes) {
  const int64_t before = host.held.fetch_add(bytes, std::memory_order_relaxed);
  CHECK(before + bytes >= 0);
  if (before == 0) holding_hosts_.fetch_add(1, std::memory_order_relaxed);
  if (before + bytes == 0) holding_hosts_.fetch_sub(1, std::memory_order_relaxed);
}

// Hosts with less than a fair share continue until the whole budget is used.
bool MemoryBudget::admits_above_limit(HostId host, size_t size_class) {
  const MutexLock lock(mutex_);
  const std::map<HostId, int64_t>& hosts = abandoned_by_host_[size_class];
  const auto own = hosts.find(host);
  const bool is_within_share = own == hosts.end() || own->second < abandoned_bytes_max() / std::ssize(hosts);
  if (is_within_share && abandoned_[size_class] <= static_cast<int64_t>(limits_.total.value)) return true;
  limits_.total.count_action();
  return false;
}

void MemoryBudget::add_abandoned(HostId host, size_t size_class, int64_t bytes) {
  add(bytes);
  abandoned_metric_.add(static_cast<double>(bytes));
  const MutexLock lock(mutex_);
  abandoned_[size_class] += bytes;
  int64_t& of_host = abandoned_by_host_[size_class][host];
  of_host += bytes;
  CHECK(of_host >= 0 && of_host <= abandoned_[size_class]);
  if (of_host == 0) abandoned_by_host_[size_class].erase(host);
}

// The message counts twice, because a queue usually has a copy: the Raft entry, or the parsed request.
AbandonedCharge::AbandonedCharge(MemoryBudget& budget, HostId host, size_t request_bytes)
    : budget_(budget),
      host_(host),
      size_class_(MemoryBudget::size_class_of(request_bytes)),
      bytes_(static_cast<int64_t>(kRequestOverheadBytes + 2 * request_bytes)) {
  budget_.add_abandoned(host_, size_class_, bytes_);
}

SharedCharge::SharedCharge(MemoryShare& share, std::string_view bytes) : share_(&share), bytes_(bytes) {
  share.add_shared(bytes);
}

void SharedCharge::release() { share_->remove_shared(bytes_); }

MemoryShare::MemoryShare(MemoryBudget* budget, HostId host) : budget_(budget) {
  if (budget_ == nullptr) return;
  MutexLock lock(budget_->mutex_);
  host_ = budget_->hosts_.try_emplace(host).first;
  ++host_->second.connections;
}

MemoryShare::~MemoryShare() {
  CHECK(charges_.empty() && shared_ == 0, "a SharedCharge outlives its connection");
  if (budget_ == nullptr) return;
  report(0);
  return_pass();
  MutexLock lock(budget_->mutex_);
  if (--host_->second.connections == 0) budget_->hosts_.erase(host_);
}

const MemoryLimits& MemoryShare::limits() const {
  static const MemoryLimits defaults;
  return budget_ != nullptr ? budget_->limits_ : defaults;
}

void MemoryShare::count_closed(const Limit& limit) {
  limit.count_action();
  if (budget_ == nullptr) return;
  budget_->closed_metric_.increment();
  ++budget_->closed_;
}

// The last quarter of the budget is for the hosts that hold less than an equal share of the rest. They are never
// affected, even if others exceed the budget.
bool MemoryShare::holds_more_than_its_share(int64_t eighths) const {
  const auto total = static_cast<int64_t>(limits().total.value);
  const int64_t rest = total - total / 8 * (8 - eighths);
  const int64_t held = budget_->held();
  if (held <= rest) return false;
  const int64_t hosts = std::max<int64_t>(1, budget_->holding_hosts_.load(std::memory_order_relaxed));
  return host_->second.held.load(std::memory_order_relaxed) > rest / hosts;
}

// Connections that aren't large exceed the budget, and a few hundred of them must not count as an attack.
bool MemoryShare::overdrawn() const {
  const uint64_t total = limits().total.value;
  return budget_ != nullptr &&
         static_cast<uint64_t>(budget_->held()) > total + std::clamp<uint64_t>(128 << 20, total / 8, 2 * total);
}

size_t MemoryShare::pass_bytes() const { return std::max<uint64_t>(limits().total.value / 8 / kPassesMax, 4 << 20); }

int MemoryShare::passes_max() const {
  return static_cast<int>(std::clamp<uint64_t>(limits().total.value / 2 / pass_bytes(), 1, kPassesMax));
}

bool MemoryShare::try_take_pass() {
  if (budget_ == nullptr) return false;
  if (had_turn_) {
    had_turn_ = false;
    return false;
  }
  if (pass_) {
    if (pass_->is_large) return false;
    if (budget_->large_pass_taken_.exchange(true)) return false;
    pass_->is_large = true;
    input_allowed_ += passes_max() * pass_bytes();
    return true;
  }
  if (budget_->passes_.fetch_add(1) >= passes_max()) {
    --budget_->passes_;
    return false;
  }
  pass_ = {input_, finished_};
  input_allowed_ = input_ + pass_bytes();
  return true;
}

void MemoryShare::return_pass() {
  if (!pass_) return;
  CHECK(budget_->passes_ > 0 && (!pass_->is_large || budget_->large_pass_taken_));
  --budget_->passes_;
  if (pass_->is_large) budget_->large_pass_taken_ = false;
  pass_.reset();
}

void MemoryShare::update_allowance() {
  const bool is_short = exhausted();
  if (pass_) {
    const size_t turn_bytes = pass_bytes() * (pass_->is_large ? passes_max() + 1 : 1);
    had_turn_ = finished_ - pass_->finished >= turn_bytes;
    const bool used = had_turn_ || input_ < pass_->input;
    if (used) ++budget_->passes_used_;
    if (!used && is_short) return;
    return_pass();
  }
  input_allowed_ =
      std::min(input_ + (is_short && !holds_much() ? kStep : kGrowthBytes), is_short ? input_allowed_ : SIZE_MAX);
}

void MemoryShare::begin_interval(const Output& output) {
  interval_ = {output.unsent + shared_bytes(), finished_, budget_ != nullptr ? budget_->passes_used_.load() : 0};
}

bool MemoryShare::end_interval(const Output& output, size_t sent) {
  const bool far_above = overdrawn();
  const bool had_pass = pass_.has_value();
  // It is small and stays open, so it must not keep the others waiting.
  if (!holds_much()) return_pass();
  const size_t unsent = output.unsent + shared_bytes();
  // Requests are cheap for a client. Far above the budget, they don't make up for unread responses.
  const size_t moved = sent + (far_above && unsent > input_ ? 0 : finished_ - interval_.finished);
  const bool has_progress = moved >= (far_above ? (input_ + unsent) / 8 : kProgressBytesMin);
  // If the connection isn't read, its window updates don't arrive.
  const bool is_held_up = !may_read() && !output.socket_is_full;
  const bool had_all_passes = pass_ && pass_->is_large;
  const bool turn_will_come =
      is_held_up && !far_above && !had_all_passes && budget_->passes_used_ != interval_.passes_used;
  if (!exhausted() || (!holds_much() && !far_above) || has_progress || turn_will_come) {
    idle_intervals_ = 0;
    return false;
  }
  const bool has_read = unsent == 0 || moved >= interval_.output;
  const bool may_wait = (has_read || is_held_up) && (!far_above || had_pass);
  return ++idle_intervals_ >= (may_wait ? kWaitingIntervalsMax : 1);
}

void MemoryShare::report(int64_t bytes) {
  const int64_t growth = bytes - std::exchange(reported_, bytes);
  if (budget_ == nullptr || growth == 0) return;
  budget_->add(host_->second, growth);
  budget_->add(growth);
}

void MemoryShare::add_shared(std::string_view bytes) {
  if (charges_[bytes.data()]++ != 0) return;
  shared_ += std::ssize(bytes);
  if (budget_ == nullptr) return;
  budget_->add(host_->second, std::ssize(bytes));
  const MutexLock lock(budget_->mutex_);
  if (budget_->sharers_[bytes.data()]++ == 0) budget_->add(std::ssize(bytes));
}

void MemoryShare::remove_shared(std::string_view bytes) {
  if (--charges_.at(bytes.data()) != 0) return;
  charges_.erase(bytes.data());
  shared_ -= std::ssize(bytes);
  if (budget_ == nullptr) return;
  budget_->add(host_->second, -std::ssize(bytes));
  const MutexLock lock(budget_->mutex_);
  if (--budget_->sharers_.at(bytes.data()) != 0) return;
  budget_->sharers_.erase(bytes.data());
  budget_->add(-std::ssize(bytes));
}

}  // namespace holdfast::limits
