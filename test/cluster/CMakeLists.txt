holdfast_test(cluster_test
  SOURCES log_recovery_plan_test.cc membership_plan_test.cc successor_test.cc
  DEPENDS cluster)
