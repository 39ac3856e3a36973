holdfast_test(http_test
  SOURCES http_client_test.cc http_request_parser_test.cc http_test.cc websocket_test.cc
  DEPENDS grpc)
