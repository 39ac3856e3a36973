// These functions open, defragment and convert the data directory of a Holdfast or etcd member. If a member is
// running in the directory, the functions that write wait up to ToolEnvironment::lock_timeout for it to stop, and otherwise
// return Unavailable.
#pragma once

#include <memory>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "backend/database_file.h"
#include "cluster/member_config.h"
#include "recovery/tool_environment.h"

namespace holdfast::recovery {

struct DataDir {
  std::string path;     // --data-dir
  std::string wal_dir;  // --wal-dir; empty: inside `path`
  cluster::MemberConfig paths() const { return {.data_dir = path, .wal_dir = wal_dir}; }
  std::vector<std::string> directories() const { return {path, paths().snap_dir(), paths().wal_path()}; }
};

// Opens a snapshot, or the database of etcd or Holdfast, for reading. If `path` names a file `db` that doesn't exist,
// opens holdfast.lmdb in the same directory, the name that early Holdfast versions used.
absl::StatusOr<std::unique_ptr<backend::DatabaseFile>> open_database(const ToolEnvironment& tool,
                                                                     const std::string& path);
// Returns a function that opens a Holdfast (LMDB) database file for reading. `tool.files` must outlive it.
cluster::OpenBackendFile backend_reader(const ToolEnvironment& tool);

// Implements `defrag`: rewrites the database without its free pages, in the format that it has (UTL-02).
absl::Status defragment(const ToolEnvironment& tool, const DataDir& dir);

// Implements `migrate`: converts a data directory back to etcd's format. The backend is written as a bbolt file,
// member/snap/db. A .snap file and a WAL record state that it contains everything up to its index; they include the
// membership in the form that etcd before 3.7 reads (MEM-10, RAFT-19). Holdfast's own file is kept as
// holdfast.lmdb.kept-{consistent index}.
//
// The rename of the new file to `db` is the commit point. Before it, the directory belongs to Holdfast. After it,
// either etcd or Holdfast can start in it; Holdfast would convert the directory again (datadir/takeover.h).
//
// `target_version` ("3.6") is the storage version to write (UTL-08); empty: the stored one, which follows the
// cluster's. The WAL needn't be checked for newer entries, because the snapshot contains them. In an etcd data
// directory, only this version changes.
//
// Refuses a member that must not vote (datadir::Marker), even with `force`.
struct MigrateOptions {
  std::string target_version;
  bool force = false;  // accepts a version that this binary doesn't know, and a database from before 3.5
};
absl::Status migrate_to_etcd(const ToolEnvironment& tool, const DataDir& dir, const MigrateOptions& options);

// Writes the engine's state as an etcd database, and fsyncs it. Replaces a file at `path`.
absl::Status write_bbolt_file(const ToolEnvironment& tool, backend::Engine& engine, const std::string& path);

}  // namespace holdfast::recovery
