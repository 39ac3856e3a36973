// SimulatedBackup is an in-memory object store that fails, delays and repeats requests. At the end of a run, it
// performs point-in-time restores from its objects and compares the keys with those that the members had at the same
// revision.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "backup/restore.h"
#include "backup/uploader.h"
#include "sim/checkers.h"
#include "sim/scheduler.h"

namespace holdfast::sim {

// Returns a checksum of all live keys with their values and revisions.
absl::StatusOr<uint32_t> digest_of_keys(mvcc::Store& store);

class SimulatedBackup final : public backup::ObjectStore {
 public:
  // Draws the faults and the uploaders' options.
  SimulatedBackup(SimScheduler& scheduler, uint64_t seed);
  // Copies the objects and options of another run.
  void copy_from(const SimulatedBackup& other) {
    objects_ = other.objects_;
    options_ = other.options_;
  }
  const backup::Uploader::Options& options() const { return options_; }

  // Occasionally records a digest of the keys at a member's current revision.
  void observe(mvcc::Store& store);
  void heal() { is_healed_ = true; }
  // Only after heal().
  bool can_restore(Revision revision);
  Verdict check();

  absl::StatusOr<std::unique_ptr<Upload>> create(const std::string& name) override;
  absl::StatusOr<std::string> read(const std::string& name, uint64_t offset, size_t size) override;
  absl::StatusOr<std::vector<std::string>> list(const std::string& directory) override;
  absl::Status remove(const std::string& name) override;
  void cancel() override {}

 private:
  class BufferedUpload;
  bool strikes() { return !is_healed_ && random_.chance(fault_percent_, 100); }
  absl::Status connect();
  absl::Status change(const std::function<absl::Status()>& request);
  absl::Status check_timeline(const backup::StoredTimeline& timeline);

  SimScheduler& scheduler_;
  Random random_;
  const uint64_t fault_percent_;
  backup::Uploader::Options options_;
  bool is_healed_ = false;
  env::Instant down_until_;
  std::map<std::string, std::string> objects_;
  std::map<Revision, uint32_t> digests_;
};

}  // namespace holdfast::sim
