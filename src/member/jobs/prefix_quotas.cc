#include "jobs/prefix_quotas.h"

#include "api/quota.h"
#include "base/errors.h"
#include "base/text.h"
#include "jobs/emergency_compactor.h"
#include "mvcc/key_index.h"

namespace holdfast::jobs {

namespace {

constexpr env::Duration kReloadInterval = std::chrono::seconds(1), kMeasurementInterval = std::chrono::seconds(5);
constexpr env::Duration kMeasurementTimeMax = std::chrono::milliseconds(100);  // further rules wait for the next one
constexpr int kMeasurementPauseFactor = 100;  // so that millions of prefixes take 1 % of a core
constexpr int kBatchTimeoutHeartbeats = 10, kFlowPeriodHeartbeats = 4;
constexpr uint64_t kFragmentationSteps = 32;  // measurements while an empty index fills

// Finds the fullest prefix of one rule.
struct FullestPrefix {
  // `prefix` covers the rule's parts before `next`, with the wildcards after them.
  void search(std::string prefix, size_t next) {
    prefix += rule.parts[next];
    if (next + 1 == rule.parts.size()) {
      const int64_t used = consensus::charged_usage(index, rules, prefix).bytes;
      if (used > found.usage.bytes && rules.find(prefix) == &rule) found = {prefix, {.bytes = used}};
      return;
    }
    std::string from = prefix;
    for (auto step = mvcc::KeyIndex::Step::more; step == mvcc::KeyIndex::Step::more;) {
      std::vector<std::string> larger;
      step = index.visit_prefixes(from, prefix, 1, [&](std::string_view name, const mvcc::Usage& usage) {
        if (usage.bytes > found.usage.bytes && name.ends_with('/')) larger.emplace_back(name);
      });
      for (std::string& key_prefix : larger) search(std::move(key_prefix), next + 1);
    }
  }

  const mvcc::KeyIndex& index;
  const limits::PrefixRules& rules;
  const limits::PrefixRule& rule;
  mvcc::NamedUsage found = {};
};

}  // namespace

PrefixQuotas::PrefixQuotas(Parts parts)
    : PeriodicJob(parts.executor, parts.config.read_prefix_rules ? kReloadInterval : env::Duration(),
                  FirstRun::at_start),
      parts_(parts),
      last_used_(parts.config.first_prefix_rules),
      state_{std::make_shared<limits::PrefixRules>()} {
  install_gate(state_.rules);
  enforce(parts_.config.first_prefix_rules);
}

void PrefixQuotas::run() {
  reload();
  const env::Instant began = parts_.executor.now();
  if (began < next_measurement_) return;
  measure();
  next_measurement_ = began + std::max(kMeasurementInterval, kMeasurementPauseFactor * (parts_.executor.now() - began));
}

// New contents take effect once they have been read twice, because another process may be writing the file.
void PrefixQuotas::reload() {
  const absl::StatusOr<std::string> text = parts_.config.read_prefix_rules();
  const bool is_stable = last_read_ == text;
  last_read_ = text;
  if (!is_stable || last_used_ == text) return;
  last_used_ = text;
  enforce(text);
}

void PrefixQuotas::enforce(const absl::StatusOr<std::string>& text) {
  absl::StatusOr<limits::PrefixRules> parsed = text.ok() ? limits::PrefixRules::parse(*text) : text.status();
  const MutexLock lock(mutex_);
  state_.file_error = message(parsed.status());
  if (!parsed.ok())
    return parts_.log.audited(Audited::setting, LogLevel::error,
                              "--prefix-quotas-file can't be used; its last valid rules stay in effect",
                              {{"error", state_.file_error}});
  const auto former = std::exchange(state_.rules, std::make_shared<limits::PrefixRules>(*std::move(parsed)));
  if (former->digest() == state_.rules->digest()) return;
  parts_.log.audited(Audited::setting, LogLevel::info, "loaded the prefix quota rules",
                     {{"rules", state_.rules->all().size()}, {"digest", state_.rules->digest()}});
  auto before = std::exchange(state_.by_pattern, {});
  for (const limits::PrefixRule& rule : state_.rules->all())
    state_.by_pattern[rule.pattern].refusals = before[rule.pattern].refusals;
  next_measurement_ = {};
  install_gate(state_.rules);
}

void PrefixQuotas::install_gate(std::shared_ptr<const limits::PrefixRules> rules) {
  parts_.auth_precheck.set_checks_permissions(true);  // until the gate has seen its first write
  auto gate = std::make_unique<consensus::PrefixGate>(
      consensus::PrefixGate::Parts{
          .rules = std::move(rules),
          .store = [this] { return parts_.member.store(); },
          .waits = parts_.waits,
          .on_refused = std::bind_front(&PrefixQuotas::on_refused, this),
          .rooms = [this] { return rooms(); },
          .catch_up =
              [&raft = parts_.raft,
               &reader = parts_.reader](const std::shared_ptr<std::optional<absl::Status>>& result) {
                reader.wait_before_write({.reply_on = &raft.executor()}, [&raft, result](absl::Status status) {
                  *result = std::move(status);
                  raft.schedule_ready();
                });
              },
          .raise_alarm =
              [this](Task then) {
                raise_space_alarm(parts_.member, parts_.proposer, parts_.raft.executor(), parts_.log, std::move(then));
              },
          .on_may_refuse = std::bind_front(&server::AuthPrecheck::set_checks_permissions, &parts_.auth_precheck)},
      consensus::PrefixGate::Options{parts_.config.limits.proposed_bytes,
                                     kBatchTimeoutHeartbeats * parts_.config.heartbeat_interval,
                                     kFlowPeriodHeartbeats * parts_.config.heartbeat_interval,
                                     parts_.config.thresholds.backlog_bytes() / 2, parts_.config.limits.index_memory});
  parts_.raft.executor().post(
      [&raft = parts_.raft, gate = std::move(gate)]() mutable { raft.set_gate(std::move(gate)); });
}

void PrefixQuotas::measure() {
  const auto current = rules();
  const std::shared_ptr<mvcc::Store> store = parts_.member.store();
  const env::Instant end = parts_.executor.now() + kMeasurementTimeMax;
  for (size_t i = 0; i < current->all().size() && parts_.executor.now() < end; ++i) {
    const limits::PrefixRule& rule = current->all()[next_rule_++ % current->all().size()];
    FullestPrefix fullest{store->index(), *current, rule};
    fullest.search("", 0);
    const std::string problem = find_problem(rule, fullest.found.usage.bytes, store->index());
    const MutexLock lock(mutex_);
    RuleState& state = state_.by_pattern[rule.pattern];
    if (state.problem != problem && !problem.empty())
      parts_.log.warn("a rule of --prefix-quotas-file looks wrong",
                      {{"rule", rule.pattern}, {"line", rule.line}, {"problem", problem}});
    state.problem = problem;
    const auto level = [&] { return int{rule.is_nearly_full(state.bytes)} + int{state.bytes > rule.limit_bytes}; };
    const int before = level();
    state.fullest = fullest.found.name.substr(0, mvcc::kUsageNameBytesMax);
    state.bytes = fullest.found.usage.bytes;
    if (level() > before)
      parts_.log.warn(
          state.bytes > rule.limit_bytes ? "a prefix is beyond its limit" : "a prefix has nearly reached its limit",
          {{"prefix", state.fullest}, {"bytes", state.bytes}, {"limit-bytes", rule.limit_bytes}});
  }
}

std::string PrefixQuotas::find_problem(const limits::PrefixRule& rule, int64_t used_bytes,
                                       const mvcc::KeyIndex& index) const {
  if (rule.line == 0) return "";
  const int64_t quota = api::Quota(parts_.config.quota_backend_bytes).limit_bytes();
  if (rule.refuses_writes() && quota > 0 && rule.limit_bytes > quota)
    return fmt::format("has a limit above the database's quota of {}", human_bytes(quota));
  return used_bytes == 0 && index.usage_of_prefix("").revisions > 0 ? "matches no key" : "";
}

void PrefixQuotas::on_refused(const limits::PrefixRule& rule, std::string_view prefix, int64_t bytes) {
  const env::Instant now = parts_.executor.now();
  const MutexLock lock(mutex_);
  RuleState& state = state_.by_pattern[rule.pattern];
  ++state.refusals;
  if (bytes >= state.bytes) {  // newer than the last measurement
    state.fullest = prefix.substr(0, mvcc::kUsageNameBytesMax);
    state.bytes = bytes;
  }
  if (state.warned_at && now - *state.warned_at < std::chrono::minutes(1)) return;
  state.warned_at = now;
  parts_.log.warn("refusing writes that don't fit into the limit of their prefix",
                  {{"prefix", abbreviate(prefix, 200)}, {"rule", rule.pattern}, {"limit-bytes", rule.limit_bytes}});
}

PrefixQuotas::State PrefixQuotas::state() const {
  const MutexLock lock(mutex_);
  return state_;
}

std::shared_ptr<const limits::PrefixRules> PrefixQuotas::rules() const {
  const MutexLock lock(mutex_);
  return state_.rules;
}

limits::ByResource<limits::Room> PrefixQuotas::rooms() const {
  using enum limits::Resource;
  const std::shared_ptr<mvcc::Store> store = parts_.member.store();
  const bool is_shrinking = !parts_.config.quota_like_etcd && store->is_compacting();  // before the size is read
  const int64_t size = parts_.member.quota_size();
  const limits::IndexUsage usage = index_usage();
  limits::ByResource<limits::Room> rooms;
  rooms[database] =
      limits::database_room(api::Quota(parts_.config.quota_backend_bytes).limit_bytes(), size, is_shrinking);
  // Any member can raise the alarm.
  const int64_t quota = std::min(static_cast<int64_t>(compacts_at_bytes(parts_.config)), parts_.peers.smallest_quota());
  if (quota > 0 && size >= quota / 2 && store->is_used_by_kubernetes())
    rooms[live_data] = limits::live_data_room(quota, store->index().usage_of_prefix("").live_bytes);
  rooms[live_index] = limits::live_index_room(usage);
  rooms[index] = limits::index_room(usage);
  return rooms;
}

uint64_t PrefixQuotas::index_bytes() const {
  return parts_.member.store()->index().memory_bytes() + parts_.leases.memory_bytes();
}

// Measuring the fragmentation locks the allocator, so the result is kept for a while, unless the index changes
// noticeably.
uint64_t PrefixQuotas::fragmented_percent(uint64_t used) const {
  const uint64_t limit = parts_.config.limits.index_memory.value, measured = measured_index_bytes_;
  const bool has_changed = std::max(used, measured) - std::min(used, measured) > limit / kFragmentationSteps;
  if (has_changed || parts_.executor.now() > fragmentation_expires_.load()) {
    fragmented_percent_ = 100 * std::min(parts_.config.excess_fragmentation(), limit) / limit;
    measured_index_bytes_ = used;
    fragmentation_expires_ = parts_.executor.now() + std::chrono::seconds(fragmented_percent_ > 0 ? 1 : 10);
  }
  return fragmented_percent_;
}

limits::IndexUsage PrefixQuotas::index_usage() const {
  const uint64_t used = index_bytes(), own = parts_.config.limits.index_memory.value;
  const uint64_t smallest = std::clamp<uint64_t>(parts_.member.peer_limits().index_memory, 1, own);
  limits::IndexUsage usage{.used = static_cast<int64_t>(used), .live = static_cast<int64_t>(used)};
  const uint64_t percent = std::clamp<uint64_t>(parts_.peers.most_fragmented_percent(), fragmented_percent(used), 100);
  if ((100 * used / smallest) + percent >= 50) {  // counting the keys takes a lock
    const std::shared_ptr<mvcc::Store> store = parts_.member.store();
    const mvcc::KeyIndex& index = store->index();
    const int64_t keys = std::max<int64_t>(std::ssize(index), 1), bytes = static_cast<int64_t>(index.memory_bytes());
    const int64_t older = (index.usage_of_prefix("").revisions - keys) * limits::kIndexBytesPerRevision;
    usage.live -= bytes - (std::clamp<int64_t>(bytes - older, 0, bytes) / keys * index.alive());
    usage.deletions = (std::ssize(index) - index.alive()) * limits::kIndexBytesPerDeletion;
  }
  // Only a member that came too small can be that far beyond its limit. Refusing writes wouldn't save it.
  const uint64_t limit = std::cmp_greater(usage.live, smallest + (smallest / 4)) ? own : smallest;
  usage.limit = static_cast<int64_t>(limit);
  usage.fragmented = static_cast<int64_t>(limit * percent / 100);
  return usage;
}

void PrefixQuotas::export_to(env::Metrics& metrics, bool names_prefixes) const {
  if (!parts_.config.read_prefix_rules) return;
  const State now = state();
  metrics.gauge("holdfast_prefix_quota_file_invalid", "1 while --prefix-quotas-file can't be used.")
      .set(now.file_error.empty() ? 0 : 1);
  for (const limits::PrefixRule& rule : now.rules->all()) {
    const RuleState& state = now.by_pattern.at(rule.pattern);
    const env::Labels labels = {
        {"rule", names_prefixes || rule.line == 0 ? rule.pattern : "line " + std::to_string(rule.line)}};
    metrics.gauge("holdfast_prefix_quota_used_bytes", "Size of the rule's fullest prefix, with its history.", labels)
        .set(static_cast<double>(state.bytes));
    if (rule.limit_bytes == limits::PrefixRule::kNoLimit) continue;
    metrics.gauge("holdfast_prefix_quota_limit_bytes", "Limit for each of the rule's prefixes.", labels)
        .set(static_cast<double>(rule.limit_bytes));
    metrics.counter("holdfast_prefix_quota_refusals_total", "Writes that exceeded the rule's limit.", labels)
        .add(static_cast<double>(state.refusals));
  }
}

}  // namespace holdfast::jobs
