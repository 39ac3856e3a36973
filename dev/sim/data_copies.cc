#include "sim/data_copies.h"

#include <algorithm>

#include "backend/lmdb_file.h"
#include "fmt/format.h"
#include "startup/repair_peers.h"
#include "wal/segment_scrub.h"

namespace holdfast::sim {

namespace {

bool has_intact_database(SimDisk& disk, const std::string& path) {
  const auto file = backend::open_database_file(disk, path);
  return file.ok() && (*file)->corruption_in_other_state().ok() && (*file)->check_pages().ok();
}

// The data of one member.
struct Copy {
  Machine& machine;
  std::unique_ptr<SimDisk> disk;
  startup::LocalData data;
  bool can_send_snapshot;

  bool has_record(const std::string& key) const {
    const auto file = backend::open_corrupt_lmdb_file(*disk, machine.database_path());
    const auto cursor = file.ok() ? (*file)->cursor_near(backend::Bucket::key, key) : nullptr;
    return cursor != nullptr && cursor->next().value_or(false) && cursor->key() == key;
  }
};

bool has_snapshot_at(const std::vector<Copy>& copies, Index index) {
  return std::ranges::any_of(
      copies, [index](const Copy& each) { return each.can_send_snapshot && each.data.summary.applied >= index; });
}

std::string find_lost_entry(const Copy& own, const std::vector<Copy>& copies, const Copy& newest) {
  const cluster::LogSummary& log = own.data.summary;
  if (own.data.log.corruption.ok()) return "";
  if (log.end > wal::LogEnd::torn) {
    const std::set<MemberId>& voters = newest.data.summary.voters;
    size_t present = 0, certain = 0;
    for (const Copy& each : copies) {
      if (!voters.contains(each.machine.id())) continue;
      ++present;
      certain += (each.machine.serving() ? !each.machine.member().status().lacks_entries
                                         : each.data.summary.end <= wal::LogEnd::torn);
    }
    if (present < voters.size() || 2 * certain < voters.size() || voters.empty()) return "the end of the WAL";
  }
  wal::LogFragments all;
  for (const Copy& each : copies) all.merge(each.data.log.fragments);
  const Index missing = all.trace(log.committed, log.last).missing;
  const bool has_leader = std::ranges::any_of(
      copies, [](const Copy& each) { return each.can_send_snapshot && each.machine.member().status().leads(); });
  return !missing || has_leader || has_snapshot_at(copies, missing) ? "" : fmt::format("entry {}", missing.value);
}

std::string find_lost_record(const Copy& own, const std::vector<Copy>& copies) {
  const Index snapshot = own.data.log.snapshot.index;
  if (has_intact_database(*own.disk, own.machine.database_path()) && own.data.applied.metadata.index >= snapshot)
    return "";
  if (own.machine.serving() && own.machine.member().backend()->corruption().structure().ok()) {
    for (const std::string& key : own.machine.member().backend()->corruption().records())
      if (std::ranges::none_of(copies, [&](const Copy& each) { return each.has_record(key); })) return "a record";
    return "";
  }
  // The corruption may be in state that changes, which only a snapshot can replace.
  return has_snapshot_at(copies, own.machine.serving() ? own.data.summary.applied : std::max(snapshot, Index(1)))
             ? ""
             : "a page";
}

}  // namespace

bool has_intact_files(Machine& machine) {
  const std::unique_ptr<SimDisk> disk = machine.disk().clone(0);
  for (uint64_t sequence = 0;;) {
    const auto scrub = wal::SegmentScrub::open(*disk, machine.wal_dir(), machine.config().witness_path(), sequence);
    if (scrub.ok() && *scrub == nullptr) return has_intact_database(*disk, machine.database_path());
    if (!scrub.ok() || !(*scrub)->step(SIZE_MAX).ok()) return false;
    sequence = (*scrub)->sequence() + 1;
  }
}

std::string find_lost_data(const std::vector<std::unique_ptr<Machine>>& machines) {
  NullLogger quiet;
  env::NullMetrics metrics;
  std::vector<Copy> copies;
  for (const auto& machine : machines) {
    if (!machine->in_cluster()) continue;
    std::unique_ptr<SimDisk> disk = machine->disk().clone(0);
    auto data = startup::read_local_data({*disk, machine->clock(), quiet, metrics}, machine->config());
    if (absl::IsDataLoss(data.status()) && machine->expects_corruption) return "the ID of " + machine->name();
    if (!data.ok()) continue;
    const bool can_send = machine->serving() && has_intact_database(*disk, machine->database_path());
    copies.push_back({*machine, std::move(disk), *std::move(data), can_send});
  }
  const auto newest = std::ranges::max_element(copies, {}, [](const Copy& each) { return each.data.summary.applied; });
  if (newest == copies.end()) return "";
  std::vector<Copy> members;
  const std::set<MemberId> removed = newest->data.removed;
  for (Copy& each : copies)
    if (!removed.contains(each.data.self.node_id) || &each == &*newest) members.push_back(std::move(each));
  const Copy& best = *std::ranges::max_element(members, {}, [](const Copy& each) { return each.data.summary.applied; });
  for (const Copy& own : members) {
    if (!own.machine.expects_corruption) continue;
    std::string lost = own.machine.serving() ? "" : find_lost_entry(own, members, best);
    if (lost.empty()) lost = find_lost_record(own, members);
    if (!lost.empty()) return fmt::format("{} of {}", lost, own.machine.name());
  }
  return "";
}

}  // namespace holdfast::sim
