// Rebuild repairs a corrupt LMDB file by copying its readable records into a new file (docs/decisions/0116). A lost record that the index snapshot lists
// becomes a placeholder, which has the right size and a wrong checksum. Other losses are gaps, which other members must
// fill. The copy is complete only when it has the digests of the original. Writer thread only. Private to backend/.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "backend/lmdb/lmdb_sweeps.h"

namespace holdfast::backend {

class Rebuild final : public PackedCopy {
 public:
  enum class Mode : uint8_t {
    repair,
    repair_values,  // placeholders count as gaps too
    salvage,        // for disaster recovery: any number of records may be lost, and accept_gaps() is allowed
  };
  // Reads the index snapshot of `state`. `target` is shared with the engine once it is complete.
  Rebuild(std::shared_ptr<LmdbEnv> target, const lmdb::FileState& state, const RecordFormat& format, Mode mode);

  // What the last step() was waiting for. Empty while it makes progress.
  const std::vector<Gap>& open_gaps() const { return open_gaps_; }
  // Takes one member's records for the gaps. The next step() uses those that fit.
  void offer(std::vector<StoredRecord> records);
  // See OfflineRebuild.
  absl::Status add_unverified(const std::vector<StoredRecord>& records);
  void accept_gaps() { accepts_gaps_ = true; }
  // True if the index snapshot is corrupt, so that the copy has none.
  bool drops_index() const { return drops_index_; }
  bool has_found_corruption() const { return drops_index_ || has_lost_records_; }

 private:
  using Records = std::map<std::string, std::string>;

  absl::Status copy_changed(size_t tree, const std::string& key, lmdb::TreeCursor& cursor, LmdbWriter& writer) override;
  absl::StatusOr<bool> copy_tree(const lmdb::FileState& state, size_t& bytes, LmdbWriter& writer) override;
  absl::StatusOr<bool> complete(const lmdb::FileState& state, size_t bytes) override;

  absl::StatusOr<bool> copy_keys(const lmdb::FileState& state, size_t& bytes, LmdbWriter& writer);
  absl::Status copy_listed(lmdb::TreeCursor& cursor, std::string_view key, size_t value_bytes, LmdbWriter& writer);
  absl::StatusOr<bool> copy_readable(const lmdb::FileState& state, std::string_view last, size_t& bytes,
                                     LmdbWriter& writer);
  void scavenge(const lmdb::Pages& pages, uint64_t page, LmdbWriter& writer);
  bool is_in_key_gap(std::string_view key) const;
  void use_found(std::string_view key, std::string_view stored, LmdbWriter& writer);
  bool fill_placeholder(const std::string& key, std::string_view value, LmdbWriter& writer);
  absl::StatusOr<bool> fill_gaps(size_t tree, const lmdb::Digest& expected);
  absl::Status list_gaps(size_t tree, const lmdb::Digest& expected);

  const RecordFormat format_;
  const bool drops_index_;
  const Mode mode_;
  bool has_lost_records_ = false, accepts_gaps_ = false, knows_free_pages_ = true;
  std::map<std::string, uint32_t> listed_crcs_;  // of the placeholders, from the index snapshot
  std::string indexed_to_;                       // the key of the last chunk
  std::array<std::vector<Gap>, lmdb::kTreeCount> gaps_;
  std::array<Records, lmdb::kTreeCount> offered_;
  std::vector<Gap> open_gaps_;
  uint64_t next_page_ = lmdb::kMetaPages;  // for scavenge()
  uint64_t scavenged_records_ = 0;         // in gaps
};

}  // namespace holdfast::backend
