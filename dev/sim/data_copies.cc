#include "sim/data_copies.h"

#include <algorithm>

#include "backend/lmdb/lmdb_file.h"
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

  // True if the member's Raft log has all entries that the other member hasn't applied.
  bool has_in_memory(const cluster::LogSummary& other) const {
    if (!machine.serving()) return false;
    const raft::Log& log = machine.member().node().raft().log();
    return log.first_index() <= other.committed.index + 1 && log.term_or_zero(other.last.index) == other.last.term;
  }
  // A machine without an ID, such as one with a copy of another member's volume, supplies no data for repairs.
  bool supplies_repairs() const { return static_cast<bool>(machine.id()); }
  bool has_record(const std::string& key) const {
    if (!supplies_repairs()) return false;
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
    size_t present = 0, certain = 0, witnessed = 0;
    for (const Copy& each : copies) {
      if (!voters.contains(each.machine.id())) continue;
      ++present;
      witnessed +=
          !each.machine.serving() && !each.data.lacks_entries && each.data.summary.end == wal::LogEnd::truncated;
      certain += (each.machine.serving() ? !each.machine.member().status().lacks_entries
                                         : each.data.summary.end <= wal::LogEnd::torn && !each.data.lacks_entries);
    }
    if (present < voters.size() || (2 * certain < voters.size() && (certain + witnessed < present || present == 1)) ||
        voters.empty())
      return "the end of the WAL";
  }
  if (std::ranges::any_of(copies, [&](const Copy& each) { return each.has_in_memory(log); })) return "";
  wal::LogFragments all = own.data.log.fragments;
  Index missing;
  for (bool has_grown = true; std::exchange(has_grown, false);) {
    missing = all.trace(log.committed, log.last).missing;
    for (const Copy& each : copies) {
      if (!each.supplies_repairs()) continue;
      has_grown |= all.merge(wal::read_fragments(*each.disk, each.machine.wal_dir(), Index(1), missing, SIZE_MAX)
                                 .value_or(wal::LogFragments()));
    }
  }
  const bool has_leader = std::ranges::any_of(
      copies, [](const Copy& each) { return each.can_send_snapshot && each.machine.member().status().leads(); });
  return !missing || has_leader || has_snapshot_at(copies, missing) ? "" : fmt::format("entry {}", missing.value);
}

// True if only pages of the bucket `key` are corrupt, and another member in the same state of compaction can read each
// lost range.
bool has_copies_of_pages(const Copy& own, const std::vector<Copy>& copies) {
  using backend::Bucket;
  const auto file = backend::open_corrupt_lmdb_file(*own.disk, own.machine.database_path());
  if (!file.ok() || own.data.applied.metadata.index < own.data.log.snapshot.index) return false;
  for (size_t bucket = 1; bucket < backend::kBucketCount; ++bucket)
    if (!(*file)->for_each(static_cast<Bucket>(bucket), [](const auto&) { return absl::OkStatus(); }).ok())
      return false;
  const auto compacted = (*file)->get(Bucket::meta, backend::kFinishedCompactKey);
  const auto can_read = [&](const Copy& other, const std::string& from, std::string_view to) {
    const auto donor = backend::open_corrupt_lmdb_file(*other.disk, other.machine.database_path());
    if (!donor.ok() || !other.supplies_repairs() ||
        (*donor)->get(Bucket::meta, backend::kScheduledCompactKey) != compacted ||
        (*donor)->get(Bucket::meta, backend::kFinishedCompactKey) != compacted)
      return false;
    const auto cursor = (*donor)->cursor_near(Bucket::key, from);
    while (cursor->next().value_or(false))
      if (cursor->key() >= to) return true;
    return false;
  };
  std::string last;
  int gaps = 0;
  bool is_in_gap = false;
  const std::string first(1, '\0');  // with a lower bound, the cursor doesn't compare the digest
  const auto cursor = (*file)->cursor_near(Bucket::key, first);
  for (absl::StatusOr<bool> more = cursor->next(); more.value_or(true); more = cursor->next()) {
    if (is_in_gap && more.ok() &&
        std::ranges::none_of(copies, [&](const Copy& each) { return can_read(each, last, cursor->key()); }))
      return false;
    is_in_gap = !more.ok();
    gaps += is_in_gap;
    if (more.ok()) last = cursor->key();
  }
  return gaps != 0 && !is_in_gap;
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
  if (has_copies_of_pages(own, copies)) return "";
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

bool knows_running_peer(Machine& machine, const std::vector<std::unique_ptr<Machine>>& machines) {
  NullLogger quiet;
  env::NullMetrics metrics;
  const auto data =
      startup::read_local_data({*machine.disk().clone(0), machine.clock(), quiet, metrics}, machine.config());
  return data.ok() && std::ranges::any_of(machines, [&](const auto& each) {
           return each->serving() && std::ranges::count(data->peer_urls, each->peer_url()) != 0;
         });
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
    // Later corruption may have erased records that the member has seen, and can't account for.
    if (const auto* repair = machine->repairing()) data->summary.end = std::max(data->summary.end, repair->log_end());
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
