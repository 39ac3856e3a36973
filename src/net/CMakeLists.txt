holdfast_library(net
  SOURCES certificate_names.cc connection.cc connector.cc io_thread.cc listener.cc tcp_proxy.cc tls.cc tls_files.cc
  DEPENDS base env limits
  PACKAGES Boost::headers OpenSSL::SSL OpenSSL::Crypto)
target_compile_definitions(holdfast_net PUBLIC BOOST_ASIO_NO_DEPRECATED)
