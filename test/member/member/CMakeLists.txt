holdfast_test(member_test
  SOURCES member_errors_test.cc member_model_test.cc member_peers_test.cc member_requests_test.cc prefix_quotas_test.cc
          snapshot_cluster_test.cc
  DEPENDS member sim_world sim_disk)
