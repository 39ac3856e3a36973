holdfast_library(consensus
  SOURCES apply_owner.cc consensus.cc guarded_node.cc log_catch_up.cc log_writer.cc member_view.cc prefix_gate.cc
          proposal_timer.cc raft_owner.cc read_index.cc received_snapshots.cc repair_source.cc
          replicated_state.cc request_path.cc request_proposer.cc rollback_guard.cc snapshot.cc wait_table.cc
  DEPENDS base env limits raft lease auth membership wal backend mvcc watch api apply cluster datadir proto
  PACKAGES absl::flat_hash_map absl::flat_hash_set absl::node_hash_map absl::strings OpenSSL::Crypto)
