holdfast_library(grpc
  SOURCES call_pool.cc grpc_call.cc grpc_client.cc grpc_client_stream.cc grpc_outbox.cc grpc_request_head.cc
          grpc_server.cc grpc_stream.cc grpc_stream_output.cc grpc_wire.cc http2_delayed_calls.cc http2_fields.cc
          http2_http_stream.cc http2_input_throttle.cc http2_session.cc http2_stream.cc local_call.cc protocol_choice.cc
  DEPENDS base env limits tls net http
  PACKAGES PkgConfig::NGHTTP2)
