holdfast_test(tls_test
  SOURCES tls_test.cc
  DEPENDS grpc PARTS core)
