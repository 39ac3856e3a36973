holdfast_test(json_test SOURCES scanner_test.cc DEPENDS json)
