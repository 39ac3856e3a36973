holdfast_test(proxy_test SOURCES range_cache_test.cc tcp_proxy_test.cc DEPENDS proxy)
