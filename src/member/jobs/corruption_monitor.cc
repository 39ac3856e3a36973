#include "jobs/corruption_monitor.h"

#include <algorithm>
#include <map>
#include <utility>

#include "apply/serialize.h"
#include "backend/corruption.h"
#include "base/errors.h"
#include "base/mutant.h"
#include "base/text.h"
#include "cluster/remote_cluster.h"
#include "fmt/format.h"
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
      data_checks_(parts_.executor, checks.interval, PeriodicJob::FirstRun::after_interval, [this] { check_data(); }),
      compaction_checks_(parts_.executor, checks.compactions ? checks.compaction_interval : env::Duration::zero(),
                         PeriodicJob::FirstRun::after_interval, [this] { check_compactions(); }),
      alarm_checks_(parts_.executor, std::chrono::seconds(2), PeriodicJob::FirstRun::at_start,
                    [this] { check_orphaned_alarm(); }) {}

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
}

void CorruptionMonitor::query_others(Revision revision, WithHashes then) {
  const auto cluster = parts_.member.cluster();
  std::vector<membership::MemberRecord> others;
  for (const auto& [id, member] : cluster->members())
    if (id != parts_.member.member_id() && !member.peer_urls.empty()) others.push_back(member);
  using Survey = cluster::MemberSurvey<mvcc::HashResult>;
  Survey survey{parts_.executor, request_timeout_, nullptr, nullptr};
  survey.question = [this, revision](const cluster::RemoteCluster::Request& request,
                                     cluster::RemoteCluster::Done<mvcc::HashResult> reply) {
    if (parts_.remote == nullptr) return reply(absl::UnavailableError("there is no other member to ask"));
    parts_.remote->get_hash(request, parts_.member.cluster_id(), revision, std::move(reply));
  };
  survey.failed = [this, revision](MemberId, const std::string& url, const absl::Status& status) {
    parts_.log.warn("failed hash kv request", {{"local-member-id", parts_.member.member_id()},
                                               {"requested-revision", revision},
                                               {"remote-peer-endpoint", url},
                                               {"error", message(status)}});
  };
  std::move(survey).query(std::move(others), [then = std::move(then)](Survey::Responses responses) mutable {
    PeerHashes hashes;
    for (auto& [id, reply] : responses) hashes.push_back({id, std::move(reply)});
    then(std::move(hashes));
  });
}

// --- check before serving ---

void CorruptionMonitor::check_initially(UniqueFunction<void(absl::Status)> done) {
  const MemberId self = parts_.member.member_id();
  parts_.log.info("starting initial corruption check",
                  {{"local-member-id", self}, {"timeout", go_duration(request_timeout_)}});
  parts_.operations.comparable_hash_kv(
      parts_.executor, Revision(0), [this, self, done = std::move(done)](absl::StatusOr<mvcc::HashResult> own) mutable {
        // The member must start so that it can be repaired.
        if (backend::is_corrupt_read(own.status())) {
          parts_.log.warn("skipping the initial corruption check, because the database has corrupt records");
          return done(absl::OkStatus());
        }
        if (absl::IsFailedPrecondition(own.status())) return done(absl::OkStatus());  // there are no keys to compare
        if (!own.ok())
          return done(make_status(own.status().code(), fmt::format("{} failed to fetch hash ({})", hex_id(self.value),
                                                                   message(own.status()))));
        query_others(
            own->hash_revision, [this, self, own = *own, done = std::move(done)](const PeerHashes& others) mutable {
              const std::vector<MemberId> differ = members_that_differ(own, others);
              for (MemberId other : differ)
                parts_.log.warn("found different hash values from remote peer",
                                {{"local-member-id", self},
                                 {"local-member-revision", own.hash_revision},
                                 {"local-member-compact-revision", own.compact_revision},
                                 {"local-member-hash", static_cast<uint64_t>(own.hash)},
                                 {"remote-peer-id", other}});
              if (!differ.empty())
                return done(make_status(absl::StatusCode::kDataLoss,
                                        fmt::format("{} found data inconsistency with peers", hex_id(self.value))));
              parts_.log.info("initial corruption checking passed; no corruption", {{"local-member-id", self}});
              done(absl::OkStatus());
            });
      });
}

// --- check after an import ---

void CorruptionMonitor::check_import(UniqueFunction<void(absl::Status)> done) {
  parts_.operations.comparable_hash_kv(
      parts_.executor, Revision(0), [this, done = std::move(done)](absl::StatusOr<mvcc::HashResult> own) mutable {
        if (!own.ok()) parts_.log.warn("failed to hash the imported data", {{"error", message(own.status())}});
        if (!own.ok() || stopped() || mutant("backend.import_skips_digest")) return done(absl::OkStatus());
        query_others(own->hash_revision, [this, own = *own, done = std::move(done)](const PeerHashes& others) mutable {
          done(stopped() ? absl::OkStatus() : judge_import(own, others));
        });
      });
}

absl::Status CorruptionMonitor::judge_import(const mvcc::HashResult& own, const PeerHashes& others) {
  const MemberId self = parts_.member.member_id();
  const CompactionVerdict verdict = judge(self, {own.hash, own.compact_revision, own.hash_revision}, others);
  if (std::ranges::count(verdict.corrupt, self) != 0)
    return backend::corruption_error(
        fmt::format("the imported data differs from that of the majority at revision {}", own.hash_revision.value));
  const std::initializer_list<LogField> about = {{"number-of-peers-checked", verdict.compared},
                                                 {"number-of-peers", others.size()},
                                                 {"revision", own.hash_revision}};
  if (verdict.kind == CompactionVerdict::Kind::different)
    parts_.log.error("the imported data differs from that of a peer; run `holdfastctl doctor`", about);
  else if (verdict.compared == 0)
    parts_.log.info("no peer has a comparable hash for the imported data", about);
  else
    parts_.log.info("the imported data matches the hashes of the peers", about);
  return absl::OkStatus();
}

// --- check of the current data ---

void CorruptionMonitor::own_hash(WithHash then) {
  parts_.operations.comparable_hash_kv(
      parts_.executor, Revision(0), [this, then = std::move(then)](absl::StatusOr<mvcc::HashResult> hash) mutable {
        if (stopped()) return;
        if (hash.ok()) return then(*hash);
        checking_data_ = false;
        parts_.log.warn("failed to check hash KV", {{"error", message(hash.status())}});
      });
}

void CorruptionMonitor::check_data() {
  if (checking_data_ || !leads()) return;
  checking_data_ = true;
  own_hash([this](const mvcc::HashResult& before) {
    query_others(before.hash_revision, [this, before](PeerHashes others) {
      if (stopped()) return;
      // After this linearizable read, this member has applied everything that the others had applied when they
      // responded.
      parts_.reader.wait_read({.reply_on = &parts_.executor, .deadline = parts_.executor.now() + request_timeout_},
                              [this, before, others = std::move(others)](const absl::Status& read) mutable {
                                if (stopped()) return;
                                if (read.ok()) return compare_data(before, others);
                                checking_data_ = false;
                                parts_.log.warn("failed to check hash KV", {{"error", message(read)}});
                              });
    });
  });
}

void CorruptionMonitor::compare_data(const mvcc::HashResult& before, const PeerHashes& others) {
  own_hash([this, before, others](const mvcc::HashResult& after) {
    checking_data_ = false;
    size_t checked = 0;
    for (const PeerHash& other : others) checked += other.hash.ok() ? 1 : 0;
    const std::vector<MemberId> off = members_off_the_log(parts_.member.member_id(), before, after, others);
    for (MemberId member : off)
      parts_.log.audited(Audited::alarm, LogLevel::warn, "found hash mismatch",
                         {{"member-id", member},
                          {"leader-revision", after.current_revision},
                          {"leader-compact-revision", after.compact_revision},
                          {"leader-hash", static_cast<uint64_t>(before.hash)}});
    // One alarm is enough to stop writes. The next check finds the other members.
    if (!off.empty()) report(off.front());
    parts_.log.info("finished peer corruption check", {{"number-of-peers-checked", checked}});
  });
}

// The alarm may have blamed the wrong member, so all others must be compared.
void CorruptionMonitor::check_orphaned_alarm() {
  const MemberId owner = leads() ? orphaned_alarms_.find(apply::AlarmType::corrupt) : MemberId();
  if (!owner) alarm_pause_ = {};
  if (!owner || checking_data_ || parts_.executor.now() < next_alarm_check_) return;
  checking_data_ = true;
  alarm_pause_ = std::clamp<env::Duration>(2 * alarm_pause_, std::chrono::seconds(1), std::chrono::minutes(5));
  next_alarm_check_ = parts_.executor.now() + alarm_pause_;
  own_hash([this, owner](const mvcc::HashResult& own) {
    query_others(own.hash_revision, [this, owner, own](const PeerHashes& others) {
      checking_data_ = false;
      if (stopped()) return;
      const CompactionVerdict verdict =
          judge(parts_.member.member_id(), {own.hash, own.compact_revision, own.hash_revision}, others);
      const std::initializer_list<LogField> about = {{"member-id", owner},
                                                     {"revision", own.hash_revision},
                                                     {"number-of-peers-checked", verdict.compared},
                                                     {"number-of-peers", others.size()}};
      if (verdict.kind != CompactionVerdict::Kind::equal)
        return parts_.log.warn("keeping the CORRUPT alarm of a former member until all members report the same hash",
                               about);
      parts_.log.audited(Audited::alarm, LogLevel::warn,
                         "clearing the CORRUPT alarm of a former member, because all members report the same hash",
                         about);
      clear_alarm(parts_.proposer, parts_.executor, owner, etcdserverpb::CORRUPT,
                  [](const absl::Status&) {});  // the next check retries
    });
  });
}

// --- check by compaction hashes ---

void CorruptionMonitor::check_compactions() {
  if (checking_compactions_ || !leads()) return;
  parts_.log.info("starting compact hash check",
                  {{"local-member-id", parts_.member.member_id()}, {"timeout", go_duration(request_timeout_)}});
  std::vector<mvcc::CompactionHash> newest_first;
  const std::vector<mvcc::CompactionHash> hashes = parts_.member.store()->compaction_hashes();
  for (auto hash = hashes.rbegin(); hash != hashes.rend() && hash->revision > newest_equal_; ++hash)
    newest_first.push_back(*hash);
  checking_compactions_ = true;
  check_compaction(std::move(newest_first), 0);
}

void CorruptionMonitor::check_compaction(std::vector<mvcc::CompactionHash> newest_first, size_t next) {
  const auto finish = [this](size_t checked) {
    checking_compactions_ = false;
    parts_.log.info("finished compaction hash check", {{"number-of-hashes-checked", checked}});
  };
  if (next >= newest_first.size()) return finish(newest_first.size());
  const Revision revision = newest_first[next].revision;
  query_others(revision,
               [this, finish, next, newest_first = std::move(newest_first)](const PeerHashes& others) mutable {
                 if (stopped()) return;
                 if (!others.empty() && check_compaction_hash(newest_first[next], others)) return finish(next + 1);
                 check_compaction(std::move(newest_first), next + 1);
               });
}

bool CorruptionMonitor::check_compaction_hash(const mvcc::CompactionHash& own, const PeerHashes& others) {
  const CompactionVerdict verdict = judge(parts_.member.member_id(), own, others);
  const std::initializer_list<LogField> about = {{"number-of-peers-checked", verdict.compared},
                                                 {"number-of-peers", others.size()},
                                                 {"revision", own.revision},
                                                 {"compactRevision", own.compact_revision}};
  switch (verdict.kind) {
    case CompactionVerdict::Kind::incomplete:
      parts_.log.warn("skipped revision in compaction hash check; was not able to check all peers", about);
      return false;
    case CompactionVerdict::Kind::equal:
      parts_.log.info("successfully checked hash on whole cluster", about);
      newest_equal_ = std::max(newest_equal_, own.revision);
      return true;
    case CompactionVerdict::Kind::different:
      break;
  }
  for (MemberId member : verdict.corrupt) {
    parts_.log.audited(Audited::alarm, LogLevel::error, "Detected compaction hash mismatch",
                       {{"member-id", member},
                        {"leader-id", parts_.member.member_id()},
                        {"leader-revision", own.revision},
                        {"leader-compact-revision", own.compact_revision},
                        {"leader-hash", static_cast<uint64_t>(own.hash)}});
    report(member);
  }
  return true;
}

void CorruptionMonitor::report(MemberId member) {
  raise_alarm(
      parts_.proposer, parts_.executor, member, etcdserverpb::CORRUPT, [this, member](const absl::Status& status) {
        if (stopped() || status.ok()) return;
        parts_.log.warn("failed to raise the CORRUPT alarm", {{"member-id", member}, {"error", message(status)}});
      });
}

namespace {

using etcdserverpb::AlarmRequest;

void propose_alarm(AlarmRequest::AlarmAction action, consensus::Proposer& proposer, env::Executor& reply_on,
                   MemberId member, etcdserverpb::AlarmType alarm, UniqueFunction<void(const absl::Status&)> done) {
  AlarmRequest request;
  request.set_memberid(member.value);
  request.set_action(action);
  request.set_alarm(alarm);
  proposer.propose({.reply_on = &reply_on}, api::Command::alarm, apply::serialize_small(request),
                   [done = std::move(done)](std::unique_ptr<apply::Result> result) mutable { done(result->status); });
}

}  // namespace

void raise_alarm(consensus::Proposer& proposer, env::Executor& reply_on, MemberId member, etcdserverpb::AlarmType alarm,
                 UniqueFunction<void(const absl::Status&)> done) {
  propose_alarm(AlarmRequest::ACTIVATE, proposer, reply_on, member, alarm, std::move(done));
}

void clear_alarm(consensus::Proposer& proposer, env::Executor& reply_on, MemberId member, etcdserverpb::AlarmType alarm,
                 UniqueFunction<void(const absl::Status&)> done) {
  propose_alarm(AlarmRequest::DEACTIVATE, proposer, reply_on, member, alarm, std::move(done));
}

}  // namespace holdfast::jobs
