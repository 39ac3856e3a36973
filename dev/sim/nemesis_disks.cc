// The disk faults of the nemesis: errors and delays, flipped bits, disks that lose synced data, rollbacks and clones.
#include <algorithm>
#include <optional>
#include <tuple>
#include <vector>

#include "backend/bbolt/bbolt_writer.h"
#include "backend/compression.h"
#include "base/check.h"
#include "base/errors.h"
#include "base/wire.h"
#include "fmt/format.h"
#include "sim/data_copies.h"
#include "sim/nemesis.h"
#include "sim/restoring_machine.h"
#include "wal/decoder.h"
#include "wal/parity.h"
#include "wal/snap_file.h"
#include "wal/wal.h"

namespace holdfast::sim {

namespace {

bool flip_bit_in(SimDisk& disk, const std::string& path, Random& random) {
  const uint64_t size = disk.peek(path, 0, SIZE_MAX).size();
  if (size == 0) return false;
  // Prefers the front: most of a WAL segment may be unused.
  const uint64_t offset = random.below((size >> random.below(16)) + 1) % size;
  disk.flip_bit(path, offset, static_cast<int>(random.below(8)));
  return true;
}

}  // namespace

bool flip_any_bit(SimDisk& disk, const std::string& directory, Random& random) {
  const std::vector<std::string> files = disk.files_under(directory);
  return !files.empty() && flip_bit_in(disk, files[random.below(files.size())], random);
}

std::optional<Term> settled_term(Machine& machine) {
  if (!machine.serving()) return std::nullopt;
  const raft::Raft& raft = machine.member().node().raft();
  const raft::Unstable& unsaved = raft.log().unstable();
  if (raft.state() != raft::StateType::follower || unsaved.snapshot() != nullptr) return std::nullopt;
  if (raft.log().term_or_zero(unsaved.offset() - 1) != raft.term()) return std::nullopt;
  return raft.term();
}

bool others_have_all_of(Machine& machine, const std::vector<std::unique_ptr<Machine>>& machines) {
  if (!settled_term(machine)) return false;
  const raft::Raft& raft = machine.member().node().raft();
  const raft::EntryId last = raft.log().last_id();
  const raft::JointConfig& voters = raft.tracker().config.voters;
  if (raft.lead() == raft::kNone || voters.joint()) return false;
  size_t have_it = 0;
  for (const auto& other : machines) {
    if (other.get() == &machine || !other->serving() || !voters.contains(other->id())) continue;
    const raft::Raft& theirs = other->member().node().raft();
    if (theirs.term() != raft.term() || theirs.vote() != raft.lead()) continue;
    const raft::StorageResult<Term> term = theirs.log().term(last.index);
    // The vote is synced too, because it was written before any entry of that term.
    if (term.ok() && *term == last.term && theirs.log().unstable().offset() > last.index) ++have_it;
  }
  return have_it > voters.incoming.size() / 2;
}

using std::chrono::milliseconds;
using std::chrono::seconds;

namespace {
constexpr uint64_t kSnapshotFileMax = 1 << 20;
}  // namespace

// Makes earlier lost fsyncs durable first, so that this fault loses only data whose fsync failed.
void Nemesis::break_disk(Machine& machine, const DiskFaults& faults) {
  machine.disk().write_back();
  machine.disk().set_faults(faults);
}

void Nemesis::disk_errors() {
  Machine& machine = any_machine();
  note(FaultKind::io_error, "disk errors", machine.name());
  DiskFaults faults;
  const uint32_t ppm = 1'000'000 >> random_.below(10);
  (random_.chance(1, 2) ? faults.write_error_ppm : faults.sync_error_ppm) = ppm;
  break_disk(machine, faults);
  later(a_while(seconds(10)), [&machine] { machine.disk().set_faults({}); });
}

// The WAL may keep the entries without the commit index that follows them.
void Nemesis::tear_next_write(Machine& machine) {
  if (!random_.chance(2, 3)) return;
  note(FaultKind::io_error, "torn write from ambush", machine.name());
  break_disk(machine, {.write_error_ppm = 1'000'000});
  later(milliseconds(200), [&machine] { machine.disk().set_faults({}); });
}

void Nemesis::disk_full() {
  Machine& machine = any_machine();
  note(FaultKind::full_disk, "disk full", machine.name());
  DiskFaults faults;
  faults.capacity_bytes = machine.disk().used_bytes() + random_.below(100'000);
  break_disk(machine, faults);
  const env::Duration time = a_while(seconds(10));
  later(time, [&machine] { machine.disk().set_faults({}); });
  if (time > seconds(1) && random_.chance(1, 2)) later(time / 2, [this, &machine] { stop(machine); });
}

void Nemesis::slow_disk() {
  Machine& machine = any_machine();
  note(FaultKind::slow_disk, "slow disk", machine.name());
  FaultState& p = fault_state(machine);
  p.disk = random_.chance(1, 3) ? Disk::hung : Disk::slow;
  later(a_while(seconds(20)), [&p] { p.disk = Disk::good; });
}

// A machine with a remote disk loses its network during an fsync, which returns only after the machine is back. By then
// a new leader may have replaced the entries that wait for the WAL, or sent a later snapshot than the one being saved.
void Nemesis::stall_at_next_sync() {
  Machine& machine = any_machine();
  note("a sync will stall", machine.name());
  fault_state(machine).stalls = random_.chance(1, 2) ? machine.wal_dir() : machine.snap_dir();
}

env::Duration Nemesis::stall(Machine& machine) {
  fault_state(machine).stalls.clear();
  const int64_t timeout = knobs_.config.election_timeout().count();
  const env::Duration away(random_.between(timeout, 3 * timeout));
  isolate(machine, away);
  return away + env::Duration(random_.between(0, timeout));
}

// True if the other voters form a quorum now. Later membership changes don't take the fault into account.
bool Nemesis::is_expendable(const Machine& machine) {
  if (knobs_.between_changes.count() == 0) return knobs_.members >= 3;
  Machine* const current = leader();
  if (current == nullptr) return false;
  const std::vector<MemberId> voters = current->member().info().cluster()->voters();
  const auto others = std::ranges::count_if(machines_, [&](const auto& other) {
    return other.get() != &machine && std::ranges::count(voters, other->id()) != 0;
  });
  return 2 * others > std::ssize(voters);
}

// Restarts a member with its database in etcd's format, as after a rollback to etcd and a second migration.
void Nemesis::convert_to_etcd() {
  Machine& machine = any_machine();
  if (&machine == victim_ || machine.expects_corruption || machine.is_detached() || !machine.serving() ||
      machine.boot_state() != member::Boot::State::serving)
    return;
  machine.crash(Machine::Loss::process);
  break_disk(machine, {});
  restart_later(machine);
  RestoringMachine tool;
  SimDisk& disk = machine.disk();
  backend::LmdbOptions options = knobs_.database;
  options.path = machine.database_path();
  std::string bytes;
  {
    const auto engine = backend::open_lmdb_engine(options, disk, tool, tool.log);
    CHECK(engine.ok(), "{}", message(engine.status()));
    const auto state = (*engine)->make_reader();
    state->begin();
    backend::BboltWriter writer(*state);
    bytes.resize(writer.size());
    for (std::span<char> rest(bytes); !rest.empty();) rest = rest.subspan(writer.read(rest).value());
    state->end();
  }
  note(FaultKind::takeover, "the database is converted to etcd's format", machine.name());
  backend::remove_helper_files(disk, options.path);
  CHECK(disk.remove(options.path).ok());
  const auto file = disk.open(options.path, env::OpenMode::create);
  CHECK((*file)->write_at(0, bytes).ok() && (*file)->sync().ok() && disk.sync_directory(machine.snap_dir()).ok());
  (void)disk.take_busy_time();
}

// etcd's database has no checksums, and Holdfast doesn't repair a directory before it has taken it over.
bool Nemesis::may_corrupt(Machine& machine) {
  constexpr size_t kMagicOffset = 16;
  return (corrupts_all_ || (&machine == victim_ && is_expendable(machine))) &&
         !machine.disk().files_under(machine.wal_dir()).empty() &&
         machine.disk().peek(machine.database_path(), kMagicOffset, 4) != "\xED\xDA\x0C\xED";
}

// Corrupts some members at the same moment, running or not. They may crash then too, so that startup finds it.
void Nemesis::corrupt_later() {
  const uint64_t pause = disk_random_.below(corrupts_all_ ? 30'000'000'000 : 6'000'000'000);
  later(env::Duration(static_cast<int64_t>(pause >> disk_random_.below(3))), [this] {
    const auto inject = corruptions_[disk_random_.below(corruptions_.size())];
    const bool hits_all = disk_random_.chance(1, 2), crashes = disk_random_.chance(1, 3);
    if (corrupts_all_ && hits_all) injected_.set(FaultKind::corrupt_all_members);
    for (const auto& machine : machines_) {
      if (!may_corrupt(*machine) || (corrupts_all_ && !hits_all && disk_random_.chance(2, 3))) continue;
      if (crashes && !machine->down()) {
        machine->crash(disk_random_.chance(1, 2) ? Machine::Loss::process : Machine::Loss::power);
        restart_later(*machine);
      }
      if (may_corrupt(*machine)) corrupt(*machine, inject);
    }
    corrupt_later();
  });
}

void Nemesis::corrupt(Machine& machine, void (Nemesis::*inject)(Machine&)) {
  for (const auto& each : machines_)
    if (!each->disk().damage().empty()) forget_repaired_damage(*each);
  const size_t before = machine.disk().damage().size();
  const GivenFaults given = machine.disk().given_faults();
  const std::pair excuses(machine.expects_corruption, injected_);
  (this->*inject)(machine);
  if (machine.disk().damage().size() == before) return;
  if (spares_last_copy_ && is_anything_lost(machines_, nullptr)) {
    note("the corruption is undone", machine.name());
    machine.disk().undo_damage(before, given);
    std::tie(machine.expects_corruption, injected_) = excuses;
  }
  machine.may_lose_id |= has_damaged_wal_end(machine);
}

void Nemesis::corrupt_sector(Machine& machine, const std::string& path, uint64_t offset) {
  SimDisk& disk = machine.disk();
  const uint64_t sector = offset / kSectorBytes * kSectorBytes, kind = disk_random_.below(6);
  std::string bytes = disk.peek(path, sector, kSectorBytes);
  if (offset >= sector + bytes.size()) return;
  ++faults_;
  machine.expects_corruption = true;
  constexpr const char* kNames[] = {"unreadable",        "zeroed",      "lost write",
                                    "misdirected write", "flipped bit", "flipped bit"};
  log_.warn("a sector is corrupted",
            {{"whom", machine.name()}, {"path", path}, {"offset", offset}, {"kind", kNames[kind]}});
  const size_t size = bytes.size();
  if (kind == 0) {
    injected_.set(FaultKind::unreadable_sector);
    return disk.make_unreadable(path, offset);
  }
  if (kind >= 4) return disk.flip_bit(path, offset, static_cast<int>(disk_random_.below(8)));
  // A segment's header and first sync point are written together, so a lost write can't keep only a part of them.
  constexpr uint64_t kSegmentHeaderBytesMax = 320;
  const bool is_in_header = path.ends_with(".wal") && offset < kSegmentHeaderBytesMax;
  bytes.resize(kind == 2 && !is_in_header ? (offset - sector) / 8 * 8 : 0);
  if (kind == 3) bytes = disk.peek(path, disk_random_.below(sector / kSectorBytes + 4) * kSectorBytes, size);
  bytes.resize(size);
  disk.overwrite(path, sector, bytes);
}

// The block that the disk was rewriting may be lost. If that is its only fault, nothing is excused.
void Nemesis::cut_power(Machine& machine) {
  const bool is_only_fault = machine.serving() && corruptions_.empty() && &machine != victim_ && !machine.is_detached();
  machine.crash(Machine::Loss::power);
  SimDisk& disk = machine.disk();
  if (!is_only_fault || !disk.damage().empty() || disk_random_.chance(1, 2)) return;
  const auto slot = wal::find_witness(*disk.clone(0), machine.wal_dir(), "").value_or(std::nullopt);
  std::vector<std::string> segments = disk.files_under(machine.wal_dir());
  std::erase_if(segments, [](const std::string& path) { return !path.ends_with(".wal"); });
  if (!slot) return;
  const uint64_t end = wal::without_trailing_zeros(disk.peek(segments.back(), 0, SIZE_MAX)).size();
  const uint64_t block = (end - 1) / wal::kBlockBytes * wal::kBlockBytes;
  const uint64_t from = disk_random_.chance(1, 2) ? block : (end - 1) / kSectorBytes * kSectorBytes;
  note("the last block of the WAL is lost", machine.name());
  disk.overwrite(segments.back(), from, std::string(end - from, '\0'));
  disk.forget_damage([](const DiskDamage&) { return true; });
}

// Spares what was written after the witness: with other bad sectors, that could pass for an interrupted write.
void Nemesis::corrupt_wal(Machine& machine) {
  SimDisk& disk = machine.disk();
  const std::string witness_path = machine.config().witness_path();
  const auto witness = wal::read_witness(*disk.clone(0), witness_path).value_or(std::nullopt);
  if (!witness) return;
  const wal::Position end = witness->point.position;
  std::vector<std::pair<std::string, uint64_t>> segments;  // with their durable sizes
  for (const std::string& path : disk.files_under(machine.wal_dir()))
    if (const auto name = wal::parse_segment_name(path.substr(path.rfind('/') + 1));
        name && name->sequence <= end.sequence)
      segments.emplace_back(path, name->sequence == end.sequence ? end.offset : disk.peek(path, 0, SIZE_MAX).size());
  if (segments.empty()) return;
  const auto& [path, size] =
      disk_random_.chance(1, 2) ? segments.back() : segments[disk_random_.below(segments.size())];
  if (size == 0) return;
  disk.write_back(witness_path);
  fault_state(machine).needs_witness = true;
  note(FaultKind::corrupt_wal, "the WAL is corrupted", machine.name());
  const uint64_t distance = disk_random_.below(size);
  corrupt_sector(machine, path, size - 1 - (distance >> 2 * disk_random_.below(4)));
}

void Nemesis::corrupt_other_file(Machine& machine) {
  std::vector<std::string> files = machine.disk().files_under(machine.config().member_dir());
  // The witness must survive as long as the WAL needs it. In a copy of a new member's volume, only last-start has that
  // member's name; without it, the machine would be a clone, which is a fault of its own.
  std::erase_if(files, [&](const std::string& path) {
    return path.ends_with(".wal") || path.ends_with("-lock") || path == machine.database_path() ||
           ((machine.may_lose_id || fault_state(machine).needs_witness) && path == machine.config().witness_path()) ||
           ((!machine.id() || machine.is_detached()) && path.ends_with("/last-start"));
  });
  for (const std::string& path : files) {
    const std::string bytes = machine.disk().peek(path, 0, 1 << 20);
    const size_t used = wal::without_trailing_zeros(bytes).size();
    if (used == 0 || disk_random_.chance(1, 2)) continue;
    size_t offset = disk_random_.below(used);
    for (int attempt = 0; attempt < 100 && bytes[offset] == 0; ++attempt) offset = disk_random_.below(used);
    // Only a checksum protects a value, so aim at the padding of one.
    if (const size_t padding = bytes.rfind("....", offset); padding != std::string::npos && offset % 2 == 0)
      offset = padding;
    note(FaultKind::corrupt_other_file, "a file is corrupted", machine.name());
    has_corrupted_backup_record_ |= path.ends_with("/backup");
    corrupt_sector(machine, path, offset);
  }
}

// Flips a bit in a value of a received snapshot, which leaves the file's structure valid.
void Nemesis::corrupt_download(Machine& machine) {
  if (!may_corrupt(machine) || disk_random_.chance(1, 2)) return;
  for (const std::string& path : machine.disk().files_under(machine.snap_dir())) {
    if (!path.contains("/snap/tmp") && !path.ends_with(".snap.db")) continue;
    const size_t padding = machine.disk().peek(path, 0, 1 << 20).rfind("....");
    if (padding == std::string::npos) continue;
    note(FaultKind::corrupt_other_file, "a download is corrupted", machine.name());
    machine.expects_corruption = true;
    machine.disk().flip_bit(path, padding, 0);
  }
}

// Flips a bit in one record, wherever the file has it.
void Nemesis::corrupt_value(Machine& machine) {
  const std::unique_ptr<SimDisk> copy = machine.disk().clone(0);
  const auto file = backend::open_database_file(*copy, machine.database_path());
  if (!file.ok()) return;
  std::vector<std::string> values;
  for (const auto cursor = (*file)->cursor(backend::Bucket::key); cursor->next().value_or(false);)
    if (std::string record; backend::compress_record(cursor->key(), cursor->value(), 0, record))
      values.push_back(record.substr(sizeof(uint32_t)));  // without the checksum
    else if (cursor->key().size() == backend::kRevisionKeyBytes)
      values.emplace_back(cursor->value());
  if (values.empty()) return;
  const std::string bytes = copy->peek(machine.database_path(), 0, SIZE_MAX),
                    &value = values[disk_random_.below(values.size())];
  ++faults_;
  machine.expects_corruption = true;
  note(FaultKind::corrupt_database, "a value is corrupted", machine.name());
  for (size_t at = bytes.find(value); at != std::string::npos && !value.empty(); at = bytes.find(value, at + 1))
    machine.disk().flip_bit(machine.database_path(), at + value.size() - 1, 0);
}

// Flips a bit, corrupts a sector, or brings back an earlier version of a page, whether the member runs or not.
void Nemesis::corrupt_database(Machine& machine) {
  SimDisk& disk = machine.disk();
  const std::string path = machine.database_path(), meta = disk.peek(path, 0, 2 * kPageBytes);
  if (meta.size() < 2 * kPageBytes || !wal::exists(disk, machine.wal_dir()).value_or(false)) return;
  constexpr size_t kLastPageOffset = 136, kHeaderBytes = 152;
  const uint64_t pages = std::min<uint64_t>(wire::read_le64(&meta[kLastPageOffset]), 1 << 16) + 1;
  const uint64_t page = disk_random_.below(pages) * kPageBytes;
  const std::string now = disk.peek(path, page, kPageBytes);
  if (now.size() < kPageBytes) return;
  ++faults_;
  machine.expects_corruption = true;
  const uint64_t kind = disk_random_.below(10);
  if (kind >= 8) {
    corrupt_leaves(machine, pages, kind == 8);
  } else if (kind == 0 || kind >= 6) {
    note(FaultKind::corrupt_database, "the database is corrupted", machine.name());
    corrupt_sector(machine, path, page + disk_random_.below(kPageBytes));
  } else if (kind == 1 && fault_state(machine).earlier_pages.contains(page) && page >= 2 * kPageBytes) {
    note(FaultKind::corrupt_database, "a page of the database is stale", machine.name());
    disk.overwrite(path, page, fault_state(machine).earlier_pages[page]);
  } else {
    // The header is at the beginning of a page, and the records are at its end.
    const uint64_t distance = disk_random_.below(kind < 4 ? kHeaderBytes : kPageBytes >> disk_random_.below(4));
    note(FaultKind::corrupt_database, "a bit of the database flips", machine.name());
    disk.flip_bit(path, page + (kind < 4 ? distance : kPageBytes - 1 - distance),
                  static_cast<int>(disk_random_.below(8)));
  }
  for (uint64_t i = 0; i < std::min<uint64_t>(pages, 64); ++i)
    if (std::string bytes = disk.peek(path, i * kPageBytes, kPageBytes); bytes.size() == kPageBytes)
      fault_state(machine).earlier_pages[i * kPageBytes] = std::move(bytes);
}

// Aims at the records of keys, which random corruption rarely hits just before they are needed. Flips a bit in some of
// their values, or makes leaves lose their last record, as a lost write would.
void Nemesis::corrupt_leaves(Machine& machine, uint64_t pages, bool flips) {
  constexpr size_t kTypeOffset = 10, kLowerOffset = 12, kHeaderBytes = 16, kKeySizeOffset = 6, kNodeBytes = 8,
                   kLeaf = 2;
  note(FaultKind::corrupt_database, flips ? "bits of values flip" : "leaves lose a record", machine.name());
  const std::string path = machine.database_path();
  for (uint64_t at = 0; at < std::min<uint64_t>(pages, 256) * kPageBytes; at += kPageBytes) {
    const std::string page = machine.disk().peek(path, at, kPageBytes);
    const auto number = [&](size_t offset) {
      return offset + 8 <= page.size() ? wire::read_le64(&page[offset]) & 0xffff : 0;
    };
    const size_t lower = std::min<size_t>(number(kLowerOffset), kPageBytes);
    if (number(kTypeOffset) != kLeaf || number(number(kHeaderBytes) + kKeySizeOffset) != backend::kRevisionKeyBytes)
      continue;
    if (!flips && lower > kHeaderBytes + 2 && disk_random_.chance(1, 2)) {
      std::string bytes;
      wire::append_le64(bytes, lower - 2);
      machine.disk().overwrite(path, at + kLowerOffset, bytes.substr(0, 2));
    }
    for (size_t slot = kHeaderBytes; flips && slot < lower; slot += 2)
      if (const size_t value = number(slot) + kNodeBytes + backend::kTombstoneKeyBytes;
          value < kPageBytes && disk_random_.chance(1, 2))
        machine.disk().flip_bit(path, at + value, 0);
  }
}

// Corrupts a snapshot file. A member starts from its backend and doesn't read these files, so it must not be affected.
// Programs that read them (holdfastutl, etcd) must detect the corruption, rename the file, and use the previous one.
void Nemesis::corrupt_snap_file(Machine& machine) {
  if (!machine.down() || machine.expects_corruption) return;
  std::vector<std::string> files = machine.disk().files_under(machine.snap_dir());
  std::erase_if(files, [](const std::string& path) { return !path.ends_with(".snap"); });
  if (files.empty()) return;
  const auto before = env::read_file(machine.disk(), files.back(), kSnapshotFileMax);
  // The file may already be corrupt, and a second flip might repair it.
  if (!before.ok() || !wal::decode_snapshot_file(*before).ok() ||
      !flip_bit_in(machine.disk(), files.back(), disk_random_))
    return;
  // The corruption is invisible if the page is cached.
  const auto after = env::read_file(machine.disk(), files.back(), kSnapshotFileMax);
  if (after.ok() && *before == *after) return;
  note("a bit of a snapshot file flips", machine.name());
  const std::unique_ptr<SimDisk> copy = machine.disk().clone(0);
  env::NullMetrics metrics;
  wal::Snapshotter snapshotter({*copy, machine.clock(), log_, metrics}, machine.snap_dir());
  const auto loaded = snapshotter.load();
  CHECK(copy->exists(files.back() + ".broken").value_or(false), "{} is damaged, and was not put aside", files.back());
  // A file that a power cut left incomplete doesn't count either.
  files.pop_back();
  const auto good = std::find_if(files.rbegin(), files.rend(), [&](const std::string& path) {
    const auto bytes = env::read_file(machine.disk(), path, kSnapshotFileMax);
    return bytes.ok() && wal::decode_snapshot_file(*bytes).ok();
  });
  CHECK(loaded.ok() == (good != files.rend()), "an older snapshot: {}", loaded.ok());
  if (!loaded.ok()) return;
  CHECK(good->ends_with(wal::snapshot_file_name(loaded->metadata.term, loaded->metadata.index)), "not {}", *good);
}

// Simulates a disk that returns OK for every fsync but loses the data when the power fails. At most one machine of a
// run has such a disk, and its power is cut only while a majority of the others has all its data (nemesis.h): raft
// survives that. If the database loses its commits too, the member starts from an older copy of its disk. It must not
// continue as if nothing was missing. There are three correct results:
//  - It repairs its WAL at startup, because that is corrupt or doesn't match its database.
//  - It finds that the leader counts on missing entries (docs/decisions/0081). The simulator kills the process later.
//  - A new leader probes its log and sends the missing entries.
//
// A member whose process has exited is removed from the run, and the others continue without it.

namespace {
// The fault ends after this time if no safe moment for the power cut comes.
constexpr env::Duration kLostFsyncMax = seconds(15);
constexpr env::Duration kLook = milliseconds(20);
}  // namespace

void Nemesis::lose_fsyncs_later() {
  later(env::Duration(static_cast<int64_t>(disk_random_.below(10'000'000'000))), [this] { lie(); });
}

void Nemesis::lie() {
  Machine& machine = *victim_;
  const std::optional<Term> term = settled_term(machine);
  if (!term || !is_expendable(machine)) return lose_fsyncs_later();
  ++faults_;
  note("syncs are lost", machine.name());
  DiskFaults faults;
  faults.lost_sync_ppm = disk_random_.chance(2, 3) ? 1'000'000 : 500'000;
  machine.disk().set_faults(faults);
  const env::Instant now = scheduler_.now();
  forget(machine, {machine.starts(), *term, now + env::Duration(disk_random_.between(0, kLostFsyncMax.count() / 2)),
                   now + kLostFsyncMax});
}

void Nemesis::forget(Machine& machine, LostSyncFault lie) {
  later(kLook, [this, &machine, lie] {
    const auto& [start, term, earliest, latest] = lie;
    const env::Instant now = scheduler_.now();
    if (machine.starts() != start || machine.down()) return lose_fsyncs_later();
    if (now >= latest) {
      machine.disk().set_faults({});
      machine.disk().write_back();
      return lose_fsyncs_later();
    }
    if (now < earliest || settled_term(machine) != term || !others_have_all_of(machine, machines_))
      return forget(machine, lie);
    note(FaultKind::lost_fsync, "power cut; what was synced is lost", machine.name());
    machine.has_lost_fsyncs = machine.may_lose_id = true;
    machine.crash(Machine::Loss::cache);
    machine.expects_corruption = true;
    restart_later(machine, seconds(3));
  });
}

void Nemesis::take_disk_snapshot_later() {
  later(env::Duration(disk_random_.between(0, 10'000'000'000)), [this] {
    if (!settled_term(*victim_) || victim_->is_detached()) return take_disk_snapshot_later();
    disk_snapshot_ = victim_->copy_volume();
    members_at_snapshot_ = victim_->member().status().members;
    roll_back_later(a_while(seconds(40)));
  });
}

// The peers forget what the member has acknowledged when they restart, so other rollbacks could lose writes
// (docs/guarantees.md). test/sim/mistakes_test.cc has those that are detected.
void Nemesis::roll_back_later(env::Duration delay) {
  later(delay, [this] {
    Machine& machine = *victim_;
    if (!others_have_all_of(machine, machines_) || !is_expendable(machine)) return roll_back_later(kLook);
    if (machine.id() == disk_snapshot_.id && machine.member().status().members == members_at_snapshot_) {
      ++faults_;
      note(FaultKind::rolled_back_disk, "the disk is rolled back", machine.name());
      machine.crash(Machine::Loss::power);
      machine.mount(std::move(disk_snapshot_));
      machine.has_lost_fsyncs = true;
      restart_later(machine, seconds(3));
    }
    take_disk_snapshot_later();
  });
}

// Clones one member or all of them.
void Nemesis::start_clones() {
  constexpr size_t kClonesMax = 5;
  const bool is_staging = random_.chance(1, 3);
  const Machine* const only = random_.chance(2, 3) ? &any_machine() : nullptr;
  for (const auto& machine : machines_) {
    if (!machine->serving() || machine->is_detached() || (only != nullptr && only != machine.get()) ||
        clones_.size() >= kClonesMax)
      continue;
    note(FaultKind::clone, is_staging ? "a staging clone starts" : "a clone starts", machine->name());
    may_have_twin_ |= !is_staging && machine->member().info().cluster()->voters() == std::vector{machine->id()};
    Machine& clone = *clones_.emplace_back(
        machine->make_clone({static_cast<uint32_t>(machines_.size() + clones_.size())}, is_staging));
    if (random_.chance(1, 2)) network_.block(clone.address(), machine->address());  // so only the peers can tell
    clone.start();
    scheduler_.after(seconds(random_.between(1, 30)), [&clone] { clone.crash(Machine::Loss::process); });
  }
}

}  // namespace holdfast::sim
