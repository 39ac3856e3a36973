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
          .database_room = [this] { return database_room(); },
          .index_room = [this] { return index_room(); },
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
    const std::string problem = find_problem(*current, rule, fullest.found.usage.bytes, store->index());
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

std::string PrefixQuotas::find_problem(const limits::PrefixRules& rules, const limits::PrefixRule& rule,
                                       int64_t used_bytes, const mvcc::KeyIndex& index) const {
  if (rule.line == 0) return "";
  const auto has_keys = [&](const std::string& prefix) { return index.usage_of_prefix(prefix).revisions > 0; };
  if (rules.endangers_leader_election(rule) && has_keys("/registry/leases/"))
    return "can break Kubernetes' leader election; add the line `preset kubernetes`";
  const int64_t quota = api::Quota(parts_.config.quota_backend_bytes).limit_bytes();
  if (rule.refuses_writes() && quota > 0 && rule.limit_bytes > quota)
    return fmt::format("has a limit above the database's quota of {}", human_bytes(quota));
  return has_keys("") && used_bytes == 0 ? "matches no key" : "";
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

limits::DatabaseRoom PrefixQuotas::database_room() const {
  const auto own_quota = static_cast<int64_t>(compacts_at_bytes(parts_.config));
  return jobs::database_room(std::min(own_quota, parts_.peers.smallest_quota()), parts_.member);
}

// Measuring the fragmentation locks the allocator, so the result is kept for a while, unless the index changes
// noticeably.
limits::IndexRoom PrefixQuotas::own_index_room() const {
  const uint64_t limit = parts_.config.limits.index_memory.value;
  const uint64_t used = parts_.member.store()->index().memory_bytes() + parts_.leases.memory_bytes();
  const uint64_t measured = measured_index_bytes_;
  const bool has_changed = std::max(used, measured) - std::min(used, measured) > limit / kFragmentationSteps;
  if (has_changed || parts_.executor.now() > fragmentation_expires_.load()) {
    fragmented_percent_ = 100 * std::min(parts_.config.excess_fragmentation(), limit) / limit;
    measured_index_bytes_ = used;
    fragmentation_expires_ = parts_.executor.now() + std::chrono::seconds(fragmented_percent_ > 0 ? 1 : 10);
  }
  return {.used_percent = 100 * used / limit, .fragmented_percent = fragmented_percent_};
}

limits::IndexRoom PrefixQuotas::index_room() const {
  limits::IndexRoom room = own_index_room();
  room.fragmented_percent = std::clamp<uint64_t>(parts_.peers.most_fragmented_percent(), room.fragmented_percent, 100);
  return room;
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
