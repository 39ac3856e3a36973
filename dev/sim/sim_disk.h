// SimDisk is an in-memory file system that simulates power cuts, lost fsyncs, errors and slow operations. The simulator
// and the crash tests use it. The same seed and the same calls give the same result.
//
// After crash(), everything that env/file_system.h promises is still there, and a random part of the rest:
//  - Of a file's unsynced data, any subset of 512-byte sectors. Of an unsynced change of length, the old length, the
//    new one, or a sector boundary between them.
//  - Of unsynced directory changes (create, remove, rename), any subset. A change is lost if an earlier one that it
//    depends on is lost. A rename is kept or lost as a whole.
//  - A file's fsync doesn't make its name durable, as the contract says, although most file systems do that.
//  - The last fsync is undone if it hadn't returned yet in virtual time and nothing was changed after it. One later
//    overwrite of a sector in another file, such as the WAL's witness, is undone with it.
//
// After a failed fsync, the data that it should have written counts as clean but isn't on the disk, as on Linux. A
// later successful fsync doesn't write it.
//
// Thread-safe. Files opened before a crash return Unavailable afterwards and hold no locks.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/mutex.h"
#include "base/random.h"
#include "env/clock.h"
#include "env/file_system.h"
#include "sim/disk_node.h"

namespace holdfast::sim {

enum class DiskAction : uint8_t {
  open,
  read,
  write,
  truncate,
  preallocate,
  sync,
  rename,
  remove,
  create_directory,
  sync_directory,
  list  // also exists()
};

struct DiskOperation {
  DiskAction action = DiskAction::open;
  std::string_view path;
  uint64_t offset = 0;
  uint64_t size = 0;
};

// Probabilities are in parts per million per operation. With the defaults the disk never fails.
struct DiskFaults {
  uint32_t read_error_ppm = 0;           // EIO
  uint32_t write_error_ppm = 0;          // EIO after writing a random number of sectors
  uint32_t sync_error_ppm = 0;           // EIO, and the data is lost
  uint32_t lost_sync_ppm = 0;            // returns OK but makes nothing durable: only safe for a minority of members
  uint64_t capacity_bytes = UINT64_MAX;  // ENOSPC above it; preallocated bytes count
};

// An injected corruption, within one page of a file. Without a path: a power cut has destroyed fsynced data.
struct DiskDamage {
  std::string path;  // follows renames
  uint64_t offset = 0, size = 0;
  std::string page_before;
  bool is_unreadable = false;
};

// What a disk has done to one process.
struct GivenFaults {
  bool error = false;     // an operation has failed with an injected EIO
  bool shortage = false;  // an operation has failed with ENOSPC, or the disk has reported that it is nearly full
  bool damage = false;    // the disk has had corruption
};

// Returns the virtual time that an operation takes; take_busy_time() returns the sum. Called with the disk's lock held.
using DiskLatency = std::function<env::Duration(const DiskOperation&)>;
// Called before each operation, without locks held. If it returns an error, the operation isn't performed and the
// caller gets the error. It may throw, to kill the simulated process.
using DiskHook = std::function<absl::Status(const DiskOperation&)>;

class SimDisk final : public env::FileSystem {
 public:
  explicit SimDisk(uint64_t seed);
  ~SimDisk() override;

  absl::StatusOr<std::unique_ptr<env::File>> open(const std::string& path, env::OpenMode mode) override;
  absl::Status rename(const std::string& from, const std::string& to) override;
  absl::Status remove(const std::string& path) override;
  absl::Status remove_all(const std::string& path) override;
  absl::Status create_directories(const std::string& path) override;
  absl::Status sync_directory(const std::string& path) override;
  absl::StatusOr<std::vector<std::string>> list(const std::string& path) override;
  absl::StatusOr<bool> exists(const std::string& path) override;
  absl::StatusOr<bool> is_directory(const std::string& path) override;
  absl::StatusOr<env::DiskSpace> disk_space(const std::string& path) override;  // with DiskFaults::capacity_bytes

  // For simulated_lmdb.h. mirror() keeps `memory` equal to an open file of this disk, until the result is destroyed.
  static SimDisk* last_opened_on();                                       // by this thread
  std::shared_ptr<void> mirror(env::File& file, std::span<char> memory);  // shared with nobody

  // Makes all reads, writes, fsyncs and changes of names return Unavailable until crash() or end_process(). Call it
  // before destroying the objects of a dead process, so that their destructors can't change the disk.
  void halt();
  // Simulates a power cut. `at` is its time on the clock of set_return_time(). Fsyncs that would return later are
  // undone.
  using Unsynced = sim::Unsynced;
  void crash(Unsynced unsynced = Unsynced::kept_in_part, env::Instant at = {INT64_MAX});
  // Makes durable what lost fsyncs should have written, as a cache that was flushed in time. This includes everything
  // written to these files since. An fsync that would return after `at` is undone first.
  void write_back(env::Instant at = {INT64_MAX});
  // The process exits but the machine keeps running: all data is kept, open files become invalid, and locks are
  // released.
  void end_process();
  // Returns a disk with the same contents, synced and unsynced. Open files and settings aren't copied.
  std::unique_ptr<SimDisk> clone(uint64_t seed) const;
  // Hides everything below the contents of `volume`. Open files keep working.
  void mount(std::unique_ptr<SimDisk> volume);
  // Deletes everything, as if the disk was replaced.
  void wipe();

  void set_faults(const DiskFaults& faults);
  void set_latency(DiskLatency latency);
  // Sets the function that returns when the current operation ends, including its latency. Without it, operations end
  // at once.
  void set_return_time(std::function<env::Instant()> returns);
  void set_hook(DiskHook hook);
  // Sets the function that gets the old name of each renamed file. Called with the disk's lock held.
  void on_rename(std::function<void(std::string_view)> renamed);
  // Returns the virtual time that operations took since the last call.
  env::Duration take_busy_time();

  // Simulates disk corruption: flips a bit in the stored file, whether synced or not. `offset` must be within the file.
  void flip_bit(const std::string& path, uint64_t offset, int bit);
  // The same for whole bytes, which must lie within the file.
  void overwrite(const std::string& path, uint64_t offset, std::string_view bytes);
  // Makes reads of the sector at `offset` fail until it is written. A mirror() keeps its bytes, like the page cache.
  void make_unreadable(const std::string& path, uint64_t offset);
  // Makes a file and its name durable, as the kernel does after some time.
  void write_back(const std::string& path);
  // Returns a part of a file, without the latency and the faults of a read. It is empty if the file doesn't exist.
  std::string peek(const std::string& path, uint64_t offset, size_t size) const;
  // Returns the full paths of all files under `directory`, sorted.
  std::vector<std::string> files_under(const std::string& directory) const;
  uint64_t used_bytes() const;
  uint64_t syncs() const;  // number of successful fsyncs of files and directories

  // The disk's own record of the injected faults. The checkers rely on it, and not on what a member says about its disk.
  void begin_process();
  GivenFaults given_faults() const;  // since begin_process()
  uint64_t shortages() const;        // how often any process was given GivenFaults::shortage
  // A program may copy corrupt bytes elsewhere, so the list keeps an item even after its file was rewritten.
  std::vector<DiskDamage> damage() const;
  void forget_damage(const std::function<bool(const DiskDamage&)>& is_repaired);
  // Reverts the damage after the first `kept` items, before which given_faults() was `given`. Nothing else may have
  // changed the disk since.
  void undo_damage(size_t kept, GivenFaults given);
  // Returns a file as it was written, maybe without zeros at its end, and the offsets at which it is corrupt now.
  std::pair<std::string, std::set<uint64_t>> peek_undamaged(const std::string& path) const;

 private:
  friend class SimFile;
  using Node = DiskNode;
  using NodePointer = DiskNode::Pointer;
  absl::Status begin(const DiskOperation& operation);
  NodePointer find(const std::string& path) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  NodePointer parent_of(const std::string& path, std::string& name) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  struct Entry {
    NodePointer directory;
    std::string name;
    NodePointer node;  // what the name refers to afterwards; null: removed
  };
  using NameChange = std::vector<Entry>;  // atomic
  // The last operation, if it was an fsync: of a file, or of a directory with the previous durable entries, in the
  // order in which they changed. A task performs all its operations at once, but in virtual time they happen one after
  // the other.
  struct Sync {
    env::Instant returns;
    NodePointer file;  // null: a directory was synced
    Node::Persisted persisted;
    std::vector<NameChange> changes;
    NameChange before;
    NodePointer lied_before;  // an earlier fsync of this node was lost, and this one made up for it
    struct Overwrite {
      NodePointer file;
      uint64_t offset;
      std::string before;
    };
    std::optional<Overwrite> later = {};
  };

  void change_names(NameChange change) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void commit_names(const Node* directory) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  static void set_entry(std::map<std::string, NodePointer>& entries, const Entry& entry);
  env::Instant returns() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { return returns_ ? returns_() : env::Instant{}; }
  void note_write(const NodePointer& file, uint64_t offset, size_t bytes) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void undo_sync(env::Instant not_returned_by) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Draws whether this fsync is lost, and remembers the node if so.
  bool loses_sync(const NodePointer& node) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void crash_names(uint64_t keep_of_four) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void drop_handles() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  bool strikes(uint32_t ppm) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  absl::Status give_error(std::string_view operation, std::string_view path) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  absl::Status give_shortage(std::string_view operation, std::string_view path) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Call it before the file changes.
  void note_damage(const std::string& path, uint64_t offset, uint64_t size) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  uint64_t used() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  uint64_t free_bytes() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  std::atomic<int64_t> busy_{0};  // nanoseconds
  mutable Mutex mutex_;
  Random random_ ABSL_GUARDED_BY(mutex_);
  DiskFaults faults_ ABSL_GUARDED_BY(mutex_);
  DiskLatency latency_ ABSL_GUARDED_BY(mutex_);
  std::function<void(std::string_view)> renamed_ ABSL_GUARDED_BY(mutex_);
  DiskHook hook_ ABSL_GUARDED_BY(mutex_);
  std::function<env::Instant()> returns_ ABSL_GUARDED_BY(mutex_);
  uint64_t generation_ ABSL_GUARDED_BY(mutex_) = 1;  // open files of an older generation are invalid
  bool halted_ ABSL_GUARDED_BY(mutex_) = false;
  uint64_t syncs_ ABSL_GUARDED_BY(mutex_) = 0;
  GivenFaults given_ ABSL_GUARDED_BY(mutex_);
  uint64_t shortages_ ABSL_GUARDED_BY(mutex_) = 0;
  std::vector<DiskDamage> damage_ ABSL_GUARDED_BY(mutex_);
  NodePointer root_ ABSL_GUARDED_BY(mutex_);
  std::vector<NameChange> pending_names_;  // not yet durable, in order
  std::optional<Sync> under_way_;
  std::vector<NodePointer> lied_about_;  // nodes whose fsync was lost
};

}  // namespace holdfast::sim
