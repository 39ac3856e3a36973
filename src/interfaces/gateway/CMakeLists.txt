holdfast_library(gateway
  SOURCES gateway.cc gateway_calls.cc gateway_metadata.cc gateway_websocket.cc health_endpoints.cc http_endpoints.cc
          json_pieces.cc
  DEPENDS base env limits json membership apply server net http grpc rpc proto)
