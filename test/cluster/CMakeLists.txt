holdfast_test(cluster_test
  SOURCES membership_plan_test.cc successor_test.cc
  DEPENDS cluster)
