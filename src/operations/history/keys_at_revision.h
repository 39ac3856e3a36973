// KeysAtRevision reads the keys at one revision, from the cluster or from a restored backup.
#pragma once

#include <string>
#include <vector>

#include "history/past_sources.h"
#include "mvcc/key_value.h"

namespace holdfast::history {

class KeysAtRevision {
 public:
  // Begins at the current revision. The user must be allowed to read `probe_key`. `sources` must outlive the result.
  static absl::StatusOr<KeysAtRevision> current(const PastSources& sources, std::string probe_key);

  // Moves to `target`, which must not be the latest state. The backup is used only if the members can't serve it, and
  // only a timeline of this cluster, unless the operator has chosen one.
  absl::Status go_back(backup::RestoreTarget target);
  // After go_back().
  absl::Status move_to(const backup::RestoreTarget& target);
  // Prints the restore point, and returns flags that name it later.
  std::string announce() const;

  absl::StatusOr<std::vector<mvcc::KeyValue>> read(const std::string& from, const std::string& end,
                                                   int64_t limit) const;

 private:
  KeysAtRevision(const PastSources& sources, std::string probe_key)
      : sources_(sources), probe_key_(std::move(probe_key)) {}
  absl::StatusOr<pb::RangeResponse> probe(int64_t revision);
  absl::Status restore(const backup::RestoreTarget& target);

  const PastSources& sources_;
  std::string probe_key_;
  int64_t revision_ = 0;
  holdfastpb::RevisionAtResponse known_;
  backup::Restored restored_;
  std::string timeline_;  // of restored_
};

}  // namespace holdfast::history
