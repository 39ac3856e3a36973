holdfast_test(gateway_test SOURCES gateway_test.cc http_test.cc DEPENDS gateway os backend membership)
