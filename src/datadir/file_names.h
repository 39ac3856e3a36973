// The table of all file names in a data directory. Code that cleans up a directory uses it, so that Holdfast never
// deletes a file that it didn't create. The simulator checks that members create no other names.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "env/file_system.h"

namespace holdfast::datadir {

inline constexpr std::string_view kDataFormatPrefix = "format-";    // see data_format.h
inline constexpr std::string_view kClusterFilePrefix = "cluster-";  // see store_cluster_of_database()
inline constexpr std::string_view kSetAsidePrefix = "set-aside-";   // a directory; see set_data_aside()
inline constexpr std::string_view kNextIdFile = "next-member-id";
// In the order of Marker.
inline constexpr std::string_view kMarkerNames[] = {"lacks-entries", "retired", "wrongly-removed", "restoring",
                                                    "restored-alone"};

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
