holdfast_test(offline_test SOURCES offline_test.cc DEPENDS offline os)
