#include "doctor/diagnosis.h"

#include <algorithm>
#include <cmath>
#include <set>

#include "absl/strings/numbers.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "api/etcd_rules.h"
#include "base/errors.h"
#include "base/quoting.h"
#include "base/text.h"
#include "cluster/backup_pause.h"
#include "cluster/membership_plan.h"
#include "fmt/format.h"

namespace holdfast::doctor {

namespace {

constexpr double kQuotaWarning = 0.8, kQuotaCritical = 0.95;
constexpr double kSlowSyncSeconds = 0.1;           // 99th percentile of WAL fsyncs
constexpr double kSlowMeasuredSyncSeconds = 0.05;  // the median
constexpr double kSyncsMin = 100;                  // minimum sample size
constexpr double kClockDifferenceSeconds = 1;
constexpr int kCertificateDaysWarning = 30, kCertificateDaysCritical = 7;
constexpr double kPendingEvents = 10'000;
constexpr double kRevisionsKept = 1'000'000, kRevisionsNeverCompacted = 50'000, kRevisionsPerKey = 20;
constexpr uint64_t kEntriesBehind = 5'000;  // at this lag, a member rejects writes
constexpr double kDescriptorsInUse = 0.8;
constexpr int64_t kMemoryPercent = 85;
constexpr int64_t kUnusedBytes = 1 << 30;  // or a quarter of the quota

// The findings about one cluster. Each check adds its own.
class ClusterChecks {
 public:
  ClusterChecks(const ClusterReport& cluster, const AdviceCommand& command, uint64_t flood_rate)
      : cluster_(cluster), command_(command), flood_rate_(static_cast<double>(flood_rate)) {}

  std::vector<Finding> run() {
    findings_ = diagnose_members(cluster_, command_);
    if (cluster_.error.ok()) {
      check_alarms();
      check_data();
      check_versions();
      check_old_etcds();
      check_clocks();
      check_voters();
      compare_rules();
      compare_settings();
    }
    for (const MemberReport& member : cluster_.members) {
      const size_t first = findings_.size();
      const bool is_examined = member.responds() && cluster_.error.ok();
      check_locally(member);
      check_disk_status(member);
      if (is_examined) check_progress(member);
      for (size_t i = first; i < findings_.size(); ++i) findings_[i].member = member.name();
      if (is_examined) check_inspection(member);
    }
    std::stable_sort(findings_.begin(), findings_.end(),
                     [](const Finding& a, const Finding& b) { return a.severity < b.severity; });
    return std::move(findings_);
  }

  std::vector<Finding> run_locally(const MemberReport& member) {
    check_locally(member);
    return std::move(findings_);
  }

 private:
  // Doctor repeats the checks for which it has the input, because its advice can then contain the user's flags.
  void check_locally(const MemberReport& member) {
    const size_t first = findings_.size();
    check_certificates(member);  // may be why it doesn't respond
    if (member.responds() && cluster_.error.ok()) {
      check_database(member);
      check_corruption(member);
      check_disk(member);
      check_backup(member);
      check_rules(member);
      check_watchers(member);
      check_clients(member);
      check_resources(member);
    }
    std::set<std::string> known;
    for (size_t i = first; i < findings_.size(); ++i) known.insert(findings_[i].id);
    std::vector<Finding> reported = member.findings.value_or(std::vector<Finding>());
    if (!member.findings && member.view && member.is_own_view)
      for (const auto& [id, severity] : member.view->health.findings)
        reported.push_back(cluster::redacted_finding(severity, id, member.name()));
    for (Finding& finding : reported)
      if (!known.contains(finding.id)) findings_.push_back(std::move(finding));
  }

  template <class Condition>
  std::vector<const MemberReport*> members(Condition condition) const {
    std::vector<const MemberReport*> found;
    for (const MemberReport& member : cluster_.members)
      if (condition(member)) found.push_back(&member);
    return found;
  }
  static double metric(const MemberReport& member, const std::string& name) {
    const auto found = member.metrics.find(name);
    return found == member.metrics.end() ? 0 : found->second;
  }
  void add(Severity severity, std::string id, std::string problem, std::string meaning, std::string advice) {
    findings_.push_back({severity, std::move(id), std::move(problem), std::move(meaning), std::move(advice)});
  }

  std::string advice_to_make_space() const {
    int64_t revision = INT64_MAX;
    for (const MemberReport& member : cluster_.members)
      if (member.status.has_header()) revision = std::min(revision, member.status.header().revision());
    return fmt::format("Raise --quota-backend-bytes on all members. Or, if no client needs the history, run {} and {}.",
                       command_(fmt::format("compaction --physical {}", revision)), command_("defrag --cluster"));
  }

  // Returns sentences with a space before each, or nothing if no Holdfast member reported its usage.
  std::string largest_prefixes() const {
    const auto told = members([](const MemberReport& m) { return !m.usage.rows().empty(); });
    if (told.empty()) return "";
    std::vector<std::string> rows;
    for (const holdfastpb::UsageRow& row : told.front()->usage.rows())
      rows.push_back(fmt::format("{} ({}, of which {} is history)", quote_text(abbreviate(row.name(), 100)),
                                 human_bytes(row.live_bytes() + row.history_bytes()),
                                 human_bytes(row.history_bytes())));
    std::string text = fmt::format(" Largest prefixes: {}.", fmt::join(rows, ", "));
    for (const holdfastpb::UsageRow& key : told.front()->usage.most_revised())
      text += fmt::format(" The key {} has {} revisions.", quote_text(abbreviate(key.name(), 100)), key.revisions());
    return fmt::format("{} For details, run {}.", text, command_("du", told.front()->endpoint));
  }

  using NamesByValue = std::map<std::string, std::vector<std::string>>;
  static std::string list_values(const NamesByValue& values) {
    std::vector<std::string> groups;
    groups.reserve(values.size());
    for (const auto& [value, names] : values)
      groups.push_back(fmt::format("{} on {}", value.empty() ? "none" : value, fmt::join(names, ", ")));
    return absl::StrJoin(groups, "; ");
  }

  void compare_rules() {
    NamesByValue digests;
    for (const MemberReport* member :
         members([](const MemberReport& m) { return m.responds() && m.inspection_error.ok(); })) {
      const std::string& digest = member->inspection.rules_digest();
      digests[digest.empty() ? "" : "digest " + digest].push_back(
          member->name() + (member->inspection.version().empty() ? " (etcd)" : ""));
    }
    if (digests.size() > 1)
      add(Severity::warning, "rules-differ",
          fmt::format("The members have different prefix quota rules: {}.", list_values(digests)),
          "Quotas are enforced only by the member that receives the request.",
          "Give all members the same --prefix-quotas-file, and keep clients away from etcd members.");
  }

  // A setting is compared only among the members that report it.
  void compare_settings() {
    std::map<std::string, NamesByValue> settings;
    for (const MemberReport& member : cluster_.members) {
      if (!member.view || !member.is_own_view) continue;
      for (const auto& [flag, value] : member.view->health.settings) settings[flag][value].push_back(member.name());
      settings["--initial-cluster-state"][member.view->is_auto ? "auto" : "new or existing"].push_back(member.name());
      if (!member.view->is_auto) continue;
      settings["--initial-cluster-token"]["fingerprint " + member.view->token].push_back(member.name());
      settings["the member list"][membership::to_string(member.view->wanted)].push_back(member.name());
    }
    for (const auto& [flag, values] : settings)
      if (values.size() > 1)
        add(Severity::warning, "settings-differ",
            fmt::format("The members disagree on {}: {}.", flag, list_values(values)),
            "The cluster's behaviour depends on which member is the leader, or which member a client connects to.",
            "Use the same value on all members. A difference is expected during a rolling change.");
  }

  void check_rules(const MemberReport& member) {
    const holdfastpb::InspectResponse& told = member.inspection;
    if (!told.rules_error().empty())
      add(Severity::warning, "rules-invalid",
          fmt::format("{} can't load its --prefix-quotas-file: {}.", member.name(), told.rules_error()),
          "The last valid rules remain in effect, but the member would fail to restart.",
          "Correct the file. It is reloaded automatically.");
    constexpr size_t kFindingsMax = 20;  // of each kind
    std::map<bool, size_t> suspicious, full;
    for (const auto& rule : told.rules()) {
      if (rule.refuses() || rule.is_nearly_full())
        if (++full[rule.refuses()] <= kFindingsMax) add_full_prefix(member, rule);
      if (rule.problem().empty()) continue;
      if (++suspicious[rule.bytes() > 0] <= kFindingsMax)  // a prefix without keys may just be new
        add(rule.bytes() > 0 ? Severity::warning : Severity::note, "rule-suspicious",
            fmt::format("The rule {} {}.", rule.pattern(), rule.problem()),
            "It may not protect the cluster as intended.",
            fmt::format("Compare {} with {}, and correct --prefix-quotas-file.", command_("quota list"),
                        command_("du")));
    }
  }

  void add_full_prefix(const MemberReport& member, const holdfastpb::InspectResponse::Rule& rule) {
    const std::string& prefix = rule.fullest_prefix().empty() ? rule.pattern() : rule.fullest_prefix();
    const bool is_plain = !prefix.starts_with('-') && !prefix.contains('*');
    add(rule.refuses() ? Severity::critical : Severity::warning, "prefix-full",
        fmt::format("{} uses {} of its limit of {}.", quote_text(abbreviate(prefix, 100)), human_bytes(rule.bytes()),
                    human_bytes(rule.limit_bytes())),
        fmt::format("The rule {} on {} {}.", rule.pattern(), member.name(),
                    rule.only_warns() ? "only warns"
                    : rule.refuses()  ? "has rejected writes in the last two minutes"
                                      : "will reject writes that exceed the limit"),
        fmt::format("Find the largest keys with {}, then free space or raise the limit. History and deleted keys count "
                    "until they are compacted.",
                    command_(is_plain ? "du " + shell_quote(printable_text(prefix)) : "du")));
  }

  void check_alarms() {
    absl::StatusOr<pb::AlarmResponse> listed = absl::UnavailableError("no voting member with a leader responded");
    for (const MemberReport& member : cluster_.members)
      if (member.alarms && !listed.ok()) listed = *member.alarms;
    const bool has_leader = !members([](const MemberReport& m) { return m.status.leader() != 0; }).empty();
    if (!listed.ok() && has_leader)
      add(Severity::unknown, "not-examined", fmt::format("The alarms weren't checked: {}.", cause_of(listed.status())),
          "A full or corrupt database may have gone unnoticed.", fmt::format("Run {}.", command_("alarm list")));
    if (!listed.ok()) return;
    for (const pb::AlarmMember& alarm : listed->alarms()) {
      const auto found = members([&](const MemberReport& m) { return m.member.id() == alarm.memberid(); });
      const std::string disarm = fmt::format(" Finally, run {}.", command_("alarm disarm"));
      if (alarm.alarm() == pb::NOSPACE)
        add(Severity::critical, "no-space",
            fmt::format("The NOSPACE alarm is active: the database or disk of member {:x} is full.", alarm.memberid()),
            "The cluster rejects all writes that need space." + largest_prefixes(),
            "If the disk is full, free disk space. Otherwise: " + advice_to_make_space() + disarm);
      if (alarm.alarm() == pb::CORRUPT)
        add(Severity::critical, "corrupt",
            fmt::format("The CORRUPT alarm is active: member {:x} has diverged from the other members.",
                        alarm.memberid()),
            "The cluster rejects all writes.",
            (found.empty() ? fmt::format("Check that the current members agree: {}.",
                                         command_("endpoint hashkv --cluster --compare"))
                           : advice_to_replace(cluster_, *found.front(), command_)) +
                disarm);
    }
  }

  // Returns the only member whose keys differ from those of a majority, or null.
  const MemberReport* outvoted() const {
    for (const MemberReport* member : members([](const MemberReport& m) { return m.hash.has_value(); })) {
      const auto agreeing = members([&](const MemberReport& m) {
        return m.hash && m.hash->compact_revision() == member->hash->compact_revision() &&
               m.hash->hash() == member->hash->hash();
      });
      const auto others = members([&](const MemberReport& m) {
        return m.hash && m.hash->compact_revision() == member->hash->compact_revision() &&
               m.hash->hash() != member->hash->hash();
      });
      if (2 * agreeing.size() > cluster_.members.size() && others.size() == 1) return others.front();
    }
    return nullptr;
  }

  void check_data() {
    const auto add_difference = [this](const std::string& problem) {
      std::vector<std::string> saves;
      for (const MemberReport* member : members([](const MemberReport& m) { return m.responds(); }))
        saves.push_back(
            command_(fmt::format("snapshot save --consistency=s {:x}.db", member->member.id()), member->endpoint));
      const MemberReport* wrong = outvoted();
      add(Severity::critical, "different-data", problem, "The result of a request depends on which member serves it.",
          fmt::format(
              "Save a snapshot of each member: {}. {}", absl::StrJoin(saves, ", "),
              wrong != nullptr
                  ? advice_to_replace(cluster_, *wrong, command_)
                  : "Compare the snapshots, and replace the members whose data is wrong (docs/replace-member.md)."));
    };
    // Members that were compacted at different revisions have different hashes.
    std::map<int64_t, std::map<uint32_t, std::vector<std::string>>> hashes;
    for (const MemberReport& member : cluster_.members)
      if (member.hash) hashes[member.hash->compact_revision()][member.hash->hash()].push_back(member.name());
    for (const auto& [compacted, members] : hashes) {
      if (members.size() < 2) continue;
      std::vector<std::string> groups;
      for (const auto& [hash, names] : members)
        groups.push_back(fmt::format("{} ({})", absl::StrJoin(names, ", "), hash));
      add_difference(fmt::format("The members have different key hashes: {}.", absl::StrJoin(groups, " and ")));
    }
    const auto responding = members([](const MemberReport& m) { return m.responds(); });
    for (const MemberReport* member : responding.size() > 1 ? responding : std::vector<const MemberReport*>()) {
      const auto comparable = members([&](const MemberReport& m) {
        return m.hash && member->hash && m.hash->compact_revision() == member->hash->compact_revision();
      });
      const bool was_queried = member->hash || !member->hash_error.ok();  // not by the console
      if (was_queried && comparable.size() < 2)
        add(is_only_monitored(*member) ? Severity::note : Severity::unknown, "not-examined",
            fmt::format("The keys of {} weren't compared: {}.", member->name(),
                        member->hash ? "no other member returned a hash for the same compaction revision"
                                     : cause_of(member->hash_error)),
            "A difference between members may have gone unnoticed.",
            member->member.islearner() ? "Run doctor again after the learner is promoted."
            : is_refusal(member->hash_error)
                ? "Run doctor again with --user=root."
                : fmt::format("Run {}.", command_("endpoint hashkv --cluster --compare --command-timeout=10m")));
    }
    if (!cluster_.common.lacking.empty())
      add_difference(fmt::format("The members have diverged: revision {} is missing on {}.", cluster_.common.revision,
                                 absl::StrJoin(cluster_.common.lacking, ", ")));
    const StateComparison& state = cluster_.state;
    for (const auto& [part, groups] : state.different)
      add_difference(fmt::format("The members' {} differ: {}.", part, list_groups(groups)));
    if (!state.passwords.empty())
      add(Severity::warning, "different-passwords",
          fmt::format("The members have different password hashes: {}.", list_groups(state.passwords)),
          "A login may succeed on some members and fail on others. The difference is harmless for passwords set under "
          "etcd 3.4.",
          fmt::format("Reset each user's password with `{} user passwd`.", command_.program));
    if (std::ranges::any_of(cluster_.members, is_only_monitored)) return;  // noted above
    if (!state.left_out.empty() || !state.unsettled.empty())
      add(Severity::unknown, "not-examined",
          "Users, roles, leases, members and alarms couldn't be compared on all members.",
          "A difference between members may have gone unnoticed.",
          fmt::format("Run {}.", command_("endpoint hashkv --cluster --compare")));
  }

  // True if the doctor runs with the role holdfast:monitor, which deliberately excludes hashes.
  static bool is_only_monitored(const MemberReport& member) {
    return absl::IsPermissionDenied(member.hash_error) && !member.inspection.version().empty();
  }

  void check_old_etcds() {
    for (const MemberReport& member : cluster_.members)
      if (const auto release = api::parse_release(member.status.version());
          release && !api::is_safe_in_mixed_clusters(*release))
        add(Severity::warning, "old-etcd", fmt::format("{} runs etcd {}.", member.name(), member.status.version()),
            "This release applies some requests differently from later releases, and lacks some permission checks.",
            fmt::format("Replace it soon, or upgrade it to at least {}.", api::safe_releases()));
  }

  void check_versions() {
    std::map<std::string, std::vector<std::string>> versions;
    for (const MemberReport& member : cluster_.members)
      if (!member.status.version().empty()) versions[member.status.version()].push_back(member.name());
    if (versions.size() < 2) {  // releases of Holdfast may follow the same version of etcd
      versions.clear();
      for (const MemberReport& member : cluster_.members)
        if (!member.inspection.version().empty())
          versions["Holdfast " + member.inspection.version()].push_back(member.name());
    }
    if (versions.size() < 2) return;
    std::vector<std::string> groups;
    for (const auto& [version, names] : versions)
      groups.push_back(fmt::format("{} ({})", version, absl::StrJoin(names, ", ")));
    add(Severity::note, "mixed-versions",
        fmt::format("The members run different versions: {}.", absl::StrJoin(groups, ", ")),
        "This is expected during a rolling upgrade. New features stay disabled until it is complete.",
        fmt::format("Finish the upgrade. {} shows its progress.", command_("endpoint status --cluster -w table")));
  }

  void check_clocks() {
    const MemberReport *first = nullptr, *last = nullptr;
    for (const MemberReport& member : cluster_.members) {
      if (!member.clock_ahead) continue;
      if (first == nullptr || *member.clock_ahead < *first->clock_ahead) first = &member;
      if (last == nullptr || *member.clock_ahead > *last->clock_ahead) last = &member;
    }
    if (first == nullptr || *last->clock_ahead - *first->clock_ahead <= kClockDifferenceSeconds) return;
    add(Severity::warning, "clocks-differ",
        fmt::format("The clocks of {} and {} differ by at least {:.0f} s.", first->name(), last->name(),
                    *last->clock_ahead - *first->clock_ahead),
        "Certificates and tokens may be rejected, and log timestamps can't be compared.",
        "Enable time synchronization on each machine: `timedatectl set-ntp true`.");
  }

  void check_voters() {
    const auto voters = members([](const MemberReport& m) { return !m.member.islearner(); });
    if (!voters.empty() && voters.size() % 2 == 0)
      add(Severity::note, "even-voters", fmt::format("There are {} voting members, an even number.", voters.size()),
          fmt::format("The cluster tolerates no more failures than with {}.", voters.size() - 1),
          "Add or remove a member (docs/scale.md).");
  }

  void check_database(const MemberReport& member) {
    const pb::StatusResponse& status = member.status;
    const double quota = status.dbsizequota() > 0 ? static_cast<double>(status.dbsizequota())
                                                  : metric(member, "etcd_server_quota_backend_bytes");
    double used = quota > 0 ? static_cast<double>(status.dbsize()) / quota : 0;
    // Holdfast doesn't count free pages.
    if (member.metrics.contains("holdfast_server_quota_used_ratio"))
      used = metric(member, "holdfast_server_quota_used_ratio");
    if (used >= kQuotaWarning)
      add(used >= kQuotaCritical ? Severity::critical : Severity::warning, "nearly-full",
          fmt::format("The database of {} uses {:.0f}% of its quota ({}).", member.name(), used * 100,
                      human_bytes(static_cast<int64_t>(quota))),
          "At 100%, the cluster rejects writes." + largest_prefixes(), advice_to_make_space());
    const int64_t unused = status.dbsize() - status.dbsizeinuse();
    const int64_t tolerated = quota > 0 ? std::min(kUnusedBytes, static_cast<int64_t>(quota / 4)) : kUnusedBytes;
    if (unused > tolerated && unused > status.dbsizeinuse())
      add(Severity::note, "unused-space",
          fmt::format("{} of the database file of {} is unused.", human_bytes(unused), member.name()),
          "The database will reuse the space, but it is unavailable to other files.",
          fmt::format("Run {}.", command_("defrag", member.endpoint)));
    const double revision = metric(member, "etcd_debugging_mvcc_current_revision");
    const double compacted = std::max(0.0, metric(member, "etcd_debugging_mvcc_compact_revision"));
    const double kept = revision - compacted;
    const double keys = metric(member, "etcd_debugging_mvcc_keys_total");
    auto settings = member.view.value_or(cluster::MemberStatus()).health.settings;
    const bool is_compacted = compacted > 0 || !settings["--auto-compaction-retention"].empty();
    if (kept > (compacted > 0 ? kRevisionsKept : kRevisionsNeverCompacted) && kept > keys * kRevisionsPerKey)
      add(is_compacted ? Severity::note : Severity::warning, "many-revisions",
          fmt::format("{} keeps {:.0f} old revisions of {:.0f} keys.", member.name(), kept, keys),
          "Old revisions count towards the quota and slow down startup.",
          fmt::format("Run {} if no client needs the history, and set --auto-compaction-retention "
                      "on the members.",
                      command_(fmt::format("compaction {:.0f}", revision))));
  }

  void check_corruption(const MemberReport& member) {
    const double records = metric(member, "holdfast_backend_damaged_records");
    const bool is_broken = metric(member, "holdfast_backend_damaged_structure") > 0;
    if (records > 0 || is_broken)
      add(Severity::critical, "damaged-database",
          is_broken ? fmt::format("The database of {} has corrupt pages.", member.name())
                    : fmt::format("The database of {} has corrupt records: {:.0f}.", member.name(), records),
          "Requests and backups that need the corrupt data fail on this member. It repairs itself if another Holdfast "
          "member has an intact copy.",
          "If this persists, see the server log for the affected data and the recovery options. Check the disk "
          "(`dmesg`).");
    if (metric(member, "holdfast_wal_corrupt") > 0)
      add(Severity::critical, "corrupt-wal", fmt::format("The WAL of {} is corrupt.", member.name()),
          "The member has its Raft log in memory, and will replace the corrupt segment with a snapshot. The repair "
          "requires a leader and an intact database.",
          fmt::format("Keep the member running, and check its disk (`dmesg`). {} waits for the repair.",
                      command_("scrub", member.endpoint)));
    if (metric(member, "holdfast_backend_repairs_total{kind=\"wal\"}") > 0)
      add(Severity::warning, "repaired-wal",
          fmt::format("{} has repaired corruption in its WAL since it started.", member.name()),
          "Its disk or memory may be failing.", "Check the hardware (`dmesg`, `smartctl -a`) and the server log.");
    const double repairs = metric(member, "holdfast_backend_repairs_total{kind=\"page\"}") +
                           metric(member, "holdfast_backend_repairs_total{kind=\"record\"}") +
                           metric(member, "holdfast_backend_repairs_total{kind=\"database\"}");
    if (repairs > 0)
      add(Severity::warning, "repaired-database",
          fmt::format("{} has repaired corruption in its database since it started.", member.name()),
          "Nothing was lost, but its disk or memory may be failing.",
          "Check the hardware (`dmesg`, `smartctl -a`). You can delete member/snap/db.damaged if it exists.");
  }

  void check_certificates(const MemberReport& member) {
    std::map<std::string, int> days_by_flag;
    if (member.certificate_days) days_by_flag["cert-file"] = *member.certificate_days;
    std::set<std::string> short_lived;  // tools such as cert-manager renew them after two thirds of their lifetime
    for (const auto& certificate : member.inspection.certificates()) {
      days_by_flag[certificate.flag()] =
          static_cast<int>(std::floor(static_cast<double>(certificate.expires_in_s()) / (24 * 3600)));
      if (certificate.lifetime_s() > 0 && certificate.expires_in_s() > certificate.lifetime_s() / 4)
        short_lived.insert(certificate.flag());
    }
    for (const auto& [flag, days] : days_by_flag) {
      if (days > kCertificateDaysWarning) continue;
      const std::string when = days < 0   ? "has expired"
                               : days < 2 ? "expires within two days"
                                          : fmt::format("expires in {} days", days);
      add(short_lived.contains(flag)         ? Severity::note
          : days <= kCertificateDaysCritical ? Severity::critical
                                             : Severity::warning,
          "certificate-expires", fmt::format("The certificate in --{} of {} {}.", flag, member.name(), when),
          flag.starts_with("peer-") ? "When it expires, the members lose their connections to each other."
                                    : "When it expires, clients lose their connections.",
          "Renew the certificate (with kubeadm: `kubeadm certs renew all`). Holdfast reloads it without a restart.");
    }
  }

  void add_slow_disk(std::string problem) {
    add(Severity::warning, "slow-disk", std::move(problem),
        "A slow disk increases write latency and can cause leader elections.",
        "Look for competing disk I/O (`pidstat -d 1`), or move the data directory to a dedicated SSD.");
  }

  // The member monitors both of its disks, while an inspection measures only the WAL disk.
  void check_disk_status(const MemberReport& member) {
    if (member.is_own_view && member.view && member.view->has_full_disk)
      add(Severity::critical, "disk-full", fmt::format("The disk of {} is full or nearly full.", member.name()),
          "The member gives up leadership, and exits when its reserved space runs out.",
          "Free space on that disk (`df`, `du`).");
    if (member.is_own_view && member.view && member.view->has_slow_disk)
      add_slow_disk(fmt::format(
          "Disk I/O on {} has stalled: a WAL or database write took longer than the election timeout.", member.name()));
  }

  void check_backup(const MemberReport& member) {
    if (!member.inspection.has_backup()) return;
    const auto& state = member.inspection.backup();
    const std::string age = go_duration(std::chrono::seconds(state.age_ms() / 1000));
    const std::string seen = state.is_restorable()
                                 ? fmt::format("The newest restore point is {} old.", age)
                                 : fmt::format("The member has seen no restorable backup for {}.", age);
    const std::string reason = removal_rejection_reason(cluster_, member.id());
    const std::string keep =
        reason.ends_with(cluster::kNeededByBackup) ? fmt::format(" Keep this member's data. {}.", reason) : "";
    const std::string advice = fmt::format(
        "Check the backup store and its credentials. `holdfastutl backup list --backup-url={}` lists the restore "
        "points.{}",
        shell_quote(state.url()), keep);
    constexpr int kPauseIntervalsMax = 30;  // a pause normally takes twelve at most
    if (state.error().ends_with(cluster::kBackupPauseSuffix))
      add(state.age_ms() > kPauseIntervalsMax * state.interval_ms() ? Severity::critical : Severity::warning,
          "backup-old", fmt::format("The backup is paused on {}: {}.", member.name(), state.error()),
          "This is normal after a restore, or after the member has received a snapshot. Recent writes may not be "
          "backed up yet.",
          fmt::format("Wait for twelve backup intervals after the cluster has a leader. If no other copy of this "
                      "cluster is running, {} ends the wait.{}",
                      command_("backup adopt"), keep));
    else if (!state.error().empty())
      add(state.is_restorable() ? Severity::warning : Severity::critical, "backup-fails",
          fmt::format("{} can't back up: {}.", member.name(), state.error()), seen, advice);
    else if (state.age_ms() > 10 * state.interval_ms())  // as in the alert and the console
      add(Severity::warning, "backup-old", fmt::format("The backup of {} is behind.", member.name()), seen, advice);
    if (metric(member, "holdfast_backup_losses_total") > 0)
      add(Severity::warning, "backup-lost",
          fmt::format("{} has found a gap, or missing or corrupt objects, in the backup since it started.",
                      member.name()),
          "The backup continues with a new snapshot, but earlier restore points may be gone.",
          "Check the store's mount and lifecycle rules, and run `holdfastutl backup verify`. Restarting the member "
          "clears this finding.");
    if (!state.warning().empty())
      add(Severity::warning, "backup-degraded",
          fmt::format("{} found a problem in the backup: {}.", member.name(), state.warning()),
          "The latest restore point isn't affected.",
          "Check the store's lifecycle rules, locks and permissions. `holdfastutl backup verify` shows what can be "
          "restored.");
    if (state.is_contested())
      add(Severity::critical, "backup-ambiguous",
          "Another cluster has also claimed the backup, probably a copy of this one.",
          fmt::format("Retention is suspended, and a restore must specify this cluster's timeline, {}.",
                      state.timeline()),
          fmt::format("Stop the copy, or give it its own --backup-url. Then run {} on the real cluster.",
                      command_("backup adopt")));
  }

  void check_disk(const MemberReport& member) {
    if (!member.inspection.missing_files().empty())
      add(Severity::critical, "missing-files",
          fmt::format("{} is running, but its files were deleted or moved: {}.", member.name(),
                      absl::StrJoin(member.inspection.missing_files(), ", ")),
          "The member still has the files open, but won't find them after a restart. Without other members, "
          "you would then need a snapshot.",
          fmt::format(
              "First run {}. If the files were only renamed, rename them back. Otherwise replace one member at "
              "a time. {}",
              command_(fmt::format("snapshot save --consistency=s {:x}.db", member.member.id()), member.endpoint),
              advice_to_replace(cluster_, member, command_)));
    if (!member.inspection.sync_error().empty())
      add(Severity::critical, "disk-fails",
          fmt::format("{} can't write to its disk: {}.", member.name(), member.inspection.sync_error()),
          "A member exits if it can't write its WAL.", "Run `df` and `dmesg` on its machine.");
    std::vector<uint64_t> syncs(member.inspection.sync_us().begin(), member.inspection.sync_us().end());
    std::sort(syncs.begin(), syncs.end());
    const double median = syncs.empty() ? 0 : static_cast<double>(syncs[(syncs.size() - 1) / 2]) / 1e6;
    if (median <= kSlowMeasuredSyncSeconds) return check_past_syncs(member);
    add_slow_disk(
        fmt::format("The median fsync on {} takes {:.0f} ms, measured just now.", member.name(), median * 1e3));
  }

  void check_past_syncs(const MemberReport& member) {
    constexpr std::string_view kBucket = "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"";
    const double total = metric(member, "etcd_disk_wal_fsync_duration_seconds_count");
    // A member reports on its recent fsyncs itself, while its /metrics page counts all since its start.
    const bool reports_itself = !cluster_.is_from_member && member.view && !member.view->health.release.empty();
    if (total < kSyncsMin || reports_itself) return;
    double exceeded = 0;  // by more than 1 % of the fsyncs
    std::map<double, double> buckets;
    for (auto i = member.metrics.lower_bound(std::string(kBucket));
         i != member.metrics.end() && i->first.starts_with(kBucket); ++i) {
      double limit = 0;
      if (absl::SimpleAtod(i->first.substr(kBucket.size(), i->first.rfind('"') - kBucket.size()), &limit))
        buckets[limit] = i->second;
    }
    for (const auto& [limit, count] : buckets)
      if (count < total * 0.99) exceeded = limit;
    if (exceeded * 2 <= kSlowSyncSeconds) return;  // each bucket ends at twice its start
    add_slow_disk(fmt::format("The 99th percentile of WAL fsync latency on {} exceeds {:.0f} ms.", member.name(),
                              exceeded * 1e3));
  }

  void check_progress(const MemberReport& member) {
    uint64_t newest = 0;
    for (const MemberReport& other : cluster_.members) newest = std::max(newest, other.status.raftindex());
    if (newest > member.status.raftappliedindex() + kEntriesBehind)
      add(Severity::warning, "member-behind",
          fmt::format("{} is {} Raft entries behind.", member.name(), newest - member.status.raftappliedindex()),
          "Its clients see slow requests, or stale serializable reads and watches.",
          "Check its disk, CPU and network. A new member catches up automatically.");
    if (member.member.islearner())
      add(Severity::note, "learner", fmt::format("{} is a learner.", member.name()),
          "It receives all data, but doesn't vote.",
          member.view && member.view->is_auto
              ? "The leader promotes it when it has caught up."
              : fmt::format("Run {} when it has caught up.",
                            command_(fmt::format("member promote {:x}", member.member.id()))));
  }

  void check_watchers(const MemberReport& member) {
    const double pending = metric(member, "etcd_debugging_mvcc_pending_events_total");
    if (member.lagging_watchers == 0 && pending <= kPendingEvents) return;
    std::string problem = member.lagging_watchers > 0
                              ? fmt::format("{} has slow watchers: {:.0f}.", member.name(), member.lagging_watchers)
                              : fmt::format("{:.0f} events are queued for watchers on {}.", pending, member.name());
    const auto& clients = member.top.clients();
    const auto worst = std::max_element(clients.begin(), clients.end(), [](const auto& a, const auto& b) {
      return a.slow_watchers() < b.slow_watchers();
    });
    if (worst != clients.end() && worst->slow_watchers() > 0)
      problem += fmt::format(" Client {} has the most.", worst->name());
    add(Severity::warning, "slow-watchers", std::move(problem),
        "These clients see changes late, and a compaction may cancel their watches.",
        fmt::format("Look for clients that are overloaded or watch too many keys: {}.",
                    command_("top --cluster --sort=slow")));
  }

  void check_inspection(const MemberReport& member) {
    if (member.metrics.empty() && !member.view)
      add(Severity::unknown, "not-examined", fmt::format("The metrics of {} couldn't be read.", member.name()),
          "Its disk, database and watchers weren't checked.",
          "Run doctor with a client URL of that member that serves /metrics.");
    if (member.inspection_error.ok()) return;
    const bool refused = is_refusal(member.inspection_error), hangs = absl::IsDeadlineExceeded(member.inspection_error);
    add(refused || cluster_.is_from_member ? Severity::unknown : Severity::warning, "not-examined",
        fmt::format("{} couldn't be fully checked: {}.", member.name(), cause_of(member.inspection_error)),
        fmt::format("Its data, disk, clients and peer certificates weren't checked.{}",
                    hangs ? " Its disk may be stalled." : ""),
        refused ? "Run doctor again with --user=root, or as a user with the holdfast:monitor role."
                : fmt::format("Run {}.", command_("doctor --command-timeout=1m")));
  }

  void check_clients(const MemberReport& member) {
    double all = 0;
    for (const auto& client : member.top.clients()) all += static_cast<double>(client.requests());
    for (const auto& client : member.top.clients()) {
      const auto requests = static_cast<double>(client.requests());
      const double rate = requests * 1e3 / member.top.window_ms();
      if (rate < flood_rate_ || requests <= all / 2 || client.name() == "(other)") continue;
      add(Severity::note, "client-floods",
          fmt::format(
              "Client {} sends {:.0f} requests per second to {}, {:.0f}% of the total. A recent request came from {}.",
              client.name(), rate, member.name(), requests / all * 100, client.example()),
          "This is expected for kube-apiserver. Other clients may be polling instead of watching, or retrying without "
          "backoff.",
          fmt::format("Run {} to see the keys. If this load is normal, raise --flood-rate.",
                      command_("top", member.endpoint)));
    }
  }

  void check_resources(const MemberReport& member) {
    if (member.memory_limit > 0 && member.memory_bytes > member.memory_limit / 100 * kMemoryPercent)
      add(Severity::warning, "low-memory",
          fmt::format("{} uses {} of its {} memory limit.", member.name(), human_bytes(member.memory_bytes),
                      human_bytes(member.memory_limit)),
          "At the limit, the OOM killer terminates the member. The other members are probably close to it too.",
          "Raise the container's memory limit or MemoryMax in the systemd unit, or add memory.");
    const double open = metric(member, "process_open_fds"), limit = metric(member, "process_max_fds");
    if (limit > 0 && open > limit * kDescriptorsInUse)
      add(Severity::warning, "few-descriptors",
          fmt::format("{} uses {:.0f} of {:.0f} file descriptors.", member.name(), open, limit),
          "At the limit, the member can't accept new connections.",
          "Look for a client that opens too many connections, or raise LimitNOFILE in the systemd unit.");
  }

  const ClusterReport& cluster_;
  const AdviceCommand& command_;
  const double flood_rate_;
  std::vector<Finding> findings_;
};

}  // namespace

std::vector<Finding> diagnose(const ClusterReport& report, const AdviceCommand& command, uint64_t flood_rate) {
  return ClusterChecks(report, command, flood_rate).run();
}

std::vector<Finding> diagnose_locally(const ClusterReport& report, const MemberReport& member) {
  return ClusterChecks(report, {}, kDefaultFloodRate).run_locally(member);
}

std::map<std::string, double> parse_metrics(std::string_view page) {
  std::map<std::string, double> metrics;
  for (const absl::string_view line : absl::StrSplit(absl::string_view(page.data(), page.size()), '\n')) {
    const size_t space = line.rfind(' ');
    double value = 0;
    if (line.empty() || line[0] == '#' || space == absl::string_view::npos) continue;
    if (absl::SimpleAtod(line.substr(space + 1), &value)) metrics[std::string(line.substr(0, space))] = value;
  }
  return metrics;
}

double least_difference(double earliest, double latest, double requested_at, double responded_at) {
  if (earliest > responded_at) return earliest - responded_at;
  return latest < requested_at ? latest - requested_at : 0;
}

}  // namespace holdfast::doctor
