// A snapshot from etcd has no lineage (membership/lineage.h), so nothing shows that it contains what this member has
// committed. The database that it replaces is kept, as long as the disk has room to spare.
#pragma once

#include <cstdint>
#include <string>

#include "base/log.h"
#include "base/types.h"
#include "env/file_system.h"

namespace holdfast::datadir {

// Gives the database at `path`, which has the entries up to `applied`, a second name in its directory. Logs errors.
void keep_database(env::FileSystem& files, Logger& log, const std::string& path, Index applied,
                   uint64_t database_bytes);
// Deletes all but the newest three, or all of them if the member may need their space.
void purge_kept_databases(env::FileSystem& files, Logger& log, const std::string& directory, uint64_t database_bytes);

}  // namespace holdfast::datadir
