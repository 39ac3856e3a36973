holdfast_test(startup_test
  SOURCES auto_finder_test.cc cluster_finder_test.cc dns_cluster_test.cc v3_discovery_test.cc
  DEPENDS startup sim_disk sim_world)
