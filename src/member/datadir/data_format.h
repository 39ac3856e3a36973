// These functions write and check the format version of a data directory. It is in the name of the empty file
// member/format-N, which needs no space on a full disk. A directory without that file is etcd's, or has format 1.
//
// A release that writes data which an earlier release would misread must raise the version first. The earlier release
// would otherwise treat the data as corrupt, and replace it.
#pragma once

#include <string_view>

#include "absl/status/status.h"
#include "cluster/member_config.h"
#include "env/file_system.h"

namespace holdfast::datadir {

inline constexpr int kDataFormat = 2;  // since 2, the WAL has sync points

// Returns FailedPrecondition if the directory has a newer or an unknown format.
absl::Status check_data_format(env::FileSystem& files, const cluster::MemberConfig& config);
// Durably creates member/format-N for kDataFormat, unless it exists.
absl::Status store_data_format(env::FileSystem& files, const cluster::MemberConfig& config);

}  // namespace holdfast::datadir
