// These functions find a cluster's past in its members and in its backup, for `holdfastctl undo` and `history`.
#pragma once

#include <string>
#include <vector>

#include "history/past_sources.h"

namespace holdfast::history {

// Asks the members which revision was current when.
class MemberClocks {
 public:
  explicit MemberClocks(const PastSources& past);
  // Merges their responses. A member that fails isn't asked again.
  holdfastpb::RevisionAtResponse query(int64_t time, const std::vector<int64_t>& revisions = {});

 private:
  struct Source {
    std::string endpoint;
    bool is_given;
  };
  const PastSources& past_;
  std::vector<Source> sources_;
};

struct Ancestor {
  const backup::StoredTimeline* timeline;
  Revision last;  // a restore has discarded the later revisions
};
// Returns the timeline `name` and its ancestors, the newest first. Pure.
std::vector<Ancestor> lineage_of(const backup::Catalog& catalog, std::string name);

// Reads the catalog, after waiting up to 30 seconds for the timeline `current` to reach `target`. Fails with
// FailedPrecondition if the endpoint may be a proxy, whose keys aren't those of the backup.
absl::StatusOr<backup::Catalog> wait_for_backup(const PastSources& past, const std::string& current,
                                                const backup::RestoreTarget& target);

}  // namespace holdfast::history
