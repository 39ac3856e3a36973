holdfast_app(grpc_echo_server SOURCES echo_server.cc DEPENDS grpc)

holdfast_test(grpc_test
  SOURCES abuse_test.cc grpc_outbox_test.cc grpc_server_test.cc grpc_wire_test.cc long_connections_test.cc
          unread_responses_test.cc
  DEPENDS grpc)
target_link_options(grpc_test PRIVATE LINKER:--wrap=nghttp2_session_client_new3)
holdfast_test(grpc_clients_test
  SOURCES clients_test.cc grpcpp_test.cc
  DEPENDS grpc PACKAGES grpcpp PARTS core)
