holdfast_library(net
  SOURCES certificate_chain.cc certificate_issuer.cc certificate_names.cc connection.cc connector.cc dial.cc https_proxy.cc io_thread.cc socket_poller.cc
          listener.cc name_constraints.cc resolver.cc system_name_resolver.cc tcp_proxy.cc tls.cc tls_files.cc
  DEPENDS base env limits
  PACKAGES Boost::headers OpenSSL::SSL OpenSSL::Crypto PkgConfig::CARES absl::strings)
target_compile_definitions(holdfast_net PUBLIC BOOST_ASIO_NO_DEPRECATED PRIVATE CARES_NO_DEPRECATED)
