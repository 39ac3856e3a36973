#include "monitor/cluster_history.h"

#include <algorithm>
#include <utility>

#include "apply/alarm_store.h"
#include "fmt/format.h"
#include "monitor.pb.h"

namespace holdfast::monitor {

namespace {

constexpr env::Duration kSampleInterval = std::chrono::seconds(10), kHistorySpan = std::chrono::hours(1);
constexpr env::Duration kStatusTimeout = std::chrono::seconds(2);
// At startup, a member replays the membership from its Raft log. Those changes aren't reported as events.
constexpr env::Duration kSettling = std::chrono::seconds(3);
constexpr size_t kEventsMax = 200;

// Returns the mean of the durations since `before`, or 0, and updates `before`.
uint64_t take_mean_us(ClusterHistory::Durations& before, const ClusterHistory::Durations& now) {
  const ClusterHistory::Durations last = std::exchange(before, now);
  if (now.count == last.count) return 0;
  return static_cast<uint64_t>(
      std::clamp(1e6 * (now.seconds - last.seconds) / static_cast<double>(now.count - last.count), 1.0, 1e12));
}

}  // namespace

ClusterHistory::ClusterHistory(Parts parts)
    : parts_(std::move(parts)),
      started_(parts_.executor.now()),
      sampled_(started_),
      events_{{started_, "This member started.", false}} {}

void ClusterHistory::tick() {
  const cluster::MemberStatus self = parts_.status();
  {
    const MutexLock lock(mutex_);
    note_members(self);
    note_leader_and_alarms(self);
  }
  if (parts_.executor.now() - sampled_ >= kSampleInterval) sample(self);
}

void ClusterHistory::note(bool is_problem, std::string text) {
  if (events_.size() == kEventsMax) events_.pop_front();
  events_.push_back({parts_.executor.now(), std::move(text), is_problem});
}

void ClusterHistory::note_members(const cluster::MemberStatus& self) {
  const env::Instant now = parts_.executor.now();
  const bool has_settled = now - started_ >= kSettling;
  for (const membership::MemberRecord& member : self.members) {
    const bool is_new = !series_.contains(member.id);
    Series& series = series_[member.id];
    series.name = member.name.empty() ? fmt::format("{:x}", member.id.value) : member.name;
    if (is_new && has_settled) note(false, series.name + " was added.");
    const bool was_learner = std::exchange(series.is_learner, member.is_learner);
    if (was_learner && !member.is_learner) note(false, series.name + " was promoted.");
    if (member.id == self.id || self.connected.contains(member.id)) {
      series.down_since.reset();
      series.was_connected = true;
      if (std::exchange(series.was_reported_down, false)) note(false, series.name + " reconnected.");
    } else {
      const env::Instant since = series.down_since.emplace(series.down_since.value_or(now));
      if (now - since >= (series.was_connected ? env::Duration() : kSampleInterval) && member.is_started() &&
          !series.was_reported_down) {
        series.was_reported_down = true;
        note(true, series.name + " is disconnected.");
      }
    }
  }
  for (const MemberId id : self.removed)
    if (const auto removed = series_.extract(id)) note(false, removed.mapped().name + " was removed.");
}

void ClusterHistory::note_leader_and_alarms(const cluster::MemberStatus& self) {
  if (leader_ && !self.leader) note(true, "There is no leader.");
  if (const auto leader = series_.find(self.leader);
      leader != series_.end() && (self.leader != leader_ || self.term != term_))
    note(false, fmt::format("{} became the leader in term {}.", leader->second.name, self.term.value));
  leader_ = self.leader;
  term_ = self.term;
  const std::vector<apply::Alarm> alarms = parts_.member.alarms();
  for (const auto& [type, name, was_raised] : {std::tuple(apply::AlarmType::nospace, "NOSPACE", &lacks_space_),
                                               {apply::AlarmType::corrupt, "CORRUPT", &is_corrupt_}}) {
    const bool is_raised = std::ranges::count(alarms, type, &apply::Alarm::type) != 0;
    if (std::exchange(*was_raised, is_raised) != is_raised)
      note(is_raised, fmt::format("The {} alarm was {}.", name, is_raised ? "raised" : "cleared"));
  }
}

cluster::MemberLoad ClusterHistory::measure_load() {
  const env::Instant since = std::exchange(sampled_, parts_.executor.now());
  uint64_t requests = 0;
  env::Duration p99{};
  for (const Traffic::Sample& second : parts_.traffic.history()) {
    if (second.end <= since) continue;
    requests += second.reads + second.writes;
    p99 = std::max(p99, second.p99);
  }
  return {static_cast<uint64_t>(static_cast<double>(requests) * 60 / env::in_seconds(sampled_ - since)),
          static_cast<uint64_t>(p99 / std::chrono::microseconds(1)), take_mean_us(syncs_, parts_.syncs())};
}

// Each member is compared with an index that was committed before it responded, so that load doesn't look like lag.
void ClusterHistory::sample(const cluster::MemberStatus& self) {
  parts_.publish_load(measure_load());
  std::vector<std::vector<std::string>> urls;
  urls.reserve(self.members.size());
  for (const membership::MemberRecord& member : self.members)
    urls.push_back(self.connected.contains(member.id) ? member.peer_urls : std::vector<std::string>());
  cluster::StatusSurvey{parts_.executor, &parts_.remote, kStatusTimeout}.query(
      std::move(urls), [this, members = self.members, committed = parts_.member.committed(),
                        time = sampled_](cluster::StatusSurvey::Responses responses) {
        for (size_t i = 0; i < members.size(); ++i) {
          if (members[i].id == parts_.member.member_id()) responses[i] = parts_.status();
          add_sample(members[i].id, responses[i].ok() && responses[i]->id == members[i].id ? &*responses[i] : nullptr,
                     committed, time);
        }
      });
}

void ClusterHistory::add_sample(MemberId id, const cluster::MemberStatus* status, Index committed, env::Instant time) {
  const Durations round_trips = parts_.round_trips(id);
  const MutexLock lock(mutex_);
  if (!series_.contains(id)) return;
  Series& series = series_[id];
  while (!series.samples.empty() && time - series.samples.front().time > kHistorySpan) series.samples.pop_front();
  if (const uint64_t mean = take_mean_us(series.round_trips, round_trips)) series.round_trip_us = mean;
  Sample& sample =
      series.samples.emplace_back(Sample{.time = time, .round_trip_us = series.down_since ? 0 : series.round_trip_us});
  if (status == nullptr) return;
  sample.load = status->load;
  sample.entries_behind = committed.value - std::min(committed, status->applied).value;
  if (std::exchange(series.has_slow_disk, status->has_slow_disk) != status->has_slow_disk)
    note(status->has_slow_disk,
         fmt::format("The disk of {} {}.", series.name, status->has_slow_disk ? "stalled" : "recovered"));
}

void ClusterHistory::describe(holdfastpb::HistoryResponse& response) const {
  const MutexLock lock(mutex_);
  const env::Instant now = parts_.executor.now();
  const auto age_ms = [now](env::Instant time) {
    return static_cast<uint32_t>((now - time) / std::chrono::milliseconds(1));
  };
  for (const auto& [id, series] : series_) {
    auto& all = *response.add_series();
    all.set_member_id(id.value);
    for (const Sample& sample : series.samples) {
      auto& to = *all.add_samples();
      to.set_age_ms(age_ms(sample.time));
      to.set_round_trip_us(sample.round_trip_us);
      if (!sample.load) continue;
      to.set_has_load(true);
      to.set_requests_per_minute(sample.load->requests_per_minute);
      to.set_p99_us(sample.load->p99_us);
      to.set_sync_us(sample.load->sync_us);
      to.set_entries_behind(sample.entries_behind);
    }
  }
  for (const Event& event : events_) {
    if (now - event.time > kHistorySpan) continue;
    auto& to = *response.add_events();
    to.set_age_ms(age_ms(event.time));
    to.set_text(event.text);
    to.set_is_problem(event.is_problem);
  }
}

env::Duration ClusterHistory::time_down(MemberId id) const {
  const MutexLock lock(mutex_);
  const env::Instant now = parts_.executor.now();
  const auto found = series_.find(id);
  return found == series_.end() ? env::Duration() : now - found->second.down_since.value_or(now);
}

}  // namespace holdfast::monitor
