holdfast_library(proxy
  SOURCES forwarder.cc grpc_proxy.cc keep_alive_proxy.cc logins.cc monitored_transport.cc range_cache.cc
          status_pages.cc tcp_proxy.cc upstream.cc watch_groups.cc watch_proxy.cc
  DEPENDS base env json client net http grpc client_grpc rpc gateway proto)
