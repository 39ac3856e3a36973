holdfast_test(limits_test SOURCES limits_test.cc prefix_rules_test.cc quotas_test.cc DEPENDS limits)
