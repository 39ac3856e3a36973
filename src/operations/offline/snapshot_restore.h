// These functions create the data directory of one member of a new cluster.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "recovery/data_dir.h"

namespace holdfast::offline {

// Implements `snapshot restore FILE` (UTL-04..UTL-06; etcdutl snapshot restore): creates the data directory of one
// member of a new cluster from a snapshot of Holdfast or etcd. Run it for each member with the same --initial-cluster.
struct RestoreOptions {
  std::string file;
  recovery::DataDir dir;  // empty path: {name}.etcd
  std::string name = "default";
  std::string initial_cluster = "default=http://localhost:2380";
  std::string token = "etcd-cluster";
  std::string advertise_peer_urls = "http://localhost:2380";
  bool skip_hash_check = false;
  // Added to the revision; 0 keeps the revision and the history. Without it, the new cluster chooses its first revision.
  std::optional<uint64_t> bump_revision = {};
  bool mark_compacted = true;   // required with bump_revision: old revisions count as compacted, so old watches fail
  std::string users_file = {};  // a newer snapshot or database file, whose users and roles replace the snapshot's
  // Gives etcdutl's result, so that members which either tool has restored form one cluster.
  bool is_like_etcd = false;

  // Returns the defaults of a program with this name: etcd's for "etcdutl" and "etcdctl" (docs/decisions/0160).
  static RestoreOptions for_program(std::string_view program);
};

// The result depends only on the files and the options. Returns InvalidArgument for contradicting options, DataLoss for a
// corrupt file, and otherwise errors with etcd's texts.
absl::Status restore_snapshot(const recovery::ToolEnvironment& tool, env::NameResolver& names, RestoreOptions options);
// Validates the new member's settings in `options`, checks that its directories are empty, and calls `write` to fill
// them. If `write` fails, the files that it has created are removed.
absl::Status create_data_directory(const recovery::ToolEnvironment& tool, env::NameResolver& names,
                                   const RestoreOptions& options,
                                   absl::FunctionRef<absl::Status(const cluster::MemberConfig&)> write);

}  // namespace holdfast::offline
