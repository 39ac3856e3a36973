holdfast_library(apply
  SOURCES alarm_store.cc auth.cc cluster.cc commands.cc database_check.cc entry_faults.cc guarded_lessor.cc
          kv_commands.cc kv_operations.cc peer_releases.cc range.cc range_pieces.cc serialize.cc state.cc
          state_hashes.cc state_machine.cc
  DEPENDS base env limits raft lease auth membership backend mvcc api proto
  PACKAGES absl::btree absl::flat_hash_map absl::flat_hash_set absl::status absl::statusor absl::strings)
