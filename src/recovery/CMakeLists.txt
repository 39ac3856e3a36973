holdfast_library(recovery
  SOURCES new_cluster.cc recovery_plan.cc salvage.cc
  DEPENDS base env raft auth membership wal backend mvcc api apply startup
  PACKAGES absl::status absl::statusor fmt::fmt)
