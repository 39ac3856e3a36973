holdfast_test(limits_test SOURCES limits_test.cc quotas_test.cc DEPENDS limits)
