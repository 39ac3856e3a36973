holdfast_test(gateway_test SOURCES gateway_test.cc DEPENDS gateway os backend membership)
holdfast_test(gateway_http_test SOURCES http_test.cc DEPENDS gateway os backend membership)
