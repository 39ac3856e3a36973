holdfast_test(cluster_test
  SOURCES identity_rules_test.cc incarnations_test.cc log_recovery_plan_test.cc membership_plan_test.cc successor_test.cc
  DEPENDS cluster)
