#include "jobs/database_repair.h"

#include <algorithm>
#include <utility>

#include "base/coverage_probe.h"
#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"
#include "jobs/awaitables.h"
#include "membership/cluster.h"
#include "mvcc/store.h"

namespace holdfast::jobs {

namespace {

constexpr env::Duration kInterval = std::chrono::milliseconds(200);
// For this long, the peers may fill the gaps of a rebuild before a whole database is considered.
constexpr env::Duration kGapPatience = std::chrono::seconds(3);
constexpr env::Duration kRebuildPause = std::chrono::seconds(1);  // at least, after a failure
// A member that can't commit stays in the quorum for this long. Its memory grows meanwhile.
constexpr env::Duration kBlockedMax = std::chrono::minutes(5);
// Rebuilding is pointless if the same corruption returns so often, each time within the interval.
constexpr int kRepetitionsMax = 3;
constexpr env::Duration kRepetitionInterval = std::chrono::minutes(1);
constexpr env::Duration kAdviceDelay = std::chrono::seconds(10), kAdviceInterval = std::chrono::minutes(1);
// Naming the key of a record takes a walk over all keys.
constexpr size_t kReportedMax = 16;

}  // namespace

bool peers_keep_quorum(MemberId self, ClusterId cluster, Index applied, const cluster::MemberStatuses& peers) {
  const auto takes_part = [cluster](MemberId id, const cluster::MemberStatus& status) {
    return status.is_running() && status.id == id && status.cluster == cluster && status.can_vote() &&
           !status.is_stopping;
  };
  const cluster::MemberStatus* newest = nullptr;
  for (const auto& [id, status] : peers) {
    // A peer that doesn't list this member may be a fork, such as after --force-new-cluster.
    if (!status.ok() || !takes_part(id, *status) || !status->leader ||
        !std::ranges::count(status->members, self, &membership::MemberRecord::id))
      continue;
    if (status->applied > (newest != nullptr ? newest->applied : applied)) newest = &*status;
  }
  if (newest == nullptr) return false;
  // A voter's own response counts first. A known voter without one may be cut off and about to restart too.
  const auto is_up = [&](MemberId id) {
    const auto own = peers.find(id);
    if (own != peers.end() && !cluster::runs_etcd(own->second) && !(own->second.ok() && takes_part(id, *own->second)))
      return false;
    return id == newest->id || newest->connected.contains(id);
  };
  size_t voters = 0, others_up = 0;
  for (const membership::MemberRecord& member : newest->members) {
    if (member.is_learner) continue;
    ++voters;
    others_up += member.id != self && is_up(member.id) ? 1 : 0;
  }
  return 2 * others_up > voters;
}

DatabaseRepair::DatabaseRepair(Parts parts, std::string advice)
    : PeriodicJob(parts.executor, kInterval, FirstRun::at_start),
      parts_(std::move(parts)),
      advice_(std::move(advice)),
      corrupt_records_(parts_.metrics.gauge("holdfast_backend_damaged_records",
                                            "Records that fail their checksums and aren't repaired yet.")),
      corrupt_structure_(
          parts_.metrics.gauge("holdfast_backend_damaged_structure",
                               "1 if the database has a corrupt page that isn't repaired yet. 0 otherwise.")),
      repaired_records_(cluster::repairs_counter(parts_.metrics, "record")),
      rebuilds_(cluster::repairs_counter(parts_.metrics, "page")) {
  cluster::repairs_counter(parts_.metrics, "database");
}

std::vector<membership::MemberRecord> DatabaseRepair::others() const {
  std::vector<membership::MemberRecord> members;
  for (const auto cluster = parts_.member.cluster(); const auto& [id, member] : cluster->members())
    if (id != parts_.member.member_id() && !member.peer_urls.empty()) members.push_back(member);
  return members;
}

void DatabaseRepair::run() {
  const std::shared_ptr<backend::Backend> backend = parts_.member.backend();  // shared with the member
  const backend::CorruptionReport& corruption = backend->corruption();
  report(corruption);
  const bool needs_rebuild = !corruption.structure().ok();
  const env::Instant now = parts_.executor.now();
  if (!needs_rebuild) {
    applied_before_ = Index(0);
    stuck_since_.reset();
    if (now - rebuilt_at_ > kRepetitionInterval) repetitions_ = 0;
  }
  if (stuck_since_ && now - *stuck_since_ >= kGapPatience && !is_copying_ && !restarting_.is_running())
    restarting_.start(restart_if_a_member_can_help());
  if (backend->waits_for_rebuild()) step_down();  // it will soon stop applying entries
  if (needs_rebuild && !rebuilding_.is_running() && now >= next_rebuild_) rebuilding_.start(rebuild());
  if (!fetching_.is_running() && (!needs_rebuild || stuck_since_)) fetching_.start(fetch_records());
}

void DatabaseRepair::on_stop() {
  for (env::Workflow* each : {&fetching_, &rebuilding_, &restarting_}) each->stop();
}

void DatabaseRepair::report(const backend::CorruptionReport& corruption) {
  const absl::Status structure = corruption.structure();
  const std::vector<std::string> records = corruption.records(kReportedMax);
  corrupt_structure_.set(structure.ok() ? 0 : 1);
  corrupt_records_.set(static_cast<double>(corruption.record_count()));
  const bool was_reported = has_reported_structure_;
  has_reported_structure_ = !structure.ok();
  if (!was_reported && !structure.ok())
    parts_.log.error("the database is corrupt; requests that need the corrupt part fail",
                     {{"error", message(structure)}});
  std::erase_if(reported_, [&](const std::string& key) { return !std::ranges::binary_search(records, key); });
  for (const std::string& key : records)
    if (reported_.size() < kReportedMax && reported_.insert(key).second) report_record(key);
  if (structure.ok() && records.empty()) {
    has_transferred_leadership_ = false;
    return next_advice_.reset();
  }
  if (!structure.ok() && !stuck_since_) return next_advice_.reset();  // the rebuild makes progress
  const env::Instant now = parts_.executor.now();
  const bool is_alone = others().empty();
  if (!next_advice_) next_advice_ = is_alone ? now : now + kAdviceDelay;
  if (now < *next_advice_) return;
  next_advice_ = now + kAdviceInterval;
  if (!is_alone) step_down();  // it can't send snapshots
  parts_.log.error(
      fmt::format("no other member has repaired the corrupt database. {}{}",
                  structure.ok() ? "To get rid of a corrupt record, put or delete its key, and compact. Or: " : "",
                  is_alone ? advice_
                           : "Start another Holdfast member, or replace this one: `holdfastctl member replace`. If all "
                             "members have lost the record, `holdfastutl recover` may still find it in a WAL"),
      {{"damaged-records", static_cast<uint64_t>(corruption.record_count())}, {"error", message(structure)}});
}

// Only once, because the others may be corrupt too, and each change of the leader extends all leases.
void DatabaseRepair::step_down() {
  if (parts_.member.leader() != parts_.member.member_id() || has_transferred_leadership_) return;
  has_transferred_leadership_ = true;
  parts_.step_down(cluster::StepDownReason::corruption,
                   [this](const absl::Status& status) { has_transferred_leadership_ = status.ok(); });
}

void DatabaseRepair::report_record(const std::string& key) {
  parts_.bulk.post([this, key] {
    backend::RevisionKey id;
    backend::parse_revision_key(key, id);
    const std::optional<std::string> name = parts_.member.store()->find_key(id.revision);
    parts_.log.error("a record of the database fails its checksum; requests that need it fail",
                     {{"revision", id.revision.main}, {"sub-revision", id.revision.sub}, {"key", name.value_or("")}});
  });
}

env::Pending<absl::StatusOr<cluster::RepairResponse>> DatabaseRepair::send(size_t turn,
                                                                           cluster::RepairRequest request) {
  env::Pending<absl::StatusOr<cluster::RepairResponse>> response;
  std::vector<membership::MemberRecord> members = others();
  // A request to a member that is down may take the whole timeout. But one that repairs itself isn't connected either.
  const auto is_connected = [this](const auto& member) {
    return parts_.peers.active_since(member.id) != env::Instant{};
  };
  if (members.empty() || parts_.remote == nullptr) {
    response.callback()(absl::UnavailableError("there is no other member"));
    return response;
  }
  if (parts_.member.fence() == consensus::Fence::other_history) {
    response.callback()(absl::UnavailableError("the other members have a different history"));
    return response;
  }
  const membership::MemberRecord& member = members[turn % members.size()];
  const env::Duration timeout = is_connected(member) ? cluster::kRepairTimeout : cluster::kRepairTimeout / 5;
  request.cluster = parts_.member.cluster_id();
  request.member = parts_.member.member_id();
  cluster::send_repair_request(
      *parts_.remote, {member.peer_urls[turn / members.size() % member.peer_urls.size()], timeout, &parts_.executor},
      request, response.callback());
  return response;
}

// Requests all corrupt records from one member, then from the next, so that records which nobody has block nothing.
env::Async<> DatabaseRepair::fetch_records() {
  for (std::string after;;) {
    const std::vector<std::string> keys =
        parts_.member.backend()->corruption().records(cluster::RepairRequest::kKeysMax, after);
    if (keys.empty() && after.empty()) co_return;
    if (keys.empty()) break;
    absl::StatusOr<cluster::RepairResponse> response = co_await send(record_turns_, {.keys = keys});
    if (!response.ok()) break;
    std::erase_if(response->records, [&](const backend::StoredRecord& record) {
      return record.bucket != backend::Bucket::key || !std::ranges::contains(keys, record.key);
    });
    after = response->records.empty() ? keys.back() : response->records.back().key;
    if (response->records.empty()) continue;
    env::Pending<> stored;
    parts_.bulk.post(
        [this, records = std::move(response->records), done = stored.callback_via(parts_.executor)]() mutable {
          store_copies(std::move(records), done);
        });
    co_await stored;
  }
  ++record_turns_;
}

// Runs on the bulk executor.
void DatabaseRepair::store_copies(std::vector<backend::StoredRecord> records, Task done) {
  const std::shared_ptr<backend::Backend> backend = parts_.member.backend();  // shared with the member
  backend::SideBatch side;
  for (backend::StoredRecord& record : records)
    if (!mvcc::contradicts_index_snapshot(backend->committed_view().reader(), record.key, record.value))
      side.repairs.push_back(std::move(record));
  if (side.repairs.size() != records.size())
    parts_.log.error("another member's copy of a corrupt record differs from what this member had stored");
  if (side.repairs.empty()) return done();
  const size_t count = side.repairs.size();
  const std::string key = side.repairs.back().key;
  backend->commit_side(
      std::move(side), [this, count, &corruption = backend->corruption(), key, done = std::move(done)]() mutable {
        if (!corruption.has_record(key)) {
          repaired_records_.add(static_cast<double>(count));
          parts_.log.audited(Audited::repair, LogLevel::warn, "repaired corrupt records from another member",
                             {{"records", static_cast<uint64_t>(count)}});
        }
        done();
      });
}

// Continues until the rebuild is done, fails, or lacks records that the next member in turn can't supply.
env::Async<> DatabaseRepair::rebuild() {
  for (std::vector<backend::StoredRecord> offered;;) {
    const absl::Status corruption = parts_.member.backend()->corruption().structure();
    if (corruption.ok()) co_return;  // a snapshot may have replaced the database
    if (std::exchange(rebuilt_for_, corruption) != corruption) repetitions_ = 0;
    const bool has_offered = !offered.empty();
    absl::StatusOr<backend::RebuildProgress> progress =
        absl::DataLossError("the same corruption returns after each rebuild");
    if (repetitions_ < kRepetitionsMax) {
      env::Pending<absl::StatusOr<backend::RebuildProgress>> step;
      parts_.member.backend()->rebuild(mvcc::kRecordFormat, parts_.thresholds.import_commit_bytes,
                                       std::exchange(offered, {}), step.callback_via(parts_.executor));
      progress = co_await step;
    }
    const env::Instant now = parts_.executor.now();
    is_copying_ = progress.ok() && progress->gaps.empty();
    if (is_copying_ && progress->is_done) break;
    if (is_copying_) continue;

    const env::Instant stuck_since = stuck_since_.emplace(stuck_since_.value_or(now));
    if (!progress.ok()) {
      next_rebuild_ = now + std::clamp<env::Duration>(now - stuck_since, kRebuildPause, std::chrono::hours(1));
      co_return parts_.log.warn("can't rebuild the database", {{"error", message(progress.status())}});
    }
    next_rebuild_ = now + std::min<env::Duration>((now - stuck_since) / 10, kAdviceDelay);
    if (has_offered) co_return;
    absl::StatusOr<cluster::RepairResponse> response =
        co_await send(gap_turns_++, {.kind = cluster::RepairRequest::Kind::gaps, .gaps = std::move(progress->gaps)});
    if (!response.ok() || response->records.empty()) co_return;
    offered = std::move(response->records);
  }
  coverage_probe<"jobs.database_rebuilt">();
  parts_.log.audited(Audited::repair, LogLevel::warn, "rebuilt the corrupt database");
  rebuilds_.increment();
  ++repetitions_;
  rebuilt_at_ = parts_.executor.now();
  stuck_since_.reset();
}

// Counts this member too, if it votes.
size_t DatabaseRepair::connected_voters() const {
  return static_cast<size_t>(std::ranges::count_if(parts_.member.cluster()->voters(), [&](MemberId id) {
    return id == parts_.member.member_id() || parts_.peers.active_since(id) != env::Instant{};
  }));
}

// While it fetches a whole database, this member can't vote. So the source member must have its database ready.
env::Async<> DatabaseRepair::restart_if_a_member_can_help() {
  const consensus::MemberView& self = parts_.member;
  const bool is_blocked = self.backend()->waits_for_rebuild();
  const env::Instant now = parts_.executor.now();
  const std::vector<MemberId> voters = self.cluster()->voters();
  const size_t connected = connected_voters(), quorum = voters.size() / 2 + 1;
  // Without a quorum, waiting preserves nothing. Startup can fall back to the previous commit, exchange records with
  // other corrupt members, or say what to do.
  if (is_blocked && (others().empty() || connected < quorum || now - stuck_since_.value_or(now) >= kBlockedMax))
    self.backend()->stop_for_repair(self.backend()->corruption().structure());
  // Under load, the others are always a little behind the leader.
  const Index needed = std::exchange(applied_before_, self.applied());
  if (needed == Index(0)) co_return;
  // With two voters, the quorum always needs it. Then the restart only waits for the other one.
  if (std::ranges::contains(voters, self.member_id()) && connected <= quorum && connected < voters.size()) {
    // A member that has stopped applying entries still counts removed voters, and doesn't know the new ones.
    if (!is_blocked || now < next_survey_) co_return;
    next_survey_ = now + std::chrono::seconds(1);
    const cluster::MemberStatuses statuses =
        co_await query_members({parts_.executor, parts_.remote, cluster::kRepairTimeout / 5}, others());
    if (!stuck_since_ || is_copying_ ||
        !peers_keep_quorum(self.member_id(), self.cluster_id(), self.applied(), statuses))
      co_return;
  }
  if (!(co_await send(database_turns_++, {.kind = cluster::RepairRequest::Kind::open, .index = needed})).ok())
    co_return;
  (co_await env::call<absl::Status>(parts_.step_down, cluster::StepDownReason::shutdown)).IgnoreError();
  const std::shared_ptr<backend::Backend> backend = self.backend();  // shared with the member
  if (const absl::Status corruption = backend->corruption().structure(); !is_copying_ && !corruption.ok())
    backend->stop_for_repair(corruption, backend::Engine::NextOpen::refuses);
}

}  // namespace holdfast::jobs
