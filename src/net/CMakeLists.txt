holdfast_library(net
  SOURCES call_pool.cc certificate_names.cc connection.cc connector.cc grpc_call.cc grpc_client.cc
          grpc_client_stream.cc grpc_outbox.cc grpc_request_head.cc grpc_server.cc grpc_stream.cc grpc_stream_output.cc
          grpc_wire.cc gzip.cc http.cc http1_session.cc http2_delayed_calls.cc http2_fields.cc http2_http_stream.cc
          http2_session.cc http2_stream.cc http_client.cc http_replies.cc http_request_parser.cc io_thread.cc
          listener.cc local_call.cc memory_budget.cc protocol_choice.cc tcp_proxy.cc tls.cc tls_files.cc websocket.cc
  DEPENDS base env
  PACKAGES Boost::headers PkgConfig::NGHTTP2 OpenSSL::SSL OpenSSL::Crypto ZLIB::ZLIB)
target_compile_definitions(holdfast_net PRIVATE BOOST_ASIO_NO_DEPRECATED)
