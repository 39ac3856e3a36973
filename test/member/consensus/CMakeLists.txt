holdfast_test(consensus_test
  SOURCES guarded_node_test.cc log_catch_up_test.cc raft_owner_test.cc read_index_test.cc
          request_id_test.cc snapshot_receiver_test.cc storage_version_test.cc wait_table_test.cc
  DEPENDS consensus sim_disk)
