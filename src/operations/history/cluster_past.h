// These functions find a cluster's past in its members and in its backup, for `holdfastctl undo` and `history`.
#pragma once

#include <string>
#include <vector>

#include "apps/holdfastctl/cluster_report.h"
#include "apps/offline/backup_commands.h"

namespace holdfast::ctl {

// Asks the given endpoints which revision was current when. `whole_cluster` adds the members' advertised URLs. That is
// the user's choice, because they receive the credentials, and may lead to a clone with the same cluster ID.
class MemberClocks {
 public:
  MemberClocks(CommandContext& session, bool whole_cluster);
  // Merges their responses. A member that fails isn't asked again.
  holdfastpb::RevisionAtResponse query(int64_t time, const std::vector<int64_t>& revisions = {});

 private:
  struct Source {
    std::string endpoint;
    bool is_given;
  };
  CommandContext& session_;
  std::vector<Source> sources_;
};

struct Ancestor {
  const backup::StoredTimeline* timeline;
  Revision last;  // a restore has discarded the later revisions
};
// Returns the timeline `name` and its ancestors, the newest first. Pure.
std::vector<Ancestor> lineage_of(const backup::Catalog& catalog, std::string name);

// Reads the catalog, after waiting up to 30 seconds for the timeline `current` to reach `target`.
backup::Catalog wait_for_backup(utl::BackupAccess& access, const std::string& current,
                                const backup::RestoreTarget& target);

}  // namespace holdfast::ctl
