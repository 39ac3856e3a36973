#include "jobs/database_repair.h"

#include <algorithm>
#include <utility>

#include "base/errors.h"
#include "base/text.h"
#include "fmt/format.h"
#include "membership/cluster.h"

namespace holdfast::jobs {

namespace {

constexpr env::Duration kInterval = std::chrono::milliseconds(200);
constexpr env::Duration kTimeout = std::chrono::seconds(2);
constexpr env::Duration kAdviceDelay = std::chrono::seconds(10), kAdviceInterval = std::chrono::minutes(1);
// Naming the key of a record takes a walk over all keys.
constexpr size_t kReportedMax = 16;

}  // namespace

DatabaseRepair::DatabaseRepair(Parts parts, std::string advice)
    : PeriodicJob(parts.executor, kInterval, FirstRun::at_start),
      parts_(std::move(parts)),
      advice_(std::move(advice)),
      corrupt_records_(parts_.metrics.gauge("holdfast_backend_damaged_records",
                                            "Records that fail their checksums and aren't repaired yet.")),
      corrupt_structure_(
          parts_.metrics.gauge("holdfast_backend_damaged_structure",
                               "1 if the database has damage that only a new one repairs. 0 otherwise.")),
      repaired_records_(cluster::repairs_counter(parts_.metrics, "record")) {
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
  const absl::Status structure = backend->corruption().structure();
  std::vector<std::string> records = backend->corruption().records();
  corrupt_structure_.set(structure.ok() ? 0 : 1);
  corrupt_records_.set(static_cast<double>(records.size()));
  report(structure, records);
  if (structure.ok()) applied_before_ = Index(0);
  if (busy_ || parts_.remote == nullptr || (structure.ok() && records.empty()) || others().empty()) return;
  busy_ = true;
  // A record is worth repairing even then: the other members may need this one's database.
  requests_records_ = !records.empty() && (structure.ok() || !requests_records_);
  requests_records_ ? fetch_records(std::move(records)) : restart_if_a_member_can_help(structure);
}

void DatabaseRepair::report(const absl::Status& structure, const std::vector<std::string>& records) {
  const bool was_reported = has_reported_structure_;
  has_reported_structure_ = !structure.ok();
  if (!was_reported && !structure.ok())
    parts_.log.error("the database is damaged; calls that need the damaged part fail", {{"error", message(structure)}});
  std::erase_if(reported_, [&](const std::string& key) { return !std::ranges::binary_search(records, key); });
  for (const std::string& key : records)
    if (reported_.size() < kReportedMax && reported_.insert(key).second) report_record(key);
  if (structure.ok() && records.empty()) {
    has_transferred_leadership_ = false;
    return next_advice_.reset();
  }
  const env::Instant now = parts_.executor.now();
  const bool is_alone = others().empty();
  if (!next_advice_) next_advice_ = is_alone ? now : now + kAdviceDelay;
  if (now < *next_advice_) return;
  next_advice_ = now + kAdviceInterval;
  // It can't send snapshots. But the others may be corrupt too, and each change of the leader extends all leases.
  if (!is_alone && parts_.member.leader() == parts_.member.member_id() && !has_transferred_leadership_)
    parts_.step_down(cluster::StepDownReason::corruption,
                     [this](const absl::Status& status) { has_transferred_leadership_ = status.ok(); });
  parts_.log.error(
      fmt::format(
          "no other member has repaired the damaged database. {}{}",
          structure.ok() ? "To get rid of a damaged record, put or delete its key, and compact. Or: " : "",
          is_alone ? advice_ : "Start another member of Holdfast, or replace this one: `holdfastctl member replace`"),
      {{"damaged-records", static_cast<uint64_t>(records.size())}, {"error", message(structure)}});
}

void DatabaseRepair::report_record(const std::string& key) {
  parts_.bulk.post([this, key] {
    backend::RevisionKey id;
    backend::parse_revision_key(key, id);
    const std::optional<std::string> name = parts_.member.store()->find_key(id.revision);
    parts_.log.error("a record of the database fails its checksum; calls that need it fail",
                     {{"revision", id.revision.main}, {"sub-revision", id.revision.sub}, {"key", name.value_or("")}});
  });
}

// While it fetches a database, this member can neither vote nor help others. So the source member must have its
// database ready.
void DatabaseRepair::restart_if_a_member_can_help(absl::Status corruption) {
  const std::vector<membership::MemberRecord> members = others();
  const size_t turn = database_turns_++;
  if (members.empty()) return void(busy_ = false);
  const std::vector<std::string>& urls = members[turn % members.size()].peer_urls;
  // Under load, the others are always a little behind the leader.
  const Index needed = std::exchange(applied_before_, parts_.member.applied());
  if (needed == Index(0)) return void(busy_ = false);
  const cluster::RepairRequest request{.cluster = parts_.member.cluster_id(),
                                       .member = parts_.member.member_id(),
                                       .kind = cluster::RepairRequest::Kind::open,
                                       .index = needed};
  parts_.remote->request_repair(
      {urls[turn / members.size() % urls.size()], kTimeout, &parts_.executor}, cluster::encode(request),
      [this, corruption = std::move(corruption)](const absl::StatusOr<std::string>& bytes) {
        busy_ = !stopped() && cluster::decode_repair_response(bytes.value_or("")).has_value();
        if (!busy_) return;
        parts_.step_down(cluster::StepDownReason::shutdown, [this, corruption](const absl::Status&) {
          busy_ = false;
          // A snapshot may have replaced the database meanwhile.
          const std::shared_ptr<backend::Backend> backend = parts_.member.backend();  // shared with the member
          if (!stopped() && !backend->corruption().structure().ok())
            backend->stop_for_repair(corruption, backend::Engine::NextOpen::refuses);
        });
      });
}

void DatabaseRepair::fetch_records(std::vector<std::string> keys) {
  const std::vector<membership::MemberRecord> members = others();
  const size_t turn = record_turns_++;
  if (members.empty()) return void(busy_ = false);
  const membership::MemberRecord& member = members[turn % members.size()];
  const size_t round = turn / members.size();
  // Records that no peer has must not block the repair of the others.
  std::ranges::rotate(keys,
                      keys.begin() + static_cast<ptrdiff_t>(round * cluster::RepairRequest::kKeysMax % keys.size()));
  keys.resize(std::min(keys.size(), cluster::RepairRequest::kKeysMax));
  const std::string request = cluster::encode(cluster::RepairRequest{
      parts_.member.cluster_id(), parts_.member.member_id(), cluster::RepairRequest::Kind::records, keys});
  parts_.remote->request_repair({member.peer_urls[round % member.peer_urls.size()], kTimeout, &parts_.executor},
                                request, [this, keys = std::move(keys)](const absl::StatusOr<std::string>& bytes) {
                                  busy_ = false;
                                  if (auto response = cluster::decode_repair_response(bytes.value_or(""));
                                      response && !stopped())
                                    repair(keys, *std::move(response));
                                });
}

void DatabaseRepair::repair(const std::vector<std::string>& keys, cluster::RepairResponse response) {
  backend::SideBatch side;
  for (auto& [key, value] : response.records)
    if (std::ranges::count(keys, key) != 0) side.repairs.push_back({backend::Bucket::key, key, std::move(value)});
  if (side.repairs.empty()) return;
  busy_ = true;
  const size_t count = side.repairs.size();
  parts_.member.backend()->commit_side(std::move(side), [this, count] {
    repaired_records_.add(static_cast<double>(count));
    parts_.log.warn("repaired damaged records from another member", {{"records", static_cast<uint64_t>(count)}});
    parts_.executor.post([this] { busy_ = false; });
  });
}

}  // namespace holdfast::jobs
