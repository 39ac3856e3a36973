holdfast_test(proxy_test SOURCES logins_test.cc monitored_transport_test.cc range_cache_test.cc tcp_proxy_test.cc DEPENDS proxy)
