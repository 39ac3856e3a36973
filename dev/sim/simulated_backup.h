// SimulatedBackup provides an object store that fails, delays and repeats requests, and whose objects get deleted,
// corrupted, archived and forged. It checks what the members report about it. At the end of a run, it restores revisions
// and times, and compares the keys with those that the members had then.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "backup/backup_options.h"
#include "backup/restore.h"
#include "sim/checkers.h"
#include "sim/memory_store.h"
#include "sim/scheduler.h"

namespace holdfast::sim {

// Returns a checksum of all live keys with their values and revisions.
absl::StatusOr<uint32_t> digest_of_keys(mvcc::Store& store);

class Machine;

class SimulatedBackup {
 public:
  // Draws the faults and the uploaders' options.
  SimulatedBackup(SimScheduler& scheduler, uint64_t seed);
  // Copies the objects and options of another run.
  void copy_from(const SimulatedBackup& other) {
    objects_ = other.objects_;
    options_ = other.options_;
  }
  const backup::BackupOptions& options() const { return options_; }

  // Returns the options for a process that starts. In some runs its data directory may have moved since the last start.
  backup::BackupOptions options_for_start(const Machine& machine);
  bool has_moved_members() const { return !moves_.empty(); }

  backup::ObjectStore& store() { return faulty_; }

  // Call it when a member is the first to apply a revision. Records the time, and occasionally a digest of the keys.
  void observe(mvcc::Store& store, bool may_be_corrupt);
  // Call it every second. May damage an object.
  Verdict check_members(const std::vector<std::unique_ptr<Machine>>& machines);
  void heal() { is_healed_ = true; }
  // True if the latest restore point is at least `revision`. With `reads`, its objects must also be readable.
  bool can_restore(Revision revision, bool reads);
  bool has_log_objects() const;
  // True if the member has once stored that its cluster owns the repository, and hasn't been moved or rolled back.
  bool knows_owner(const Machine& machine) const;
  // Returns the cause of a timeline after the first one, unless damaged objects or a wrong clock explain it.
  std::optional<std::string> find_needless_timeline();
  Verdict check();

 private:
  bool strikes() { return !is_healed_ && random_.chance(fault_percent_, 100); }
  std::string location_of(const Machine& machine) const;
  absl::Status connect();
  absl::Status change(const std::function<void()>& request);
  void damage();
  absl::Status check_timeline(const backup::BackupReader& reader, const backup::StoredTimeline& timeline);
  absl::Status check_time(const backup::BackupReader& reader, const backup::Catalog& catalog, env::Instant time);
  Revision revision_at(env::Instant time) const;

  SimScheduler& scheduler_;
  Random random_;
  const uint64_t fault_percent_;
  backup::BackupOptions options_;
  bool is_healed_ = false;
  env::Instant down_until_;
  MemoryStore::Objects objects_;
  MemoryStore faulty_{objects_}, reliable_{objects_};
  const bool damages_objects_ = random_.chance(1, 3);
  const bool moves_members_ = random_.chance(1, 4);
  std::multiset<const Machine*> moves_;
  std::set<std::string> unreadable_;  // archived or corrupt
  env::Instant restorable_at_;
  std::set<std::pair<MemberId, std::string>> confirmed_;  // members that knew the owner, with their locations then
  std::set<std::string> wrong_clocks_;                    // by machine
  bool has_right_time_ = true;                            // a majority of the clocks always had
  std::map<env::Instant, Revision> revisions_;
  std::map<Revision, uint32_t> digests_;
};

}  // namespace holdfast::sim
