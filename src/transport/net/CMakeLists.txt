holdfast_library(net
  SOURCES connection.cc connector.cc dial.cc https_proxy.cc io_thread.cc listener.cc name_cache.cc resolver.cc
          resolver_files.cc socket_owner.cc socket_poller.cc system_name_resolver.cc tcp_keepalive.cc
  DEPENDS base env limits tls
  PACKAGES Boost::headers OpenSSL::SSL OpenSSL::Crypto PkgConfig::CARES absl::strings)
target_compile_definitions(holdfast_net PUBLIC BOOST_ASIO_NO_DEPRECATED PRIVATE CARES_NO_DEPRECATED)
