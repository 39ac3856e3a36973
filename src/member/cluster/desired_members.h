// DesiredMembers keeps the list of members that a cluster with --initial-cluster-state=auto should have. The list comes
// from --members-file, and may then change at any time, or from --initial-cluster. Thread-safe.
#pragma once

#include <string>
#include <string_view>

#include "base/log.h"
#include "base/mutex.h"
#include "cluster/member_config.h"
#include "membership/initial_cluster.h"

namespace holdfast::cluster {

// Parses pairs of the form name=URL. Commas or white space separate them, and # begins a comment. InvalidArgument if a
// pair is malformed, a URL occurs twice, or there is no pair.
absl::StatusOr<membership::InitialCluster> parse_members_file(std::string_view text);

// Returns true if the two lists have a URL in common.
bool overlap(const std::vector<std::string>& a, const std::vector<std::string>& b);
// Returns true if the list has one of the URLs.
bool lists_any(const membership::InitialCluster& list, const std::vector<std::string>& urls);

class DesiredMembers {
 public:
  // `config` and `log` must outlive the object.
  DesiredMembers(const MemberConfig& config, Logger& log);

  // Reads the file, and may block. A list takes effect once two consecutive calls have read it, because another process
  // may be writing the file. While the file is unreadable or invalid, the last valid list stays in effect.
  void reload();

  membership::InitialCluster list() const;  // empty until the file has been read
  absl::Status file_error() const;          // why the last reload() couldn't read or parse the file; otherwise OK

 private:
  const MemberConfig& config_;
  Logger& log_;
  mutable Mutex mutex_;
  membership::InitialCluster list_ ABSL_GUARDED_BY(mutex_);
  absl::StatusOr<membership::InitialCluster> last_read_ ABSL_GUARDED_BY(mutex_) = membership::InitialCluster();
};

}  // namespace holdfast::cluster
