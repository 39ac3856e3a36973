holdfast_library(recovery PROFILE cold
  SOURCES corrupt_database.cc new_cluster.cc offline_machine.cc recovery_plan.cc salvage.cc
  DEPENDS base env raft auth lease membership wal backend mvcc api apply cluster datadir
  PACKAGES absl::status absl::statusor)
