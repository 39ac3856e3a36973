holdfast_test(consensus_test
  SOURCES applied_waits_test.cc raft_owner_test.cc read_index_test.cc request_id_test.cc storage_version_test.cc
          wait_table_test.cc
  DEPENDS consensus)
holdfast_test(consensus_snapshot_test SOURCES log_catch_up_test.cc snapshot_receiver_test.cc DEPENDS consensus sim_disk)
