holdfast_test(server_test
  SOURCES admission_test.cc authenticator_test.cc downgrades_test.cc leader_transfer_test.cc lease_requests_test.cc
          long_reads_test.cc membership_changes_test.cc range_stream_test.cc response_header_test.cc v3_server_test.cc
  DEPENDS server jobs sim_world sim_disk)
