holdfast_test(net_io_thread_test SOURCES io_thread_test.cc DEPENDS grpc)
holdfast_test(net_socket_poller_test SOURCES socket_poller_test.cc DEPENDS net)
holdfast_test(net_tcp_proxy_test SOURCES tcp_proxy_test.cc DEPENDS net)
holdfast_test(net_tls_test SOURCES tls_test.cc DEPENDS grpc PARTS core)
