holdfast_test(http_test
  SOURCES browser_policy_test.cc http_client_test.cc http_request_parser_test.cc http_test.cc websocket_test.cc
  DEPENDS grpc)
