// Opens, defragments, converts and checks the data directory of a member of Holdfast or etcd that isn't running. While
// one runs, all functions but check() wait for Console::lock_timeout and then return Unavailable.
#pragma once

#include <memory>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "apps/holdfastutl/console.h"
#include "backend/bbolt_reader.h"
#include "backend/engine.h"

namespace holdfast::utl {

struct DataDir {
  std::string path;     // --data-dir
  std::string wal_dir;  // --wal-dir; empty: inside `path`
  std::string snap() const { return path + "/member/snap"; }
  std::string wal() const { return wal_dir.empty() ? path + "/member/wal" : wal_dir; }
  std::string backend() const { return snap() + "/holdfast.lmdb"; }
  std::string etcd_database() const { return snap() + "/db"; }
};

// Opens a snapshot, or the database of etcd or Holdfast. Holdfast's is copied to a temporary file beside it, and is
// also found under etcd's name, member/snap/db.
absl::StatusOr<std::unique_ptr<backend::BboltFile>> open_database(Console& console, const std::string& path);

// Implements `defrag`: rewrites the database without its free pages, in the format that it has (UTL-02).
absl::Status defragment(Console& console, const DataDir& dir);

// Implements `migrate`: converts a data directory back to etcd's format. The backend is written as a bbolt file,
// member/snap/db. A .snap file and a log record state that it contains everything up to its index; they include the
// membership in the form that etcd before 3.7 reads (MEM-10, RAFT-19). Holdfast's own file is kept as
// holdfast.lmdb.kept-{consistent index}.
//
// The rename of the new file to `db` is the commit point. Before it, the directory belongs to Holdfast. After it, both
// can start there; Holdfast would convert the directory again (startup/etcd_data.h).
//
// `target_version` ("3.6") is the storage version to write (UTL-08); empty: the cluster's. The log needn't be checked
// for newer entries, because the snapshot contains them. In a directory of etcd, only this version changes.
struct MigrateOptions {
  std::string target_version;
  bool force = false;  // accepts a version that this program doesn't know, and a database from before 3.5
};
absl::Status migrate_to_etcd(Console& console, const DataDir& dir, const MigrateOptions& options);

// Implements `check DIR`: prints whether a member can start in a data directory of Holdfast or etcd, and what is
// damaged. Returns an error if a start would fail.
absl::Status check(Console& console, const DataDir& dir);

}  // namespace holdfast::utl
