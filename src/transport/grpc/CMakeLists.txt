holdfast_library(grpc
  SOURCES call_pool.cc grpc_call.cc grpc_client.cc grpc_client_stream.cc grpc_outbox.cc grpc_request_head.cc
          grpc_server.cc grpc_stream.cc grpc_stream_output.cc grpc_wire.cc http2_delayed_calls.cc http2_fields.cc
          http2_http_stream.cc http2_input_throttle.cc http2_session.cc http2_stream.cc local_call.cc protocol_choice.cc
  DEPENDS base env limits tls net http
  PACKAGES PkgConfig::NGHTTP2)

# Releases of nghttp2 add limits that ordinary traffic exceeds. Before you accept a newer one, compare its options with
# nghttp2_limits.h, and run grpc_test with it.
if(NGHTTP2_VERSION VERSION_GREATER_EQUAL 1.73)
  message(FATAL_ERROR "Holdfast supports nghttp2 up to 1.72, but found ${NGHTTP2_VERSION}, whose default limits may close "
                      "healthy connections.")
endif()
include(CheckCXXSymbolExists)
block()
  set(CMAKE_REQUIRED_LIBRARIES PkgConfig::NGHTTP2)
  check_cxx_symbol_exists(nghttp2_option_set_max_continuations nghttp2/nghttp2.h NGHTTP2_LIMITS_CONTINUATIONS)
endblock()
if(NOT NGHTTP2_LIMITS_CONTINUATIONS)
  message(FATAL_ERROR "Holdfast needs nghttp2 1.61 or later, or its fix for CVE-2024-28182, but found ${NGHTTP2_VERSION}.")
endif()
