#include "sim/data_copies.h"

#include <algorithm>
#include <map>
#include <set>
#include <string>

#include "backend/compression.h"
#include "backend/database_file.h"
#include "base/wire.h"
#include "wal/segment_scrub.h"

namespace holdfast::sim {

namespace {

wire::Field field_of(std::string_view message, uint32_t number) {
  wire::Reader reader(message);
  for (wire::Field field; reader.next(field);)
    if (field.number == number) return field;
  return {};
}

// A reader that has passed corruption trusts records only if a sync point follows them. So the records between two sync
// points are damaged together. wal/record.h describes the format.
struct WalDamage {
  explicit WalDamage(Machine& machine) {
    for (const std::string& path : machine.disk().files_under(machine.wal_dir()))
      if (path.ends_with(".wal")) add_segment(machine.disk().peek_undamaged(path));
  }

  void add_segment(const std::pair<std::string, std::set<uint64_t>>& file) {
    constexpr uint32_t kType = 1, kData = 3, kTerm = 2, kIndex = 3;
    constexpr uint64_t kEntry = 2, kCrc = 4, kLengthBytes = 8, kLengthBits = 56;
    const auto& [bytes, corrupt] = file;
    std::vector<raft::EntryId> batch;
    uint64_t begin = 0, at = 0;  // of the previous sync point, and of the next record
    const auto end_batch = [&](uint64_t end) {
      const bool is_damaged = corrupt.lower_bound(begin) != corrupt.lower_bound(end);
      (is_damaged ? damaged : intact).insert(batch.begin(), batch.end());
      batch.clear();
      return is_damaged;
    };
    bool is_last_batch_damaged = false;
    while (at + kLengthBytes <= bytes.size()) {
      const uint64_t frame = wire::read_le64(&bytes[at]), size = frame & ((uint64_t{1} << kLengthBits) - 1);
      if (size == 0 || at + kLengthBytes + size > bytes.size()) break;
      const std::string_view record = std::string_view(bytes).substr(at + kLengthBytes, size),
                             data = field_of(record, kData).bytes;
      const uint64_t type = field_of(record, kType).varint,
                     next = at + kLengthBytes + size + (frame >> kLengthBits & 7);
      if (type == kEntry) batch.push_back({Term(field_of(data, kTerm).varint), Index(field_of(data, kIndex).varint)});
      if (type == kCrc && !data.empty()) {
        is_last_batch_damaged = end_batch(next);
        begin = at;
      }
      at = next;
    }
    has_damaged_end = end_batch(UINT64_MAX) || is_last_batch_damaged;
  }

  std::set<raft::EntryId> damaged, intact;
  bool has_damaged_end = false;
};

// Returns the key of the revision whose value contains all of the damage. lmdb_tree.cc describes the format.
std::optional<std::string> find_damaged_value(const DiskDamage& damage) {
  constexpr size_t kType = 10, kLower = 12, kFirstSlot = 16, kLeaf = 2, kFlags = 4, kKeySize = 6, kNodeBytes = 8;
  const std::string_view page = damage.page_before;
  const auto number = [&](size_t at) -> size_t {
    return at + 8 <= page.size() ? wire::read_le64(&page[at]) & 0xffff : 0;
  };
  if (damage.is_unreadable || number(kType) != kLeaf) return std::nullopt;
  const size_t begin = damage.offset % kPageBytes;
  for (size_t slot = kFirstSlot; slot < std::min(number(kLower), page.size()); slot += 2) {
    const size_t node = number(slot), value = node + kNodeBytes + number(node + kKeySize);
    if (number(node + kFlags) != 0 || begin < value || begin + damage.size > value + number(node)) continue;
    std::string_view key = page.substr(node + kNodeBytes, number(node + kKeySize));
    backend::take_original_size(key);
    if (key.size() >= backend::kRevisionKeyBytes && key[8] == '_') return std::string(key);
  }
  return std::nullopt;
}

struct DatabaseDamage {
  explicit DatabaseDamage(Machine& machine) {
    for (const DiskDamage& each : machine.disk().damage()) {
      if (!each.path.empty() && each.path != machine.database_path()) continue;
      if (const auto key = find_damaged_value(each))
        values.insert(*key);
      else
        has_damaged_pages = true;
    }
  }
  bool empty() const { return values.empty() && !has_damaged_pages; }

  std::set<std::string> values;  // by their keys
  bool has_damaged_pages = false;
};

// Returns a record unless the damage may have hit it.
std::optional<std::string> read_undamaged(Machine& machine, backend::Bucket bucket, const std::string& key) {
  if (const DatabaseDamage damage(machine); damage.has_damaged_pages || damage.values.contains(key))
    return std::nullopt;
  const std::unique_ptr<SimDisk> disk = machine.disk().clone(0);
  const auto file = backend::open_database_file(*disk, machine.database_path());
  const auto cursor = file.ok() ? (*file)->cursor_near(bucket, key) : nullptr;
  if (cursor == nullptr || !cursor->next().value_or(false) || cursor->key() != key) return std::nullopt;
  return std::string(cursor->value());
}

bool can_send_snapshot(Machine& machine, Index needed) {
  if (!machine.serving() || has_damaged_database(machine)) return false;
  const MemberId leader = machine.member().info().leader();
  return machine.last_applied() >= needed || leader == machine.id() ||
         (leader && machine.member().node().raft().log().last_index() >= needed);
}

// Every voter must report its log, and half of them must know where theirs ends (docs/corruption.md).
bool can_recover_wal_end(const membership::RaftCluster& cluster, const std::vector<Machine*>& others, MemberId self) {
  size_t certain = 0;
  for (const MemberId id : cluster.voters()) {
    if (id == self) continue;
    const auto voter = std::ranges::find(others, id, &Machine::id);
    if (voter == others.end() || (*voter)->last_cluster() == nullptr) return false;  // it can't join without a leader
    certain += !(*voter)->has_lost_fsyncs && !has_damaged_wal_end(**voter);
  }
  return 2 * certain >= cluster.voters().size();
}

std::optional<Excuse> find_loss_in_wal(Machine& machine, const std::vector<Machine*>& others,
                                       const membership::RaftCluster* cluster) {
  WalDamage wal(machine);
  if ((wal.has_damaged_end || (machine.has_lost_fsyncs && !machine.serving())) &&
      (cluster == nullptr || !can_recover_wal_end(*cluster, others, machine.id())))
    return Excuse::lost_wal_end;
  if (wal.damaged.empty()) return std::nullopt;
  if (const auto stored = read_undamaged(machine, backend::Bucket::meta, std::string(backend::kConsistentIndexKey)))
    std::erase_if(wal.damaged,
                  [&](raft::EntryId entry) { return entry.index.value <= wire::read_be64(stored->data()); });
  for (Machine* const other : others) {
    if (wal.damaged.empty()) break;
    const WalDamage theirs(*other);
    std::erase_if(wal.damaged, [&](raft::EntryId entry) {
      return theirs.intact.contains(entry) || can_send_snapshot(*other, entry.index);
    });
  }
  return wal.damaged.empty() ? std::nullopt : std::optional(Excuse::lost_entry);
}

std::optional<Excuse> find_loss_in_database(Machine& machine, const std::vector<Machine*>& others) {
  const DatabaseDamage damage(machine);
  if (std::ranges::any_of(others, [&](Machine* other) { return can_send_snapshot(*other, machine.last_applied()); }))
    return std::nullopt;
  if (damage.has_damaged_pages) return Excuse::lost_page;
  for (const std::string& key : damage.values)
    if (std::ranges::none_of(
            others, [&](Machine* other) { return read_undamaged(*other, backend::Bucket::key, key).has_value(); }))
      return Excuse::lost_record;
  return std::nullopt;
}

}  // namespace

bool has_intact_files(Machine& machine) {
  const std::unique_ptr<SimDisk> disk = machine.disk().clone(0);
  for (uint64_t sequence = 0;;) {
    const auto scrub = wal::SegmentScrub::open(*disk, machine.wal_dir(), machine.config().witness_path(), sequence);
    if (scrub.ok() && *scrub == nullptr) break;
    if (!scrub.ok() || !(*scrub)->step(SIZE_MAX).ok()) return false;
    sequence = (*scrub)->sequence() + 1;
  }
  const auto file = backend::open_database_file(*disk, machine.database_path());
  return file.ok() && (*file)->corruption_in_other_state().ok() && (*file)->check_pages().ok();
}

bool forget_repaired_damage(Machine& machine) {
  if (!machine.serving() || !machine.member().backend()->corruption().empty() || !has_intact_files(machine))
    return false;
  std::map<std::string, bool> is_repaired = {{machine.database_path(), true}};  // a file may be damaged many times
  machine.disk().forget_damage([&](const DiskDamage& each) {
    const auto [file, is_new] = is_repaired.try_emplace(each.path);
    if (is_new) file->second = machine.disk().peek_undamaged(each.path).second.empty();
    return file->second;
  });
  return true;
}

bool has_damaged_database(Machine& machine) { return !DatabaseDamage(machine).empty(); }

bool has_damaged_wal_end(Machine& machine) { return WalDamage(machine).has_damaged_end; }

const membership::RaftCluster* newest_cluster(const std::vector<std::unique_ptr<Machine>>& machines) {
  const Machine* newest = nullptr;
  for (const auto& each : machines)
    if (each->id() && each->last_cluster() != nullptr &&
        (newest == nullptr || each->last_applied() > newest->last_applied()))
      newest = each.get();
  return newest != nullptr ? newest->last_cluster() : nullptr;
}

std::optional<Excuse> find_loss(Machine& machine, const std::vector<std::unique_ptr<Machine>>& machines,
                                const Machine* without) {
  if (machine.disk().damage().empty()) return std::nullopt;
  const membership::RaftCluster* const cluster = newest_cluster(machines);
  std::vector<Machine*> others;
  for (const auto& each : machines)
    if (each.get() != &machine && each.get() != without && each->id() && !each->is_held_down && !each->is_detached() &&
        (cluster == nullptr || !cluster->is_removed(each->id())))
      others.push_back(each.get());
  return find_loss_in_wal(machine, others, cluster).or_else([&] { return find_loss_in_database(machine, others); });
}

bool is_anything_lost(const std::vector<std::unique_ptr<Machine>>& machines, const Machine* without) {
  return std::ranges::any_of(machines, [&](const auto& each) {
    return each.get() != without && find_loss(*each, machines, without) && !forget_repaired_damage(*each);
  });
}

}  // namespace holdfast::sim
