#include "startup/auto_finder.h"

#include <algorithm>
#include <set>
#include <utility>

#include "absl/strings/str_replace.h"
#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/url.h"
#include "datadir/member_identity.h"
#include "env/backoff.h"
#include "fmt/format.h"

namespace holdfast::startup {

namespace {

using membership::MemberRecord;
using State = cluster::MemberStatus::State;

constexpr env::Duration kRoundPause = std::chrono::milliseconds(250);
constexpr env::Duration kTimeoutMin = std::chrono::seconds(2);
constexpr env::Duration kReminderInterval = std::chrono::seconds(30);
// A running member dials each of its peers several times in this time, even those that no list names.
constexpr env::Duration kListening = std::chrono::seconds(1);
// If this member's URL has a host name, a running member must resolve it first. That usually takes up to two seconds, but longer with several peers away or a long search list (docs/decisions/0127).
constexpr env::Duration kListeningByName = std::chrono::seconds(10);
constexpr env::Duration kCallRemembered = std::chrono::seconds(10);
constexpr env::Duration kRetryInterval = std::chrono::seconds(30);
constexpr size_t kCallersMax = 16, kUrlBytesMax = 300, kReasonBytesMax = 4000;

BootstrapDecision waiting(std::string reason) { return {.waits_for = std::move(reason)}; }

BootstrapDecision join(const cluster::MemberStatus& self, const cluster::MemberStatus& other) {
  NullLogger quiet;
  if (!other.cluster_version.empty() &&
      !is_compatible({{other.id, cluster::RemoteCluster::Versions{.cluster = other.cluster_version}}},
                     other.is_downgrading, quiet))
    return waiting(fmt::format("this server can't join the cluster of {}, whose version is {}{}", other.name,
                               other.cluster_version, other.is_downgrading ? " and which is being downgraded" : ""));
  cluster::ClusterOrigin origin{.self = self.id, .cluster = other.cluster, .members = other.members};
  std::ranges::sort(origin.members, {}, &MemberRecord::id);
  // Until it applies a later entry, its records are those of the bootstrap entries. With these entries, this member can
  // be elected if the member that bootstrapped first is lost. Without pre-vote, the term rises even without a quorum.
  const bool is_new = other.term == Term(1) || (!other.leader && other.applied == Index(other.members.size()));
  const auto is_published = [](const MemberRecord& member) { return !member.client_urls.empty(); };
  if (is_new && std::ranges::none_of(other.members, is_published) &&
      membership::bootstrap_cluster_id(other.members) == other.cluster)
    return {.origin = std::move(origin)};
  origin.kind = cluster::ClusterOrigin::Kind::joined;
  origin.remotes = other.members;
  for (MemberRecord& member : origin.members) member.is_learner = false;  // the log will set it
  return {.origin = std::move(origin)};
}

// Says why the leader hasn't added this member. These are the conditions of cluster::plan_next_step().
std::string wait_for_leader(const cluster::MemberStatus& self, const cluster::MemberStatus& leader) {
  if (leader.is_auto && leader.token != self.token)
    return fmt::format("the leader {} has a different --initial-cluster-token", leader.name);
  if (leader.is_auto && !leader.wanted.contains(self.name))
    return fmt::format("{} isn't in the desired member list of the leader {}", self.name, leader.name);
  if (!leader.is_auto)
    return fmt::format(
        "the leader {} runs without --initial-cluster-state=auto, so a member that has this setting and a "
        "--leader-priority above 0 must become the leader",
        leader.name);
  return fmt::format("the leader {} hasn't added this member yet{}", leader.name,
                     leader.waits_for.empty() ? "" : " (" + leader.waits_for + ")");
}

BootstrapDecision find_among_running(const cluster::MemberStatus& self,
                                     const std::vector<const cluster::MemberStatus*>& running) {
  const cluster::MemberStatus& first = *running.front();
  for (const cluster::MemberStatus* other : running) {
    if (first.leader && !other->leader && other->cluster != first.cluster) continue;  // it may never get one
    const auto own = std::ranges::find(other->members, self.id, &MemberRecord::id);
    const bool is_listed = own != other->members.end();
    if (other->removed.contains(self.id) || (is_listed && !own->client_urls.empty())) return {.needs_new_id = true};
    if (is_listed) return join(self, *other);
  }
  for (const cluster::MemberStatus* other : running)
    if (other->leader && other->cluster != first.cluster)
      return waiting(fmt::format("{} and {} belong to different clusters", first.name, other->name));
  for (const cluster::MemberStatus* other : running)
    if (other->leads()) return waiting(wait_for_leader(self, *other));
  if (!first.leader)
    return waiting(
        fmt::format("{} has data, but its cluster has no leader. A majority of the members must start with "
                    "their data; if that is lost, see `holdfastutl recover`",
                    first.name));
  return waiting(first.is_auto
                     ? fmt::format("the cluster of {} hasn't added this member yet. Its leader isn't listed, doesn't "
                                   "respond, or runs etcd; a member with --initial-cluster-state=auto and a "
                                   "--leader-priority above 0 must lead",
                                   first.name)
                     : fmt::format("{} runs without --initial-cluster-state=auto", first.name));
}

BootstrapDecision find_in_own_cluster(const cluster::MemberStatus& self, const datadir::ClusterIdentity& owner,
                                      std::vector<const cluster::MemberStatus*> running) {
  // The most up-to-date member comes first.
  std::ranges::stable_sort(running, std::greater(), [](const cluster::MemberStatus* other) {
    return std::pair(static_cast<bool>(other->leader), other->applied);
  });
  const cluster::MemberStatus& first = *running.front();
  std::erase_if(running, [&](const cluster::MemberStatus* other) { return !owner.matches(*other); });
  if (running.empty()) return waiting(owner.explain_mismatch(first));
  BootstrapDecision prospect = find_among_running(self, running);
  prospect.is_own_cluster = true;
  return prospect;
}

// Returns why `other` can't be an initial member together with this member, or an empty string.
std::string rejection_reason(const cluster::MemberStatus& self, const std::string& name,
                             const absl::StatusOr<cluster::MemberStatus>& other) {
  if (absl::IsUnimplemented(other.status()))
    return fmt::format(
        "{} runs etcd (or its URL is a client port), and only a member with --initial-cluster-state=auto adds others",
        name);
  if (!other.ok()) return fmt::format("{} doesn't respond, and may have data ({})", name, message(other.status()));
  if (other->name != name) return fmt::format("{} responds at the URL of {}", other->name, name);
  if (other->state == State::unusable) return fmt::format("{} has had data", name);
  if (other->state != State::empty) return fmt::format("{} is starting", name);
  if (other->token != self.token) return fmt::format("{} has a different --initial-cluster-token", name);
  if (other->restores != self.restores)
    return fmt::format("{} has a different --restore-from-backup or restore URL", name);
  if (other->wanted.empty()) return fmt::format("{} isn't ready", name);
  if (other->wanted != self.wanted) return fmt::format("{} has a different member list", name);
  return "";
}

}  // namespace

void query_by_name(const cluster::StatusSurvey& survey, membership::InitialCluster machines,
                   UniqueFunction<void(NamedStatuses)> done) {
  std::vector<std::vector<std::string>> urls;
  urls.reserve(machines.size());
  for (const auto& [name, each] : machines) urls.push_back(each);
  survey.query(std::move(urls), [machines = std::move(machines),
                                 done = std::move(done)](cluster::StatusSurvey::Responses responses) mutable {
    NamedStatuses statuses;
    for (const auto& [name, each] : machines) statuses.emplace(name, std::move(responses[statuses.size()]));
    done(std::move(statuses));
  });
}

BootstrapDecision decide_bootstrap(const cluster::MemberStatus& self, const datadir::ClusterIdentity& owner,
                                   const NamedStatuses& others) {
  std::vector<const cluster::MemberStatus*> running;
  for (const auto& [name, other] : others)
    if (other.ok() && other->is_running()) running.push_back(&*other);
  if (!running.empty()) return find_in_own_cluster(self, owner, std::move(running));

  cluster::ClusterOrigin origin{.self = self.id};
  std::vector<std::string> objections;
  for (const auto& [name, other] : others)
    if (std::string objection = rejection_reason(self, name, other); !objection.empty()) {
      if (!other.ok() && mutant("startup.silence_means_empty")) continue;
      objections.push_back(std::move(objection));
    }
  if (!objections.empty()) return waiting(fmt::format("{}", fmt::join(objections, "; ")));
  if (self.state != State::empty)
    return waiting("no other member has data, and this member won't bootstrap an empty cluster");
  for (const auto& [name, urls] : self.wanted) {
    if (name != self.name && !others.at(name).ok()) continue;
    const MemberId id = name == self.name ? self.id : others.at(name)->id;
    if (std::ranges::count(origin.members, id, &MemberRecord::id) != 0) return {.needs_new_id = true};  // a copied disk
    origin.members.push_back({.id = id, .peer_urls = urls, .name = name});
  }
  std::ranges::sort(origin.members, {}, &MemberRecord::id);
  origin.cluster = membership::bootstrap_cluster_id(origin.members);
  if (!self.restores.empty() && !self.wanted.empty() && self.wanted.begin()->first != self.name)
    return waiting(fmt::format("all members are empty, and {} will restore the backup", self.wanted.begin()->first));
  return {.origin = std::move(origin), .is_first = true};
}

AutoFinder::AutoFinder(Parts parts, const cluster::MemberConfig& config, absl::Status unusable,
                       datadir::ClusterIdentity owner)
    : parts_(std::move(parts)),
      config_(config),
      unusable_(std::move(unusable)),
      owner_(std::move(owner)),
      had_wal_(!unusable_.ok() && wal::exists(parts_.files, config.wal_path()).value_or(true)),
      may_be_foreign_(!unusable_.ok()),
      wanted_(config, parts_.log),
      status_{.state = State::starting,
              .name = config.name,
              .is_auto = true,
              .token = cluster::token_digest(config.initial_cluster_token),
              .restores = config.restore_from_backup} {}

cluster::MemberStatus AutoFinder::status() const {
  const MutexLock lock(mutex_);
  return status_;
}

void AutoFinder::on_call_from(const std::vector<std::string>& urls) {
  const MutexLock lock(mutex_);
  for (const std::string& url : urls)
    if (url.size() <= kUrlBytesMax && (callers_.size() < kCallersMax || callers_.contains(url)))
      callers_[url] = parts_.executor.now();
}

env::Async<ClusterFinder::Result> AutoFinder::find() {
  began_ = leader_seen_ = parts_.executor.now();
  CO_RETURN_IF_ERROR(prepare({}));
  while (true) {
    absl::StatusOr<membership::InitialCluster> asked = begin_round();
    BootstrapDecision decision = waiting(std::string(message(asked.status())));
    if (!asked.ok())
      candidate_.reset();
    else if (asked->empty() && absl::IsDataLoss(unusable_) && !config_.read_members_file)
      co_return unusable_;
    else
      decision = conclude(co_await query(*std::move(asked), std::max(kTimeoutMin, config_.election_timeout())));
    if (decision.origin) co_return finish(*std::move(decision.origin));
    if (decision.needs_new_id) {
      coverage_probe<"startup.next_id_refused">();
      CO_RETURN_IF_ERROR(prepare(status().id));
      decision.waits_for = "this member has chosen another ID";
    }
    report_wait(std::move(decision.waits_for));
    co_await env::delay(parts_.executor, env::jittered(kRoundPause, parts_.executor.now()));
  }
}

env::Pending<NamedStatuses> AutoFinder::query(membership::InitialCluster machines, env::Duration timeout) {
  return env::call<NamedStatuses>(query_by_name, cluster::StatusSurvey{parts_.executor, &parts_.remote, timeout},
                                  std::move(machines));
}

env::Async<absl::Status> AutoFinder::confirm_empty() {
  membership::InitialCluster asked = status().wanted;
  asked.erase(config_.name);
  const NamedStatuses others = co_await query(std::move(asked), config_.request_timeout());
  for (const auto& [name, other] : others)
    if (const std::string objection = rejection_reason(status(), name, other); !objection.empty())
      co_return failed_precondition("the other members have changed during the restore: " + objection);
  co_return absl::OkStatus();
}

absl::Status AutoFinder::prepare(MemberId refused) {
  const absl::StatusOr<MemberId> id = datadir::next_id(parts_.files, parts_.random, config_, refused);
  RETURN_IF_ERROR(id.status());
  const absl::StatusOr<std::string> directory = datadir::find_data_set_aside(parts_.files, config_);
  RETURN_IF_ERROR(directory.status());
  lost_data_ = !unusable_.ok()      ? fmt::format("this member's data can't be used: {}", message(unusable_))
               : directory->empty() ? ""
                                    : "this member's data was set aside in " + *directory;
  const MutexLock lock(mutex_);
  status_.id = *id;
  status_.state = lost_data_.empty() ? State::empty : State::unusable;
  return absl::OkStatus();
}

absl::Status AutoFinder::check_own_entry(const membership::InitialCluster& list) {
  if (list.empty())
    return wanted_.file_error().ok() ? failed_precondition("reading --members-file") : wanted_.file_error();
  if (!list.contains(config_.name))
    return failed_precondition(fmt::format("{} isn't in its own desired member list", config_.name));
  if (list == checked_) return absl::OkStatus();
  cluster::MemberConfig listed = config_;
  listed.initial_cluster = list;
  if (const absl::Status status = verify_bootstrap(parts_.names, listed); !status.ok())
    return config_.read_members_file
               ? failed_precondition(absl::StrReplaceAll(status.message(), {{"--initial-cluster", "--members-file"}}))
               : status;
  checked_ = list;
  return absl::OkStatus();
}

// Updates the status, and returns the machines to query, or why this member can't take part.
absl::StatusOr<membership::InitialCluster> AutoFinder::begin_round() {
  wanted_.reload();
  membership::InitialCluster asked = wanted_.list();
  const absl::Status entry = check_own_entry(asked);
  const env::MountPoints mount_points = config_.mount_points();
  // If a volume has arrived with data, conclude() restarts the member. It must not offer to join meanwhile, because the
  // leader would take the volume for an empty one, and remove the member's ID.
  const bool may_have_new_wal = !had_wal_ && wal::exists(parts_.files, config_.wal_path()).value_or(true);
  {
    const MutexLock lock(mutex_);
    status_.mount_points = mount_points;
    // A member whose own entry or directory may be wrong doesn't offer to join any cluster.
    status_.wanted = entry.ok() && !may_be_foreign_ && !may_have_new_wal ? asked : membership::InitialCluster();
    std::erase_if(callers_, [&](const auto& call) { return parts_.executor.now() - call.second > kCallRemembered; });
    for (const auto& [url, time] : callers_)
      if (!cluster::lists_any(asked, {url})) asked[url] = {url};
  }
  RETURN_IF_ERROR(entry);
  asked.erase(config_.name);
  return asked;
}

BootstrapDecision AutoFinder::conclude(const NamedStatuses& others) {
  const env::Instant now = parts_.executor.now();
  for (const auto& [name, other] : others)
    if (other.ok() && other->leader) leader_seen_ = now;
  // A disk may fail for a moment, or be mounted late.
  if (!unusable_.ok() && now - leader_seen_ > kRetryInterval && datadir::check_markers(parts_.files, config_).ok())
    parts_.process.restart(fmt::format("{}, unless its data can be used by now; restarting", datadir::kNeedsNewId));
  const absl::StatusOr<bool> has_new_wal = had_wal_ ? false : wal::exists(parts_.files, config_.wal_path());
  if (!has_new_wal.ok()) return waiting(std::string(message(has_new_wal.status())));
  if (*has_new_wal)
    parts_.process.restart(fmt::format("{} has appeared, as after a late mount; restarting", config_.wal_path()));
  const cluster::MemberStatus self = status();
  BootstrapDecision prospect = decide_bootstrap(self, owner_, others);
  may_be_foreign_ = !unusable_.ok() && !prospect.is_own_cluster;
  const std::optional<cluster::ClusterOrigin> before = std::exchange(candidate_, prospect.origin);
  if (!prospect.origin || prospect.origin->kind == cluster::ClusterOrigin::Kind::joined) return prospect;
  if (prospect.is_first && !may_bootstrap(*prospect.origin, before))
    return waiting("all members are empty, and will bootstrap a cluster unless an existing cluster contacts them");
  // The member that has bootstrapped first may lack the record, as on a new machine.
  const bool starts_over =
      std::ranges::any_of(others, [](const auto& each) { return each.second.ok() && each.second->starts_over; });
  if (const absl::Status objection = starts_over ? absl::OkStatus() : parts_.check_may_bootstrap(); !objection.ok())
    return waiting(std::string(message(objection)));
  if (prospect.is_first && !self.restores.empty()) {
    std::erase_if(prospect.origin->members, [&](const MemberRecord& member) { return member.id != self.id; });
    prospect.origin->cluster = membership::bootstrap_cluster_id(prospect.origin->members);
  }
  return prospect;
}

// Two equal rounds show that there was a moment at which all were empty. The responses of one round may be of any age.
bool AutoFinder::may_bootstrap(const cluster::ClusterOrigin& origin,
                               const std::optional<cluster::ClusterOrigin>& before) const {
  const bool has_name = std::ranges::any_of(config_.advertise_peer_urls, [](const std::string& text) {
    const Url url = split_url(text);
    return url.is_http() && !is_ip_address(url.hostname()) && !is_loopback_host(url.hostname());
  });
  const MutexLock lock(mutex_);
  return before && before->members == origin.members && callers_.empty() && wanted_.file_error().ok() &&
         parts_.executor.now() - began_ >= (has_name ? kListeningByName : kListening);
}

void AutoFinder::report_wait(std::string reason) {
  reason.resize(std::min(reason.size(), kReasonBytesMax));
  if (!lost_data_.empty()) reason = fmt::format("{}; {}", reason, lost_data_);
  bool is_new = false;
  {
    const MutexLock lock(mutex_);
    is_new = std::exchange(status_.waits_for, reason) != reason;
  }
  if (is_new && parts_.on_wait) parts_.on_wait(reason);
  const env::Instant now = parts_.executor.now();
  if (is_new || now >= next_warning_) {
    // A few seconds of waiting are part of each start.
    const LogLevel level = now - began_ < kCallRemembered && lost_data_.empty() ? LogLevel::info : LogLevel::warn;
    if (parts_.log.enabled(level))
      parts_.log.write(level, "waiting for a cluster", {{"reason", reason}}, __FILE__, __LINE__);
    next_warning_ = now + kReminderInterval;
  }
}

ClusterFinder::Result AutoFinder::finish(cluster::ClusterOrigin origin) {
  {
    const MutexLock lock(mutex_);
    status_.state = State::starting;
    status_.waits_for.clear();
  }
  if (!unusable_.ok()) {
    coverage_probe<"startup.data_set_aside">();
    const absl::StatusOr<std::string> directory = datadir::set_data_aside(parts_.files, config_, origin.self);
    if (!directory.ok())
      return make_status(directory.status().code(),
                         fmt::format("the unusable data in {} can't be set aside; move it away: {}",
                                     config_.member_dir(), message(directory.status())));
    parts_.log.audited(
        Audited::deletion, LogLevel::warn,
        "set the unusable data aside; it can be deleted when this member is healthy, unless clients wrote to it after "
        "a rollback",
        {{"folder", *directory}, {"error", message(unusable_)}});
  }
  parts_.log.audited(
      Audited::membership, LogLevel::info,
      origin.kind == cluster::ClusterOrigin::Kind::bootstrapped ? "bootstrapping a cluster" : "joining the cluster",
      {{"local-member-id", origin.self}, {"cluster-id", origin.cluster}});
  return origin;
}

}  // namespace holdfast::startup
