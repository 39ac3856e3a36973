holdfast_test(rpc_test
  SOURCES audit_log_test.cc json_test.cc
  DEPENDS gateway backend membership)

# Not unit tests: grpc++ doesn't work under sanitizers.
holdfast_test(rpc_grpc_test
  SOURCES grpc_test.cc watch_test.cc
  DEPENDS gateway os backend membership PACKAGES grpcpp PARTS core)
