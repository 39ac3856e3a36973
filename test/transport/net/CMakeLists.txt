holdfast_test(net_test
  SOURCES dial_test.cc https_proxy_test.cc io_thread_test.cc name_cache_test.cc socket_poller_test.cc timer_heap_test.cc
  DEPENDS net grpc)
