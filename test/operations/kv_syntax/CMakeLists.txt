holdfast_test(kv_syntax_test SOURCES kv_requests_test.cc DEPENDS kv_syntax)
