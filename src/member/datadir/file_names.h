// The table of all file names in a data directory. Code that cleans up a directory uses it, so that Holdfast never
// deletes a file that it didn't create. The simulator checks that members create no other names.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "env/file_system.h"

namespace holdfast::datadir {

inline constexpr std::string_view kDataFormatPrefix = "format-";    // followed by the data format's version
inline constexpr std::string_view kClusterFilePrefix = "cluster-";  // followed by the database's cluster ID
inline constexpr std::string_view kSetAsidePrefix = "set-aside-";   // a directory with old, unusable data
inline constexpr std::string_view kNextIdFile = "next-member-id";   // holds the ID for the member's next join
inline constexpr std::string_view kStartOverFile = "start-over";  // allows one bootstrap of a cluster that has existed
// The names of the marker files (empty files that record a member's state), in the order of the enum Marker in
// member_identity.h.
inline constexpr std::string_view kMarkerNames[] = {"lacks-entries",   "duplicate", "retired",
                                                    "wrongly-removed", "restoring", "restored-alone",
                                                    "contradicted",    "forced"};

enum class FileKind : uint8_t {
  foreign,    // neither Holdfast nor etcd creates it
  preserved,  // survives a cleanup, such as a copy for a rollback or a manual recovery
  member,     // the WAL, the database, their markers and their temporary files
};
// Takes a name without its directory.
FileKind classify_file(std::string_view name);

// Durably deletes the files of FileKind::member in `directory`, which may be missing. Doesn't enter subdirectories.
absl::Status remove_member_files(env::FileSystem& files, const std::string& directory);

}  // namespace holdfast::datadir
