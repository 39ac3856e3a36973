holdfast_library(recovery PROFILE cold
  SOURCES corrupt_database.cc data_dir.cc new_cluster.cc offline_machine.cc quorum_recovery.cc recovery_plan.cc salvage.cc
          snapshot_file.cc user_records.cc
  DEPENDS base env raft auth lease membership wal backend mvcc api apply cluster datadir
  PACKAGES absl::status absl::statusor OpenSSL::Crypto)
