holdfast_test(proxy_test SOURCES range_cache_test.cc DEPENDS proxy)
