holdfast_test(server_v3_test
  SOURCES authenticator_test.cc lease_requests_test.cc long_reads_test.cc range_stream_test.cc response_header_test.cc
          space_monitor_test.cc stall_monitor_test.cc v3_server_test.cc
  DEPENDS server)
holdfast_test(server_corruption_test SOURCES corruption_test.cc DEPENDS server)
holdfast_test(server_member_model_test SOURCES member_model_test.cc DEPENDS server sim_world sim_disk)
holdfast_test(server_member_test
  SOURCES member_errors_test.cc member_peers_test.cc member_requests_test.cc
  DEPENDS server sim_world sim_disk)
holdfast_test(server_snapshot_cluster_test SOURCES snapshot_cluster_test.cc DEPENDS server sim_disk sim_world)
holdfast_test(server_cluster_test
  SOURCES auto_compactor_test.cc downgrades_test.cc leader_transfer_test.cc membership_changes_test.cc
          membership_plan_test.cc version_monitor_test.cc
  DEPENDS server)
holdfast_test(server_purger_test SOURCES purger_test.cc DEPENDS server sim_disk)
holdfast_test(server_prefix_quotas_test SOURCES prefix_quotas_test.cc DEPENDS server sim_world sim_disk)
