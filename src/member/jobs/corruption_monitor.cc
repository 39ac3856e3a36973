#include "jobs/corruption_monitor.h"

#include <algorithm>
#include <map>
#include <ranges>
#include <utility>

#include "apply/serialize.h"
#include "backend/corruption.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/text.h"
#include "cluster/remote_cluster.h"
#include "fmt/format.h"
#include "jobs/awaitables.h"
#include "membership/cluster.h"

namespace holdfast::jobs {

std::vector<MemberId> members_that_differ(const mvcc::HashResult& own, const std::vector<PeerHash>& others) {
  std::vector<MemberId> differ;
  for (const PeerHash& other : others)
    if (other.hash.ok() && other.hash->hash != own.hash && other.hash->compact_revision == own.compact_revision)
      differ.push_back(other.member);
  return differ;
}

std::vector<MemberId> members_off_the_log(MemberId self, const mvcc::HashResult& before, const mvcc::HashResult& after,
                                          const std::vector<PeerHash>& others) {
  std::vector<MemberId> off;
  if (before.hash != after.hash && before.hash_revision == after.hash_revision &&
      before.compact_revision == after.compact_revision)
    off.push_back(self);
  for (const PeerHash& other : others) {
    if (!other.hash.ok()) continue;
    const bool ahead =
        other.hash->current_revision > after.current_revision || other.hash->compact_revision > after.compact_revision;
    const bool differs = other.hash->compact_revision == before.compact_revision && other.hash->hash != before.hash;
    if (ahead || differs) off.push_back(other.member);
  }
  return off;
}

CompactionVerdict judge(MemberId self, const mvcc::CompactionHash& own, const std::vector<PeerHash>& others) {
  CompactionVerdict verdict;
  std::map<uint32_t, std::vector<MemberId>> by_hash = {{own.hash, {self}}};
  for (const PeerHash& other : others) {
    if (!other.hash.ok() || other.hash->compact_revision != own.compact_revision) continue;
    ++verdict.compared;
    by_hash[other.hash->hash].push_back(other.member);
  }
  if (by_hash.size() == 1) {
    if (verdict.compared == others.size()) verdict.kind = CompactionVerdict::Kind::equal;
    return verdict;
  }
  verdict.kind = CompactionVerdict::Kind::different;
  const size_t quorum = (others.size() + 1) / 2 + 1;
  const auto majority =
      std::find_if(by_hash.begin(), by_hash.end(), [&](const auto& group) { return group.second.size() >= quorum; });
  if (majority == by_hash.end()) {
    verdict.corrupt = {MemberId(0)};
    return verdict;
  }
  by_hash.erase(majority);
  for (const auto& [hash, members] : by_hash)
    verdict.corrupt.insert(verdict.corrupt.end(), members.begin(), members.end());
  std::sort(verdict.corrupt.begin(), verdict.corrupt.end());
  return verdict;
}

OrphanedAlarms::OrphanedAlarms(const consensus::MemberInfo& member) : member_(member) {
  for (const apply::Alarm& alarm : member.alarms()) alarmed_at_start_.insert(alarm.member);
}

// An operator may raise an alarm for any ID, and 0 stands for the whole cluster.
MemberId OrphanedAlarms::find(apply::AlarmType type) const {
  for (const apply::Alarm& alarm : member_.alarms()) {
    if (alarm.type != type || !alarm.member) continue;
    const auto cluster = member_.cluster();
    if (cluster->is_removed(alarm.member) ||
        (alarmed_at_start_.contains(alarm.member) && cluster->find(alarm.member) == nullptr))
      return alarm.member;
  }
  return {};
}

CorruptionMonitor::CorruptionMonitor(Parts parts, cluster::CorruptionChecks checks, env::Duration request_timeout)
    : parts_(parts),
      checks_(checks),
      request_timeout_(request_timeout),
      orphaned_alarms_(parts_.member),
      data_checks_(parts_.executor, checks.interval, PeriodicJob::FirstRun::after_interval,
                   [this] {
                     if (!data_check_.is_running() && leads()) data_check_.start(check_data());
                   }),
      compaction_checks_(parts_.executor, checks.compactions ? checks.compaction_interval : env::Duration::zero(),
                         PeriodicJob::FirstRun::after_interval,
                         [this] {
                           if (!compaction_check_.is_running() && leads()) compaction_check_.start(check_compactions());
                         }),
      alarm_checks_(parts_.executor, std::chrono::seconds(2), PeriodicJob::FirstRun::at_start, [this] {
        if (!data_check_.is_running()) data_check_.start(check_orphaned_alarm());
      }) {}

void CorruptionMonitor::start() {
  if (checks_.interval > env::Duration::zero())
    parts_.log.info("enabled corruption checking",
                    {{"local-member-id", parts_.member.member_id()}, {"interval", go_duration(checks_.interval)}});
  data_checks_.start();
  compaction_checks_.start();
  alarm_checks_.start();
}

void CorruptionMonitor::stop() {
  data_checks_.stop();
  compaction_checks_.stop();
  alarm_checks_.stop();
  parts_.executor.post([this] {
    is_stopped_ = true;
    data_check_.stop();
    compaction_check_.stop();
  });
}

env::Pending<absl::StatusOr<mvcc::HashResult>> hash_own_keys(const CorruptionMonitor::Parts& parts, Revision revision) {
  return env::call<absl::StatusOr<mvcc::HashResult>>(&consensus::MemberOperations::comparable_hash_kv, parts.operations,
                                                     parts.executor, revision);
}

env::Async<std::vector<PeerHash>> query_hashes(const CorruptionMonitor::Parts& parts,
                                               std::vector<membership::MemberRecord> members, Revision revision,
                                               env::Duration timeout) {
  std::erase_if(members, [](const membership::MemberRecord& member) { return member.peer_urls.empty(); });
  using Survey = cluster::MemberSurvey<mvcc::HashResult>;
  Survey survey{parts.executor, timeout, nullptr, nullptr};
  survey.question = [&parts, revision](const cluster::RemoteCluster::Request& request,
                                       cluster::RemoteCluster::Done<mvcc::HashResult> reply) {
    if (parts.remote == nullptr) return reply(absl::UnavailableError("there is no other member to ask"));
    parts.remote->get_hash(request, parts.member.cluster_id(), revision, std::move(reply));
  };
  survey.failed = [&parts, revision](MemberId, const std::string& url, const absl::Status& status) {
    parts.log.warn("failed hash kv request", {{"local-member-id", parts.member.member_id()},
                                              {"requested-revision", revision},
                                              {"remote-peer-endpoint", url},
                                              {"error", message(status)}});
  };
  Survey::Responses responses =
      co_await env::call<Survey::Responses>(&Survey::query, std::move(survey), std::move(members));
  std::vector<PeerHash> hashes;
  for (auto& [id, reply] : responses) hashes.push_back({id, std::move(reply)});
  co_return hashes;
}

env::Pending<CorruptionMonitor::Hash> CorruptionMonitor::own_hash() const { return hash_own_keys(parts_, Revision(0)); }

env::Async<CorruptionMonitor::PeerHashes> CorruptionMonitor::query_others(Revision revision) {
  return query_hashes(parts_, parts_.member.cluster()->members_except(parts_.member.member_id()), revision,
                      request_timeout_);
}

void CorruptionMonitor::run_once(env::Async<absl::Status> check, UniqueFunction<void(absl::Status)> done) {
  parts_.executor.post([this, work = env::deliver(std::move(check), std::move(done))]() mutable {
    std::erase_if(single_checks_, std::not_fn(&env::Workflow::is_running));
    single_checks_.emplace_back().start(std::move(work));
  });
}

// --- check before serving ---

void CorruptionMonitor::check_initially(UniqueFunction<void(absl::Status)> done) {
  run_once(compare_initially(), std::move(done));
}

env::Async<absl::Status> CorruptionMonitor::compare_initially() {
  const MemberId self = parts_.member.member_id();
  parts_.log.info("starting initial corruption check",
                  {{"local-member-id", self}, {"timeout", go_duration(request_timeout_)}});
  const Hash own = co_await own_hash();
  // The member must start so that it can be repaired.
  if (backend::is_corrupt_read(own.status())) {
    parts_.log.warn("skipping the initial corruption check, because the database has corrupt records");
    co_return absl::OkStatus();
  }
  if (absl::IsFailedPrecondition(own.status())) co_return absl::OkStatus();  // there are no keys to compare
  if (!own.ok())
    co_return make_status(own.status().code(),
                          fmt::format("{} failed to fetch hash ({})", hex_id(self.value), message(own.status())));
  const std::vector<MemberId> differ = members_that_differ(*own, co_await query_others(own->hash_revision));
  for (MemberId other : differ)
    parts_.log.warn("found different hash values from remote peer",
                    {{"local-member-id", self},
                     {"local-member-revision", own->hash_revision},
                     {"local-member-compact-revision", own->compact_revision},
                     {"local-member-hash", static_cast<uint64_t>(own->hash)},
                     {"remote-peer-id", other}});
  if (!differ.empty())
    co_return make_status(absl::StatusCode::kDataLoss,
                          fmt::format("{} found data inconsistency with peers", hex_id(self.value)));
  parts_.log.info("initial corruption checking passed; no corruption", {{"local-member-id", self}});
  co_return absl::OkStatus();
}

// --- check after an import ---

void CorruptionMonitor::check_import(UniqueFunction<void(absl::Status)> done) {
  run_once(compare_import(), std::move(done));
}

env::Async<absl::Status> CorruptionMonitor::compare_import() {
  const Hash own = co_await own_hash();
  if (!own.ok()) parts_.log.warn("failed to hash the imported data", {{"error", message(own.status())}});
  if (!own.ok() || is_stopped_ || mutant("backend.import_skips_digest")) co_return absl::OkStatus();
  const PeerHashes others = co_await query_others(own->hash_revision);
  if (is_stopped_) co_return absl::OkStatus();
  const MemberId self = parts_.member.member_id();
  const CompactionVerdict verdict = judge(self, {own->hash, own->compact_revision, own->hash_revision}, others);
  if (std::ranges::contains(verdict.corrupt, self))
    co_return backend::corruption_error(
        fmt::format("the imported data differs from that of the majority at revision {}", own->hash_revision.value));
  const std::initializer_list<LogField> about = {{"number-of-peers-checked", verdict.compared},
                                                 {"number-of-peers", others.size()},
                                                 {"revision", own->hash_revision}};
  if (verdict.kind == CompactionVerdict::Kind::different)
    parts_.log.error("the imported data differs from that of a peer; run `holdfastctl doctor`", about);
  else if (verdict.compared == 0)
    parts_.log.info("no peer has a comparable hash for the imported data", about);
  else
    parts_.log.info("the imported data matches the hashes of the peers", about);
  co_return absl::OkStatus();
}

// --- check of the current data ---

void CorruptionMonitor::warn(const absl::Status& error) {
  parts_.log.warn("failed to check hash KV", {{"error", message(error)}});
}

env::Async<> CorruptionMonitor::check_data() {
  const Hash before = co_await own_hash();
  if (!before.ok()) co_return warn(before.status());
  const PeerHashes others = co_await query_others(before->hash_revision);
  // After this linearizable read, this member has applied everything that the others had applied when they responded.
  const absl::Status read = co_await wait_read(
      parts_.reader, {.reply_on = &parts_.executor, .deadline = parts_.executor.now() + request_timeout_});
  if (!read.ok()) co_return warn(read);
  const Hash after = co_await own_hash();
  if (!after.ok()) co_return warn(after.status());

  const std::vector<MemberId> off = members_off_the_log(parts_.member.member_id(), *before, *after, others);
  for (MemberId member : off)
    parts_.log.audited(Audited::alarm, LogLevel::warn, "found hash mismatch",
                       {{"member-id", member},
                        {"leader-revision", after->current_revision},
                        {"leader-compact-revision", after->compact_revision},
                        {"leader-hash", static_cast<uint64_t>(before->hash)}});
  // One alarm is enough to stop writes. The next check finds the other members.
  if (!off.empty()) co_await report(off.front());
  const auto checked = std::ranges::count_if(others, [](const PeerHash& other) { return other.hash.ok(); });
  parts_.log.info("finished peer corruption check", {{"number-of-peers-checked", checked}});
}

// The alarm may have blamed the wrong member, so all others must be compared.
env::Async<> CorruptionMonitor::check_orphaned_alarm() {
  const MemberId owner = leads() ? orphaned_alarms_.find(apply::AlarmType::corrupt) : MemberId();
  if (!owner) alarm_pause_ = {};
  if (!owner || parts_.executor.now() < next_alarm_check_) co_return;
  alarm_pause_ = std::clamp<env::Duration>(2 * alarm_pause_, std::chrono::seconds(1), std::chrono::minutes(5));
  next_alarm_check_ = parts_.executor.now() + alarm_pause_;
  const Hash own = co_await own_hash();
  if (!own.ok()) co_return warn(own.status());
  const PeerHashes others = co_await query_others(own->hash_revision);
  const CompactionVerdict verdict =
      judge(parts_.member.member_id(), {own->hash, own->compact_revision, own->hash_revision}, others);
  const std::initializer_list<LogField> about = {{"member-id", owner},
                                                 {"revision", own->hash_revision},
                                                 {"number-of-peers-checked", verdict.compared},
                                                 {"number-of-peers", others.size()}};
  if (verdict.kind != CompactionVerdict::Kind::equal)
    co_return parts_.log.warn("keeping the CORRUPT alarm of a former member until all members report the same hash",
                              about);
  parts_.log.audited(Audited::alarm, LogLevel::warn,
                     "clearing the CORRUPT alarm of a former member, because all members report the same hash", about);
  // After an error, the next check tries again.
  (co_await clear_alarm(parts_.proposer, parts_.executor, owner, etcdserverpb::CORRUPT)).IgnoreError();
}

// --- check by compaction hashes ---

env::Async<> CorruptionMonitor::check_compactions() {
  parts_.log.info("starting compact hash check",
                  {{"local-member-id", parts_.member.member_id()}, {"timeout", go_duration(request_timeout_)}});
  const std::vector<mvcc::CompactionHash> hashes = parts_.member.store()->compaction_hashes();
  size_t checked = 0;
  for (const mvcc::CompactionHash& own : hashes | std::views::reverse) {
    if (own.revision <= newest_equal_) break;
    ++checked;
    const PeerHashes others = co_await query_others(own.revision);
    if (others.empty()) continue;
    const CompactionVerdict verdict = judge(parts_.member.member_id(), own, others);
    const std::initializer_list<LogField> about = {{"number-of-peers-checked", verdict.compared},
                                                   {"number-of-peers", others.size()},
                                                   {"revision", own.revision},
                                                   {"compactRevision", own.compact_revision}};
    if (verdict.kind == CompactionVerdict::Kind::incomplete) {
      parts_.log.warn("skipped revision in compaction hash check; was not able to check all peers", about);
      continue;
    }
    if (verdict.kind == CompactionVerdict::Kind::equal) {
      parts_.log.info("successfully checked hash on whole cluster", about);
      newest_equal_ = own.revision;
    }
    for (MemberId member : verdict.corrupt) {
      parts_.log.audited(Audited::alarm, LogLevel::error, "Detected compaction hash mismatch",
                         {{"member-id", member},
                          {"leader-id", parts_.member.member_id()},
                          {"leader-revision", own.revision},
                          {"leader-compact-revision", own.compact_revision},
                          {"leader-hash", static_cast<uint64_t>(own.hash)}});
      co_await report(member);
    }
    break;
  }
  parts_.log.info("finished compaction hash check", {{"number-of-hashes-checked", checked}});
}

env::Async<> CorruptionMonitor::report(MemberId member) {
  const absl::Status status = co_await raise_alarm(parts_.proposer, parts_.executor, member, etcdserverpb::CORRUPT);
  if (!status.ok())
    parts_.log.warn("failed to raise the CORRUPT alarm", {{"member-id", member}, {"error", message(status)}});
}

std::string alarm_request(etcdserverpb::AlarmRequest::AlarmAction action, MemberId member,
                          etcdserverpb::AlarmType alarm) {
  etcdserverpb::AlarmRequest request;
  request.set_memberid(member.value);
  request.set_action(action);
  request.set_alarm(alarm);
  return apply::serialize_small(request);
}

env::Pending<absl::Status> raise_alarm(consensus::Proposer& proposer, env::Executor& reply_on, MemberId member,
                                       etcdserverpb::AlarmType alarm) {
  return propose(proposer, {.reply_on = &reply_on}, api::Command::alarm,
                 alarm_request(etcdserverpb::AlarmRequest::ACTIVATE, member, alarm));
}

env::Pending<absl::Status> clear_alarm(consensus::Proposer& proposer, env::Executor& reply_on, MemberId member,
                                       etcdserverpb::AlarmType alarm) {
  return propose(proposer, {.reply_on = &reply_on}, api::Command::alarm,
                 alarm_request(etcdserverpb::AlarmRequest::DEACTIVATE, member, alarm));
}

}  // namespace holdfast::jobs
