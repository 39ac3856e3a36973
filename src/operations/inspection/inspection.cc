#include "inspection/inspection.h"

#include <algorithm>

#include "api/quota.h"
#include "apply/alarm_store.h"
#include "auth/password.h"
#include "base/errors.h"
#include "base/text.h"
#include "config/build_info.h"
#include "config/secrets.h"
#include "doctor/diagnosis.h"
#include "fmt/format.h"
#include "inspection/redaction.h"
#include "monitor.pb.h"
#include "os/resources.h"
#include "preflight/security_summary.h"
#include "preflight/sync_probe.h"
#include "rpc/monitor_service.h"
#include "wal/wal.h"

namespace holdfast::inspection {

namespace {

constexpr size_t kMeasuredSyncs = 20;
constexpr env::Duration kMeasurementTime = std::chrono::milliseconds(500);
// A measurement is reused for this long, so that calls can't keep the disk busy.
constexpr env::Duration kMeasurementAgeMax = std::chrono::seconds(3);

constexpr char kSyncMetric[] = "etcd_disk_wal_fsync_duration_seconds",
               kSlowWatchersMetric[] = "etcd_debugging_mvcc_slow_watcher_total";
// Those that doctor::diagnose() reads.
constexpr const char* kCheckedMetrics[] = {kSyncMetric,
                                           kSlowWatchersMetric,
                                           "etcd_debugging_mvcc_pending_events_total",
                                           "etcd_debugging_mvcc_current_revision",
                                           "etcd_debugging_mvcc_compact_revision",
                                           "etcd_debugging_mvcc_keys_total",
                                           "etcd_server_proposals_pending",
                                           "holdfast_server_quota_used_ratio",
                                           "holdfast_backend_damaged_records",
                                           "holdfast_backend_damaged_structure",
                                           "holdfast_backend_repairs_total",
                                           "holdfast_wal_corrupt",
                                           "holdfast_backup_losses_total",
                                           "holdfast_audit_lost_lines_total",
                                           "holdfast_scrub_last_completed_timestamp_seconds"};
constexpr env::Duration kSampleSpan = std::chrono::minutes(5), kSampleDistance = std::chrono::seconds(10);
// A new member needs time for its first scrub.
constexpr env::Duration kFirstScrubTime = std::chrono::hours(6);

std::optional<cluster::Finding> check_index(std::string_view member, const limits::IndexUsage& usage) {
  if (usage.percent() < 75) return std::nullopt;
  cluster::Finding finding{
      usage.percent() >= 90 ? cluster::Severity::critical : cluster::Severity::warning, "index-full",
      fmt::format("The key index and leases of {} use {}% of --limit-index-memory.", member, usage.percent()),
      "The member rejects new keys when the live ones use 90%, and updates at 100%, so that it doesn't run out of "
      "memory.",
      "Give all members more memory, or compact the history. If you delete keys, compact after every 10,000."};
  if (usage.fragmented > 0) {
    finding.problem += fmt::format(" {}% of the limit is heap fragmentation on this or another member.",
                                   100 * usage.fragmented / usage.limit);
    finding.advice += " To reclaim fragmented memory, restart all members, one at a time.";
  }
  return finding;
}

}  // namespace

void Inspection::observe(doctor::MemberReport& report) const {
  const consensus::MemberInfo& info = parts_.member.info();
  report.status.set_raftindex(info.committed().value);  // before the applied index, so that load doesn't look like lag
  report.status.mutable_header()->set_revision(info.store()->current_revision().value);
  report.status.set_dbsize(info.db_size());
  report.status.set_dbsizeinuse(info.db_size_in_use());
  report.status.set_dbsizequota(api::Quota(parts_.config.quota_backend_bytes).limit_bytes());
  const cluster::MemberStatus& self = report.view.emplace(parts_.member.status());
  const auto own = std::ranges::find(self.members, self.id, &membership::MemberRecord::id);
  report.member = doctor::to_message(own != self.members.end() ? *own : membership::MemberRecord{.id = self.id});
  report.member.set_name(self.name);
  if (!report.member.clienturls().empty()) report.endpoint = report.member.clienturls(0);
  etcdserverpb::AlarmResponse alarms;
  for (const apply::Alarm& alarm : info.alarms()) {
    etcdserverpb::AlarmMember& to = *alarms.add_alarms();
    to.set_memberid(alarm.member.value);
    to.set_alarm(static_cast<etcdserverpb::AlarmType>(alarm.type));
  }
  report.alarms = std::move(alarms);
}

// The fsync histogram covers only the last minutes.
void Inspection::read_metrics(doctor::MemberReport& report) {
  for (const char* name : kCheckedMetrics) report.metrics.merge(doctor::parse_metrics(parts_.metrics.render(name)));
  const env::Instant now = parts_.clock.now();
  if (samples_.empty() || now - samples_.back().time >= kSampleDistance) samples_.push_back({now, report.metrics});
  while (now - samples_.front().time > kSampleSpan) samples_.pop_front();
  for (auto& [name, value] : report.metrics)
    if (name.starts_with(kSyncMetric) && now - started_ > kSampleSpan) value -= samples_.front().metrics[name];
  if (samples_.size() > 1)
    report.lagging_watchers =
        std::min(report.metrics[kSlowWatchersMetric], samples_[samples_.size() - 2].metrics[kSlowWatchersMetric]);
  const os::ProcessUsage usage = os::read_process_usage();
  report.metrics["process_open_fds"] = static_cast<double>(usage.open_descriptors);
  report.metrics["process_max_fds"] = static_cast<double>(usage.descriptors_max);
  report.memory_bytes = static_cast<int64_t>(os::anonymous_memory());
  report.memory_limit = static_cast<int64_t>(os::available_memory());
}

std::optional<cluster::Finding> Inspection::check_root_password() {
  if (parts_.config.root_password_file.empty()) return std::nullopt;
  const auto users = parts_.users.state();
  const auto& root = users->users.find(auth::kRoot);
  if (!users->enabled || root == nullptr) return std::nullopt;
  const auto password = config::read_password_file(parts_.files, parts_.config.root_password_file);
  if (!password.ok()) return std::nullopt;  // SettingsWatch reports it
  if (const std::pair login(password->verbatim, root->user().password);
      std::exchange(checked_root_login_, login) != login)
    root_password_matches_ =
        auth::check_password(password->text, login.second) || auth::check_password(login.first, login.second);
  if (root_password_matches_) return std::nullopt;
  return cluster::Finding{
      cluster::Severity::warning, "root-password-differs",
      fmt::format("The --root-password-file of {} doesn't contain root's password.", parts_.config.name),
      "The file takes effect only while authentication is disabled. Clients that use it can't log in.",
      "Correct the file, or run `holdfastctl user passwd root`."};
}

doctor::MemberReport Inspection::inspect() {
  doctor::MemberReport report;
  observe(report);
  read_metrics(report);
  cluster::MemberStatus self = parts_.member.status();
  std::vector<cluster::Finding>& findings = report.findings.emplace(parts_.settings_watch.check(self.members.size()));
  if (const auto finding = preflight::check_stored_peer_url(parts_.config, self.id, self.members))
    findings.push_back(*finding);
  if (parts_.users.enabled())
    if (const auto finding = preflight::check_peer_port(parts_.config, parts_.loaded_tls)) findings.push_back(*finding);
  if (const auto finding = check_root_password()) findings.push_back(*finding);
  if (parts_.audit != nullptr && parts_.audit->is_failing())
    findings.push_back(
        {cluster::Severity::critical, "audit-fails", fmt::format("{} can't write its audit log.", self.name),
         "It keeps serving, but loses audit records when its buffer is full or it stops.",
         "Check the audit log's disk, or the process that reads the pipe. The server log has the write error."});
  if (const double lost = report.metrics["holdfast_audit_lost_lines_total"]; lost > 0)
    findings.push_back({cluster::Severity::warning, "audit-incomplete",
                        fmt::format("{} has lost {:.0f} lines of its audit log since it started.", self.name, lost),
                        "Some requests weren't recorded.",
                        "Look for the `lost` events in the file, and check its disk or reader."});
  if (parts_.member.prefix_quotas().rooms()[limits::Resource::live_data].of(limits::WriteKind::growth) <
      std::min(static_cast<int64_t>(parts_.config.max_request_bytes), report.status.dbsizequota() / 20))
    findings.push_back(
        {cluster::Severity::critical, "growth-refused",
         fmt::format("{} rejects new keys, because live data nearly fills the smallest database quota in the cluster.",
                     self.name),
         "Kubernetes can't create objects, but can still update and delete them.",
         "Find the largest objects with `holdfastctl du`, and delete them with kubectl. Or raise "
         "--quota-backend-bytes on all members."});
  if (const auto finding = check_index(self.name, parts_.member.prefix_quotas().index_usage()))
    findings.push_back(*finding);
  const double interval = env::in_seconds(parts_.config.scrub_interval);
  const double unscrubbed =
      static_cast<double>(self.unix_ms) / 1e3 - report.metrics["holdfast_scrub_last_completed_timestamp_seconds"];
  if (interval > 0 && unscrubbed > std::max(2 * interval, env::in_seconds(kFirstScrubTime)) &&
      parts_.clock.now() - started_ > kFirstScrubTime)
    findings.push_back({cluster::Severity::unknown, "not-examined",
                        fmt::format("{} hasn't completed a scrub within twice its --scrub-interval.", self.name),
                        "Corruption may go unnoticed.",
                        "Run `holdfastctl scrub` against this member to see the error."});

  holdfastpb::InspectResponse& response = report.inspection;
  response.set_version(std::string(config::kHoldfastVersion));
  parts_.settings_watch.add_certificates(response);
  parts_.describe_backup(response);
  rpc::describe_rules(parts_.member.prefix_quotas().state(), parts_.clock.now(), response);
  const std::string wal = parts_.settings.wal_path(), database = parts_.settings.backend_path();
  if (!wal::exists(parts_.files, wal).value_or(true)) response.add_missing_files(wal + "/*.wal");
  if (!parts_.files.exists(database).value_or(true)) response.add_missing_files(database);
  self.health = {response.version(), response.rules_digest(), parts_.settings_watch.shared_settings(), {}};
  if (const uint64_t key = response.backup().key(); response.has_backup())
    self.health.settings["--backup-key-file"] = key == 0 ? "" : fmt::format("fingerprint {:016x}", key);
  report.view = std::move(self);
  return report;
}

void Inspection::add_details(holdfastpb::InspectResponse& response) {
  response.set_settings(settings_without_secrets(parts_.config));
  response.set_log(log_without_secrets(parts_.log.tail(), parts_.config));
  if (!measured_at_ || parts_.clock.now() - *measured_at_ > kMeasurementAgeMax) {
    const std::string path = parts_.settings.wal_path() + "/doctor.tmp";
    parts_.files.remove(path).IgnoreError();  // a crash may have left it
    syncs_ = preflight::measure_syncs(parts_.files, parts_.clock, path, kMeasuredSyncs, kMeasurementTime);
    measured_at_ = parts_.clock.now();
  }
  if (!syncs_.ok()) return response.set_sync_error(std::string(message(syncs_.status())));
  for (const env::Duration sync : *syncs_) response.add_sync_us(sync / std::chrono::microseconds(1));
}

}  // namespace holdfast::inspection
