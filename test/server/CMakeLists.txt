holdfast_test(server_test
  SOURCES admission_test.cc authenticator_test.cc auto_compactor_test.cc corruption_test.cc downgrades_test.cc
          leader_transfer_test.cc lease_requests_test.cc long_reads_test.cc membership_changes_test.cc purger_test.cc
          range_stream_test.cc response_header_test.cc space_monitor_test.cc stall_monitor_test.cc v3_server_test.cc
          version_monitor_test.cc
  DEPENDS server sim_world sim_disk)
